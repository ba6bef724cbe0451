//! Deadlines by key. The driver needs only one timer, even for fifty thousand pings.

use crate::time::Time;
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Up to this many timers are in a list. Most state machines have only a few, for which trees are
/// slower and take ten times the memory.
const LIST_MAX: usize = 16;

/// Trees with at most this many timers become a list again. It is well below [`LIST_MAX`], so that
/// conversions are rare.
const TREES_MIN: usize = 4;

/// A set of timers, each identified by a key. A key has at most one deadline.
#[derive(Clone)]
pub struct Timers<K> {
    /// The earliest deadline. Drivers ask for it after every input.
    next: Option<Time>,
    store: Store<K>,
}

#[derive(Clone)]
enum Store<K> {
    /// In no order.
    List(Vec<(Time, K)>),
    Trees(Box<Trees<K>>),
}

/// Many timers, and the serialised form of any number of them.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename = "Timers", bound(deserialize = "K: Deserialize<'de> + Ord"))]
struct Trees<K> {
    by_key: BTreeMap<K, Time>,
    by_time: BTreeSet<(Time, K)>,
}

impl<K: Ord + Clone> Trees<K> {
    fn of(list: &[(Time, K)]) -> Trees<K> {
        Trees {
            by_key: list.iter().map(|(at, key)| (key.clone(), *at)).collect(),
            by_time: list.iter().cloned().collect(),
        }
    }

    fn set(&mut self, key: K, at: Time) {
        if let Some(before) = self.by_key.insert(key.clone(), at) {
            if before == at {
                return;
            }
            self.by_time.remove(&(before, key.clone()));
        }
        self.by_time.insert((at, key));
    }
}

impl<K: Ord + Clone> Default for Timers<K> {
    fn default() -> Self {
        Timers {
            next: None,
            store: Store::List(Vec::new()),
        }
    }
}

impl<K: Ord + Clone> Timers<K> {
    /// Sets or moves the deadline of `key`.
    pub fn set(&mut self, key: K, at: Time) {
        match &mut self.store {
            Store::List(list) => match list.iter_mut().find(|(_, known)| *known == key) {
                Some((deadline, _)) => *deadline = at,
                None => list.push((at, key)),
            },
            Store::Trees(trees) => trees.set(key, at),
        }
        self.settle();
    }

    /// Removes the deadline of `key`, if there is one.
    pub fn cancel(&mut self, key: &K) {
        match &mut self.store {
            Store::List(list) => {
                let Some(place) = list.iter().position(|(_, known)| known == key) else {
                    return;
                };
                list.swap_remove(place);
            }
            Store::Trees(trees) => {
                let Some((key, at)) = trees.by_key.remove_entry(key) else {
                    return;
                };
                trees.by_time.remove(&(at, key));
            }
        }
        self.settle();
    }

    /// When `key` is due.
    #[must_use]
    pub fn at(&self, key: &K) -> Option<Time> {
        match &self.store {
            Store::List(list) => list
                .iter()
                .find(|(_, known)| known == key)
                .map(|(at, _)| *at),
            Store::Trees(trees) => trees.by_key.get(key).copied(),
        }
    }

    /// The earliest deadline.
    #[must_use]
    pub fn next(&self) -> Option<Time> {
        self.next
    }

    /// Removes and returns the earliest key that is due at `now`. Keys with the same deadline come
    /// in key order.
    pub fn pop_due(&mut self, now: Time) -> Option<K> {
        if self.next? > now {
            return None;
        }
        let (_, key) = match &mut self.store {
            Store::List(list) => {
                let first = (0..list.len()).min_by_key(|place| &list[*place])?;
                list.swap_remove(first)
            }
            Store::Trees(trees) => {
                let first = trees.by_time.pop_first()?;
                trees.by_key.remove(&first.1);
                first
            }
        };
        self.settle();
        Some(key)
    }

    /// How many keys have a deadline.
    #[must_use]
    pub fn len(&self) -> usize {
        match &self.store {
            Store::List(list) => list.len(),
            Store::Trees(trees) => trees.by_key.len(),
        }
    }

