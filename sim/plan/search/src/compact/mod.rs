//! How many machines a workload needs (Verma et al., "Large-scale cluster management at Google with
//! Borg", EuroSys 2015, 5.1). Machines are removed at random until the workload does not fit any
//! more. This is repeated with several seeds.

pub mod defragment;
pub mod drain;
pub mod moves;
pub mod spread;

use tepui_packing::moves::board;
pub use tepui_packing::moves::{balance, room, usual_steps};

use crate::budget::Budget;
use crate::cluster::{Daemons, Machine, Order, Running, Workload};
use crate::cluster::{arrivals_up_to_load, per_host};
use crate::lists::tally;
use crate::parallel::in_parallel;
use crate::place::bounds::{Bound, by_shape, least_machines};
use crate::place::{Placement, Placer};
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::placement::{Devices, Free, Measure, Policy};
use tepui_core::rng::SplitMix64;

/// A set of machines counts as enough if at most this many tasks per thousand remain unplaced on
/// it.
const PENDING_PER_MILLE: usize = 2;

/// Which placement constraints compaction ignores, so that a few applications do not determine how
/// many machines are needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Soft {
    /// The constraints of applications that have more instances than half of the machines. Borg
    /// uses this rule.
    Large,
    /// The constraints of all applications are ignored, except those of per-host daemons.
    All,
}

/// Returns the workload without the constraints that `soft` selects, and the applications that lost
/// their constraints. Per-host daemons keep theirs, because daemons never increase the number of
/// machines.
#[must_use]
pub fn soften(workload: &Workload, soft: Soft, daemons: &Daemons) -> (Workload, Vec<Arc<str>>) {
    let instances = tally(workload.tasks.iter().map(|task| &*task.application));
    let half = workload.machines.len() / 2;
    let stays = |application: &str| {
        let count = instances.get(application).copied().unwrap_or(0);
        daemons.contains(application) || soft == Soft::Large && count <= half
    };
    let mut constraints = workload.constraints.clone();
    constraints.retain(|application, _| stays(application));
    let all = workload.constraints.keys();
    let ignored = all
        .filter(|application| !constraints.contains_key(*application))
        .cloned()
        .collect();
    let softer = Workload::ruled(
        workload.machines.clone(),
        workload.tasks.clone(),
        workload.models.clone(),
        workload.roles.clone(),
        constraints,
    );
    (softer, ignored)
}

/// A workload, with the settings for finding out how many machines it needs.
#[derive(Debug)]
pub struct Compaction<'a> {
    workload: &'a Workload,
    measure: &'a Measure,
    policy: Policy,
    shapes: Vec<usize>,
    present: Vec<Present>,
}

/// A task that is already running: the index of its shape, the index of its machine, and the GPUs
/// that it uses.
type Present = (usize, usize, Devices);

