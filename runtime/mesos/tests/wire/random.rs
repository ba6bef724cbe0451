//! Random messages of any type.

use tepui_core::rng::SplitMix64;
use tepui_mesos::reflect::{Kind, Label, Message, Reflect, Scalar};

/// The random number generator for building one message. The message depends only on the
/// generator's seed.
struct Draw(SplitMix64);

impl Draw {
    fn next(&mut self) -> u64 {
        self.0.draw()
    }

    fn below(&mut self, end: u64) -> u64 {
        self.next() % end
    }

    fn text(&mut self) -> String {
        let letters = [
            'a', 'Z', '0', '"', '\\', '\n', '\u{1}', 'é', '漢', '🜂', '/', ' ',
        ];
        let length = self.below(8);
        let mut letter = || letters[self.below(letters.len() as u64) as usize];
        (0..length).map(|_| letter()).collect()
    }
}

/// A message with all required fields, and about a third of the others.
pub fn message<M: Message>(seed: u64) -> M {
    let mut message = M::default();
    fill(&mut message, &mut Draw(SplitMix64::new(seed)), 0);
    message
}

fn fill(message: &mut dyn Reflect, draw: &mut Draw, depth: usize) {
    for info in message.fields() {
        let wanted = match info.label {
            Label::Required => 1,
            // Fields of inner messages are less frequent, so that the recursion ends.
            Label::Optional => u64::from(draw.below(3 + 2 * depth as u64) == 0),
            Label::Repeated | Label::Map if draw.below(3 + 2 * depth as u64) == 0 => {
                1 + draw.below(2)
            }
            Label::Repeated | Label::Map => 0,
        };
        let field = message.field_mut(info.number).unwrap();
        for _ in 0..wanted {
            let key = match info.label {
                Label::Map => draw.text(),
                _ => String::new(),
            };
            match info.kind {
                Kind::Message => fill(field.message(&key).unwrap().0, draw, depth + 1),
                Kind::Str => field.put(&key, Scalar::Str(&draw.text())),
                Kind::Bytes => {
                    let bytes = draw.next().to_le_bytes();
                    let length = draw.below(9) as usize;
                    field.put(&key, Scalar::Bytes(&bytes[..length]));
                }
                kind => field.put(&key, scalar(kind, draw)),
            }
        }
    }
}

fn scalar(kind: Kind, draw: &mut Draw) -> Scalar<'static> {
    let bits = draw.next() >> draw.below(64);
    match kind {
        Kind::Bool => Scalar::Bool(bits & 1 == 1),
        Kind::I32 => Scalar::I32(bits as i32),
        Kind::U32 => Scalar::U32(bits as u32),
        Kind::I64 => Scalar::I64(bits as i64),
        Kind::U64 => Scalar::U64(bits),
        Kind::F64 => {
            let double = f64::from_bits(draw.next());
            let plain = bits as i64 as f64 / 1000.0;
            let odd = draw.below(4) == 0 && double.is_finite();
            Scalar::F64(if odd { double } else { plain })
        }
        Kind::Enumeration(all) => Scalar::Enumeration(all[draw.below(all.len() as u64) as usize].1),
        Kind::Str | Kind::Bytes | Kind::Message => unreachable!("made elsewhere"),
    }
}
