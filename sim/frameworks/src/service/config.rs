use alloc::format;
use alloc::string::String;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::frameworks::TaskTemplate;
use tepui_core::scheduler::{ConfigError, ordered, positive};

/// How many instances one service may have.
pub(super) const INSTANCES_MAX: u32 = 100_000;

/// The configuration of the service framework: which tasks it keeps running, and how.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Config {
    /// The task of each instance.
    pub task: TaskTemplate,
    /// The initial number of instances. An operator may change it later.
    pub instances: u32,
    /// Instances are spread first over the values of this agent attribute, then over agents.
    /// `hostname`, `zone` and `region` can be used even if agents have no attribute of that name.
    /// If absent, instances are spread over agents only.
    pub spread_by: Option<String>,
    /// How many instances may run on one agent; unlimited if absent.
    pub agent_instances_max: Option<u32>,
    /// How long to wait before restarting an instance whose task ended before `settled_after`. The
    /// wait doubles with each such failure in a row.
    pub restart_backoff_factor: Duration,
    /// The longest wait before an instance is started again.
    pub restart_backoff_max: Duration,
    /// An instance that has run for this long does not count as ended early: it is started again
    /// without a wait.
    pub settled_after: Duration,
    /// How long an instance may be unreachable before another task replaces it.
    pub unreachable_replace_after: Duration,
    /// How often the kill of an unwanted task is repeated.
    pub kill_retry_interval: Duration,
    /// How long the master should not offer resources again that were not needed. A `REVIVE` call
    /// ends this time early.
    pub refuse: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            task: TaskTemplate {
                name: String::from("service"),
                ..TaskTemplate::default()
            },
            instances: 1,
            spread_by: None,
            agent_instances_max: None,
            restart_backoff_factor: Duration::from_secs(1),
            restart_backoff_max: Duration::from_secs(60),
            settled_after: Duration::from_secs(10),
            unreachable_replace_after: Duration::from_secs(30),
            kill_retry_interval: Duration::from_secs(10),
            refuse: Duration::from_secs(120),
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
        check_instances(self.instances)?;
        if self.agent_instances_max == Some(0) {
            let why = "must be at least 1, or absent for any number";
            return Err(ConfigError::new("agent_instances_max", why));
        }
        if self.spread_by.as_deref() == Some("") {
            let why = "must name an attribute, or be absent";
            return Err(ConfigError::new("spread_by", why));
        }
        positive("restart_backoff_factor", self.restart_backoff_factor)?;
        positive("kill_retry_interval", self.kill_retry_interval)?;
        ordered(
            "restart_backoff_max",
            self.restart_backoff_factor,
            self.restart_backoff_max,
        )
    }
}

pub(super) fn check_instances(instances: u32) -> Result<(), ConfigError> {
    if instances > INSTANCES_MAX {
        let field = "instances";
        let why = format!("must be at most {INSTANCES_MAX}, but is {instances}");
        return Err(ConfigError { field, why });
    }
    Ok(())
}
