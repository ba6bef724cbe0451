//! The trace hash: a hash of everything that all nodes did, in order. Two runs with the same seed
//! must have the same hash.
//!
//! [`TraceHash`] visits a value through serde and adds each primitive to the hash. So every field
//! of every effect is included, without serialising anything to bytes. The exception is the cause
//! in a task's status, which its message repeats. At the end of a run, the next random numbers are
//! added as well (FoundationDB's "unseed"), to detect runs that consumed a different amount of
//! randomness.

pub(crate) mod walk;

use serde::Serialize;
use std::fmt;
use walk::{Step, Visitor, walk};

/// A running hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceHash {
    low: u64,
    high: u64,
}

impl Default for TraceHash {
    fn default() -> Self {
        TraceHash {
            low: 0x9e37_79b9_7f4a_7c15,
            high: 0xc2b2_ae3d_27d4_eb4f,
        }
    }
}

impl TraceHash {
    /// Adds one number to the hash.
    #[inline]
    pub fn word(&mut self, word: u64) {
        // Multiply and rotate, as xxHash's rounds do. The two lanes take turns, so that the
        // processor can work on two words at once.
        let mixed = (self.low ^ word)
            .wrapping_mul(0x9e37_79b1_85eb_ca87)
            .rotate_left(31);
        self.low = self.high;
        self.high = mixed;
    }

    /// Adds every field of `value` to the hash.
    pub fn value<T: Serialize + ?Sized>(&mut self, value: &T) {
        walk(value, self).expect("folding into a hash never fails");
    }

    /// The hash of everything that was added so far.
    #[must_use]
    pub fn finish(self) -> u128 {
        let mix = |mut x: u64| {
            x ^= x >> 32;
            x = x.wrapping_mul(0xd6e8_feb8_6659_fd93);
            x ^ (x >> 29)
        };
        // Each half of the result depends on both lanes.
        let high = mix(self.high ^ mix(self.low));
        let low = mix(self.low ^ high);
        (u128::from(high) << 64) | u128::from(low)
    }
}

impl fmt::Display for TraceHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.finish())
    }
}

impl Visitor for TraceHash {
    #[inline]
    fn word(&mut self, word: u64) {
        TraceHash::word(self, word);
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.word(bytes.len() as u64);
        let (chunks, rest) = bytes.as_chunks();
        for chunk in chunks {
            self.word(u64::from_le_bytes(*chunk));
        }
        // Turn the last, incomplete chunk into a word that is padded with zeros. Use shifts,
        // because copying the bytes into a buffer would cost a function call for each string.
        let last = match bytes.last_chunk() {
            _ if rest.is_empty() => 0,
            Some(end) => u64::from_le_bytes(*end) >> (64 - 8 * rest.len()),
            None => (rest.iter()).rfold(0, |word, byte| word << 8 | u64::from(*byte)),
        };
        self.word(last);
    }

    #[inline]
    fn option(&mut self, is_some: bool) -> bool {
        self.word(u64::from(is_some));
        true
    }

    #[inline]
    fn list(&mut self, length: Option<usize>) -> Step {
        self.word(length.map_or(u64::MAX, |length| length as u64));
        Ok(())
    }

    #[inline]
    fn variant(&mut self, index: u32, _: &'static str, _: bool) -> Step {
        self.word(u64::from(index));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize)]
    enum Sample {
        One { a: u64, b: String },
        Two(Vec<u8>),
    }

    fn hash(values: &[Sample]) -> u128 {
        let mut hash = TraceHash::default();
        for value in values {
            hash.value(value);
        }
        hash.finish()
    }

    #[test]
    fn bytes_are_words_that_are_filled_up_with_zeros() {
        for length in 0..20 {
            let mut bytes: Vec<u8> = (1..=length).collect();
            let mut found = TraceHash::default();
            let mut expected = TraceHash::default();
            found.bytes(&bytes);
            expected.word(length.into());
            bytes.extend([0; 8]);
            for chunk in bytes.as_chunks().0 {
                expected.word(u64::from_le_bytes(*chunk));
            }
            assert_eq!(found, expected, "{length} bytes");
        }
    }

    #[test]
    fn every_field_and_the_order_count() {
        let one = |a, b: &str| Sample::One { a, b: b.into() };
        let base = hash(&[one(1, "x"), Sample::Two(vec![1])]);
        assert_eq!(base, hash(&[one(1, "x"), Sample::Two(vec![1])]));
        assert_ne!(base, hash(&[one(2, "x"), Sample::Two(vec![1])]));
        assert_ne!(base, hash(&[one(1, "y"), Sample::Two(vec![1])]));
        assert_ne!(base, hash(&[Sample::Two(vec![1]), one(1, "x")]));
        assert_ne!(base, hash(&[one(1, "x"), Sample::Two(vec![1, 0])]));
    }
}
