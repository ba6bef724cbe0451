use crate::frameworks::TaskTemplate;
use crate::scheduler::ConfigError;
use alloc::format;
use serde::{Deserialize, Serialize};

/// How many instances one execution may have.
const INSTANCES_MAX: u32 = 1_000;

/// The settings of the `execute` framework, such as the task to run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The task to run.
    pub task: TaskTemplate,
    /// How many instances of the task to run.
    pub instances: u32,
    /// How many launches are allowed per instance, averaged over all instances. A launch counts
    /// even if its task never started running.
    pub attempts_max: u32,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            task: TaskTemplate::default(),
            instances: 1,
            attempts_max: 5,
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
        if !(1..=INSTANCES_MAX).contains(&self.instances) {
            let why = format!("must be 1 to {INSTANCES_MAX}, but is {}", self.instances);
            let field = "instances";
            return Err(ConfigError { field, why });
        }
        if self.attempts_max == 0 {
            return Err(ConfigError::new("attempts_max", "must be at least 1"));
        }
        Ok(())
    }

    /// How many launches are allowed for all instances together.
    pub(super) fn launches_max(&self) -> u64 {
        u64::from(self.instances) * u64::from(self.attempts_max)
    }
}
