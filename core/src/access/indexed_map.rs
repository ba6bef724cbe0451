//! The tables of secrets and tokens, with indexes that save a scan of the table for each change.

use super::SharedMap;
use super::state::{Secret, Token, TokenId};
use crate::time::Wall;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use core::ops::Deref;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Data that is derived from the entries of an [`IndexedMap`].
pub trait MapIndex<K, V>: Default {
    /// Accounts for a new entry.
    fn add(&mut self, key: &K, value: &V);
    /// Undoes [`MapIndex::add`].
    fn remove(&mut self, key: &K, value: &V);
}

/// A [`SharedMap`] that keeps an index up to date. Only the entries are encoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexedMap<K, V, I> {
    entries: SharedMap<K, V>,
    index: I,
}

impl<K: Ord + Clone, V: Clone, I: MapIndex<K, V>> IndexedMap<K, V, I> {
    /// Adds or replaces an entry, and returns the previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        if let Some(previous) = self.entries.get(&key) {
            self.index.remove(&key, previous);
        }
        self.index.add(&key, &value);
        self.entries.insert(key, value)
    }

    /// Removes an entry, and returns its value.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let value = self.entries.remove(key)?;
        self.index.remove(key, &value);
        Some(value)
    }
}

impl<K, V, I: Default> Default for IndexedMap<K, V, I> {
    fn default() -> IndexedMap<K, V, I> {
        IndexedMap {
            entries: SharedMap::default(),
            index: I::default(),
        }
    }
}

impl<K, V, I> Deref for IndexedMap<K, V, I> {
    type Target = SharedMap<K, V>;

    fn deref(&self) -> &SharedMap<K, V> {
        &self.entries
    }
}

impl<K: Serialize, V: Serialize, I> Serialize for IndexedMap<K, V, I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.entries.serialize(serializer)
    }
}

impl<'de, K, V, I> Deserialize<'de> for IndexedMap<K, V, I>
where
    K: Deserialize<'de> + Ord + Clone,
    V: Deserialize<'de> + Clone,
    I: MapIndex<K, V>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<IndexedMap<K, V, I>, D::Error> {
        let entries = SharedMap::<K, V>::deserialize(deserializer)?;
        let mut index = I::default();
        for (key, value) in entries.iter() {
            index.add(key, value);
        }
        Ok(IndexedMap { entries, index })
    }
}

/// The secrets by their names.
pub type SecretTable = IndexedMap<String, Secret, SecretIndex>;

/// The index of a [`SecretTable`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecretIndex {
    /// The version and the name of each secret.
    by_version: SharedMap<(u64, Arc<str>), ()>,
    /// How many values each cluster key has sealed. No count is zero.
    values_by_key: Arc<BTreeMap<u64, usize>>,
    current_bytes: usize,
    previous_bytes: usize,
}

fn previous_bytes(secret: &Secret) -> usize {
    secret.history.values().map(|one| one.bytes.0.len()).sum()
}

impl MapIndex<String, Secret> for SecretIndex {
    fn add(&mut self, name: &String, secret: &Secret) {
        let entry = (secret.version, Arc::from(name.as_str()));
        self.by_version.insert(entry, ());
        let counts = Arc::make_mut(&mut self.values_by_key);
        for (_, value) in secret.values() {
            *counts.entry(value.key).or_default() += 1;
        }
        self.current_bytes += secret.value.bytes.0.len();
        self.previous_bytes += previous_bytes(secret);
    }

    fn remove(&mut self, name: &String, secret: &Secret) {
        let entry: (u64, Arc<str>) = (secret.version, Arc::from(name.as_str()));
        self.by_version.remove(&entry);
        let counts = Arc::make_mut(&mut self.values_by_key);
        for (_, value) in secret.values() {
            *counts.get_mut(&value.key).expect("the value was added") -= 1;
        }
        counts.retain(|_, count| *count > 0);
        self.current_bytes -= secret.value.bytes.0.len();
        self.previous_bytes -= previous_bytes(secret);
    }
}

impl SecretTable {
    /// The secrets, the one with the highest version first.
    pub fn newest_first(&self) -> impl Iterator<Item = (&str, &Secret)> {
        let names = self.index.by_version.keys().rev().map(|(_, name)| &**name);
        names.map(|name| (name, &self.entries[name]))
    }

    /// The ids of the cluster keys with which the current and the previous values are sealed.
    #[must_use]
    pub fn cluster_keys(&self) -> BTreeSet<u64> {
        self.index.values_by_key.keys().copied().collect()
    }

    /// The number of current and previous values.
    #[must_use]
    pub fn value_count(&self) -> usize {
        self.index.values_by_key.values().sum()
    }

    pub(super) const fn current_bytes(&self) -> usize {
        self.index.current_bytes
    }

    pub(super) const fn previous_bytes(&self) -> usize {
        self.index.previous_bytes
    }
}

/// The tokens by their ids.
pub type TokenTable = IndexedMap<TokenId, Arc<Token>, TokenIndex>;

/// The index of a [`TokenTable`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenIndex {
    by_expiry: SharedMap<(Wall, TokenId), ()>,
}

impl MapIndex<TokenId, Arc<Token>> for TokenIndex {
    fn add(&mut self, id: &TokenId, token: &Arc<Token>) {
        if let Some(end) = token.expires {
            self.by_expiry.insert((end, *id), ());
        }
    }

    fn remove(&mut self, id: &TokenId, token: &Arc<Token>) {
        if let Some(end) = token.expires {
            self.by_expiry.remove(&(end, *id));
        }
    }
}

impl TokenTable {
    /// Removes the tokens that expire at `cutoff` or earlier.
    pub(super) fn remove_expired(&mut self, cutoff: Wall) {
        loop {
            let first = self.index.by_expiry.keys().next().copied();
            match first {
                Some((end, id)) if end <= cutoff => drop(self.remove(&id)),
                _ => return,
            }
        }
    }
}
