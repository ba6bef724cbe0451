//! Replays the tasks of a workload: they arrive one after another and are placed by a policy. Tasks
//! never end, and a task that does not fit is not tried again.

pub mod offers;

use crate::PlanError;
use crate::cluster::{Order, Task, Workload, offered};
use crate::place::Placer;
use offers::{LaunchMode, Offers};
use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroUsize;
use std::str::FromStr;
use tepui_core::placement::{Measure, Policy};
use tepui_core::resources::Role;

/// How a replay of a workload chooses a machine for each arriving task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReplayPolicy {
    /// Each task is placed on the machine with the best score.
    Placed(Policy),
    /// Frameworks launch the tasks on offers of the allocator.
    Drf,
}

impl ReplayPolicy {
    /// All policies except `Drf`, which takes many times as long to replay. Each of them places
    /// tasks one at a time, without offers.
    pub fn usual() -> impl Iterator<Item = ReplayPolicy> {
        Policy::all().map(ReplayPolicy::Placed)
    }

    /// All replay policies: the usual placement policies, followed by `Drf`.
    pub fn all() -> impl Iterator<Item = ReplayPolicy> {
        ReplayPolicy::usual().chain([ReplayPolicy::Drf])
    }
}

impl fmt::Display for ReplayPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ReplayPolicy::Placed(policy) => policy.fmt(f),
            ReplayPolicy::Drf => f.write_str("DRF"),
        }
    }
}

impl FromStr for ReplayPolicy {
    type Err = String;

    fn from_str(text: &str) -> Result<ReplayPolicy, String> {
        if text.eq_ignore_ascii_case("drf") {
            return Ok(ReplayPolicy::Drf);
        }
        let policy: Result<Policy, _> = text.parse();
        let policy = policy.map_err(|unknown| format!("{unknown}, DRF"))?;
        Ok(ReplayPolicy::Placed(policy))
    }
}

/// The state of the cluster at one load, averaged over all tasks that arrive at this load.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct AtLoad {
    /// The percentage of the cluster's total GPU capacity that is allocated to tasks.
    pub alloc_pct: f64,
    /// The percentage of the cluster's total GPU capacity that is free but unusable because of
    /// fragmentation.
    pub frag_pct: f64,
    /// The fragmented part of the idle GPUs, in percent.
    pub frag_idle_pct: f64,
}

/// The result of a replay.
#[derive(Clone, Debug, PartialEq)]
pub struct Replayed {
    /// The policy that was used.
    pub policy: ReplayPolicy,
    /// The number of tasks that arrived.
    pub arrivals: usize,
    /// The number of tasks that fitted on no machine.
    pub failed: usize,
    /// The sum of all allocated GPUs, in thousandths of a GPU.
    pub allocated_gpu_milli: i64,
    /// The fragmentation at the end, in thousandths of a GPU times [`Measure::count`].
    pub f_count: i64,
    /// The state of the cluster at each load. The load is the GPUs requested by all tasks that have
    /// arrived, in percent of the cluster's GPUs.
    pub loads: BTreeMap<u32, AtLoad>,
}

/// `part` as a percentage of `whole`, rounded to the nearest integer. Ties are rounded to the even
/// integer.
fn percent(part: i64, whole: i64) -> u32 {
    let quotient = 100 * part / whole;
    let rest = 100 * part % whole;
    let up = 2 * rest > whole || 2 * rest == whole && quotient % 2 == 1;
    (quotient + i64::from(up)) as u32
}

/// Rounds `value` to two decimal places.
fn hundredths(value: f64) -> f64 {
    (100.0 * value).round() / 100.0
}

/// The statistics collected during a replay.
#[derive(Default)]
struct Tally {
    /// The scale factor of fragmentation values; see [`Measure::count`].
    count: f64,
    /// The GPUs of the whole cluster, in thousandths.
    capacity: i64,
    arrived: i64,
    allocated: i64,
    failed: usize,
    /// For each load level: the number of tasks that arrived at that load, and the sums of the
    /// metrics from which the averages are computed.
    buckets: BTreeMap<u32, (u32, AtLoad)>,
}

impl Tally {
    fn new(workload: &Workload, measure: &Measure) -> Tally {
        Tally {
            count: measure.count as f64,
            capacity: workload.gpu_milli(),
            ..Tally::default()
        }
    }

