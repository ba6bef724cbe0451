//! The table in which the allocator stores its records of agents and frameworks. Records are looked
//! up by the index that the allocator's caller assigned.

use crate::allocator::arena::Index;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// A table of values keyed by [`Index`]. Internally, the allocator refers to entries by their slot
/// numbers, which take less memory than an index. An index is validated only when a caller of the
/// allocator passes one in.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Records<Id, T> {
    entries: Vec<Option<(Index<Id>, T)>>,
    len: usize,
}

impl<Id, T> Records<Id, T> {
    pub(super) const fn new() -> Records<Id, T> {
        Records {
            entries: Vec::new(),
            len: 0,
        }
    }

    /// The number of values.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn insert(&mut self, index: Index<Id>, value: T) {
        let slot = index.slot() as usize;
        if self.entries.len() <= slot {
            self.entries.resize_with(slot + 1, || None);
        }
        let before = self.entries[slot].replace((index, value));
        assert!(before.is_none(), "an index is reused after it was removed");
        self.len += 1;
    }

    pub(super) fn remove(&mut self, slot: u32) -> T {
        let removed = self.entries[slot as usize].take();
        self.len -= 1;
        removed.expect("only occupied slots are removed").1
    }

    /// The slot of an index, or `None` if nothing is stored under it.
    pub(super) fn slot(&self, index: Index<Id>) -> Option<u32> {
        let (known, _) = self.entries.get(index.slot() as usize)?.as_ref()?;
        (*known == index).then_some(index.slot())
    }

    /// The index under which the value in an occupied slot is stored.
    pub(super) fn index(&self, slot: u32) -> Index<Id> {
        let entry = self.entries[slot as usize].as_ref();
        entry.expect("the slot is occupied").0
    }

    pub(super) fn find(&self, slot: u32) -> Option<&T> {
        let (_, value) = self.entries.get(slot as usize)?.as_ref()?;
        Some(value)
    }

    pub(super) fn at(&self, slot: u32) -> &T {
        self.find(slot).expect("the slot is occupied")
    }

    pub(super) fn at_mut(&mut self, slot: u32) -> &mut T {
        let entry = self.entries[slot as usize].as_mut();
        &mut entry.expect("the slot is occupied").1
    }

    /// Iterates over all slots with their values, lowest slot first.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        let entries = self.entries.iter().flatten();
        entries.map(|(index, value)| (index.slot(), value))
    }
}
