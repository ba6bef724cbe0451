//! The running tasks that a service may preempt, and the choice among them.
//!
//! The result is that of the master's [`choose`] for all machines. But a replay preempts thousands
//! of times, and changes only a few machines in between. So the order of the machines and the
//! victims on each are cached for each shape, until the machine changes.

use crate::cluster::offered::SCALARS;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_core::placement::{
    Amounts, Dimension, Free, Need, SITES_COMPARED, Shape, Site, Victim, choose, shortfall,
};
use tepui_core::resources::{Quantities, Role};
use tepui_core::time::Wall;

/// The maximum number of shapes with a cache. Each cache takes memory for every machine.
const SHAPES_MAX: usize = 128;

/// The running tasks that may be preempted. The caller identifies each by a number.
#[derive(Default)]
pub(super) struct Preemptible {
    /// Only the machines with such tasks.
    machines: BTreeMap<usize, Tasks>,
    count: usize,
    /// The machine of each change so far.
    changes: Vec<usize>,
    rankings: BTreeMap<Shape, Ranking>,
}

/// The preemptible tasks of one machine.
#[derive(Default)]
struct Tasks {
    all: BTreeMap<usize, Started>,
    used: Amounts,
}

struct Started {
    amounts: Amounts,
    at: Wall,
}

/// The machines on which preemption could free enough for a task of one shape.
#[derive(Default)]
struct Ranking {
    /// How many changes are included; `None` before the first update.
    seen: Option<usize>,
    /// By the machine's shortfall and its index. The victims are chosen on first use.
    order: BTreeMap<(i128, usize), Option<Victims>>,
    shortfalls: BTreeMap<usize, i128>,
}

/// The tasks that must stop on one machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Victims {
    pub(super) place: usize,
    pub(super) tasks: Vec<usize>,
    /// When the oldest of the tasks started.
    oldest: Option<Wall>,
}

/// The amounts in the form in which the master counts them. Only their ratios matter.
fn quantities(amounts: &Amounts) -> Quantities {
    let milli = |dimension: Dimension| amounts[dimension].max(0) * (1000 / dimension.units());
    let mut quantities = Quantities::from_columns(SCALARS.map(milli));
    if amounts.ports > 0 {
        let name = Arc::from(Dimension::Ports.name());
        quantities.add_milli(&name, milli(Dimension::Ports));
    }
    quantities
}

impl Preemptible {
    pub(super) fn count(&self) -> usize {
        self.count
    }

    /// Must be called whenever any task starts or stops on a machine.
    pub(super) fn note_change(&mut self, place: usize) {
        self.changes.push(place);
    }

    pub(super) fn add(&mut self, task: usize, place: usize, shape: &Shape, at: Wall) {
        let amounts = Amounts::of_shape(shape);
        let tasks = self.machines.entry(place).or_default();
        tasks.all.insert(task, Started { amounts, at });
        tasks.used += amounts;
        self.count += 1;
    }

    /// Does nothing if the task is not preemptible.
    pub(super) fn remove(&mut self, task: usize, place: usize) {
        let Some(tasks) = self.machines.get_mut(&place) else {
            return;
        };
        if let Some(started) = tasks.all.remove(&task) {
            tasks.used -= started.amounts;
            self.count -= 1;
        }
        if tasks.all.is_empty() {
            self.machines.remove(&place);
        }
    }

    /// The tasks that the master would stop for one task that fits on no allowed machine.
    pub(super) fn victims(
        &mut self,
        shape: &Shape,
        free: &[Free],
        is_allowed: impl Fn(usize) -> bool,
    ) -> Option<Victims> {
        if self.rankings.len() == SHAPES_MAX && !self.rankings.contains_key(shape) {
            self.rankings.clear();
        }
        let need = Need::new(quantities(&Amounts::of_shape(shape)), 1);
        let machines = &self.machines;
        let ranking = self.rankings.entry(*shape).or_default();
        for place in ranking.take_outdated(&self.changes, machines) {
            let site = machines.get(&place).map(|tasks| tasks.site(&free[place]));
            ranking.update(place, site, &need.amounts);
        }
        let order = ranking.order.iter_mut();
        let allowed = order.filter(|((_, place), _)| is_allowed(*place));
        let candidates = allowed.filter_map(|(&(_, place), known)| {
            if known.is_none() {
                *known = machines[&place].victims(&need, place, &free[place]);
            }
            known.as_ref()
        });
        let compared = candidates.take(1 + SITES_COMPARED);
        let best = compared.min_by_key(|one| (one.tasks.len(), Reverse(one.oldest), one.place));
        best.cloned()
    }
}

impl Ranking {
    /// Returns the machines that the caller must pass to [`Ranking::update`].
    fn take_outdated(
        &mut self,
        changes: &[usize],
        machines: &BTreeMap<usize, Tasks>,
    ) -> BTreeSet<usize> {
        match self.seen.replace(changes.len()) {
            Some(seen) if changes.len() - seen <= machines.len() => {
                changes[seen..].iter().copied().collect()
            }
            // After many changes, it is faster to start from scratch.
            _ => {
                self.order.clear();
                self.shortfalls.clear();
                machines.keys().copied().collect()
            }
        }
    }

