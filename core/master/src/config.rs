use super::leading;
use crate::{log, registry};
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::MasterId;
use tepui_core::message::replicated::default_ping_interval;
use tepui_core::model::MasterInfo;
use thiserror::Error;

/// The minimum size of a registry batch, whatever is configured. The largest single operation that
/// the master creates by itself must fit: the removal of the maximum number of old agents.
const BATCH_BYTES_MIN: usize = 1 << 19;

/// All timeouts and limits of a master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Settings of the log and of elections. They include this master's id.
    pub log: log::Config,
    /// Settings of the registry and its registrar.
    pub registry: registry::Config,
    /// Settings that apply while this master leads.
    pub leading: leading::Config,
    /// How many messages of agents and schedulers are queued between this master's election and the
    /// moment when the registry records it as the leader. Further messages are rejected as if this
    /// master did not lead.
    pub held_max: usize,
    /// How often the leader sends a heartbeat to agents and schedulers.
    pub alive_interval: Duration,
    /// How often the instances of replicated schedulers ping. It must equal their own setting.
    #[serde(default = "default_ping_interval")]
    pub ping_interval: Duration,
}

/// Why a configuration is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConfigError {
    /// The configuration of the log is invalid.
    #[error(transparent)]
    Log(#[from] log::ConfigError),
    /// A batch is too small for the largest single operation.
    #[error("registry.batch_bytes_max is {0}: at least {BATCH_BYTES_MIN} are needed")]
    BatchSmall(usize),
    /// The configured size of a batch of operations is too large for a batch to fit into one record
    /// of the log.
    #[error(
        "registry.batch_bytes_max ({batch}) must be below half of log.value_bytes_max ({value})"
    )]
    BatchLarge {
        /// The configured size of a batch.
        batch: usize,
        /// The configured size of a record.
        value: usize,
    },
    /// A value that must not be zero is zero.
    #[error("{0} must not be 0")]
    Zero(&'static str),
}

impl Config {
    /// The defaults for master `me` of `masters`.
    ///
    /// # Errors
    /// When `masters` is not a valid membership or does not contain `me`.
    pub fn new(me: MasterId, masters: Vec<MasterInfo>) -> Result<Config, ConfigError> {
        let config = Config {
            log: log::Config::new(me, masters)?,
            registry: registry::Config::default(),
            leading: leading::Config::default(),
            held_max: 1 << 16,
            alive_interval: Duration::from_secs(1),
            ping_interval: default_ping_interval(),
        };
        config.validate()?;
        Ok(config)
    }

    /// Validates values that were changed after [`Config::new`].
    ///
    /// # Errors
    /// If a value is invalid. The error identifies it.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.log.validate()?;
        let batch = self.registry.batch_bytes_max;
        let value = self.log.value_bytes_max;
        if batch < BATCH_BYTES_MIN {
            return Err(ConfigError::BatchSmall(batch));
        }
        if batch > value / 2 {
            return Err(ConfigError::BatchLarge { batch, value });
        }
        let bounds = [
            (
                "registry.batch_operations_max",
                self.registry.batch_operations_max,
            ),
            (
                "registry.operations_queued_max",
                self.registry.operations_queued_max,
            ),
        ];
        if self.alive_interval.is_zero() {
            return Err(ConfigError::Zero("alive_interval"));
        }
        if self.ping_interval.is_zero() {
            return Err(ConfigError::Zero("ping_interval"));
        }
        match bounds.iter().find(|(_, bound)| *bound == 0) {
            Some((name, _)) => Err(ConfigError::Zero(name)),
            None => Ok(()),
        }
    }
}
