use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The configuration of an executor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// Time limit for opening a connection, and again for the subscription on it.
    pub connect_timeout: Duration,
    /// Upper bound of the first random wait before the executor reconnects to its agent. Doubles
    /// with each failure.
    pub reconnect_backoff: Duration,
    /// The upper limit for `reconnect_backoff`. It is short because a restarted agent waits only
    /// about 2 s for its executors.
    pub reconnect_backoff_max: Duration,
    /// After this time without its agent, an executor kills its tasks and exits (MESOS-632).
    pub recovery_timeout: Duration,
    /// How long the executor waits before it resends unacknowledged updates.
    pub update_retry: Duration,
    /// Time between SIGTERM and SIGKILL for tasks without a grace period of their own.
    pub kill_grace: Duration,
    /// Time limit for the executor's shutdown after the last grace period of its tasks, if its
    /// description does not set one.
    pub shutdown_grace: Duration,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            connect_timeout: Duration::from_secs(5),
            reconnect_backoff: Duration::from_millis(100),
            reconnect_backoff_max: Duration::from_millis(500),
            recovery_timeout: Duration::from_secs(15 * 60),
            update_retry: Duration::from_secs(10),
            kill_grace: Duration::from_secs(3),
            shutdown_grace: Duration::from_secs(5),
        }
    }
}
