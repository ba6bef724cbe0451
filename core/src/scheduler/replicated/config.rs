//! The settings of one replica of a replicated scheduler.

use crate::message::replicated::{
    ADDRESS_BYTES_MAX, NAME_BYTES_MAX, STATE_BYTES_MAX, TOTAL_BYTES_MAX,
};
use crate::scheduler::{self, ConfigError};
use alloc::format;
use alloc::string::String;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The settings of one instance of a replicated scheduler.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// Instances with the same name share one state, one framework and one leader.
    pub name: String,
    /// Where other instances and clients reach this instance, such as `host:8080`.
    pub address: String,
    /// The settings of the scheduler driver.
    pub driver: scheduler::Config,
    /// Requests are rejected as busy while this many answers and outputs are waiting for the
    /// masters' confirmation.
    pub waiting_max: usize,
    /// Requests are rejected as busy while this many bytes of writes are waiting to be stored by
    /// the masters.
    pub unconfirmed_bytes_max: usize,
    /// Requests that add to the stored state are rejected once it reaches this size. The size is
    /// below the masters' limit, which leaves space for task states and deletions.
    pub state_bytes_max: u64,
    /// Like `state_bytes_max`, for the stored states of all schedulers together.
    pub total_bytes_max: u64,
}

impl Config {
    /// Returns the default settings for a replica of the scheduler `name` that is reachable at
    /// `address`.
    #[must_use]
    pub fn new(name: &str, address: &str) -> Config {
        Config {
            name: String::from(name),
            address: String::from(address),
            driver: scheduler::Config {
                // Allow very many queued calls, because a single step may launch or kill all tasks
                // of a large cluster.
                calls_parked_max: 1 << 20,
                completed_tasks_max: 1 << 14,
                // Use a long subscription timeout. Pings already show whether the master is alive,
                // and reconnecting may cost the instance its leadership.
                registration_backoff_factor: Duration::from_secs(30),
                ..scheduler::Config::default()
            },
            waiting_max: 1 << 19,
            unconfirmed_bytes_max: 48 << 20,
            state_bytes_max: STATE_BYTES_MAX / 2,
            total_bytes_max: TOTAL_BYTES_MAX / 3 * 2,
        }
    }

    /// Checks every setting.
    ///
    /// # Errors
    /// If a field is invalid. The error identifies the first such field.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let texts = [
            ("name", &self.name, NAME_BYTES_MAX),
            ("address", &self.address, ADDRESS_BYTES_MAX),
        ];
        for (field, text, most) in texts {
            if text.is_empty() || text.len() > most {
                let why = format!("must have 1 to {most} bytes, but has {}", text.len());
                return Err(ConfigError { field, why });
            }
        }
        self.driver.validate()
    }
}