    /// Counts an arriving task that requests `gpu_milli`. `fragment` is the fragmentation of the
    /// cluster after this task was placed.
    fn note(&mut self, gpu_milli: i64, fragment: i64) {
        self.arrived += gpu_milli;
        if self.capacity == 0 {
            return;
        }
        let allocated = self.allocated;
        let capacity = self.capacity;
        let bucket = percent(self.arrived, capacity);
        let (tasks, sums) = self.buckets.entry(bucket).or_default();
        *tasks += 1;
        // Each percentage is rounded to two decimals, like the published results.
        sums.alloc_pct += hundredths(100.0 * allocated as f64 / capacity as f64);
        sums.frag_pct += 100.0 * (fragment as f64 / self.count) / capacity as f64;
        if allocated < capacity {
            let idle = (capacity - allocated) as f64 * self.count;
            sums.frag_idle_pct += fragment as f64 / idle;
        }
    }

    fn replayed(self, policy: ReplayPolicy, order: &Order, fragment: i64) -> Replayed {
        let at_load = |(load, (tasks, sums)): (u32, (u32, AtLoad))| {
            let mean = |sum: f64| sum / f64::from(tasks);
            let means = AtLoad {
                alloc_pct: mean(sums.alloc_pct),
                frag_pct: mean(sums.frag_pct),
                frag_idle_pct: 100.0 * mean(sums.frag_idle_pct),
            };
            (load, means)
        };
        Replayed {
            policy,
            arrivals: order.arrivals.len(),
            failed: self.failed,
            allocated_gpu_milli: self.allocated,
            f_count: fragment,
            loads: self.buckets.into_iter().map(at_load).collect(),
        }
    }
}

/// Replays all arriving tasks: the policy chooses a machine for each of them.
#[must_use]
pub fn replay(
    workload: &Workload,
    order: &Order,
    measure: &Measure,
    policy: Policy,
    seed: u64,
) -> Replayed {
    let mut placer = Placer::of(workload, &order.machines, measure, policy, seed);
    let mut tally = Tally::new(workload, measure);
    // The order is random, and the CPU overlaps the cache misses only in a loop of their own.
    let shapes = Vec::from_iter(order.arrivals.iter().map(|task| workload.shape_of[*task]));
    for shape in shapes {
        let gpu_milli = workload.shapes[shape].gpu_milli_total();
        match placer.place(shape) {
            Some(_) => tally.allocated += gpu_milli,
            None => tally.failed += 1,
        }
        tally.note(gpu_milli, placer.fragment());
    }
    tally.replayed(ReplayPolicy::Placed(policy), order, placer.fragment())
}

/// Replays all arriving tasks: frameworks launch them on offers. `burst` tasks arrive at a time, so
/// that frameworks compete. The state of the cluster is recorded once for a burst, and counts for
/// each of its tasks.
///
/// # Errors
/// If an amount is larger than the allocator supports, or a role name is invalid.
pub fn replay_offers(
    workload: &Workload,
    order: &Order,
    measure: &Measure,
    burst: NonZeroUsize,
    seed: u64,
) -> Result<Replayed, PlanError> {
    let free = workload.free(&order.machines);
    let mut fragments: Vec<i64> = free.iter().map(|free| measure.of(free)).collect();
    let mut fragment: i64 = fragments.iter().sum();
    let (roles, framework_of) = frameworks(workload)?;
    let launch_mode = LaunchMode::AllThatFits;
    let reserved = order
        .machines
        .iter()
        .map(|place| &workload.machines[*place].reserved);
    let machines = free.into_iter().zip(reserved).collect();
    let mut offers = Offers::new(machines, &roles, &workload.shapes, launch_mode, seed)?;
    let mut tally = Tally::new(workload, measure);
    for burst in order.arrivals.chunks(burst.get()) {
        for task in burst {
            offers.arrive(framework_of[*task], workload.shape_of[*task]);
        }
        tally.failed += offers.settle(|launch, free| {
            tally.allocated += workload.shapes[launch.shape].gpu_milli_total();
            let after = measure.of(free);
            fragment += after - std::mem::replace(&mut fragments[launch.place], after);
        });
        for task in burst {
            let shape = &workload.shapes[workload.shape_of[*task]];
            tally.note(shape.gpu_milli_total(), fragment);
        }
    }
    Ok(tally.replayed(ReplayPolicy::Drf, order, fragment))
}

/// Creates one framework for each application of each role. Returns the role of each framework, and
/// the framework of each task.
fn frameworks(workload: &Workload) -> Result<(Vec<Role>, Vec<usize>), PlanError> {
    let key = |task: &Task| (task.role.clone(), task.application.clone());
    let mut numbers: BTreeMap<_, usize> = workload.tasks.iter().map(|t| (key(t), 0)).collect();
    let mut roles = Vec::new();
    for ((role, _), number) in &mut numbers {
        *number = roles.len();
        roles.push(offered::role(role)?);
    }
    let of = workload.tasks.iter().map(|task| numbers[&key(task)]);
    Ok((roles, of.collect()))
}
