use super::ReconfigurationPolicy;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The longest time that an agent waits for its executors after its own restart, as in Mesos. The
/// agent registers only after this wait, so a longer wait would delay its registration.
pub const EXECUTOR_REREGISTRATION_TIMEOUT_MAX: Duration = Duration::from_secs(15);

/// The configuration of an agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Addresses `host:port` of masters. One reachable master is enough, as it names the leader.
    pub masters: Vec<String>,
    /// Upper bound of the first random wait between two attempts to register. This bound doubles
    /// with each round over all masters. Shorter than Mesos' 1 s, for a quick failover.
    pub registration_backoff: Duration,
    /// The upper limit for `answer_timeout` and `registration_backoff`, which both double after
    /// failed attempts. `registration_backoff` is also capped at 3 s.
    pub registration_backoff_max: Duration,
    /// How long a connection may take to open.
    pub connect_timeout: Duration,
    /// How long to wait for a master's answer to a registration. Doubles while no master answers,
    /// up to `registration_backoff_max`: a master that re-registers thousands of agents is slow.
    pub answer_timeout: Duration,
    /// Upper bound of the random wait before the first attempt to register after the leader was
    /// lost.
    pub reconnect_jitter: Duration,
    /// How long the host may take to start a container, including pulling its image and fetching
    /// its files. The host has its own timeouts for these steps, so this one only catches hangs.
    pub container_start_timeout: Duration,
    /// How long an executor may take from the start of its container to its subscription.
    pub executor_registration_timeout: Duration,
    /// How long the agent waits for its executors after its own restart, at most
    /// [`EXECUTOR_REREGISTRATION_TIMEOUT_MAX`].
    pub executor_reregistration_timeout: Duration,
    /// How long an executor may take to shut down before its container is destroyed, unless its
    /// description sets a time. A built-in executor gets this after its tasks' grace periods.
    pub executor_shutdown_grace: Duration,
    /// Time between SIGTERM and SIGKILL for tasks without a grace period of their own.
    pub kill_grace: Duration,
    /// How long to wait for a destroyed container to exit before the agent destroys it again.
    pub destroy_retry: Duration,
    /// Wait before an unacknowledged status update is sent to the master again. Doubles with each
    /// attempt.
    pub update_retry: Duration,
    /// The upper limit for `update_retry` as it doubles.
    pub update_retry_max: Duration,
    /// Which changes of the agent's description are accepted while its tasks may still run.
    pub reconfiguration_policy: ReconfigurationPolicy,
    /// The minimum number of writes before the agent replaces its journal with a snapshot.
    pub snapshot_after_writes: u64,
    /// The maximum number of tasks, including those whose terminal update is not acknowledged yet.
    /// The agent rejects additional tasks. It stores the rejections only until it holds twice this
    /// number, and sends each later one once.
    pub tasks_max: usize,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            masters: vec![String::from("127.0.0.1:5050")],
            registration_backoff: Duration::from_millis(100),
            registration_backoff_max: Duration::from_secs(60),
            connect_timeout: Duration::from_secs(2),
            answer_timeout: Duration::from_secs(5),
            reconnect_jitter: Duration::from_millis(20),
            container_start_timeout: Duration::from_secs(3600),
            executor_registration_timeout: Duration::from_secs(60),
            executor_reregistration_timeout: Duration::from_secs(2),
            executor_shutdown_grace: Duration::from_secs(5),
            kill_grace: Duration::from_secs(3),
            destroy_retry: Duration::from_secs(10),
            update_retry: Duration::from_secs(10),
            update_retry_max: Duration::from_secs(600),
            reconfiguration_policy: ReconfigurationPolicy::default(),
            snapshot_after_writes: 1024,
            tasks_max: 10_000,
        }
    }
}

/// Why a configuration is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConfigError {
    /// No master is configured.
    #[error("masters is empty: name at least one as host:port")]
    NoMasters,
    /// A duration or limit that must be positive is zero.
    #[error("{0} must be more than 0")]
    Zero(&'static str),
    /// The maximum of an exponential backoff is below its initial wait.
    #[error("{0} must be at least the first wait")]
    Order(&'static str),
}

impl Config {
    /// Checks the configuration.
    ///
    /// # Errors
    /// If a value is invalid. The error identifies it.
    pub fn validate(&self) -> Result<(), ConfigError> {
        if self.masters.is_empty() {
            return Err(ConfigError::NoMasters);
        }
        let positive = [
            ("registration_backoff", self.registration_backoff),
            ("connect_timeout", self.connect_timeout),
            ("answer_timeout", self.answer_timeout),
            ("container_start_timeout", self.container_start_timeout),
            (
                "executor_registration_timeout",
                self.executor_registration_timeout,
            ),
            ("destroy_retry", self.destroy_retry),
            ("update_retry", self.update_retry),
        ];
        if let Some((name, _)) = positive.iter().find(|(_, value)| value.is_zero()) {
            return Err(ConfigError::Zero(name));
        }
        if self.snapshot_after_writes == 0 {
            return Err(ConfigError::Zero("snapshot_after_writes"));
        }
        if self.tasks_max == 0 {
            return Err(ConfigError::Zero("tasks_max"));
        }
        if self.registration_backoff_max < self.registration_backoff {
            return Err(ConfigError::Order("registration_backoff_max"));
        }
        if self.update_retry_max < self.update_retry {
            return Err(ConfigError::Order("update_retry_max"));
        }
        Ok(())
    }
}
