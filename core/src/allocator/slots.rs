//! Generational slots: small numbers that are reused. A generation number detects stale references.

use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Values in numbered slots. A freed slot is reused under a new generation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Slots<T> {
    entries: Vec<(u32, Option<T>)>,
    free: Vec<u32>,
}

impl<T> Slots<T> {
    pub(super) const fn new() -> Slots<T> {
        Slots {
            entries: Vec::new(),
            free: Vec::new(),
        }
    }

    /// The number of values.
    pub(super) fn len(&self) -> usize {
        self.entries.len() - self.free.len()
    }

    /// Stores `value` and returns its slot and generation.
    pub(super) fn insert(&mut self, value: T) -> (u32, u32) {
        if let Some(slot) = self.free.pop() {
            let entry = &mut self.entries[slot as usize];
            assert!(entry.1.is_none(), "a free slot is empty");
            entry.1 = Some(value);
            return (slot, entry.0);
        }
        let slot = u32::try_from(self.entries.len()).expect("bounded by the callers");
        self.entries.push((0, Some(value)));
        (slot, 0)
    }

    /// Removes the value in `slot`. References with its generation are stale from now on.
    pub(super) fn remove(&mut self, slot: u32) -> T {
        let entry = &mut self.entries[slot as usize];
        entry.0 = entry.0.wrapping_add(1);
        self.free.push(slot);
        entry.1.take().expect("only occupied slots are removed")
    }

    /// Whether `slot` contains a value and its generation equals `generation`. A slot's generation
    /// changes each time its value is removed.
    pub(super) fn is_live(&self, slot: u32, generation: u32) -> bool {
        let entry = self.entries.get(slot as usize);
        entry.is_some_and(|entry| entry.0 == generation && entry.1.is_some())
    }

    pub(super) fn generation(&self, slot: u32) -> u32 {
        self.entries[slot as usize].0
    }

    pub(super) fn find(&self, slot: u32) -> Option<&T> {
        self.entries.get(slot as usize)?.1.as_ref()
    }

    pub(super) fn at(&self, slot: u32) -> &T {
        let value = self.entries[slot as usize].1.as_ref();
        value.expect("the slot is occupied")
    }

    pub(super) fn at_mut(&mut self, slot: u32) -> &mut T {
        let value = self.entries[slot as usize].1.as_mut();
        value.expect("the slot is occupied")
    }

    /// Iterates over all occupied slots with their values, lowest slot first.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        let entries = self.entries.iter().enumerate();
        entries.filter_map(|(slot, (_, value))| Some((slot as u32, value.as_ref()?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_slot_does_not_answer_to_its_old_name() {
        let mut slots = Slots::new();
        let (a, first) = slots.insert('a');
        assert_eq!(slots.remove(a), 'a');
        let (b, second) = slots.insert('b');
        assert_eq!((a, slots.len()), (b, 1));
        assert!(!slots.is_live(a, first) && slots.is_live(b, second));
    }
}
