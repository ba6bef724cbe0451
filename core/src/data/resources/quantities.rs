//! Amounts by resource name only, for shares, quotas and quick checks of whether something fits.

use super::scalar::milli_text;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

/// How many resources have a column of their own in [`Quantities`].
pub const DENSE: usize = 4;
/// The names of the resources that have their own column in `Quantities`, in the order of the
/// columns.
pub const DENSE_NAMES: [&str; DENSE] = ["cpus", "mem", "disk", "gpus"];
/// The column of `cpus`.
pub const CPUS: usize = 0;
/// The index of `mem` in the array that stores the amounts of the four usual resources.
pub const MEM: usize = 1;
/// The index of `disk` in the array of the four usual resources.
pub const DISK: usize = 2;
/// The column of `gpus`.
pub const GPUS: usize = 3;

/// The column of the resource `name`, if it has one.
#[inline]
pub(super) fn column_of(name: &str) -> Option<usize> {
    match name {
        "cpus" => Some(CPUS),
        "mem" => Some(MEM),
        "disk" => Some(DISK),
        "gpus" => Some(GPUS),
        _ => None,
    }
}

/// Thousandths of each scalar resource, summed over all reservations. Amounts are never negative.
/// The four usual names are stored in an array, so that sums over tens of thousands of agents are
/// fast.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Quantities {
    dense: [i64; DENSE],
    /// The amounts of all other resources, sorted by name, without zeros.
    rest: Vec<(Arc<str>, i64)>,
}

impl Quantities {
    /// No resources.
    pub const ZERO: Quantities = Quantities {
        dense: [0; DENSE],
        rest: Vec::new(),
    };

    /// The amounts of [`DENSE_NAMES`].
    #[must_use]
    pub const fn dense(&self) -> &[i64; DENSE] {
        &self.dense
    }

    /// The amounts of [`DENSE_NAMES`], or `None` if there are other resources.
    #[must_use]
    pub fn columns(&self) -> Option<[i64; DENSE]> {
        self.rest.is_empty().then_some(self.dense)
    }

    /// Creates quantities from the amounts of [`DENSE_NAMES`].
    ///
    /// # Panics
    /// When an amount is negative.
    #[must_use]
    pub fn from_columns(dense: [i64; DENSE]) -> Quantities {
        assert!(
            dense.iter().all(|milli| *milli >= 0),
            "an amount is never negative"
        );
        Quantities {
            dense,
            rest: Vec::new(),
        }
    }

    /// The amounts of the resources that have no column of their own, sorted by name. Zero amounts
    /// are omitted.
    #[must_use]
    pub fn rest(&self) -> &[(Arc<str>, i64)] {
        &self.rest
    }

    /// The amount of the resource `name`, in thousandths of its unit; 0 if it is absent.
    #[must_use]
    pub fn milli(&self, name: &str) -> i64 {
        match column_of(name) {
            Some(column) => self.dense[column],
            None => self.find(name).map_or(0, |at| self.rest[at].1),
        }
    }

    fn find(&self, name: &str) -> Result<usize, usize> {
        self.rest.binary_search_by(|(other, _)| (**other).cmp(name))
    }

    /// Whether all amounts are zero.
    #[must_use]
    pub fn is_zero(&self) -> bool {
        self.dense == [0; DENSE] && self.rest.is_empty()
    }

    /// Iterates over the amounts that are not zero, as pairs of the resource's name and its amount
    /// in thousandths.
    pub fn iter(&self) -> impl Iterator<Item = (&str, i64)> {
        let dense = DENSE_NAMES.into_iter().zip(self.dense);
        let rest = self.rest.iter().map(|(name, milli)| (&**name, *milli));
        dense.filter(|(_, milli)| *milli != 0).chain(rest)
    }

    /// Iterates over the amounts that are not zero, each with the amount of the same resource in
    /// `other`.
    pub fn beside(&self, other: &Quantities) -> impl Iterator<Item = (i64, i64)> {
        let dense = self.dense.into_iter().zip(other.dense);
        let rest = self.rest.iter();
        let rest = rest.map(move |(name, milli)| (*milli, other.milli(name)));
        dense.filter(|(milli, _)| *milli != 0).chain(rest)
    }

    /// Whether both have some amount of the same resource.
    #[must_use]
    pub fn overlaps(&self, other: &Quantities) -> bool {
        self.beside(other).any(|(_, theirs)| theirs > 0)
    }

    /// Adds `milli` thousandths of `name`, saturating at the largest `i64`.
    pub fn add_milli(&mut self, name: &Arc<str>, milli: i64) {
        assert!(milli >= 0, "an amount is never negative");
        if milli == 0 {
            return;
        }
        match column_of(name) {
            Some(column) => self.dense[column] = self.dense[column].saturating_add(milli),
            None => match self.find(name) {
                Ok(at) => self.rest[at].1 = self.rest[at].1.saturating_add(milli),
                Err(at) => self.rest.insert(at, (name.clone(), milli)),
            },
        }
    }

    /// The sum, or `None` if an amount overflows 64 bits.
    #[must_use]
    pub fn checked_add(&self, other: &Quantities) -> Option<Quantities> {
        let mut pairs = other.beside(self);
        let fits = pairs.all(|(theirs, ours)| ours.checked_add(theirs).is_some());
        fits.then(|| {
            let mut sum = self.clone();
            sum.add(other);
            sum
        })
    }

    /// Adds `other`, saturating at the largest `i64`.
    pub fn add(&mut self, other: &Quantities) {
        for (ours, theirs) in self.dense.iter_mut().zip(other.dense) {
            *ours = ours.saturating_add(theirs);
        }
        for (name, milli) in &other.rest {
            self.add_milli(name, *milli);
        }
    }

    /// Subtracts `other`.
    ///
    /// # Panics
    /// When there is less than `other`, which means that the caller's accounts are wrong.
    pub fn sub(&mut self, other: &Quantities) {
        for (ours, theirs) in self.dense.iter_mut().zip(other.dense) {
            *ours -= theirs;
            assert!(*ours >= 0, "subtracted more than was available");
        }
        for (name, milli) in &other.rest {
            let at = self
                .find(name)
                .expect("only amounts that were added are subtracted");
            self.rest[at].1 -= milli;
            assert!(self.rest[at].1 >= 0, "subtracted more than was available");
            if self.rest[at].1 == 0 {
                self.rest.remove(at);
            }
        }
    }

    /// Subtracts `other`. Amounts do not fall below zero.
    #[must_use]
    pub fn saturating_sub(&self, other: &Quantities) -> Quantities {
        let mut left = Quantities::ZERO;
        for (ours, (left, theirs)) in self
            .dense
            .iter()
            .zip(left.dense.iter_mut().zip(other.dense))
        {
            *left = (ours - theirs).max(0);
        }
        for (name, milli) in &self.rest {
            left.add_milli(name, (milli - other.milli(name)).max(0));
        }
        left
    }

    /// Whether every amount is at least that in `other`.
    #[must_use]
    pub fn contains(&self, other: &Quantities) -> bool {
        let dense = self.dense.iter().zip(other.dense);
        dense.into_iter().all(|(ours, theirs)| *ours >= theirs)
            && other
                .rest
                .iter()
                .all(|(name, milli)| self.milli(name) >= *milli)
    }
}

impl fmt::Display for Quantities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, (name, milli)) in self.iter().enumerate() {
            let separator = if i == 0 { "" } else { ";" };
            write!(f, "{separator}{name}:{}", milli_text(milli))?;
        }
        Ok(())
    }
}
