//! Replays the recorded inputs of a segment on its recorded state, and compares the resulting
//! effects with the recorded ones.

use crate::copy::Part;
use crate::incident::Segment;
use crate::nodes::{Query, Replayed};
use crate::observe::Observed;
use std::collections::VecDeque;
use std::fmt::{self, Debug, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use tepui_core::outbox::Outbox;
use tepui_core::time::Now;
use tepui_recorder::pack::Packer;
use tepui_recorder::unpack::{Unpacker, Unreadable};
use tepui_recorder::{Ending, format, tape};

/// How many of a segment's last messages are kept for the HTML report, and how many bytes of each.
const MESSAGES_MAX: usize = 1000;
const MESSAGE_BYTES_MAX: usize = 400;
/// The maximum number of bytes of an input or an effect that are shown when the replay differs from
/// the recording.
const SHOWN_BYTES_MAX: usize = 4000;

/// The options for replaying a segment.
#[derive(Clone, Copy, Debug)]
pub struct Order<'a> {
    /// Stops the replay at the query's time, and describes the state.
    pub query: Option<&'a Query>,
    /// The time range whose messages are kept for the HTML report.
    pub shown: Option<(i64, i64)>,
}

/// A step that differed from the recording, or panicked.
#[derive(Debug)]
pub struct Finding {
    pub at: i64,
    pub what: String,
    /// Descriptions of the step's input and, if one is involved, of its effect.
    pub details: Vec<String>,
}

/// The result of replaying one segment of a recording.
#[derive(Debug, Default)]
pub struct Decided {
    pub inputs: u64,
    pub effects: u64,
    pub difference: Option<Finding>,
    /// Set if the recorded node panicked, and the replay reproduced the panic.
    pub panic: Option<Finding>,
    pub messages: VecDeque<(i64, String)>,
    pub observed: Observed,
    pub state: Vec<String>,
    pub part: Option<Part>,
}

/// Returns the beginning of a value's `Debug` output, limited by `bytes_max`. The rest is never
/// formatted, which saves time.
fn shown(value: &dyn Debug, bytes_max: usize) -> String {
    struct Limited(String, usize);
    impl Write for Limited {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            for sign in text.chars() {
                if self.0.len() >= self.1 {
                    return Err(fmt::Error);
                }
                self.0.push(sign);
            }
            Ok(())
        }
    }
    let mut text = Limited(String::new(), bytes_max);
    let is_whole = write!(text, "{value:?}").is_ok();
    text.0 + if is_whole { "" } else { "..." }
}

struct Replay<'a, M: Replayed> {
    machine: M,
    outbox: Outbox<M::Effect>,
    order: Order<'a>,
    now: Option<Now>,
    decided: Decided,
}

