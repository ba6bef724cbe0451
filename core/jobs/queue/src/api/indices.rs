//! Sets of member indices, as ranges.

use super::request::Error;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

/// The highest index of a member.
pub const INDEX_MAX: u32 = 999_999_999;

/// A set of member indices, written as in `1-100,200`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Indices {
    /// The first and the last index of each range. Ranges ascend, and do not touch.
    ranges: Vec<(u32, u32)>,
}

impl Indices {
    /// The indices from `first` to `last`, inclusive. Empty if `first` is the higher one.
    #[must_use]
    pub fn range(first: u32, last: u32) -> Indices {
        let mut indices = Indices::default();
        indices.push(first, last);
        indices
    }

    pub(crate) fn of(set: &BTreeSet<u32>) -> Indices {
        let mut indices = Indices::default();
        for index in set {
            indices.push(*index, *index);
        }
        indices
    }

    /// Adds a range that starts no earlier than the last one.
    pub(crate) fn push(&mut self, first: u32, last: u32) {
        if first > last {
            return;
        }
        match self.ranges.last_mut() {
            Some((_, end)) if first <= end.saturating_add(1) => *end = last.max(*end),
            _ => self.ranges.push((first, last)),
        }
    }

    /// The first and the last index of each range, in ascending order.
    #[must_use]
    pub fn ranges(&self) -> &[(u32, u32)] {
        &self.ranges
    }

    /// The number of indices.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.count_from(0)
    }

    /// Whether the set has no index.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Whether `index` is in the set.
    #[must_use]
    pub fn contains(&self, index: u32) -> bool {
        self.iter_from(index).next() == Some(index)
    }

    /// The indices that are not below `start`, in ascending order.
    pub fn iter_from(&self, start: u32) -> impl Iterator<Item = u32> {
        self.ranges_from(start)
            .flat_map(|(first, last)| first..=last)
    }

    pub(crate) fn count_from(&self, start: u32) -> u64 {
        let ranges = self.ranges_from(start);
        ranges
            .map(|(first, last)| u64::from(last - first) + 1)
            .sum()
    }

    pub(crate) fn ranges_from(&self, start: u32) -> impl Iterator<Item = (u32, u32)> {
        let skipped = self.ranges.partition_point(|(_, last)| *last < start);
        let rest = self.ranges[skipped..].iter();
        rest.map(move |(first, last)| (start.max(*first), *last))
    }
}

impl FromStr for Indices {
    type Err = Error;

    fn from_str(text: &str) -> Result<Indices, Error> {
        let mut ranges = Vec::new();
        for part in text.split(',') {
            let Some(range) = parse_range(part) else {
                let shown: String = part.chars().take(40).collect();
                return Err(Error::invalid(
                    "array",
                    format!(
                        "{shown:?} is neither an index from 0 to {INDEX_MAX} nor an ascending \
                         range: write for example 1-100,200"
                    ),
                ));
            };
            ranges.push(range);
        }
        ranges.sort_unstable();
        let mut indices = Indices::default();
        for (first, last) in ranges {
            indices.push(first, last);
        }
        Ok(indices)
    }
}

fn parse_range(text: &str) -> Option<(u32, u32)> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let first: u32 = first.trim().parse().ok()?;
    let last: u32 = last.trim().parse().ok()?;
    (first <= last && last <= INDEX_MAX).then_some((first, last))
}

impl fmt::Display for Indices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, (first, last)) in self.ranges.iter().enumerate() {
            if position > 0 {
                f.write_str(",")?;
            }
            write!(f, "{first}")?;
            if first != last {
                write!(f, "-{last}")?;
            }
        }
        Ok(())
    }
}
