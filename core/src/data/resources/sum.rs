//! Canonical collections of resources, and their arithmetic.

use super::list::{List, Summary};
use super::quantities::Quantities;
use super::resource::{KindError, Resource, ResourceKind};
use super::role::Role;
use super::scalar::Scalar;
use super::value::{Value, ValueError};
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::hash::{Hash, Hasher};
use core::{fmt, ptr};
use serde::{Deserialize, Serialize, Serializer};
use thiserror::Error;

/// The maximum number of resource kinds in one collection.
pub const RESOURCES_MAX: usize = 4_096;

/// How many kinds [`Resources::find`] compares one by one before it uses a binary search.
const LOOKED_AT_FIRST: usize = 6;

/// Why resources were rejected. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ResourcesError {
    /// The kind of a resource (its name, reservations and other properties) is invalid.
    #[error("resource '{resource}': {why}")]
    Kind {
        /// The invalid kind of resource, formatted as text.
        resource: String,
        /// Why the resource kind is invalid.
        why: KindError,
    },
    /// Two values of one kind cannot be added or subtracted.
    #[error("resource '{resource}': {why}")]
    Value {
        /// The kind of resource whose values could not be combined, formatted as text.
        resource: String,
        /// Why the value is invalid.
        why: ValueError,
    },
    /// There is no such resource.
    #[error("resource '{0}' is not available")]
    Missing(String),
    /// The named volume or device would be in the collection twice.
    #[error("resource '{0}' exists already, and there can be only one")]
    Twice(String),
    /// The number of copies is invalid: a resource that is not shared has exactly one.
    #[error("resource '{0}' is not shared, so it cannot have several copies")]
    Copies(String),
    /// There are more than [`RESOURCES_MAX`] kinds.
    #[error("{0} kinds of resources are too many: at most {RESOURCES_MAX}")]
    Many(usize),
}

/// A collection of resources, sorted by kind, with each kind once and without empty entries. Equal
/// amounts are therefore equal values, in whatever order they were added.
///
/// Clones share one list until one of them changes (copy on write), since the same resources are
/// copied into many offers, filters and accounts.
#[derive(Clone, Default, Deserialize)]
#[serde(try_from = "Vec<Resource>")]
pub struct Resources(
    /// The list of resources. An empty list is stored as `None`, which avoids an allocation.
    Option<Arc<List>>,
);

impl PartialEq for Resources {
    fn eq(&self, other: &Resources) -> bool {
        self.is_shared_with(other)
            || (self.summary() == other.summary() && self.items() == other.items())
    }
}

impl Eq for Resources {}

impl PartialOrd for Resources {
    fn partial_cmp(&self, other: &Resources) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Resources {
    fn cmp(&self, other: &Resources) -> Ordering {
        self.items().cmp(other.items())
    }
}

impl Hash for Resources {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.items().hash(state);
    }
}

impl Serialize for Resources {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.items().serialize(serializer)
    }
}

impl fmt::Debug for Resources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Resources").field(&self.items()).finish()
    }
}

impl Resources {
    /// No resources.
    pub const EMPTY: Resources = Resources(None);

    /// Adds up `items`.
    ///
    /// # Errors
    /// When an item is invalid or two of them cannot be added.
    pub fn new(items: impl IntoIterator<Item = Resource>) -> Result<Resources, ResourcesError> {
        let items = items.into_iter();
        let mut sum = Resources::EMPTY;
        let (expected, _) = items.size_hint();
        if expected > 0 {
            let space = Vec::with_capacity(expected.min(RESOURCES_MAX));
            sum.0 = Some(Arc::new(List::new(space)));
        }
        for item in items {
            sum.include(&item)?;
        }
        sum.settle();
        Ok(sum)
    }

    /// Creates a collection from items that are sorted by kind, with each kind once and no empty
    /// values.
    pub(super) fn of(items: Vec<Resource>) -> Resources {
        Resources((!items.is_empty()).then(|| Arc::new(List::new(items))))
    }

    fn items(&self) -> &[Resource] {
        self.0.as_ref().map_or(&[], |list| list.items())
    }

    pub(super) fn summary(&self) -> &Summary {
        match &self.0 {
            Some(list) => list.summary(),
            None => &Summary::EMPTY,
        }
    }

    /// The list for modification, no longer shared with clones. A caller that may have emptied the
    /// list must call [`Resources::settle`] afterwards.
    fn list_mut(&mut self) -> &mut List {
        Arc::make_mut(self.0.get_or_insert_default())
    }

