//! The timeouts and limits of the scheduler driver.

use crate::message::replicated::default_ping_interval;
use alloc::string::String;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The error for an invalid setting in a scheduler's configuration. The setting was not applied.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{field}: {why}")]
pub struct ConfigError {
    /// The name of the invalid field.
    pub field: &'static str,
    /// What is wrong, and which values are valid.
    pub why: String,
}

impl ConfigError {
    /// Says why the setting `field` is invalid.
    #[must_use]
    pub fn new(field: &'static str, why: &str) -> ConfigError {
        ConfigError {
            field,
            why: String::from(why),
        }
    }
}

/// Rejects a duration of zero.
pub fn positive(field: &'static str, value: Duration) -> Result<(), ConfigError> {
    if value.is_zero() {
        return Err(ConfigError::new(field, "must be more than 0"));
    }
    Ok(())
}

/// Returns an error for `field` if `high`, the longest wait, is shorter than `low`, the first wait.
pub fn ordered(field: &'static str, low: Duration, high: Duration) -> Result<(), ConfigError> {
    if low > high {
        let why = alloc::format!("must be at least {low:?}, the first wait, but is {high:?}");
        return Err(ConfigError { field, why });
    }
    Ok(())
}

/// Timeouts and limits for finding the leader, subscribing, reconciling tasks and shutting down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The longest wait between the first two attempts to find the leader. The actual wait is
    /// random. The default is much shorter than in Mesos, because a master that does not lead
    /// answers at once at little cost, and because after a failover the scheduler gets no offers
    /// during this wait.
    pub detection_backoff_factor: Duration,
    /// The longest wait between two attempts to find the leader. It limits how long a scheduler
    /// takes to reconnect once an outage is over.
    pub detection_backoff_max: Duration,
    /// How long the scheduler waits for the leader's answer to its first subscription. Doubles with
    /// each failure, as in Mesos.
    pub registration_backoff_factor: Duration,
    /// The longest wait for the leader's answer to a subscription.
    pub registration_backoff_max: Duration,
    /// Time limit for opening a connection.
    pub connect_timeout: Duration,
    /// After a connection broke, the scheduler waits for a random time of at most this duration
    /// before it first reconnects.
    pub reconnect_jitter: Duration,
    /// After this many missed heartbeats, the connection counts as broken.
    pub heartbeats_missed_max: u32,
    /// How long the scheduler waits for the master's answers about its tasks before it asks again.
    /// Doubles each time.
    pub reconcile_backoff_factor: Duration,
    /// The longest wait before the scheduler asks about its tasks again.
    pub reconcile_backoff_max: Duration,
    /// When the master has answered for all tasks, the scheduler waits for this time and then asks
    /// about all of them again. The wait doubles each time. This is needed because a leader may
    /// fail after it stored a change and before it sent the update.
    pub reconcile_interval_factor: Duration,
    /// The longest wait before the scheduler asks about all tasks again, and so the interval of
    /// periodic reconciliation. Zero disables it.
    pub reconcile_interval: Duration,
    /// The maximum number of tasks in one `RECONCILE` call.
    pub reconcile_tasks_max: usize,
    /// How many calls may wait for earlier writes to become durable. Further calls are dropped.
    pub calls_parked_max: usize,
    /// How many ended tasks are remembered with their last update, to recognize repeated updates.
    pub completed_tasks_max: usize,
    /// How long the scheduler waits for the answer to a teardown. After that, the process exits
    /// without the answer.
    pub teardown_timeout: Duration,
    /// After this many records, a snapshot replaces the scheduler's log on disk, to keep it short.
    pub snapshot_after_writes: u64,
    /// How often an instance of a replicated scheduler pings. It must equal the masters' setting.
    #[serde(default = "default_ping_interval")]
    pub ping_interval: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            detection_backoff_factor: Duration::from_millis(100),
            detection_backoff_max: Duration::from_secs(2),
            registration_backoff_factor: Duration::from_secs(2),
            registration_backoff_max: Duration::from_secs(60),
            connect_timeout: Duration::from_secs(2),
            reconnect_jitter: Duration::from_millis(50),
            heartbeats_missed_max: 3,
            reconcile_backoff_factor: Duration::from_secs(1),
            reconcile_backoff_max: Duration::from_secs(30),
            reconcile_interval_factor: Duration::from_secs(15),
            reconcile_interval: Duration::from_secs(600),
            reconcile_tasks_max: 1_000,
            calls_parked_max: 10_000,
            completed_tasks_max: 1_000,
            teardown_timeout: Duration::from_secs(10),
            snapshot_after_writes: 1_000,
            ping_interval: default_ping_interval(),
        }
    }
}

impl Config {
    /// Checks every setting.
    ///
    /// # Errors
    /// If a field is invalid. The error identifies the first such field.
    pub fn validate(&self) -> Result<(), ConfigError> {
        positive("detection_backoff_factor", self.detection_backoff_factor)?;
        positive(
            "registration_backoff_factor",
            self.registration_backoff_factor,
        )?;
        positive("connect_timeout", self.connect_timeout)?;
        positive("reconcile_backoff_factor", self.reconcile_backoff_factor)?;
        positive("reconcile_interval_factor", self.reconcile_interval_factor)?;
        positive("ping_interval", self.ping_interval)?;
        positive("teardown_timeout", self.teardown_timeout)?;
        ordered(
            "detection_backoff_max",
            self.detection_backoff_factor,
            self.detection_backoff_max,
        )?;
        ordered(
            "registration_backoff_max",
            self.registration_backoff_factor,
            self.registration_backoff_max,
        )?;
        ordered(
            "reconcile_backoff_max",
            self.reconcile_backoff_factor,
            self.reconcile_backoff_max,
        )?;
        let counts = [
            (
                "heartbeats_missed_max",
                self.heartbeats_missed_max as usize,
                1,
            ),
            ("reconcile_tasks_max", self.reconcile_tasks_max, 1),
            ("calls_parked_max", self.calls_parked_max, 16),
            ("completed_tasks_max", self.completed_tasks_max, 1),
            (
                "snapshot_after_writes",
                usize::try_from(self.snapshot_after_writes).unwrap_or(usize::MAX),
                16,
            ),
        ];
        for (field, value, least) in counts {
            if value < least {
                let why = alloc::format!("must be at least {least}, but is {value}");
                return Err(ConfigError { field, why });
            }
        }
        Ok(())
    }
}
