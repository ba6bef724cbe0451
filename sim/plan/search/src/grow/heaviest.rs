//! Finds the heaviest tasks that fit on one machine together: a knapsack problem with several
//! resources.
//!
//! The search begins with the kinds of tasks that weigh the most for what they use. Of each kind,
//! it first takes as many tasks as fit, and then fewer. An upper bound for the weight that the rest
//! of the machine can hold shows which choices need not be tried. This bound uses a price for each
//! resource, from the linear program in which a task can be divided.

use super::linear::maximise;
use crate::place::bounds::Scale;
use std::array::from_fn;
use tepui_core::placement::{Free, Shape};

/// The search ends after this many steps.
const STEPS_MAX: usize = 1_500;

/// The search skips choices that could make the load heavier by less than one part in this many.
const PRECISION: f64 = 5_000.0;

/// An amount of each resource: cpus, memory, disk, ports, GPUs, and thousandths of GPUs. The number
/// of GPUs counts only those that are free by more than half, and tasks that use more than half of
/// a GPU: no two such tasks fit on one GPU.
pub(super) type Sizes = [i64; 6];

/// The amount of each resource that a task of this shape uses.
pub(super) fn of_task(shape: &Shape) -> Sizes {
    Scale::plain().map(|scale| scale.of_task(shape))
}

/// The free resources of a machine, and how many tasks it may run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Room {
    sizes: Sizes,
    /// The most tasks of each kind that may run on the machine.
    most: Vec<i64>,
}

impl Room {
    pub(super) fn new(free: &Free, most: Vec<i64>) -> Room {
        Room {
            sizes: Scale::plain().map(|scale| scale.of_room(free)),
            most,
        }
    }

    /// Whether the machine is so full that no kind of task fits.
    pub(super) fn is_full(&self) -> bool {
        self.most.iter().all(|most| *most == 0)
    }

    /// The maximum number of tasks of `kind` that fit on the machine if no tasks of other kinds are
    /// added.
    pub(super) fn most_of(&self, kind: usize) -> i64 {
        self.most[kind]
    }
}

/// The result of the search for the heaviest set of tasks that fits on a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Load {
    /// An upper bound for the total weight of any set of tasks that fits on the machine.
    pub(super) weight: i64,
    /// The heaviest set of tasks that the search found, as the number of tasks of each kind.
    pub(super) tasks: Vec<i64>,
}

/// Searches for the set of tasks with the highest total weight that fits on a machine. For each
/// kind of task, `kinds` has the resources that one task uses, and `weights` has the weight of one
/// task.
pub(super) fn heaviest(room: &Room, kinds: &[Sizes], weights: &[i64]) -> Load {
    let useful: Vec<usize> = (0..kinds.len())
        .filter(|kind| weights[*kind] > 0 && room.most[*kind] > 0)
        .collect();
    let prices = prices(room, kinds, weights, &useful);
    let mut items: Vec<Item> = useful
        .iter()
        .map(|kind| {
            let used = kinds[*kind].iter().zip(&prices);
            Item {
                kind: *kind,
                sizes: kinds[*kind],
                weight: weights[*kind],
                most: room.most[*kind],
                worth: used.map(|(size, price)| *size as f64 * price).sum(),
                rest: 0.0,
            }
        })
        .collect();
    let ratio = |item: &Item| item.weight as f64 / item.worth.max(1e-9);
    items.sort_by(|left, right| ratio(right).total_cmp(&ratio(left)));
    let mut rest = 0.0;
    for item in items.iter_mut().rev() {
        rest += item.most as f64 * (item.weight as f64 - item.worth).max(0.0);
        item.rest = rest;
    }
    let worth = room
        .sizes
        .iter()
        .zip(&prices)
        .map(|(size, price)| *size as f64 * price)
        .sum();
    let mut search = Search {
        taken: vec![0; items.len()],
        best: vec![0; items.len()],
        items,
        weight: 0,
        bound: 0.0,
        steps: STEPS_MAX,
    };
    search.take(0, room.sizes, (0, worth));
    let mut tasks = vec![0; kinds.len()];
    for (item, taken) in search.items.iter().zip(&search.best) {
        tasks[item.kind] = *taken;
    }
    Load {
        weight: search.weight.max(search.bound.ceil() as i64),
        tasks,
    }
}