    /// `site` is `None` if the machine has no preemptible task.
    fn update(&mut self, place: usize, site: Option<Site>, needed: &Quantities) {
        if let Some(before) = self.shortfalls.remove(&place) {
            self.order.remove(&(before, place));
        }
        let Some(site) = site else { return };
        let mut most = site.preemptible;
        most.add(&site.available);
        if most.contains(needed) {
            let lacks = shortfall(&site.available, needed);
            self.shortfalls.insert(place, lacks);
            self.order.insert((lacks, place), None);
        }
    }
}

impl Tasks {
    fn site(&self, free: &Free) -> Site {
        Site {
            available: quantities(&Amounts::of_free(free)),
            preemptible: quantities(&self.used),
            kept: 0,
        }
    }

    fn as_victims(&self) -> Vec<Victim> {
        let role = Role::any();
        let victims = self.all.values().map(|started| Victim {
            role: role.clone(),
            amounts: quantities(&started.amounts),
            tasks: 1,
            started_at: started.at,
            group: None,
        });
        victims.collect()
    }

    /// Converts indices into [`Tasks::as_victims`].
    fn chosen(&self, place: usize, indices: &[usize]) -> Victims {
        let all = Vec::from_iter(&self.all);
        Victims {
            place,
            tasks: indices.iter().map(|index| *all[*index].0).collect(),
            oldest: indices.iter().map(|index| all[*index].1.at).min(),
        }
    }

    /// The tasks that the master would stop if this were the only machine.
    fn victims(&self, need: &Need, place: usize, free: &Free) -> Option<Victims> {
        let choice = choose(need, &[self.site(free)], |_| self.as_victims());
        let placed = choice.placed.first()?;
        Some(self.chosen(place, &placed.victims))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::placement::{Capacity, Devices};
    use tepui_core::rng::SplitMix64;

    /// More than the master compares.
    const MACHINES: usize = 3 * SITES_COMPARED;

    fn shape(cpus: usize, memory: usize) -> Shape {
        Shape {
            cpu_milli: 1000 * cpus as i64,
            memory_mib: memory as i64,
            ..Shape::default()
        }
    }

    /// The master's choice among all allowed machines.
    fn expected(
        preemptible: &Preemptible,
        shape: &Shape,
        free: &[Free],
        is_allowed: impl Fn(usize) -> bool,
    ) -> Option<Victims> {
        let machines = preemptible.machines.iter();
        let allowed = Vec::from_iter(machines.filter(|(place, _)| is_allowed(**place)));
        let sites = allowed.iter().map(|one| one.1.site(&free[*one.0]));
        let sites = Vec::from_iter(sites);
        let need = Need::new(quantities(&Amounts::of_shape(shape)), 1);
        let choice = choose(&need, &sites, |site| allowed[site].1.as_victims());
        let placed = choice.placed.first()?;
        let (place, tasks) = allowed[placed.site];
        Some(tasks.chosen(*place, &placed.victims))
    }

    #[test]
    fn cached_victims_are_those_that_the_master_chooses() {
        let capacity = Capacity {
            cpu_milli: 12_000,
            memory_mib: 20,
            ..Capacity::default()
        };
        let mut random = SplitMix64::new(1);
        let mut free = vec![Free::all_of(&capacity); MACHINES];
        let mut preemptible = Preemptible::default();
        let mut shapes = Vec::new();
        for task in 0..8 * MACHINES {
            let place = task % MACHINES;
            let batch = shape(1 + random.below(3), 1 + random.below(4));
            if free[place].fits(&batch) {
                free[place].take(&batch, Devices(0));
                preemptible.add(task, place, &batch, Wall(random.below(50) as i64));
                preemptible.note_change(place);
            }
            shapes.push(batch);
        }
        for round in 0..60_usize {
            let service = shape(5 + random.below(3), 6);
            let allowed = Vec::from_iter((0..MACHINES).map(|place| {
                let is_excluded = (place + round).is_multiple_of(7);
                !is_excluded && !free[place].fits(&service)
            }));
            let is_allowed = |place: usize| allowed[place];
            let found = preemptible.victims(&service, &free, is_allowed);
            assert_eq!(found, expected(&preemptible, &service, &free, is_allowed));
            let Victims { place, tasks, .. } = found.unwrap();
            for task in tasks {
                free[place].give_back(&shapes[task], Devices(0));
                preemptible.remove(task, place);
            }
            free[place].take(&service, Devices(0));
            preemptible.note_change(place);
            // Only the changed machine needs an update.
            let ranking = preemptible.rankings.get_mut(&service).unwrap();
            let seen = ranking.seen;
            let outdated = ranking.take_outdated(&preemptible.changes, &preemptible.machines);
            assert_eq!(outdated, BTreeSet::from([place]));
            ranking.seen = seen;
        }
    }
}
