//! Randomly generates the workload: which tasks arrive, when, and how long they run.

use super::options::Options;
use crate::PlanError;
use crate::cluster::Workload;
use tepui_core::placement::Shape;
use tepui_core::rng::SplitMix64;

/// Times are integers in microseconds, so that results do not depend on how a processor rounds.
const MICROS: u64 = 1_000_000;

/// A task in the simulated workload, with its arrival time and duration.
#[derive(Clone, Copy, Debug)]
pub(super) struct Arrival {
    /// The index of the task's shape.
    pub(super) shape: usize,
    /// The index of the task's framework.
    pub(super) framework: usize,
    /// When the task arrives, in seconds.
    pub(super) at_s: u64,
    /// How long the task runs, in seconds.
    pub(super) lasts_s: u64,
}

/// Generates the random arrivals of tasks for one simulated run.
#[derive(Debug)]
pub(super) struct Load<'a> {
    shape_of: &'a [usize],
    random: SplitMix64,
    frameworks: usize,
    mean_s: u64,
    /// Twice the mean time between two arrivals, in microseconds. The times are uniformly
    /// distributed up to this.
    gap_max: u64,
    next: u64,
}

impl<'a> Load<'a> {
    pub(super) fn new(
        workload: &'a Workload,
        shapes: &[Shape],
        options: &Options,
    ) -> Result<Load<'a>, PlanError> {
        let of_task = workload
            .shape_of
            .iter()
            .map(|shape| u64::from(shapes[*shape].gpus));
        let wanted: u64 = of_task.sum();
        let gpus = workload.gpu_milli() as u64 / 1000;
        if wanted == 0 || gpus == 0 {
            let text = "orders are compared by GPUs: the lists need tasks and machines with some";
            return Err(PlanError::Mismatch(text.to_owned()));
        }
        // Compute the mean time between arrivals by Little's law: to keep N GPUs in use, tasks that
        // request N GPUs in total must arrive within each mean run time of a task.
        let tasks = workload.shape_of.len() as u64;
        let busy = gpus * u64::from(options.load_percent) * tasks;
        let gap = (options.mean_s * MICROS).saturating_mul(100 * wanted) / busy;
        Ok(Load {
            shape_of: &workload.shape_of,
            random: SplitMix64::new(options.seed),
            frameworks: options.frameworks,
            mean_s: options.mean_s,
            gap_max: (2 * gap).max(1),
            next: 0,
        })
    }

    /// Generates the next tasks that arrive, up to the end of the given `second`.
    pub(super) fn until(&mut self, second: u64) -> Vec<Arrival> {
        let mut arrivals = Vec::new();
        while self.next < (second + 1) * MICROS {
            let task = self.random.below(self.shape_of.len());
            arrivals.push(Arrival {
                shape: self.shape_of[task],
                framework: self.random.below(self.frameworks),
                at_s: second,
                lasts_s: 1 + self.random.draw() % (2 * self.mean_s),
            });
            self.next += 1 + self.random.draw() % self.gap_max;
        }
        arrivals
    }
}
