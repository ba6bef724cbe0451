//! Random numbers in named streams. One `u64` seeds a whole run, and each state machine forks its
//! own stream by name. So an additional draw in one of them does not change the numbers of others.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A ChaCha8 stream (its output is stable by contract, unlike a "standard" generator's).
#[derive(Clone, Debug)]
pub struct Rng {
    key: [u8; 32],
    /// The generator. It is created only when the first random number is requested, because it
    /// takes 300 bytes and many streams are used only to fork others.
    stream: Option<Box<ChaCha8Rng>>,
}

/// Serialises the key and the position in the stream.
impl Serialize for Rng {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let words = self
            .stream
            .as_ref()
            .map(|stream| stream.get_word_pos() as u64);
        (self.key, words).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Rng {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Rng, D::Error> {
        let (key, words): ([u8; 32], Option<u64>) = Deserialize::deserialize(deserializer)?;
        let stream = words.map(|words| {
            let mut stream = Box::new(ChaCha8Rng::from_seed(key));
            stream.set_word_pos(words.into());
            stream
        });
        Ok(Rng { key, stream })
    }
}

impl Rng {
    /// The stream `name` of the run with this `seed`.
    #[must_use]
    pub fn from_seed(seed: u64, name: &str) -> Rng {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&seed.to_le_bytes());
        Rng::from_key(key).fork(name)
    }

    fn from_key(key: [u8; 32]) -> Rng {
        Rng { key, stream: None }
    }

    /// Creates an independent random stream, which depends only on this stream's key and on `name`.
    /// Neither the numbers that were generated earlier nor other forks affect it.
    #[must_use]
    pub fn fork(&self, name: &str) -> Rng {
        let mut child = ChaCha8Rng::from_seed(self.key);
        // Set the lowest bit so that the stream number is never 0, which the parent uses.
        child.set_stream(fnv1a(name.as_bytes()) | 1);
        let mut key = [0; 32];
        child.fill_bytes(&mut key);
        Rng::from_key(key)
    }

    /// A uniform `u64`.
    pub fn next_u64(&mut self) -> u64 {
        match &mut self.stream {
            Some(stream) => stream.next_u64(),
            None => self.start().next_u64(),
        }
    }

    #[cold]
    fn start(&mut self) -> &mut ChaCha8Rng {
        self.stream
            .insert(Box::new(ChaCha8Rng::from_seed(self.key)))
    }

    /// Uniform in `[0, bound)`; `bound` must not be 0. Lemire's multiplication, with rejection.
    pub fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "cannot draw from an empty range");
        loop {
            let product = u128::from(self.next_u64()) * u128::from(bound);
            let low = product as u64;
            // The remainder is below `bound`, so the slow division is rarely needed.
            if low >= bound || low >= bound.wrapping_neg() % bound {
                return (product >> 64) as u64;
            }
        }
    }

    /// A uniformly random duration in `[low, high)`, or `low` if the range is empty.
    pub fn between(&mut self, low: Duration, high: Duration) -> Duration {
        let nanos = |d: Duration| u64::try_from(d.as_nanos()).unwrap_or(u64::MAX);
        let low = nanos(low);
        let high = nanos(high);
        if high <= low {
            return Duration::from_nanos(low);
        }
        Duration::from_nanos(low + self.below(high - low))
    }

    /// True with probability `numerator / denominator`.
    pub fn chance(&mut self, numerator: u64, denominator: u64) -> bool {
        self.below(denominator) < numerator
    }

    /// Shuffles `items` with the Fisher-Yates algorithm.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for i in (1..items.len()).rev() {
            let j = self.below(i as u64 + 1) as usize;
            items.swap(i, j);
        }
    }
}

/// SplitMix64 (Steele, Lea and Flood, "Fast Splittable Pseudorandom Number Generators", 2014): a
/// fast generator with little state, for orders, masks and hashes that must never change.
#[derive(Clone, Copy, Debug)]
pub struct SplitMix64(u64);

impl SplitMix64 {
    /// A generator with this seed.
    #[must_use]
    pub const fn new(seed: u64) -> SplitMix64 {
        SplitMix64(seed)
    }

    /// The next number.
    pub const fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number in `0..bound`. Small numbers are a little more likely, which does not matter as
    /// long as `bound` is small.
    ///
    /// # Panics
    /// If `bound` is 0.
    pub const fn below(&mut self, bound: usize) -> usize {
        (self.draw() % bound as u64) as usize
    }

    /// `0..count` in a random order (Fisher and Yates, from the end).
    #[must_use]
    pub fn shuffled(&mut self, count: usize) -> Vec<usize> {
        let mut order: Vec<usize> = (0..count).collect();
        for place in (1..count).rev() {
            order.swap(place, self.below(place + 1));
        }
        order
    }
}

/// Scrambles the bits of `seed`: returns the first number that [`SplitMix64`] generates from this
/// seed.
#[must_use]
pub const fn mix(seed: u64) -> u64 {
    SplitMix64::new(seed).draw()
}

/// Computes the 64-bit FNV-1a hash, which turns the name of a random number stream into that
/// stream's number.
fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The output must never change, so that a seed found years ago still produces the same run.
    #[test]
    fn golden_values_never_change() {
        let mut rng = Rng::from_seed(7, "allocator");
        let drawn = [rng.next_u64(), rng.below(1000), rng.below(1000)];
        let mut again = Rng::from_seed(7, "allocator");
        assert_eq!(
            drawn,
            [again.next_u64(), again.below(1000), again.below(1000)]
        );
        assert_eq!(drawn, GOLDEN);
    }

    const GOLDEN: [u64; 3] = [14_722_707_535_394_708_463, 560, 811];

    /// The first numbers of the reference implementation with seed 0.
    #[test]
    fn split_mix_is_the_published_one() {
        let mut generator = SplitMix64::new(0);
        let drawn = [generator.draw(), generator.draw()];
        assert_eq!(drawn, [0xe220_a839_7b1d_cdaf, 0x6e78_9e6a_a1b9_65f4]);
        assert_eq!(mix(0), drawn[0]);
    }

    #[test]
    fn draws_of_the_parent_do_not_shift_a_fork() {
        let mut parent = Rng::from_seed(1, "parent");
        let mut before = parent.fork("child");
        parent.next_u64();
        let mut after = parent.fork("child");
        assert_eq!(before.next_u64(), after.next_u64());
        assert_ne!(
            parent.fork("child").next_u64(),
            parent.fork("sibling").next_u64()
        );
    }

    #[test]
    fn a_serialised_stream_continues() {
        let mut rng = Rng::from_seed(1, "x");
        for _ in 0..70 {
            let mut copy: Rng = crate::wire::decode(&crate::wire::encode(&rng)).unwrap();
            assert_eq!(copy.next_u64(), rng.next_u64());
        }
    }

    #[test]
    fn an_empty_range_of_durations_is_its_low_end() {
        let mut rng = Rng::from_seed(1, "x");
        let second = Duration::from_secs(1);
        assert_eq!(rng.between(second, second), second);
        let drawn = rng.between(second, 2 * second);
        assert!(drawn >= second && drawn < 2 * second);
    }
}