    fn settle(&mut self) {
        if self.items().is_empty() {
            self.0 = None;
        }
    }

    /// Whether `self` and `other` share one list and are therefore equal.
    fn is_shared_with(&self, other: &Resources) -> bool {
        match (&self.0, &other.0) {
            (Some(ours), Some(theirs)) => Arc::ptr_eq(ours, theirs),
            (None, None) => true,
            _ => false,
        }
    }

    /// Whether there are no resources.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The number of distinct kinds of resources in the collection.
    #[must_use]
    pub fn len(&self) -> usize {
        self.items().len()
    }

    /// Iterates in the order of kinds.
    pub fn iter(&self) -> core::slice::Iter<'_, Resource> {
        self.items().iter()
    }

    /// The resource of this kind, if there is one.
    #[must_use]
    pub fn find(&self, kind: &ResourceKind) -> Option<&Resource> {
        self.position(kind).ok().map(|at| &self.items()[at])
    }

    fn position(&self, kind: &ResourceKind) -> Result<usize, usize> {
        let items = self.items();
        // Most collections are small, and testing kinds for equality is faster than ordering them.
        // Their addresses are faster still.
        let first = || items.iter().take(LOOKED_AT_FIRST);
        let identical = first().position(|item| ptr::eq(&*item.kind, kind));
        match identical.or_else(|| first().position(|item| item.kind == *kind)) {
            Some(at) => Ok(at),
            None => items.binary_search_by(|item| ResourceKind::cmp(&item.kind, kind)),
        }
    }

    /// Iterates over the items of `other`, each with the item of the same kind here.
    fn matching<'a>(
        &'a self,
        other: &'a Resources,
    ) -> impl Iterator<Item = (Option<&'a Resource>, &'a Resource)> {
        let items = self.items();
        let mut next = 0;
        other.iter().map(move |item| {
            // Both lists are sorted, so the next item is the most likely one.
            let at = match items.get(next) {
                Some(ours) if ours.kind == item.kind => Some(next),
                _ => self.position(&item.kind).ok(),
            };
            next = at.map_or(next, |at| at + 1);
            (at.map(|at| &items[at]), item)
        })
    }

    /// Adds one resource. An empty one is validated but not stored.
    ///
    /// # Errors
    /// When the resource is invalid or cannot be added to the existing ones. Nothing is changed
    /// then.
    pub fn include(&mut self, item: &Resource) -> Result<(), ResourcesError> {
        let name = || item.kind.to_string();
        let place = self.position(&item.kind);
        if place.is_err() {
            // Validate only a kind of resource that is new to the collection. Existing kinds were
            // validated when they were added.
            let kind = item.kind.validate();
            kind.map_err(|why| ResourcesError::Kind {
                resource: name(),
                why,
            })?;
        }
        if item.copies == 0 || (item.copies != 1 && !item.kind.shared) {
            return Err(ResourcesError::Copies(name()));
        }
        if item.value.is_empty() {
            return Ok(());
        }
        let at = match place {
            Ok(at) => at,
            Err(_) if self.len() == RESOURCES_MAX => {
                return Err(ResourcesError::Many(self.len() + 1));
            }
            Err(at) => {
                self.list_mut().insert(at, item.clone());
                return Ok(());
            }
        };
        let ours = &self.items()[at];
        if item.kind.shared && ours.value == item.value {
            let copies = ours
                .copies
                .checked_add(item.copies)
                .ok_or_else(|| ResourcesError::Copies(name()))?;
            self.list_mut().set_copies(at, copies);
            return Ok(());
        }
        if !item.kind.merges() {
            return Err(ResourcesError::Twice(name()));
        }
        let sum = ours
            .value
            .checked_add(&item.value)
            .map_err(|why| ResourcesError::Value {
                resource: name(),
                why,
            })?;
        self.list_mut().set_value(at, sum);
        Ok(())
    }

    /// Subtracts one resource.
    ///
    /// # Errors
    /// When not all of it is contained. Nothing is changed then.
    pub fn exclude(&mut self, item: &Resource) -> Result<(), ResourcesError> {
        if item.value.is_empty() {
            return Ok(());
        }
        let name = || item.kind.to_string();
        let at = self
            .position(&item.kind)
            .map_err(|_| ResourcesError::Missing(item.to_string()))?;
        let ours = &self.items()[at];
        let (value, copies) = if item.kind.merges() {
            let rest =
                ours.value
                    .checked_sub(&item.value)
                    .map_err(|why| ResourcesError::Value {
                        resource: name(),
                        why,
                    })?;
            (rest, ours.copies)
        } else {
            if ours.value != item.value || ours.copies < item.copies {
                return Err(ResourcesError::Missing(item.to_string()));
            }
            (ours.value.clone(), ours.copies - item.copies)
        };
        if value.is_empty() || copies == 0 {
            self.list_mut().remove(at);
            self.settle();
        } else {
            let list = self.list_mut();
            list.set_value(at, value);
            list.set_copies(at, copies);
        }
        Ok(())
    }

    /// Whether these resources include all resources of `other`.
    #[must_use]
    pub fn contains(&self, other: &Resources) -> bool {
        if self.is_shared_with(other) {
            return true;
        }
        let mut pairs = self.matching(other);
        pairs.all(|(ours, item)| ours.is_some_and(|ours| covers(ours, item)))
    }

    /// Whether this collection contains the whole amount of the resource `item`.
    #[must_use]
    pub fn contains_item(&self, item: &Resource) -> bool {
        self.find(&item.kind).is_some_and(|ours| covers(ours, item))
    }

    /// The resources that are in both.
    #[must_use]
    pub fn intersection(&self, other: &Resources) -> Resources {
        let common = self.matching(other).filter_map(|(ours, item)| {
            let ours = ours?;
            let mut item = item.clone();
            if item.kind.merges() {
                item.value = ours.value.intersection(&item.value)?;
            } else if item.value != ours.value {
                return None;
            }
            item.copies = item.copies.min(ours.copies);
            (!item.value.is_empty()).then_some(item)
        });
        Resources::of(common.collect())
    }

    /// Removes and returns the resources that may be offered to `role`.
    pub fn split_off_allocatable(&mut self, role: &Role) -> Resources {
        let taken = self.allocatable_to(role);
        *self = self.filter(|item| !item.kind.is_allocatable_to(role));
        taken
    }

    /// Returns the sum of these resources and `other`.
    ///
    /// # Errors
    /// When a sum is too large, ranges overlap, or a volume would exist twice.
    pub fn checked_add(&self, other: &Resources) -> Result<Resources, ResourcesError> {
        if other.is_empty() {
            return Ok(self.clone());
        }
        if self.is_empty() {
            return Ok(other.clone());
        }
        let mut sum = self.clone();
        for item in other {
            sum.include(item)?;
        }
        Ok(sum)
    }

    /// The resources without `other`.
    ///
    /// # Errors
    /// When not all of `other` is contained. The error names what is missing.
    pub fn checked_sub(&self, other: &Resources) -> Result<Resources, ResourcesError> {
        if self.is_shared_with(other) {
            return Ok(Resources::EMPTY);
        }
        let mut rest = self.clone();
        for item in other {
            rest.exclude(item)?;
        }
        Ok(rest)
    }

    /// The amount of the scalar `name`, summed over all kinds.
    #[must_use]
    pub fn scalar(&self, name: &str) -> Scalar {
        let amounts = self.iter().filter(|item| item.name() == name);
        amounts
            .filter_map(|item| item.value.scalar())
            .fold(Scalar::ZERO, Scalar::saturating_add)
    }

    /// The amounts of all scalars by name. A shared volume counts once.
    #[must_use]
    pub fn quantities(&self) -> Quantities {
        let summary = self.summary();
        if summary.other_scalars == 0 {
            return Quantities::from_columns(summary.dense);
        }
        let mut sum = Quantities::ZERO;
        for item in self {
            if let Value::Scalar(scalar) = item.value {
                sum.add_milli(&item.kind.name, scalar.milli());
            }
        }
        sum
    }

    /// Whether no resource is allocated, reserved or revocable, or has disk information or a
    /// provider.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        let summary = self.summary();
        summary.allocated == 0
            && summary.reserved == 0
            && summary.revocable == 0
            && summary.special == 0
    }

    /// Whether there are revocable resources.
    #[must_use]
    pub fn has_revocable(&self) -> bool {
        self.summary().revocable > 0
    }

    /// Whether there are reserved resources.
    #[must_use]
    pub fn has_reserved(&self) -> bool {
        self.summary().reserved > 0
    }

    /// The resources for which `keep` returns true.
    #[must_use]
    pub fn filter(&self, keep: impl Fn(&Resource) -> bool) -> Resources {
        if self.iter().all(&keep) {
            return self.clone();
        }
        Resources::of(self.iter().filter(|item| keep(item)).cloned().collect())
    }

    /// The resources whose innermost reservation is for `role`.
    #[must_use]
    pub fn reserved_for(&self, role: &Role) -> Resources {
        self.filter(|item| item.kind.reserved_role() == Some(role))
    }

    /// All reserved resources.
    #[must_use]
    pub fn reserved(&self) -> Resources {
        if !self.has_reserved() {
            return Resources::EMPTY;
        }
        self.filter(|item| !item.kind.reservations.is_empty())
    }

    /// All unreserved resources.
    #[must_use]
    pub fn unreserved(&self) -> Resources {
        if !self.has_reserved() {
            return self.clone();
        }
        self.filter(|item| item.kind.reservations.is_empty())
    }

    /// The resources that may be offered to `role`: unreserved ones, and those reserved for `role`
    /// or an ancestor.
    #[must_use]
    pub fn allocatable_to(&self, role: &Role) -> Resources {
        if !self.has_reserved() {
            return self.clone();
        }
        self.filter(|item| item.kind.is_allocatable_to(role))
    }

    /// The same resources, with their allocation set to `role`.
    #[must_use]
    pub fn allocated_to(&self, role: &Role) -> Resources {
        self.marked(Some(role))
    }

    /// The same resources without an allocation, as in the agent's own list.
    ///
    /// Amounts that differ only in the role to which they are allocated are added up.
    #[must_use]
    pub fn unallocated(&self) -> Resources {
        self.marked(None)
    }

    /// Whether all these resources are allocated to `role`.
    #[must_use]
    pub fn is_allocated_to(&self, role: &Role) -> bool {
        self.is_marked(Some(role))
    }

    fn is_marked(&self, role: Option<&Role>) -> bool {
        if role.is_none() {
            return self.summary().allocated == 0;
        }
        let mut items = self.iter();
        items.all(|item| item.kind.allocation.as_ref() == role)
    }

    fn marked(&self, role: Option<&Role>) -> Resources {
        if self.is_marked(role) {
            return self.clone();
        }
        self.changed(|kind| {
            kind.allocation = role.cloned();
        })
    }

    /// The same amounts without reservations and allocation.
    #[must_use]
    pub fn flatten(&self) -> Resources {
        self.changed(|kind| {
            kind.allocation = None;
            kind.reservations.clear();
        })
    }

    /// Applies `change` to every kind, and adds up resources whose kinds become equal. Two such
    /// resources cannot be added only if they come from different agents. In that case only the
    /// first is kept, so that the result never contains more than `self`.
    fn changed(&self, change: impl Fn(&mut ResourceKind)) -> Resources {
        let mut sum: Vec<Resource> = Vec::with_capacity(self.len());
        for item in self {
            let mut item = item.clone();
            change(&mut item.kind);
            match sum.binary_search_by(|other| other.kind.cmp(&item.kind)) {
                Err(at) => sum.insert(at, item),
                Ok(at) if item.kind.shared => {
                    sum[at].copies = sum[at].copies.saturating_add(item.copies);
                }
                Ok(at) => {
                    if let Ok(value) = sum[at].value.checked_add(&item.value) {
                        sum[at].value = value;
                    }
                }
            }
        }
        Resources::of(sum)
    }
}