/// The price of one unit of each resource, for the upper bound of the search. Any prices give a
/// valid bound, so rounding errors do no harm.
fn prices(room: &Room, kinds: &[Sizes], weights: &[i64], useful: &[usize]) -> [f64; 6] {
    let heaviest = useful.iter().map(|kind| weights[*kind]).max().unwrap_or(1) as f64;
    let gain: Vec<f64> = useful
        .iter()
        .map(|kind| weights[*kind] as f64 / heaviest)
        .collect();
    let mut limits: Vec<(Vec<f64>, f64)> = Vec::new();
    for (resource, there) in room.sizes.iter().enumerate() {
        let there = (*there).max(1) as f64;
        let parts = useful
            .iter()
            .map(|kind| kinds[*kind][resource] as f64 / there);
        limits.push((parts.collect(), 1.0));
    }
    for (number, kind) in useful.iter().enumerate() {
        let mut one = vec![0.0; useful.len()];
        one[number] = 1.0;
        limits.push((one, room.most[*kind] as f64));
    }
    let solved = maximise(&gain, &limits);
    let prices = solved.map_or_else(Vec::new, |solved| solved.prices);
    from_fn(|resource| {
        let price = prices.get(resource).copied().unwrap_or(0.0);
        price * heaviest / room.sizes[resource].max(1) as f64
    })
}

/// A kind of task that the search may choose to put on the machine, with its resource sizes and its
/// weight.
struct Item {
    kind: usize,
    sizes: Sizes,
    weight: i64,
    most: i64,
    /// The price of the resources that one task uses.
    worth: f64,
    /// An upper bound on the amount by which the total weight of tasks, of this kind and all later
    /// kinds, can exceed the price of the resources that they use.
    rest: f64,
}

struct Search {
    items: Vec<Item>,
    taken: Vec<i64>,
    best: Vec<i64>,
    /// The total weight of the heaviest combination of tasks found so far.
    weight: i64,
    /// The largest upper bound among the choices that were skipped.
    bound: f64,
    steps: usize,
}

impl Search {
    /// One step of the recursive search: tries adding tasks of the kind `next` and of all later
    /// kinds to the machine. `left` is the machine's free resources, `worth` is the price of those
    /// resources, and `weight` is the total weight of the tasks added so far.
    fn take(&mut self, next: usize, left: Sizes, (weight, worth): (i64, f64)) {
        if weight > self.weight {
            self.weight = weight;
            self.best.clone_from(&self.taken);
        }
        let Some(item) = self.items.get(next) else {
            return;
        };
        // Rounding may have made the sum a little too small, so make the bound a little larger.
        let most = (weight as f64 + worth.max(0.0) + item.rest) * (1.0 + 1e-9);
        if most < self.weight as f64 + 1.0 {
            return;
        }
        if self.steps == 0 || most <= self.weight as f64 * (1.0 + 1.0 / PRECISION) {
            self.bound = self.bound.max(most);
            return;
        }
        self.steps -= 1;
        let sizes = item.sizes;
        let each = item.weight;
        let price = item.worth;
        let fit = left
            .iter()
            .zip(&sizes)
            .filter(|(_, size)| **size > 0)
            .map(|(left, size)| left / size)
            .min();
        for count in (0..=fit.unwrap_or(i64::MAX).min(item.most)).rev() {
            self.taken[next] = count;
            let left = from_fn(|resource| left[resource] - count * sizes[resource]);
            let after = (weight + count * each, worth - count as f64 * price);
            self.take(next + 1, left, after);
        }
        self.taken[next] = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The largest total weight of tasks that fit into the resources `left`, computed exactly by
    /// trying all combinations.
    fn by_trying(left: Sizes, kinds: &[Sizes], weights: &[i64], most: &[i64]) -> i64 {
        let Some((first, rest)) = kinds.split_first() else {
            return 0;
        };
        let fits = |count: &i64| (0..6).all(|one| count * first[one] <= left[one]);
        let all = (0..=most[0]).take_while(fits);
        let weigh = |count: i64| {
            let left = from_fn(|resource| left[resource] - count * first[resource]);
            count * weights[0] + by_trying(left, rest, &weights[1..], &most[1..])
        };
        all.map(weigh).max().unwrap_or(0)
    }

    proptest! {
        #[test]
        fn no_tasks_that_fit_weigh_more(
            room in (0_i64..30, 0_i64..30),
            kinds in prop::collection::vec((0_i64..9, 1_i64..9, 0_i64..5_000, 0_i64..5), 1..5),
        ) {
            let sizes = |cpus, memory| [cpus, memory, 0, 0, 0, 0];
            let tasks: Vec<Sizes> = kinds.iter().map(|one| sizes(one.0, one.1)).collect();
            let weights: Vec<i64> = kinds.iter().map(|one| one.2).collect();
            let most: Vec<i64> = kinds.iter().map(|one| one.3).collect();
            let exact = by_trying(sizes(room.0, room.1), &tasks, &weights, &most);
            let room = Room { sizes: sizes(room.0, room.1), most };
            let found = heaviest(&room, &tasks, &weights);
            let weight: i64 = found.tasks.iter().zip(&weights).map(|(one, each)| one * each).sum();
            prop_assert!(weight <= exact && exact <= found.weight);
            prop_assert!(found.weight as f64 <= exact as f64 * (1.0 + 2.0 / PRECISION) + 1.0);
        }
    }
}
