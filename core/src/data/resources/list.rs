//! The items of [`Resources`](super::Resources), with a summary that answers the most frequent
//! questions without reading them.

use super::quantities::{DENSE, column_of};
use super::resource::Resource;
use super::value::Value;
use alloc::vec::Vec;

/// The amounts of a list, and how many of its items have each property.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Summary {
    /// The sums of the scalars that have a column. They cannot overflow, because the number of
    /// items and each amount are limited.
    pub dense: [i64; DENSE],
    pub other_scalars: i16,
    pub allocated: i16,
    pub reserved: i16,
    pub revocable: i16,
    pub shared: i16,
    pub volumes: i16,
    /// Items with disk information or a provider.
    pub special: i16,
}

impl Summary {
    pub const EMPTY: Summary = Summary {
        dense: [0; DENSE],
        other_scalars: 0,
        allocated: 0,
        reserved: 0,
        revocable: 0,
        shared: 0,
        volumes: 0,
        special: 0,
    };

    /// Counts an item that was added (`step` is 1) or removed (`step` is -1).
    fn count(&mut self, item: &Resource, step: i16) {
        let kind = &*item.kind;
        if let Value::Scalar(scalar) = item.value {
            match column_of(&kind.name) {
                Some(column) => self.dense[column] += i64::from(step) * scalar.milli(),
                None => self.other_scalars += step,
            }
        }
        let properties = [
            (&mut self.allocated, kind.allocation.is_some()),
            (&mut self.reserved, !kind.reservations.is_empty()),
            (&mut self.revocable, kind.revocable),
            (&mut self.shared, kind.shared),
            (&mut self.volumes, kind.volume().is_some()),
            (
                &mut self.special,
                kind.disk.is_some() || kind.provider.is_some(),
            ),
        ];
        for (count, applies) in properties {
            if applies {
                *count += step;
            }
        }
    }
}

/// Resources and their [`Summary`]. Only this file changes them.
#[derive(Clone, Default)]
pub(super) struct List {
    summary: Summary,
    items: Vec<Resource>,
}

impl List {
    pub fn new(items: Vec<Resource>) -> List {
        let mut summary = Summary::EMPTY;
        for item in &items {
            summary.count(item, 1);
        }
        List { summary, items }
    }

    pub fn items(&self) -> &[Resource] {
        &self.items
    }

    pub fn summary(&self) -> &Summary {
        &self.summary
    }

    pub fn insert(&mut self, at: usize, item: Resource) {
        self.summary.count(&item, 1);
        self.items.insert(at, item);
    }

    pub fn remove(&mut self, at: usize) {
        let item = self.items.remove(at);
        self.summary.count(&item, -1);
    }

    /// Replaces an item's value by one of the same type.
    pub fn set_value(&mut self, at: usize, value: Value) {
        let item = &mut self.items[at];
        if let (Value::Scalar(old), Value::Scalar(new)) = (&item.value, &value)
            && let Some(column) = column_of(&item.kind.name)
        {
            self.summary.dense[column] += new.milli() - old.milli();
        }
        item.value = value;
    }

    pub fn set_copies(&mut self, at: usize, copies: u32) {
        self.items[at].copies = copies;
    }
}
