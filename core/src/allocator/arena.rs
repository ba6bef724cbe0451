//! Dense storage for the master's agents, frameworks and tasks. The leader issues the indices; the
//! allocator stores its own data under the same ones.

use crate::ids::{AgentId, FrameworkId, TaskId};
use alloc::vec::Vec;
use core::fmt;
use core::marker::PhantomData;
use serde::{Deserialize, Serialize};

/// An in-memory handle for an agent, used in place of its id. It is valid only within this process.
pub type AgentIndex = Index<AgentId>;
/// Identifies a framework within the process.
pub type FrameworkIndex = Index<FrameworkId>;
/// Identifies a task within the process.
pub type TaskIndex = Index<TaskId>;

/// Stands for an id within the process, until the item with this id is removed. An index stays
/// invalid after that, even if the slot is reused.
#[derive(Serialize, Deserialize)]
pub struct Index<Id> {
    slot: u32,
    generation: u32,
    of: PhantomData<fn() -> Id>,
}

impl<Id> Index<Id> {
    /// The index of the first item in a slot, for callers that number their items themselves and
    /// never remove one.
    ///
    /// # Panics
    /// If there are more than 2^32 items.
    #[must_use]
    pub fn nth(slot: usize) -> Index<Id> {
        Index {
            slot: u32::try_from(slot).expect("memory runs out before slot numbers do"),
            generation: 0,
            of: PhantomData,
        }
    }

    /// The item's number. It is reused after the item is removed.
    #[must_use]
    pub const fn slot(self) -> u32 {
        self.slot
    }
}

impl<Id> Clone for Index<Id> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<Id> Copy for Index<Id> {}

impl<Id> PartialEq for Index<Id> {
    fn eq(&self, other: &Self) -> bool {
        (self.slot, self.generation) == (other.slot, other.generation)
    }
}

impl<Id> Eq for Index<Id> {}

impl<Id> PartialOrd for Index<Id> {
    fn partial_cmp(&self, other: &Self) -> Option<core::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl<Id> Ord for Index<Id> {
    fn cmp(&self, other: &Self) -> core::cmp::Ordering {
        (self.slot, self.generation).cmp(&(other.slot, other.generation))
    }
}

impl<Id> fmt::Debug for Index<Id> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}.{}", self.slot, self.generation)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Slot<T> {
    generation: u32,
    item: Option<T>,
}

/// Items in dense slots. Freed slots are reused before new ones are added.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Arena<Id, T> {
    slots: Vec<Slot<T>>,
    free: Vec<u32>,
    of: PhantomData<fn() -> Id>,
}

impl<Id, T> Default for Arena<Id, T> {
    fn default() -> Self {
        Arena {
            slots: Vec::new(),
            free: Vec::new(),
            of: PhantomData,
        }
    }
}

impl<Id, T> Arena<Id, T> {
    /// Adds an item, and returns its index.
    pub fn insert(&mut self, item: T) -> Index<Id> {
        let slot = match self.free.pop() {
            Some(slot) => slot,
            None => {
                let slot = u32::try_from(self.slots.len())
                    .expect("memory runs out before slot numbers do");
                self.slots.push(Slot {
                    generation: 0,
                    item: None,
                });
                slot
            }
        };
        let place = &mut self.slots[slot as usize];
        assert!(place.item.is_none(), "a free slot is empty");
        place.item = Some(item);
        Index {
            slot,
            generation: place.generation,
            of: PhantomData,
        }
    }

    /// Removes an item. Its index never finds another.
    pub fn remove(&mut self, index: Index<Id>) -> Option<T> {
        let place = self.slots.get_mut(index.slot as usize)?;
        if place.generation != index.generation {
            return None;
        }
        let item = place.item.take()?;
        place.generation = place.generation.wrapping_add(1);
        self.free.push(index.slot);
        Some(item)
    }

    /// The item, unless it was removed.
    pub fn get(&self, index: Index<Id>) -> Option<&T> {
        let place = self.slots.get(index.slot as usize)?;
        if place.generation != index.generation {
            // The index refers to an item that was removed from this slot.
            return None;
        }
        place.item.as_ref()
    }

