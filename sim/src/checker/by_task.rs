//! A map of all tasks of a run. Checkers look a task up for each of its messages.

use rustc_hash::FxHashMap;
use std::collections::BTreeMap;
use tepui_core::ids::{FrameworkId, TaskId};

/// A value for each task. Lookups use a hash, and iterators go in the order of the ids.
#[derive(Debug, Default)]
pub(super) struct ByTask<V> {
    frameworks: BTreeMap<FrameworkId, OfFramework<V>>,
}

#[derive(Debug, Default)]
struct OfFramework<V> {
    values: Vec<V>,
    places: FxHashMap<TaskId, usize>,
    /// The same as `places`, in order.
    sorted: BTreeMap<TaskId, usize>,
}

impl<V> OfFramework<V> {
    fn iter(&self) -> impl Iterator<Item = (&TaskId, &V)> {
        let sorted = self.sorted.iter();
        sorted.map(|(id, place)| (id, &self.values[*place]))
    }
}

impl<V: Default> ByTask<V> {
    pub(super) fn get_mut(&mut self, framework: &FrameworkId, id: &TaskId) -> Option<&mut V> {
        let own = self.frameworks.get_mut(framework)?;
        Some(&mut own.values[*own.places.get(id)?])
    }

    /// The value of a task. Adds the default if the task is new.
    pub(super) fn entry(&mut self, framework: &FrameworkId, id: &TaskId) -> &mut V {
        let own = self.frameworks.entry(framework.clone()).or_default();
        if let Some(place) = own.places.get(id) {
            return &mut own.values[*place];
        }
        let place = own.values.len();
        own.places.insert(id.clone(), place);
        own.sorted.insert(id.clone(), place);
        own.values.push(V::default());
        &mut own.values[place]
    }

    /// The tasks of one framework.
    pub(super) fn of(
        &self,
        framework: &FrameworkId,
    ) -> impl Iterator<Item = (&TaskId, &V)> + use<'_, V> {
        let own = self.frameworks.get(framework);
        own.into_iter().flat_map(OfFramework::iter)
    }

    /// The values of one framework's tasks, oldest first.
    pub(super) fn values_mut(&mut self, framework: &FrameworkId) -> &mut [V] {
        match self.frameworks.get_mut(framework) {
            Some(own) => &mut own.values,
            None => &mut [],
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&FrameworkId, &TaskId, &V)> {
        let frameworks = self.frameworks.iter();
        frameworks.flat_map(|(framework, own)| own.iter().map(move |(id, it)| (framework, id, it)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_holds_the_same_as_a_sorted_map() {
        let mut tasks = ByTask::<u32>::default();
        let mut plain = BTreeMap::<_, u32>::new();
        for step in 0..200 {
            let framework = FrameworkId::new(["b", "a", "c"][step % 3]).unwrap();
            let id = TaskId::new(&(step * 7 % 23).to_string()).unwrap();
            let key = (framework.clone(), id.clone());
            assert_eq!(tasks.get_mut(&framework, &id), plain.get_mut(&key));
            *tasks.entry(&framework, &id) += 1;
            *plain.entry(key).or_default() += 1;
        }
        let expected = plain.iter().map(|(key, value)| (&key.0, &key.1, value));
        assert!(tasks.iter().eq(expected));
    }
}
