//! The agent: runs executors and tasks, keeps their status updates until they are acknowledged, and
//! recovers both after a restart.
//!
//! - [`AgentNode`] is the state machine; [`Input`] and [`Effect`] are its interface to the driver.
//!   `handle` passes each input to its handler.
//! - `registration` finds the leader and stays registered with it; `suspicion` checks whether an
//!   unresponsive leader was replaced; `pings` answers the leader.
//! - `work_dir` stores the data by which a leader distinguishes this agent from a copy of its work
//!   directory.
//! - `tasks`, `executors` and `containers` execute the leader's commands; `status` is the status
//!   update manager, and [`updates`] its data.
//! - `limit` bounds the number of tasks; `live_tasks` indexes them by executor.
//! - `compatibility` decides whether an agent may continue after its description has changed.
//! - [`gang`] has the names that the tasks of a job on several hosts use.
//! - [`backup_space`] decides which backups of volumes the agent stores.
//! - `oversubscription` offers resources that tasks have requested but do not use.
//! - `operations` changes the agent's resources: reservations and volumes.
//! - [`Checkpoint`] is the state that survives a restart; `replay` rebuilds it from the journal's
//!   [`Write`]s, and `recovery` continues from it.
//!
//! While a write is not durable yet, the agent emits only further writes, notices and answers to
//! pings. Everything that it has reported is therefore still in its journal after a power failure.

pub mod backup_space;
mod checkpoint;
mod compatibility;
mod config;
mod containers;
mod effect;
pub mod executor;
mod executor_run;
mod executors;
mod fatal;
mod former;
pub mod gang;
mod handle;
mod input;
mod invariants;
mod limit;
mod link;
mod live_tasks;
mod node;
mod notice;
mod operations;
mod oversubscription;
mod pings;
mod recovery;
mod registration;
mod replay;
mod status;
mod suspicion;
mod tasks;
pub mod updates;
mod work_dir;
mod write;

#[cfg(test)]
mod tests;

pub use checkpoint::{
    Checkpoint, ExecutorRecord, FrameworkRecord, KillRecord, Launched, TaskRecord,
};
pub use compatibility::ReconfigurationPolicy;
pub use config::{Config, ConfigError, EXECUTOR_REREGISTRATION_TIMEOUT_MAX};
use effect::Context;
pub use effect::{ContainerLaunch, Effect};
pub use executor_run::ExecutorState;
pub use fatal::{Fatal, Reconfiguration};
pub use former::FormerExecutor;
pub use input::Input;
pub use invariants::INVARIANTS;
pub use node::{AgentNode, Drain, EFFECTS_MAX};
pub use notice::{LostMaster, Notice, Probe};
pub use operations::OPERATIONS_MAX;
pub use write::{Recovered, Write};
