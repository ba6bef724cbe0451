use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The ids of agents or frameworks that were removed permanently, in the order of their removal.
///
/// The number of ids is limited: for a new id, the oldest one is dropped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tombstones<Id> {
    ids: BTreeSet<Id>,
    /// The ids, oldest first.
    order: VecDeque<Id>,
}

impl<Id> Default for Tombstones<Id> {
    fn default() -> Tombstones<Id> {
        Tombstones {
            ids: BTreeSet::new(),
            order: VecDeque::new(),
        }
    }
}

impl<Id: Clone + Ord> Tombstones<Id> {
    /// Whether `id` was removed. False too if `id` was removed so long ago that it was dropped.
    #[must_use]
    pub fn contains(&self, id: &Id) -> bool {
        self.ids.contains(id)
    }

    /// Adds `id`, and drops the oldest ids if there are more than `most`.
    pub fn insert(&mut self, id: Id, most: usize) {
        if !self.ids.insert(id.clone()) {
            return;
        }
        self.order.push_back(id);
        while self.order.len() > most {
            if let Some(oldest) = self.order.pop_front() {
                self.ids.remove(&oldest);
            }
        }
    }

    /// All ids, the oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &Id> {
        self.order.iter()
    }

    /// The number of removed ids that are still remembered.
    #[must_use]
    pub fn len(&self) -> usize {
        self.order.len()
    }

    /// Whether no removal has been recorded yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.order.is_empty()
    }
}

/// Serializes the tombstones as a list, the oldest first.
impl<Id: Serialize> Serialize for Tombstones<Id> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(&self.order)
    }
}

impl<'de, Id: Deserialize<'de> + Clone + Ord> Deserialize<'de> for Tombstones<Id> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Tombstones<Id>, D::Error> {
        let ids = Vec::<Id>::deserialize(deserializer)?;
        Ok(ids.into_iter().collect())
    }
}

impl<Id: Clone + Ord> FromIterator<Id> for Tombstones<Id> {
    /// Creates a tombstone for each id. Duplicate ids are ignored.
    fn from_iter<I: IntoIterator<Item = Id>>(ids: I) -> Tombstones<Id> {
        let mut all = Tombstones::default();
        ids.into_iter().for_each(|id| all.insert(id, usize::MAX));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_is_forgotten_first() {
        let mut tombstones = Tombstones::default();
        for id in [1, 2, 1, 3] {
            tombstones.insert(id, 2);
        }
        assert!(tombstones.iter().eq(&[2, 3]));
        assert!(!tombstones.contains(&1) && tombstones.contains(&2));
    }
}