    /// Whether no key has a deadline.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Updates the earliest deadline and the kind of store. Call this after every change.
    fn settle(&mut self) {
        let is_misfit = match &self.store {
            Store::List(list) => {
                self.next = list.iter().map(|(at, _)| *at).min();
                list.len() > LIST_MAX
            }
            Store::Trees(trees) => {
                self.next = trees.by_time.first().map(|(at, _)| *at);
                trees.by_time.len() <= TREES_MIN
            }
        };
        if is_misfit {
            self.convert();
        }
    }

    #[cold]
    fn convert(&mut self) {
        self.store = match &self.store {
            Store::List(list) => Store::Trees(Box::new(Trees::of(list))),
            Store::Trees(trees) => Store::List(trees.by_time.iter().cloned().collect()),
        };
    }

    fn as_trees(&self) -> Cow<'_, Trees<K>> {
        match &self.store {
            Store::List(list) => Cow::Owned(Trees::of(list)),
            Store::Trees(trees) => Cow::Borrowed(&**trees),
        }
    }
}

impl<K: Ord + Clone + fmt::Debug> fmt::Debug for Timers<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_trees().by_key.fmt(f)
    }
}

impl<K: Ord + Clone + Serialize> Serialize for Timers<K> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.as_trees().serialize(serializer)
    }
}

impl<'de, K: Ord + Clone + Deserialize<'de>> Deserialize<'de> for Timers<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Timers<K>, D::Error> {
        let mut timers = Timers {
            next: None,
            store: Store::Trees(Box::new(Trees::deserialize(deserializer)?)),
        };
        timers.settle();
        Ok(timers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::Rng;
    use crate::wire;

    #[test]
    fn a_moved_deadline_fires_once_at_its_new_time() {
        let mut timers = Timers::default();
        timers.set("ping", Time::from_nanos(5));
        timers.set("ping", Time::from_nanos(9));
        timers.set("retry", Time::from_nanos(7));
        assert_eq!(timers.next(), Some(Time::from_nanos(7)));
        assert_eq!(timers.pop_due(Time::from_nanos(6)), None);
        assert_eq!(timers.pop_due(Time::from_nanos(9)), Some("retry"));
        assert_eq!(timers.pop_due(Time::from_nanos(9)), Some("ping"));
        assert!(timers.is_empty());
    }

    #[test]
    fn a_cancelled_deadline_never_fires() {
        let mut timers = Timers::default();
        timers.set(1, Time::from_nanos(5));
        timers.cancel(&1);
        assert_eq!(timers.pop_due(Time::MAX), None);
        assert_eq!(timers.len(), 0);
    }

    #[test]
    fn lists_and_trees_behave_as_a_plain_map() {
        let mut rng = Rng::from_seed(1, "timers");
        let mut timers = Timers::default();
        let mut plain = BTreeMap::new();
        for step in 0..2_000 {
            let key = rng.below(40);
            let at = Time::from_nanos(rng.below(10));
            let grows = step % 200 < 100;
            if rng.chance(if grows { 8 } else { 1 }, 10) {
                timers.set(key, at);
                plain.insert(key, at);
            } else if rng.chance(1, 2) {
                timers.cancel(&key);
                plain.remove(&key);
            } else {
                let first = plain.iter().map(|(key, at)| (*at, *key)).min();
                let due = first.filter(|first| first.0 <= at).map(|first| first.1);
                assert_eq!(timers.pop_due(at), due);
                plain.retain(|key, _| Some(*key) != due);
            }
            assert_eq!(timers.at(&key), plain.get(&key).copied());
            assert_eq!(timers.next(), plain.values().min().copied());
            assert_eq!(timers.len(), plain.len());
            if step % 50 == 0 {
                let trees = Trees {
                    by_key: plain.clone(),
                    by_time: plain.iter().map(|(key, at)| (*at, *key)).collect(),
                };
                let bytes = wire::encode(&timers);
                assert_eq!(bytes, wire::encode(&trees));
                timers = wire::decode(&bytes).unwrap();
            }
        }
    }
}
