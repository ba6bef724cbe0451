//! Inclusive ranges of whole numbers, such as ports.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The maximum number of separate ranges in one value. If every second port is in use, a thousand
/// ports form five hundred ranges.
pub const RANGES_MAX: usize = 16_384;

/// The range of integers from `begin` to `end`, inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Range {
    /// The first number in the range.
    pub begin: u64,
    /// The last number, not below `begin`.
    pub end: u64,
}

/// Why ranges are invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RangesError {
    /// A range that ends before it begins.
    #[error("range {begin}-{end} ends before it begins")]
    Reversed {
        /// The start of the invalid range, which is greater than its end.
        begin: u64,
        /// The end of the range as it was given, which is less than `begin`.
        end: u64,
    },
    /// Two ranges contain the same number.
    #[error("ranges {0} and {1} overlap")]
    Overlap(Range, Range),
    /// There are more than [`RANGES_MAX`] separate ranges.
    #[error("{0} separate ranges are too many: at most {RANGES_MAX}")]
    Many(usize),
    /// A subtraction failed, because the ranges do not contain all numbers of this range.
    #[error("{0} is not available")]
    Missing(Range),
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.begin, self.end)
    }
}

/// Ranges that are sorted and disjoint. Adjacent ranges are joined into one. Clones share
/// them.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "Vec<Range>")]
pub struct Ranges(Arc<[Range]>);

impl Ranges {
    /// Sorts and joins `ranges`.
    ///
    /// # Errors
    /// When one is reversed, two overlap, or there are too many.
    pub fn new(ranges: Vec<Range>) -> Result<Ranges, RangesError> {
        let joined = Ranges::join(ranges)?;
        if joined.0.len() > RANGES_MAX {
            return Err(RangesError::Many(joined.0.len()));
        }
        Ok(joined)
    }

    /// Like [`Self::new`] but without the limit, for results of arithmetic. What is left of an
    /// agent's ports may consist of more ranges than a request may contain.
    fn join(mut ranges: Vec<Range>) -> Result<Ranges, RangesError> {
        ranges.sort_unstable();
        let mut joined: Vec<Range> = Vec::with_capacity(ranges.len());
        for range in ranges {
            if range.end < range.begin {
                let Range { begin, end } = range;
                return Err(RangesError::Reversed { begin, end });
            }
            match joined.last_mut() {
                Some(last) if range.begin <= last.end => {
                    return Err(RangesError::Overlap(*last, range));
                }
                Some(last) if range.begin - 1 == last.end => last.end = range.end,
                _ => joined.push(range),
            }
        }
        Ok(Ranges(joined.into()))
    }

    /// The ranges in ascending order.
    #[must_use]
    pub fn as_slice(&self) -> &[Range] {
        &self.0
    }

    /// Whether the ranges contain no number.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The count of numbers in the ranges, at most `u64::MAX`.
    #[must_use]
    pub fn count(&self) -> u64 {
        let size = |range: &Range| (range.end - range.begin).saturating_add(1);
        self.0.iter().map(size).fold(0, u64::saturating_add)
    }

    /// All numbers in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u64> + '_ {
        self.0.iter().flat_map(|range| range.begin..=range.end)
    }

    /// Whether the ranges contain every number of `other`.
    #[must_use]
    pub fn contains(&self, other: &Ranges) -> bool {
        self.first_missing(other).is_none()
    }

    /// Returns the first range of `other` that `self` does not fully contain. Walks both sorted
    /// lists in parallel. A contained range must lie within a single range of `self`, because
    /// adjacent ranges are always joined.
    fn first_missing(&self, other: &Ranges) -> Option<Range> {
        let mut ours = self.0.iter().peekable();
        other.0.iter().copied().find(|theirs| {
            while ours.next_if(|range| range.end < theirs.begin).is_some() {}
            !matches!(ours.peek(), Some(r) if r.begin <= theirs.begin && theirs.end <= r.end)
        })
    }

    /// The numbers that are in both. Walks both lists in parallel, like [`Ranges::contains`].
    #[must_use]
    pub fn intersection(&self, other: &Ranges) -> Ranges {
        let mut at = 0;
        let mut common = Vec::new();
        for theirs in other.as_slice() {
            while let Some(ours) = self.0.get(at).filter(|ours| ours.begin <= theirs.end) {
                let begin = ours.begin.max(theirs.begin);
                let end = ours.end.min(theirs.end);
                if begin <= end {
                    common.push(Range { begin, end });
                }
                if ours.end > theirs.end {
                    break;
                }
                at += 1;
            }
        }
        Ranges(common.into())
    }

    /// Returns the union of both sets of ranges.
    ///
    /// # Errors
    /// If they overlap, since each number exists only once.
    pub fn checked_add(&self, other: &Ranges) -> Result<Ranges, RangesError> {
        let mut all = Vec::with_capacity(self.0.len() + other.0.len());
        // Usually a single port is added. Inserting it at its sorted position avoids a full sort.
        let is_before = |ours: &Range| Some(ours) < other.0.first();
        let (before, after) = self.0.split_at(self.0.partition_point(is_before));
        all.extend_from_slice(before);
        all.extend_from_slice(&other.0);
        all.extend_from_slice(after);
        Ranges::join(all)
    }

    /// The ranges without the numbers of `other`.
    ///
    /// # Errors
    /// When `self` does not contain all of `other`.
    pub fn checked_sub(&self, other: &Ranges) -> Result<Ranges, RangesError> {
        if let Some(range) = self.first_missing(other) {
            return Err(RangesError::Missing(range));
        }
        let mut rest = Vec::with_capacity(self.0.len() + other.0.len());
        let mut taken = other.0.iter().peekable();
        for ours in self.as_slice() {
            let mut begin = ours.begin;
            let mut used_up = false;
            while let Some(cut) = taken.next_if(|cut| cut.end <= ours.end) {
                if begin < cut.begin {
                    rest.push(Range {
                        begin,
                        end: cut.begin - 1,
                    });
                }
                used_up = cut.end == ours.end;
                begin = cut.end.saturating_add(1);
            }
            if !used_up {
                rest.push(Range {
                    begin,
                    end: ours.end,
                });
            }
        }
        Ok(Ranges(rest.into()))
    }
}

impl TryFrom<Vec<Range>> for Ranges {
    type Error = RangesError;
    fn try_from(ranges: Vec<Range>) -> Result<Ranges, RangesError> {
        Ranges::join(ranges)
    }
}

impl fmt::Display for Ranges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[")?;
        for (i, range) in self.0.iter().enumerate() {
            let comma = if i == 0 { "" } else { "," };
            write!(f, "{comma}{range}")?;
        }
        f.write_str("]")
    }
}
