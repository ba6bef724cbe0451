//! Settings that apply to all jobs.

use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::model::FrameworkInfo;
use tepui_core::resources::Scalar;
use tepui_workload::{Conventions, DefaultUser};

/// The settings of a scheduler instance. All instances of one scheduler should have the same
/// settings.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Config {
    /// The time between two attempts, for jobs without [`crate::Job::retry_delay`].
    pub retry_delay: Duration,
    /// A job is disabled after this many failed runs in a row. Zero means never.
    pub disable_after_failures: u64,
    /// How many results are kept for each job.
    pub history: usize,
    /// How many results are kept for all jobs together. With many jobs, each job keeps an equal
    /// share of this number, but at least 3 results.
    pub history_total: usize,
    /// The space in the masters' store for the results of all jobs. While it is exceeded, a job
    /// that gets a new result drops all its older results. A request could be rejected when the
    /// store is full, but a result must be stored.
    pub history_bytes_max: u64,
    /// How many unfinished runs one job may have, counting concurrent runs and manual runs that
    /// wait to start.
    pub open_runs_max: usize,
    /// How many jobs may exist.
    pub jobs_max: usize,
    /// The user for jobs that specify none.
    pub user: DefaultUser,
    /// The framework info of the subscription. Without it, waiting work makes no claims.
    #[serde(default)]
    pub framework: Option<FrameworkInfo>,
    /// The settings of the queue of submitted work.
    #[serde(default)]
    pub queue: tepui_queue::Config,
    /// The conventions with which the jobs of release 0.4.0 or earlier ran. That release did not
    /// store them. The first leader that finds such jobs does, and this setting then has no effect.
    #[serde(default, rename = "defaults")]
    pub earlier_conventions: Conventions,
    /// Whether this is a trial cluster, whose original may still run. Jobs and the queue then stay
    /// as they were saved, and nothing starts.
    #[serde(default)]
    pub is_trial: bool,
}

/// The default resources of a job. The API fills them in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefaultSize {
    /// The number of CPUs.
    pub cpus: Scalar,
    /// The default memory of a job, in MiB.
    pub mem: Scalar,
    /// The default disk space of a job, in MiB.
    pub disk: Scalar,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            retry_delay: Duration::from_secs(60),
            disable_after_failures: 0,
            history: 100,
            earlier_conventions: Conventions::Mesos,
            history_total: 300_000,
            history_bytes_max: 128 << 20,
            open_runs_max: 100,
            jobs_max: 250_000,
            user: DefaultUser::Framework,
            framework: None,
            queue: tepui_queue::Config::default(),
            is_trial: false,
        }
    }
}

impl Config {
    /// How many past results each job may retain if there are `jobs` jobs. `bytes` is the size of
    /// all stored results; if it exceeds the limit, each job retains only one.
    pub(crate) fn history_of_each(&self, jobs: usize, bytes: u64) -> usize {
        if bytes > self.history_bytes_max {
            return 1;
        }
        let share = (self.history_total / jobs.max(1)).max(3);
        self.history.clamp(1, share)
    }
}
