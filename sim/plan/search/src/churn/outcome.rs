//! The results of a churn simulation, in which tasks keep arriving and finishing.

/// The state of the cluster at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Point {
    /// The time of this sample, in seconds since the start of the simulation.
    pub at_s: u64,
    /// The used part of all GPUs, in percent.
    pub alloc_pct: f64,
    /// The part of all GPUs that is idle but useless for typical tasks, in percent.
    pub frag_pct: f64,
    /// The part of the idle GPUs that is useless for typical tasks, in percent.
    pub frag_idle_pct: f64,
    /// How many tasks are waiting to be placed at this point of the simulation.
    pub waiting: usize,
    /// The difference between the largest and the smallest dominant share of frameworks with
    /// waiting tasks, in percent of the cluster.
    pub spread_pct: f64,
}

/// The results of a run after the warm-up.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outcome {
    /// How many simulated seconds were measured: four times the mean run time of a task, or less if
    /// the budget was exhausted.
    pub counted_s: u64,
    /// How many tasks arrived.
    pub arrived: u64,
    /// How many tasks waited too long and were given up.
    pub failed: u64,
    /// How many of the failed tasks requested more than one GPU.
    pub failed_large: u64,
    /// How many of the tasks that arrived requested more than one GPU.
    pub arrived_large: u64,
    /// The sum of the waiting times of launched tasks, in seconds.
    pub waited_s: u64,
    /// How many offers were made.
    pub offers: u64,
    /// The mean of each figure in `Point` over all allocation cycles.
    pub mean: Point,
    /// The state at regular intervals, including the warm-up.
    pub points: Vec<Point>,
    /// How many times the allocator's invariants were checked during the run. A violation causes a
    /// panic.
    pub checks: u64,
}

fn percent(part: u64, whole: u64) -> f64 {
    100.0 * part as f64 / whole.max(1) as f64
}

impl Outcome {
    /// The percentage of all arrived tasks that failed.
    #[must_use]
    pub fn failed_pct(&self) -> f64 {
        percent(self.failed, self.arrived)
    }

    /// The percentage of failed tasks among those that request more than one GPU.
    #[must_use]
    pub fn failed_large_pct(&self) -> f64 {
        percent(self.failed_large, self.arrived_large)
    }

    /// The mean waiting time of launched tasks, in seconds.
    #[must_use]
    pub fn wait_s(&self) -> f64 {
        let launched = self.arrived.saturating_sub(self.failed).max(1);
        self.waited_s as f64 / launched as f64
    }

    /// Adds the sample of one simulated second. `mean` holds sums until [`Outcome::finish`] turns
    /// them into means.
    pub(super) fn add(&mut self, point: &Point) {
        self.counted_s += 1;
        self.mean.alloc_pct += point.alloc_pct;
        self.mean.frag_pct += point.frag_pct;
        self.mean.frag_idle_pct += point.frag_idle_pct;
        self.mean.waiting += point.waiting;
        self.mean.spread_pct += point.spread_pct;
    }

    pub(super) fn finish(&mut self) {
        let mean = &mut self.mean;
        let count = self.counted_s.max(1) as f64;
        mean.alloc_pct /= count;
        mean.frag_pct /= count;
        mean.frag_idle_pct /= count;
        mean.waiting = (mean.waiting as f64 / count).round() as usize;
        mean.spread_pct /= count;
    }
}
