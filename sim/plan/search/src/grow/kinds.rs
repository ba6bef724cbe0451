//! How many tasks of each kind there are as a workload grows.
//!
//! Every kind grows by the same factor, rounded to the nearest whole number of tasks. Many small
//! kinds would then not grow at all, or all grow by one task. So if many kinds have fewer than
//! [`SMALL`] tasks, some are rounded up and others down, evenly spread (van der Corput's sequence),
//! so that their sum is correct. The numbers depend only on the factor, not on the order of tasks
//! or on earlier growth.

use super::tries::Arrange;
use crate::cluster::{Demand, Task};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Kinds with at least this many tasks are always rounded to the nearest number of tasks.
const SMALL: usize = 10;

/// The minimum number of kinds with fewer than [`SMALL`] tasks at which some of them are rounded up
/// and others down, so that their sum is correct. With fewer such kinds, each is rounded to the
/// nearest number of tasks.
const MANY: usize = 8;

/// Tasks with the same resources, role and application.
#[derive(Clone)]
struct Kind<'a> {
    /// A task of this kind. Copies of it are added when the workload grows.
    like: &'a Task,
    demand: Demand,
    /// How many tasks of this kind there are before the workload grows.
    tasks: usize,
    /// How many copies of the task `like` have been added so far to simulate growth.
    copies: usize,
    /// The rounding threshold for this kind, in thousandths: fractions from this value on are
    /// rounded up. With 300, for example, a growth of 4.3 tasks adds 5 copies, and a growth of 4.2
    /// adds 4.
    from_milli: i64,
}

/// A model of how a workload grows, based on the kinds of tasks that it contains and how frequent
/// each kind is.
#[derive(Clone)]
pub(super) struct Growth<'a> {
    /// The kinds of tasks in the workload, the most frequent kind first.
    kinds: Vec<Kind<'a>>,
}

impl<'a> Growth<'a> {
    pub(super) fn new(tasks: impl Iterator<Item = &'a Task>) -> Growth<'a> {
        let mut counts: BTreeMap<Demand, (&Task, usize)> = BTreeMap::new();
        let tasks = Vec::from_iter(tasks);
        for alike in tasks.chunk_by(|left, right| left.has_demand_of(right)) {
            let like = alike[0];
            counts.entry(Demand::of(like)).or_insert((like, 0)).1 += alike.len();
        }
        let mut all: Vec<(Demand, (&Task, usize))> = counts.into_iter().collect();
        all.sort_by_key(|(_, (_, tasks))| Reverse(*tasks));
        let large = match all.partition_point(|(_, (_, tasks))| *tasks >= SMALL) {
            large if all.len() - large < MANY => all.len(),
            large => large,
        };
        let bits = (all.len() - large).next_power_of_two().trailing_zeros();
        let spread = |number: usize| {
            let reversed = number.reverse_bits().checked_shr(usize::BITS - bits);
            1 + ((999 * reversed.unwrap_or(0) as i64) >> bits)
        };
        let kind = |(number, (demand, (like, tasks))): (usize, (Demand, (&'a Task, usize)))| Kind {
            like,
            demand,
            tasks,
            copies: 0,
            from_milli: number.checked_sub(large).map_or(500, spread),
        };
        Growth {
            kinds: all.into_iter().enumerate().map(kind).collect(),
        }
    }

    /// Returns the additional tasks that are needed to grow each kind of task to `factor_milli`
    /// thousandths of its original count. Tasks with the most GPUs and cpus come first. If the
    /// factor is smaller than in an earlier call, no tasks are added or removed.
    pub(super) fn up_to(&mut self, factor_milli: i64) -> Vec<&'a Task> {
        let mut added = Vec::new();
        for kind in &mut self.kinds {
            let more_milli = kind.tasks as i64 * (factor_milli - 1000).max(0);
            let copies = ((more_milli + 1000 - kind.from_milli) / 1000) as usize;
            let more = copies.saturating_sub(kind.copies);
            kind.copies += more;
            added.extend(std::iter::repeat_n(kind.like, more));
        }
        let order = Arrange::LargestFirst.order(&added, &BTreeMap::new());
        order.into_iter().map(|number| added[number]).collect()
    }

    /// How many tasks of each kind there are now.
    pub(super) fn counts(&self) -> Vec<(Demand, usize)> {
        let kinds = self.kinds.iter();
        kinds
            .map(|kind| (kind.demand.clone(), kind.tasks + kind.copies))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::placement::Shape;

    fn tasks(counts: &[usize]) -> Vec<Task> {
        let kind = |(number, count): (usize, &usize)| {
            let task = Task {
                application: format!("a{number:03}").into(),
                shape: Shape {
                    cpu_milli: 100,
                    ..Shape::default()
                },
                ..Task::default()
            };
            vec![task; *count]
        };
        counts.iter().enumerate().flat_map(kind).collect()
    }

    fn grown(counts: &[usize], factors_milli: &[i64]) -> Vec<usize> {
        let tasks = tasks(counts);
        let mut growth = Growth::new(tasks.iter());
        for factor in factors_milli {
            growth.up_to(*factor);
        }
        let mut found = growth.counts();
        found.sort();
        found.into_iter().map(|(_, count)| count).collect()
    }

    #[test]
    fn every_kind_grows_by_the_same_factor() {
        let counts = [120, 100, 80, 40, 12, 48];
        assert_eq!(grown(&counts, &[1500]), [180, 150, 120, 60, 18, 72]);
        assert_eq!(grown(&counts, &[1250, 1500]), grown(&counts, &[1500]));
        assert_eq!(grown(&counts, &[2000, 1500]), grown(&counts, &[2000]));
        assert_eq!(grown(&counts, &[500]), counts);
        assert_eq!(grown(&[3], &[1500]), [5]);
        assert_eq!(grown(&[18; 4], &[1200]), [22; 4]);
        assert_eq!(grown(&[6; 2], &[1200]), [7; 2]);
        assert_eq!(grown(&[], &[1500]), [0; 0]);
    }

    #[test]
    fn the_sum_is_right_where_kinds_are_small() {
        for (percent, least) in [(10, 1100), (25, 1250), (50, 1500)] {
            let found: usize = grown(&[1; 1000], &[1000 + 10 * percent]).iter().sum();
            assert!((least..least + 12).contains(&found), "{percent}: {found}");
        }
    }
}
