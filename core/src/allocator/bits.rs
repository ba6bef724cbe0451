//! Growable bit sets of small numbers.

use alloc::vec::Vec;
use core::ops::{Deref, DerefMut};
use serde::{Deserialize, Serialize};

/// A set of slot numbers. Numbers beyond the last word are not in the set.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Bits {
    words: Words,
}

/// A list of words that needs no allocation for the first one. Each declined offer creates a set of
/// clients, and most clusters have at most 64 of them.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Words {
    One([u64; 1]),
    Many(Vec<u64>),
}

impl Default for Words {
    fn default() -> Words {
        Words::One([0])
    }
}

impl Words {
    /// Appends zeros until there are at least `length` words.
    fn grow(&mut self, length: usize) {
        if length <= self.len() {
            return;
        }
        match self {
            Words::One([first]) => {
                let mut words = alloc::vec![0; length];
                words[0] = *first;
                *self = Words::Many(words);
            }
            Words::Many(words) => words.resize(length, 0),
        }
    }

    fn clear(&mut self) {
        match self {
            Words::One(word) => *word = [0],
            Words::Many(words) => words.clear(),
        }
    }
}

impl Deref for Words {
    type Target = [u64];

    fn deref(&self) -> &[u64] {
        match self {
            Words::One(word) => word,
            Words::Many(words) => words,
        }
    }
}

impl DerefMut for Words {
    fn deref_mut(&mut self) -> &mut [u64] {
        match self {
            Words::One(word) => word,
            Words::Many(words) => words,
        }
    }
}

impl Bits {
    pub(super) const fn new() -> Bits {
        Bits {
            words: Words::One([0]),
        }
    }

    pub(super) fn has(&self, at: u32) -> bool {
        let word = self.words.get(at as usize / 64);
        word.is_some_and(|word| word >> (at % 64) & 1 == 1)
    }

    /// Adds `at` and returns whether it was new.
    pub(super) fn set(&mut self, at: u32) -> bool {
        let word = at as usize / 64;
        let bit = 1_u64 << (at % 64);
        self.words.grow(word + 1);
        let new = self.words[word] & bit == 0;
        self.words[word] |= bit;
        new
    }

    /// Removes `at` and returns whether it was present.
    pub(super) fn unset(&mut self, at: u32) -> bool {
        let bit = 1_u64 << (at % 64);
        let Some(word) = self.words.get_mut(at as usize / 64) else {
            return false;
        };
        let was = *word & bit != 0;
        *word &= !bit;
        was
    }

    pub(super) fn put(&mut self, at: u32, value: bool) {
        if value {
            self.set(at);
        } else {
            self.unset(at);
        }
    }

    /// Removes all members and keeps the memory.
    pub(super) fn clear(&mut self) {
        self.words.clear();
    }

    pub(super) fn is_empty(&self) -> bool {
        // The last word was added for a member, so it usually decides.
        self.words.iter().rev().all(|word| *word == 0)
    }

    pub(super) fn count(&self) -> u32 {
        self.words.iter().map(|word| word.count_ones()).sum()
    }

    pub(super) fn copy_from(&mut self, other: &Bits) {
        self.words.clear();
        self.add_all(other);
    }

    pub(super) fn add_all(&mut self, other: &Bits) {
        self.words.grow(other.words.len());
        for (ours, theirs) in self.words.iter_mut().zip(other.words.iter()) {
            *ours |= theirs;
        }
    }

    pub(super) fn remove_all(&mut self, other: &Bits) {
        for (ours, theirs) in self.words.iter_mut().zip(other.words.iter()) {
            *ours &= !theirs;
        }
    }

    pub(super) fn retain_all(&mut self, other: &Bits) {
        for (at, ours) in self.words.iter_mut().enumerate() {
            *ours &= other.words.get(at).copied().unwrap_or(0);
        }
    }

    pub(super) fn meets(&self, other: &Bits) -> bool {
        let mut pairs = self.words.iter().zip(other.words.iter());
        pairs.any(|(ours, theirs)| ours & theirs != 0)
    }

    /// The members in ascending order.
    pub(super) fn iter(&self) -> impl Iterator<Item = u32> + '_ {
        let words = self.words.iter().enumerate();
        words.flat_map(|(at, word)| {
            let mut rest = *word;
            core::iter::from_fn(move || {
                let bit = rest.trailing_zeros();
                (rest != 0).then(|| {
                    rest &= rest - 1;
                    at as u32 * 64 + bit
                })
            })
        })
    }
}

/// Compares only which bits are set, because equal sets may be stored in vectors of different
/// lengths.
impl PartialEq for Bits {
    fn eq(&self, other: &Bits) -> bool {
        self.iter().eq(other.iter())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_come_out_in_order() {
        let mut bits = Bits::new();
        for at in [700, 3, 64, 63] {
            assert!(bits.set(at) && !bits.set(at));
        }
        assert!(bits.iter().eq([3, 63, 64, 700]));
        assert!(bits.unset(64) && !bits.unset(64) && !bits.unset(9_999));
        let mut other = Bits::new();
        other.set(3);
        assert!(bits.meets(&other) && bits.count() == 3);
        bits.remove_all(&other);
        assert!(bits.iter().eq([63, 700]) && !bits.meets(&other));
        other.add_all(&bits);
        other.retain_all(&bits);
        assert!(other == bits && !other.is_empty());
        other.clear();
        assert!(other.is_empty());
    }
}