/// Whether `ours` contains the whole amount of `item`, which is of the same kind.
fn covers(ours: &Resource, item: &Resource) -> bool {
    if item.kind.merges() {
        ours.value.contains(&item.value)
    } else {
        ours.value == item.value && ours.copies >= item.copies
    }
}

impl TryFrom<Vec<Resource>> for Resources {
    type Error = ResourcesError;
    fn try_from(items: Vec<Resource>) -> Result<Resources, ResourcesError> {
        // Nodes send and store canonical lists, which need no copy.
        let is_kept_as_it_is = |item: &Resource| {
            item.copies == 1 && !item.value.is_empty() && item.kind.validate().is_ok()
        };
        if items.len() <= RESOURCES_MAX
            && items.is_sorted_by(|one, next| one.kind < next.kind)
            && items.iter().all(is_kept_as_it_is)
        {
            return Ok(Resources::of(items));
        }
        Resources::new(items)
    }
}

impl<'a> IntoIterator for &'a Resources {
    type Item = &'a Resource;
    type IntoIter = core::slice::Iter<'a, Resource>;
    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl fmt::Display for Resources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (i, item) in self.iter().enumerate() {
            let separator = if i == 0 { "" } else { ";" };
            write!(f, "{separator}{item}")?;
        }
        Ok(())
    }
}
