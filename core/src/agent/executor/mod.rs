//! Executors run tasks on behalf of an agent.
//!
//! [`ExecutorDriver`] is the executor's side of the executor API: it subscribes, survives its
//! agent's restart, sends unacknowledged updates again, and gives up when the agent is unreachable
//! for too long. [`CommandExecutor`] is the agent's own executor on top of it. It runs one process
//! for each task, monitored by Mesos' checks and health checks. Its [`Mode`] decides when it exits:
//! after a single command task, after the last task of its groups, or only when it is shut down.

mod command;
mod config;
mod driver;
mod effect;
mod watch;

#[cfg(test)]
mod tests;

pub use command::{CommandExecutor, Mode, ResumedTask};
pub use config::Config;
pub use driver::{ExecutorDriver, Identity, UNACKNOWLEDGED_MAX};
use effect::Context;
pub use effect::{Effect, Input};
pub use watch::{CheckKind, CheckPolicy, HEALTH_CHECK_FAILED, HealthPolicy, Watch};
