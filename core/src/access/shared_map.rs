//! An ordered map whose clones share their entries.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;
use core::ops::Index;
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The maximum number of entries in a chunk.
const CHUNK_MAX: usize = 128;

/// An ordered map that is cheap to clone, and cheap to change afterwards: a change copies one chunk
/// of entries and the list of chunks. It is encoded like a [`BTreeMap`].
#[derive(Clone)]
pub struct SharedMap<K, V> {
    /// The entries, in ascending order. No chunk is empty.
    chunks: Arc<Vec<Arc<BTreeMap<K, V>>>>,
    len: usize,
}

#[allow(missing_docs)]
impl<K, V> SharedMap<K, V> {
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Whether `other` is a clone of this map, and neither has been changed since.
    #[must_use]
    pub fn is_clone_of(&self, other: &SharedMap<K, V>) -> bool {
        Arc::ptr_eq(&self.chunks, &other.chunks)
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> + Clone {
        self.chunks.iter().flat_map(|chunk| chunk.iter())
    }

    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + Clone {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> + Clone {
        self.iter().map(|(_, value)| value)
    }
}

#[allow(missing_docs)]
impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    /// The index of the chunk in which `key` belongs. 0 if there is no chunk.
    fn chunk_of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        let starting_before = self.chunks.partition_point(|chunk| {
            let (first, _) = chunk.first_key_value().expect("no chunk is empty");
            first.borrow() <= key
        });
        starting_before.saturating_sub(1)
    }

    fn chunk_mut(&mut self, index: usize) -> &mut BTreeMap<K, V> {
        Arc::make_mut(&mut Arc::make_mut(&mut self.chunks)[index])
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.chunks.get(self.chunk_of(key))?.get(key)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        if !self.contains_key(key) {
            return None;
        }
        self.chunk_mut(self.chunk_of(key)).get_mut(key)
    }

    /// Adds or replaces an entry, and returns the previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let index = self.chunk_of(&key);
        if self.chunks.is_empty() {
            Arc::make_mut(&mut self.chunks).push(Arc::default());
        }
        let chunk = self.chunk_mut(index);
        let previous = chunk.insert(key, value);
        if chunk.len() > CHUNK_MAX {
            let middle = chunk.keys().nth(CHUNK_MAX / 2).cloned();
            let upper = chunk.split_off(&middle.expect("the chunk is full"));
            Arc::make_mut(&mut self.chunks).insert(index + 1, Arc::new(upper));
        }
        if previous.is_none() {
            self.len += 1;
        }
        previous
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        if !self.contains_key(key) {
            return None;
        }
        let index = self.chunk_of(key);
        let removed = self.chunk_mut(index).remove(key);
        if self.chunks[index].is_empty() {
            Arc::make_mut(&mut self.chunks).remove(index);
        }
        self.len -= 1;
        removed
    }

    /// Removes the entries for which `should_keep` returns false. It visits them in order.
    pub fn retain(&mut self, mut should_keep: impl FnMut(&K, &V) -> bool) {
        let unwanted = self.iter().filter(|(key, value)| !should_keep(key, value));
        let unwanted: Vec<K> = unwanted.map(|(key, _)| key.clone()).collect();
        for key in &unwanted {
            self.remove(key);
        }
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> SharedMap<K, V> {
        SharedMap {
            chunks: Arc::default(),
            len: 0,
        }
    }
}

impl<K: Ord + Clone, V: Clone> Extend<(K, V)> for SharedMap<K, V> {
    fn extend<T: IntoIterator<Item = (K, V)>>(&mut self, entries: T) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for SharedMap<K, V> {
    fn from_iter<T: IntoIterator<Item = (K, V)>>(entries: T) -> SharedMap<K, V> {
        let mut map = SharedMap::default();
        map.extend(entries);
        map
    }
}

impl<K: Ord + Clone + Borrow<Q>, Q: Ord + ?Sized, V: Clone> Index<&Q> for SharedMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has this key")
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &SharedMap<K, V>) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Eq, V: Eq> Eq for SharedMap<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<K: Serialize, V: Serialize> Serialize for SharedMap<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.len))?;
        for (key, value) in self.iter() {
            map.serialize_entry(key, value)?;
        }
        map.end()
    }
}

impl<'de, K, V> Deserialize<'de> for SharedMap<K, V>
where
    K: Deserialize<'de> + Ord + Clone,
    V: Deserialize<'de> + Clone,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<SharedMap<K, V>, D::Error> {
        let entries = BTreeMap::<K, V>::deserialize(deserializer)?;
        Ok(entries.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire;

    #[test]
    fn it_behaves_and_is_encoded_like_a_btree_map() {
        let mut map = SharedMap::<u32, u32>::default();
        let mut model = BTreeMap::new();
        // Multiples of a prime visit the keys in a scattered order.
        for step in 0..6_000u32 {
            let key = step * 7_919 % 1_001;
            if step % 3 == 2 {
                assert_eq!(map.remove(&key), model.remove(&key));
            } else {
                assert_eq!(map.insert(key, step), model.insert(key, step));
            }
            assert_eq!(map.get(&(key + 1)), model.get(&(key + 1)));
            assert_eq!(map.len(), model.len());
        }
        assert_eq!(wire::encode(&map), wire::encode(&model));
        let decoded: SharedMap<u32, u32> = wire::decode(&wire::encode(&model)).unwrap();
        assert_eq!(decoded, map);
        map.retain(|key, _| *key > 900);
        model.retain(|key, _| *key > 900);
        assert!(map.iter().eq(model.iter()));
        map.retain(|_, _| false);
        assert!(map.is_empty() && map.chunks.is_empty());
    }

    #[test]
    fn a_change_copies_one_chunk_and_leaves_clones_as_they_are() {
        let mut map = SharedMap::<u32, u32>::default();
        for key in 0..3_000 {
            map.insert(key, 0);
        }
        let before = map.clone();
        assert!(map.is_clone_of(&before));
        *map.get_mut(&1_500).unwrap() = 1;
        assert!(!map.is_clone_of(&before));
        assert_eq!((before[&1_500], map[&1_500]), (0, 1));
        let pairs = map.chunks.iter().zip(before.chunks.iter());
        assert_eq!(pairs.filter(|(a, b)| !Arc::ptr_eq(a, b)).count(), 1);
    }
}