impl<'a> Compaction<'a> {
    /// Prepares a compaction of the tasks that arrive, in `order`, until the cluster's load reaches
    /// `load`.
    #[must_use]
    pub fn new(
        workload: &'a Workload,
        order: &Order,
        measure: &'a Measure,
        policy: Policy,
        load: u32,
    ) -> Compaction<'a> {
        let arrivals = arrivals_up_to_load(workload, order, 0, load);
        Compaction {
            workload,
            measure,
            policy,
            shapes: arrivals.map(|task| workload.shape_of[task]).collect(),
            present: Vec::new(),
        }
    }

    /// Makes the search also try the current placement: tasks stay where they run, and only the
    /// tasks of removed machines are placed again. So the result is never worse than the existing
    /// cluster.
    #[must_use]
    pub fn from_present(mut self, running: &[Running]) -> Compaction<'a> {
        let tasks = self.workload.tasks.iter().map(|task| task.name.as_str());
        let shapes: BTreeMap<&str, usize> = tasks.zip(self.workload.shape_of.clone()).collect();
        let present = running.iter().filter_map(|running| {
            let shape = shapes.get(running.task.name.as_str())?;
            Some((*shape, running.machine, running.devices))
        });
        self.present = present.collect();
        self
    }

    /// The number of tasks that the compaction has to place.
    #[must_use]
    pub fn tasks(&self) -> usize {
        self.shapes.len()
    }

    /// How many tasks may remain unplaced while a set of machines still counts as enough.
    #[must_use]
    pub fn allowed_pending(&self) -> usize {
        self.tasks() * PENDING_PER_MILLE / 1000
    }

    /// A lower bound for the number of machines, with any placement and any choice of machines.
    /// `None` if not even all machines are enough.
    #[must_use]
    pub fn bound(&self) -> Option<Bound> {
        let shapes = self.shapes.iter();
        let tasks = by_shape(shapes.map(|shape| &self.workload.shapes[*shape]));
        let rooms: Vec<Free> = self.workload.machines.iter().map(Machine::free).collect();
        let by_sizes = least_machines(&tasks, &rooms, self.allowed_pending())?;
        let machines = self.hosts().max(by_sizes.machines);
        let by = if machines == by_sizes.machines {
            by_sizes.by
        } else {
            None
        };
        Some(Bound { machines, by })
    }

    /// The largest number of hosts that any single application needs because of its limit on
    /// instances per host.
    fn hosts(&self) -> usize {
        let demands = &self.workload.demands;
        let instances = tally(self.shapes.iter().map(|one| &*demands[*one].application));
        let hosts = instances.into_iter().filter_map(|(application, count)| {
            let constraints = self.workload.constraints.get(application)?.iter();
            let each = constraints.filter_map(|one| per_host(one, &self.workload.machines));
            let each = each.min()?.max(1) as usize;
            Some(count.saturating_sub(self.allowed_pending()).div_ceil(each))
        });
        hosts.max().unwrap_or(0)
    }

    /// How many machines are needed if they are removed in the random order of `seed`. `None` if
    /// not even all machines are enough.
    #[must_use]
    pub fn machines(&self, seed: u64) -> Option<usize> {
        Some(self.machines_within(&[seed], &Budget::default()).ok()?[0])
    }

    /// Like [`Compaction::machines`], but returns a number of machines for each seed, found by
    /// bisection. If the budget runs out, a result may be higher than necessary.
    ///
    /// # Errors
    /// If too many tasks stay unplaced even when all machines are used. The error is the number of
    /// those tasks.
    pub fn machines_within(&self, seeds: &[u64], budget: &Budget) -> Result<Vec<usize>, usize> {
        let all: Vec<usize> = (0..self.workload.machines.len()).collect();
        let (is_enough, mut steps) = self.is_enough(all.clone());
        if !is_enough {
            return Err(self.pending(&all, &[], usize::MAX).0);
        }
        let least = self.bound().map_or(0, |bound| bound.machines);
        // The bisection range for each seed: a number of machines that is known to be too few, and
        // a number that is known to be enough.
        let mut ranges: Vec<_> = seeds.iter().map(|seed| (*seed, 0, all.len())).collect();
        while ranges.iter().any(|(_, few, enough)| enough - few > 1) && budget.spend(steps) {
            let most = ranges.iter().map(|one| one.2).max().unwrap_or(0);
            budget.tell(format!("{most} machines are enough, {least} are needed"));
            let tried = in_parallel(&ranges, |&(seed, too_few, enough)| {
                let middle = usize::midpoint(too_few, enough);
                let kept = SplitMix64::new(seed).shuffled(all.len())[..middle].to_vec();
                match (middle > too_few).then(|| self.is_enough(kept)) {
                    Some((true, steps)) => ((seed, too_few, middle), steps),
                    tried => ((seed, middle, enough), tried.map_or(0, |(_, steps)| steps)),
                }
            });
            steps = tried.iter().map(|(_, steps)| steps).sum();
            ranges = tried.into_iter().map(|(range, _)| range).collect();
        }
        Ok(ranges.into_iter().map(|(_, _, enough)| enough).collect())
    }

    /// Returns whether the machines in `kept` can hold the tasks with no more than the allowed
    /// number left pending, and how many search steps this check took.
    fn is_enough(&self, mut kept: Vec<usize>) -> (bool, u64) {
        kept.sort_unstable();
        let most = self.allowed_pending();
        let (pending, steps) = self.pending(&kept, &[], most);
        if pending <= most || self.present.is_empty() {
            return (pending <= most, steps);
        }
        let (pending, more) = self.pending(&kept, &self.present, most);
        (pending <= most, steps + more)
    }

    /// Places the tasks on these machines, leaving the tasks in `present` where they run. Returns
    /// the number of unplaced tasks and the budget steps used. Stops once more than `most` tasks
    /// are unplaced.
    fn pending(&self, machines: &[usize], present: &[Present], most: usize) -> (usize, u64) {
        let mut placer = Placer::of(self.workload, machines, self.measure, self.policy, 0);
        let mut left = vec![0_usize; self.workload.shapes.len()];
        self.shapes.iter().for_each(|shape| left[*shape] += 1);
        for &(shape, machine, devices) in present {
            if let Ok(place) = machines.binary_search(&machine)
                && left[shape] > 0
                && placer.free()[place].fits(&self.workload.shapes[shape])
            {
                left[shape] -= 1;
                placer.put(shape, Placement { place, devices });
            }
        }
        let mut pending = 0;
        for shape in &self.shapes {
            if left[*shape] > 0 && pending <= most {
                left[*shape] -= 1;
                pending += usize::from(placer.place(*shape).is_none());
            }
        }
        (pending, placer.steps())
    }
}

/// The value at a percentile, by the nearest-rank method.
///
/// # Panics
/// If `values` is empty.
#[must_use]
pub fn nearest_rank(values: &[usize], percent: usize) -> usize {
    let mut sorted = values.to_vec();
    sorted.sort_unstable();
    let rank = (percent * sorted.len()).div_ceil(100).max(1);
    sorted[rank - 1]
}
