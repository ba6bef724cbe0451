//! Sets of names.

use super::name::{self, NameError};
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The maximum number of members of one set.
pub const SET_ITEMS_MAX: usize = 16_384;

/// Why a set is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SetError {
    /// A member is not a valid name.
    #[error(transparent)]
    Name(#[from] NameError),
    /// A member occurs twice.
    #[error("the set contains '{0}' twice")]
    Twice(String),
    /// The set has more than [`SET_ITEMS_MAX`] members.
    #[error("{0} members are too many: at most {SET_ITEMS_MAX}")]
    Many(usize),
    /// A member to remove is missing.
    #[error("'{0}' is not available")]
    Missing(String),
}

/// A set of names. The members are sorted and unique.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "Vec<Arc<str>>")]
pub struct Set(Vec<Arc<str>>);

impl Set {
    /// Creates a set from `items`.
    ///
    /// # Errors
    /// When a member is invalid or occurs twice, or there are too many members.
    pub fn new(items: Vec<Arc<str>>) -> Result<Set, SetError> {
        if items.len() > SET_ITEMS_MAX {
            return Err(SetError::Many(items.len()));
        }
        Set::join(items)
    }

    /// Like [`Self::new`], but does not limit the number of members, because the sum of several
    /// sets may be larger than a set in a request may be.
    fn join(mut items: Vec<Arc<str>>) -> Result<Set, SetError> {
        items.sort_unstable();
        for item in &items {
            name::validate(item)?;
        }
        match items.windows(2).find(|pair| pair[0] == pair[1]) {
            Some(pair) => Err(SetError::Twice(pair[0].to_string())),
            None => Ok(Set(items)),
        }
    }

    /// The members, sorted.
    #[must_use]
    pub fn as_slice(&self) -> &[Arc<str>] {
        &self.0
    }

    /// Whether the set has no members.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn has(&self, item: &Arc<str>) -> bool {
        self.0.binary_search(item).is_ok()
    }

    /// Whether the set contains every member of `other`.
    #[must_use]
    pub fn contains(&self, other: &Set) -> bool {
        other.0.iter().all(|item| self.has(item))
    }

    /// The members that are in both sets.
    #[must_use]
    pub fn intersection(&self, other: &Set) -> Set {
        let common = self.0.iter().filter(|item| other.has(item));
        Set(common.cloned().collect())
    }

    /// Returns the union of two sets that have no member in common.
    ///
    /// # Errors
    /// When a member is in both sets.
    pub fn checked_add(&self, other: &Set) -> Result<Set, SetError> {
        Set::join(self.0.iter().chain(&other.0).cloned().collect())
    }

    /// The set without the members of `other`.
    ///
    /// # Errors
    /// When the set lacks a member of `other`.
    pub fn checked_sub(&self, other: &Set) -> Result<Set, SetError> {
        if let Some(item) = other.0.iter().find(|item| !self.has(item)) {
            return Err(SetError::Missing(item.to_string()));
        }
        let rest = self.0.iter().filter(|item| !other.has(item));
        Ok(Set(rest.cloned().collect()))
    }
}

impl TryFrom<Vec<Arc<str>>> for Set {
    type Error = SetError;
    fn try_from(items: Vec<Arc<str>>) -> Result<Set, SetError> {
        Set::join(items)
    }
}

impl fmt::Display for Set {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (i, item) in self.0.iter().enumerate() {
            let comma = if i == 0 { "" } else { "," };
            write!(f, "{comma}{item}")?;
        }
        f.write_str("}")
    }
}
