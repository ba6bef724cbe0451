use super::arrivals::{Arrivals, Random};
use alloc::string::String;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::frameworks::TaskTemplate;
use tepui_core::scheduler::{ConfigError, ordered, positive};

/// Which jobs to run, and how.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// What all tasks have in common. Each job has its own command.
    pub task: TaskTemplate,
    /// Where jobs come from.
    pub arrivals: Arrivals,
    /// How many times a job is retried after its task failed or was lost.
    pub retries_max: u32,
    /// Wait before the first retry. Doubles with each further one.
    pub retry_backoff_factor: Duration,
    /// The upper limit for `retry_backoff_factor` as it doubles.
    pub retry_backoff_max: Duration,
    /// How long a task may be unreachable before it counts as lost.
    pub unreachable_replace_after: Duration,
    /// How often the kill of an unwanted task is repeated.
    pub kill_retry_interval: Duration,
    /// The maximum number of outstanding jobs. Further jobs arrive only when others have ended.
    pub outstanding_max: usize,
    /// How long the master should not offer unneeded resources again. A `REVIVE` ends this time
    /// early.
    pub refuse: Duration,
    /// If the next job is due within this time, the scheduler holds a few unused offers for it, for
    /// at most this long. Zero disables this.
    pub keep_offer: Duration,
    /// Whether the framework ends with its last job.
    pub exit_when_done: bool,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            task: TaskTemplate {
                name: String::from("batch"),
                ..TaskTemplate::default()
            },
            arrivals: Arrivals::Random(Random::default()),
            retries_max: 3,
            retry_backoff_factor: Duration::from_secs(1),
            retry_backoff_max: Duration::from_secs(60),
            unreachable_replace_after: Duration::from_secs(30),
            kill_retry_interval: Duration::from_secs(10),
            outstanding_max: 10_000,
            refuse: Duration::from_secs(120),
            keep_offer: Duration::from_secs(1),
            exit_when_done: false,
        }
    }
}

impl Config {
    /// Checks every field.
    ///
    /// # Errors
    /// If a field is invalid. The error identifies the first such field.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.task.validate()?;
        self.arrivals.validate()?;
        if self.outstanding_max == 0 {
            return Err(ConfigError::new("outstanding_max", "must be at least 1"));
        }
        positive("retry_backoff_factor", self.retry_backoff_factor)?;
        positive("kill_retry_interval", self.kill_retry_interval)?;
        ordered(
            "retry_backoff_max",
            self.retry_backoff_factor,
            self.retry_backoff_max,
        )
    }
}