    /// The item that is in this slot now.
    pub fn in_slot(&self, slot: u32) -> Option<(Index<Id>, &T)> {
        let place = self.slots.get(slot as usize)?;
        let index = Index {
            slot,
            generation: place.generation,
            of: PhantomData,
        };
        Some((index, place.item.as_ref()?))
    }

    /// As [`Self::get`].
    pub fn get_mut(&mut self, index: Index<Id>) -> Option<&mut T> {
        let place = self.slots.get_mut(index.slot as usize)?;
        if place.generation != index.generation {
            // The index refers to an item that was removed from this slot.
            return None;
        }
        place.item.as_mut()
    }

    /// The number of items.
    pub fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// Whether there is no item.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// All items, with their indices.
    pub fn iter(&self) -> impl Iterator<Item = (Index<Id>, &T)> {
        self.slots.iter().enumerate().filter_map(|(slot, place)| {
            let index = Index {
                slot: slot as u32,
                generation: place.generation,
                of: PhantomData,
            };
            place.item.as_ref().map(|item| (index, item))
        })
    }
}

impl<Id, T> core::ops::Index<Index<Id>> for Arena<Id, T> {
    type Output = T;
    fn index(&self, index: Index<Id>) -> &T {
        self.get(index).expect("an index is dropped with its item")
    }
}

impl<Id, T> core::ops::IndexMut<Index<Id>> for Arena<Id, T> {
    fn index_mut(&mut self, index: Index<Id>) -> &mut T {
        self.get_mut(index)
            .expect("an index is dropped with its item")
    }
}

/// Additional values for the items of an [`Arena`], stored apart from them. An item without a
/// stored value has the default one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Table<Id, V> {
    /// The generation of each slot's item, and its value.
    rows: Vec<(u32, V)>,
    none: V,
    of: PhantomData<fn() -> Id>,
}

impl<Id, V: Default> Default for Table<Id, V> {
    fn default() -> Self {
        Table {
            rows: Vec::new(),
            none: V::default(),
            of: PhantomData,
        }
    }
}

impl<Id, V: Default> Table<Id, V> {
    /// Returns a mutable reference to the value for the item at `index`. If the item has no value
    /// yet, it gets the default.
    pub fn row(&mut self, index: Index<Id>) -> &mut V {
        let slot = index.slot as usize;
        if self.rows.len() <= slot {
            self.rows.resize_with(slot + 1, Default::default);
        }
        let (generation, value) = &mut self.rows[slot];
        if *generation != index.generation {
            // The stored value belongs to the item that had this slot before.
            *generation = index.generation;
            *value = V::default();
        }
        value
    }

    /// Removes the value of an index, and returns it.
    pub fn take(&mut self, index: Index<Id>) -> V {
        core::mem::take(self.row(index))
    }

    /// All values, with their indices.
    pub fn iter(&self) -> impl Iterator<Item = (Index<Id>, &V)> {
        self.rows
            .iter()
            .enumerate()
            .map(|(slot, (generation, value))| {
                let index = Index {
                    slot: slot as u32,
                    generation: *generation,
                    of: PhantomData,
                };
                (index, value)
            })
    }
}

impl<Id, V> core::ops::Index<Index<Id>> for Table<Id, V> {
    type Output = V;
    fn index(&self, index: Index<Id>) -> &V {
        match self.rows.get(index.slot as usize) {
            Some((generation, value)) if *generation == index.generation => value,
            _ => &self.none,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_ends_with_its_item() {
        let mut arena = Arena::<char, char>::default();
        let mut table: Table<char, u8> = Table::default();
        let first = arena.insert('a');
        *table.row(first) = 1;
        arena.remove(first);
        let second = arena.insert('b');
        assert_eq!((table[first], table[second]), (1, 0));
        *table.row(second) += 2;
        assert_eq!((table[first], table[second]), (0, 2));
    }

    #[test]
    fn an_index_never_names_what_came_after() {
        let mut arena = Arena::<char, char>::default();
        let first = arena.insert('a');
        assert_eq!(arena.remove(first), Some('a'));
        let second = arena.insert('b');
        assert_eq!((arena.get(first), arena.get(second)), (None, Some(&'b')));
        assert_eq!(arena.remove(first), None);
        assert_eq!(arena.len(), 1);
        assert_eq!(arena.iter().collect::<Vec<_>>(), [(second, &'b')]);
    }
}
