//! Simulates tasks that start and end on a cluster with the core's own allocator, to compare the
//! orders in which it can offer agents.
//!
//! There is no network and no master. The allocator runs one cycle each second, and frameworks
//! answer within the cycle. Like `frameworks::batch`, they go through their offers in the order
//! received, and launch the oldest tasks that fit. So runs differ only by the effect of the agent
//! order.
//!
//! Agents offer whole GPUs only, so a task that requests a part of a GPU gets a whole one. Tasks
//! are drawn at random from the workload. The arrival rate is chosen so that, if all tasks fitted,
//! they would use a given percentage of the cluster's GPUs (the load).

mod cluster;
mod load;
mod options;
mod outcome;

pub use options::Options;
pub use outcome::{Outcome, Point};

use crate::PlanError;
use crate::budget::Budget;
use crate::cluster::Workload;
use crate::parallel::in_parallel;
use cluster::Cluster;
use load::Load;
use std::sync::Mutex;
use tepui_core::allocator::INVARIANTS;
use tepui_core::invariant::{self, Cost};
use tepui_core::placement::{Measure, Models, Shape, WHOLE_GPU_MILLI, typical};

/// The number of cycles between two checks of the allocator's invariants.
const CHECK_EVERY: u64 = 120;
/// How many samples of the state of the cluster are stored during a run, to plot them as curves.
const POINTS: u64 = 60;

/// All runs advance by this many simulated seconds per round. The budget is checked between rounds,
/// so that it stops all runs at the same simulated time.
const ROUND_S: u64 = 30;
/// The maximum number of simulation runs that are in memory at the same time.
const TOGETHER_MAX: usize = 32;

/// The options and the outcome of a run.
pub type Run = (Options, Outcome);

/// Simulates one run for each entry of `options`, in parallel, and returns the outcomes in the same
/// order. If the budget is exhausted, runs stop early, but not before they have finished their
/// warm-up and measured some seconds.
///
/// # Errors
/// If an option is out of range, or no task of the workload requests GPUs.
pub fn run_all(
    workload: &Workload,
    all: &[Options],
    budget: &Budget,
) -> Result<Vec<Run>, PlanError> {
    let shapes: Vec<Shape> = workload.shapes.iter().map(whole).collect();
    let measure = measure(workload, &shapes);
    let mut done = Vec::new();
    for some in all.chunks(TOGETHER_MAX) {
        let runs: Vec<_> = some
            .iter()
            .map(|options| {
                options.check()?;
                let load = Load::new(workload, &shapes, options)?;
                let cluster = Cluster::new(workload, &shapes, options)?;
                Ok((options, Mutex::new((load, cluster, Outcome::default()))))
            })
            .collect::<Result<_, PlanError>>()?;
        let end = some.iter().map(Options::end_s).max().unwrap_or(0);
        for start in (0..end).step_by(ROUND_S as usize) {
            let first = done.len() + 1;
            let last = done.len() + some.len();
            let all = all.len();
            budget.tell(format!(
                "runs {first} to {last} of {all}: second {start} of {end}"
            ));
            let steps = in_parallel(&runs, |(options, run)| {
                let mut run = run.lock().expect("no thread panicked with it");
                let seconds = start..options.end_s().min(start + ROUND_S);
                seconds
                    .map(|one| advance(&mut run, options, one, &measure))
                    .sum::<u64>()
            });
            let counts = some.iter().all(|options| start >= options.warm_up_s());
            // Do not charge the last round. Otherwise a run that has finished could be reported as
            // cut short by the budget.
            if start + ROUND_S < end && !budget.spend(steps.iter().sum()) && counts {
                break;
            }
        }
        done.extend(runs.into_iter().map(|(options, run)| {
            let (.., mut outcome) = run.into_inner().expect("no thread panicked with it");
            outcome.finish();
            (*options, outcome)
        }));
    }
    Ok(done)
}

/// Simulates one second, and returns how many budget steps that cost.
fn advance(
    (load, cluster, outcome): &mut (Load<'_>, Cluster, Outcome),
    options: &Options,
    second: u64,
    measure: &Measure,
) -> u64 {
    if second == options.warm_up_s() {
        // The warm-up is over, so reset the statistics. Only the points of the curves and the
        // number of invariant checks are kept.
        let before = std::mem::take(outcome);
        (outcome.points, outcome.checks) = (before.points, before.checks);
    }
    for arrival in load.until(second) {
        outcome.arrived += 1;
        outcome.arrived_large += u64::from(cluster.arrive(arrival));
    }
    let steps = cluster.cycle(second, options.timeout_s, outcome);
    let point = cluster.look(second, measure);
    outcome.add(&point);
    if second.is_multiple_of((options.end_s() / POINTS).max(1)) {
        outcome.points.push(point);
    }
    if second.is_multiple_of(CHECK_EVERY) {
        let broken = invariant::check(INVARIANTS, &cluster.frameworks.allocator, Cost::Linear);
        assert!(broken.is_empty(), "{broken:?}");
        outcome.checks += 1;
    }
    steps
}

/// Returns a shape that requests whole GPUs instead of parts.
fn whole(shape: &Shape) -> Shape {
    Shape {
        gpu_milli: if shape.gpus > 0 { WHOLE_GPU_MILLI } else { 0 },
        ..*shape
    }
}

/// Builds the fragmentation measure for the workload's tasks, using the `shapes` with which they
/// are launched.
fn measure(workload: &Workload, shapes: &[Shape]) -> Measure {
    let all = workload.shape_of.iter().map(|shape| &shapes[*shape]);
    let classes = typical(all, |models: Models| workload.models_text(models));
    let models = workload
        .machines
        .iter()
        .map(|machine| machine.capacity.model);
    Measure::new(&classes, models)
}