/// Replays a segment of a recording: restores the state machine from the state saved at the
/// segment's start, and passes it the recorded inputs.
pub fn decide<M: Replayed>(segment: &Segment, order: Order<'_>) -> Result<Decided, Unreadable> {
    let (mut state, mut replay) = (Vec::new(), None::<Replay<'_, M>>);
    let mut take = |kind, payload: Vec<u8>| match (kind, &mut replay) {
        (format::STATE, None) if payload.is_empty() => {
            let mut packed = Unpacker::new(std::mem::take(&mut state));
            let mut machine: M = packed.unpack()?;
            machine.prepare();
            replay = Some(Replay {
                machine,
                outbox: Outbox::new(M::EFFECTS_MAX),
                order,
                now: None,
                decided: Decided::default(),
            });
            packed.is_empty().then_some(true).ok_or(Unreadable)
        }
        (format::STATE, None) => {
            state.extend(payload);
            Ok(true)
        }
        (format::STEPS, Some(replay)) => replay.steps(&mut Unpacker::new(payload)),
        _ => Ok(true),
    };
    let mut result = Ok(true);
    let read = segment.frames(&mut |kind, payload| {
        result = take(kind, payload);
        result == Ok(true)
    });
    read.map_err(|_| Unreadable).and(result)?;
    let mut replay = replay.ok_or(Unreadable)?;
    let is_sound = replay.decided.difference.is_none() && replay.decided.panic.is_none();
    if let (Some(query), Some(now), true) = (order.query, replay.now, is_sound) {
        replay.decided.state = replay.machine.describe(now, query);
        if query.saves {
            replay.decided.part = replay.machine.part();
        }
    }
    Ok(replay.decided)
}

impl<M: Replayed> Replay<'_, M> {
    /// Replays these steps. Returns whether the replay should continue.
    fn steps(&mut self, steps: &mut Unpacker) -> Result<bool, Unreadable> {
        while !steps.is_empty() {
            let (now, input): (Now, M::Input) = steps.unpack()?;
            let results = steps.counted()?.to_vec();
            let checksums = steps.counted()?.to_vec();
            let ending = steps.unpack()?;
            let is_later = self.order.query.is_some_and(|query| query.at < now.wall.0);
            if is_later || ending == Ending::Restored {
                // If no step was replayed yet, use this step's time, because the state at the
                // beginning of a segment has no time of its own.
                self.now.get_or_insert(now);
                return Ok(false);
            }
            self.now = Some(now);
            self.keep(now, &input);
            tape::replay(results);
            let Some((what, effect)) = self.step(now, input.clone(), &checksums, ending) else {
                continue;
            };
            let input = format!("input: {}", shown(&input, SHOWN_BYTES_MAX));
            let details = [input].into_iter().chain(effect).collect();
            let slot = match ending {
                Ending::Panicked if what.starts_with(PANICS) => &mut self.decided.panic,
                _ => &mut self.decided.difference,
            };
            let at = now.wall.0;
            *slot = Some(Finding { at, what, details });
            return Ok(false);
        }
        Ok(true)
    }

    fn is_shown(&self, now: Now) -> bool {
        (self.order.shown).is_some_and(|(from, until)| (from..=until).contains(&now.wall.0))
    }

    fn keep(&mut self, now: Now, input: &M::Input) {
        if self.is_shown(now) && !M::is_routine(input) {
            let messages = &mut self.decided.messages;
            if messages.len() == MESSAGES_MAX {
                messages.pop_front();
            }
            messages.push_back((now.wall.0, shown(input, MESSAGE_BYTES_MAX)));
        }
    }

    /// Replays one input. If the result differs from the recording, or the step panics, returns a
    /// description of the problem and the effect concerned, if any.
    fn step(
        &mut self,
        now: Now,
        input: M::Input,
        checksums: &[u8],
        ending: Ending,
    ) -> Option<(String, Option<String>)> {
        self.decided.inputs += 1;
        let handle = || self.machine.handle(now, input, &mut self.outbox);
        let handled = catch_unwind(AssertUnwindSafe(handle));
        let has_used_tape = tape::replayed();
        if let Err(panic) = handled {
            let text = panic
                .downcast_ref::<String>()
                .map(String::as_str)
                .or(panic.downcast_ref::<&str>().copied());
            return Some(match panic.downcast_ref::<tape::Departure>() {
                Some(departure) => (departure.0.to_owned(), None),
                None => (format!("{PANICS}: {}", text.unwrap_or_default()), None),
            });
        }
        let recorded = checksums.as_chunks::<4>().0;
        let mut packer = Packer::new(None);
        let effects: Vec<M::Effect> = self.outbox.drain().collect();
        if self.is_shown(now) {
            (self.machine).observe(now.wall.0, &effects, &mut self.decided.observed);
        }
        let checksum = |effect| {
            packer
                .checksum(|to| M::pack_effect(effect, to))
                .to_le_bytes()
        };
        let same = (effects.iter().map(checksum).zip(recorded))
            .take_while(|(own, was)| own == *was)
            .count();
        let count = recorded.len();
        self.decided.effects += same as u64;
        // If an effect stopped the node, the later effects of that step were not recorded, so the
        // replay may have more effects than the recording.
        if same == count && (effects.len() == count || ending != Ending::Whole) {
            let what = match ending {
                Ending::Panicked => "the node panicked, and the replay does not: see its log",
                _ if has_used_tape => return None,
                _ => "it does not read a payload that the node read",
            };
            return Some((what.to_owned(), None));
        }
        let number = same + 1;
        let own = effects.len();
        let what =
            format!("effect {number} differs; the node had {count}, and the replay has {own}");
        let effect = effects.get(same).map(|own| shown(own, SHOWN_BYTES_MAX));
        Some((
            what,
            effect.map(|own| format!("effect {number} in the replay: {own}")),
        ))
    }
}

const PANICS: &str = "it panics";
