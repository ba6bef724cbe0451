//! The state of a cluster at one moment, in the types by which masters and schedulers decide. Every
//! tool that predicts something begins with an [`Export`].
//!
//! The leading master makes it alone, because it stores the schedulers' entries too. An export has
//! no commands, variables or values of secrets. Work that its reader may not see is only
//! [load](Agent::load).
//!
//! | module | contents |
//! |---|---|
//! | `take` | makes an export of a master, for a [`Viewer`] |
//! | `hide` | turns apps, tasks and roles into anonymous load |
//! | `file` | the format of a saved copy |
#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

pub mod file;
mod gap;
mod hide;
mod take;

pub use gap::Gap;
pub use take::{APPS_PREFIX, Everything, JOBS_PREFIX, Recorded, Source, Viewer, without_program};

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, ExecutorId, TaskId};
use tepui_core::master::leading;
use tepui_core::message::replicated::Value;
use tepui_core::model::{AgentInfo, FrameworkInfo, TaskState};
use tepui_core::registry::OperatorState;
use tepui_core::resources::{ConversionError, Resources};
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Wall;
use tepui_core::wire::DecodeError;
use tepui_jobs::Job;
use tepui_services::Services;
use tepui_workload::SecretVersions;

/// The path at which the leading master serves an export, as a [file].
pub const PATH: &str = "/export";

/// A cluster at one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Export {
    /// The moment, by the leader's clock.
    pub taken_at: Wall,
    /// The leader's flags.
    pub settings: leading::Config,
    /// Quotas, weights, maintenance and drains.
    pub operator: OperatorState,
    /// The agents that are neither gone nor removed.
    pub agents: BTreeMap<AgentId, Agent>,
    /// When each agent was marked as gone.
    pub gone: BTreeMap<AgentId, Wall>,
    /// The frameworks that have not ended.
    pub frameworks: Vec<Framework>,
    /// The names and versions of secrets.
    pub secrets: SecretVersions,
    /// What the export lacks.
    pub gaps: BTreeSet<Gap>,
}

/// An agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Agent {
    /// Its description, with its id and the resources of its flags.
    pub info: Arc<AgentInfo>,
    /// Its dynamic reservations and persistent volumes.
    pub kept: Resources,
    /// Whether it can be used.
    pub state: AgentState,
    /// What is used by work that the export does not list, allocated to its roles.
    pub load: Resources,
}

/// What the leader has found out about an agent. See also [`OperatorState::marks`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentState {
    /// It answers.
    Connected,
    /// It answers, but is not offered: its disk is full, or it is not on the whitelist.
    Closed,
    /// It does not answer, and is not marked as unreachable yet.
    Silent,
    /// It was marked as unreachable at this time. Its tasks and reservations are not known.
    Unreachable(Wall),
}

/// A framework, with the tasks and executors that use resources.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Framework {
    /// Its description, with its id.
    pub info: Arc<FrameworkInfo>,
    /// Whether its scheduler is subscribed.
    pub is_connected: bool,
    /// Its tasks.
    pub tasks: Vec<Task>,
    /// Its executors, without those that agents make for commands.
    pub executors: Vec<Executor>,
    /// The state of its scheduler, if that is one of Tepui's own.
    pub scheduler: Option<Scheduler>,
}

/// A task that uses resources.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Task {
    /// Its id.
    pub id: TaskId,
    /// Its name.
    pub name: String,
    /// Its agent.
    pub agent_id: AgentId,
    /// Allocated to its role.
    pub resources: Resources,
    /// One of [`Framework::executors`] on its agent.
    pub executor_id: Option<ExecutorId>,
    /// Its latest state.
    pub state: TaskState,
    /// The latest result of the agent's health check.
    pub is_healthy: Option<bool>,
}

/// An executor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Executor {
    /// Its id.
    pub id: ExecutorId,
    /// Its agent.
    pub agent_id: AgentId,
    /// Its own, without those of its tasks.
    pub resources: Resources,
}

/// One of Tepui's own schedulers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Scheduler {
    /// `tepui service`.
    Apps(Arc<Apps>),
    /// `tepui cron`, with the definitions of its jobs. See [`without_program`].
    Jobs(Vec<Job>),
}

/// The scheduler of apps.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Apps {
    /// Its flags.
    pub config: tepui_services::Config,
    entries: BTreeMap<String, Value>,
}

impl Apps {
    /// `entries` must be [redacted](tepui_services::export::redact).
    #[must_use]
    pub fn new(config: tepui_services::Config, entries: Entries) -> Apps {
        let entries = entries.into_iter().map(|(key, bytes)| (key, Value(bytes)));
        Apps {
            config,
            entries: entries.collect(),
        }
    }

    /// What the scheduler stores.
    #[must_use]
    pub fn entries(&self) -> Entries {
        entries_of(&self.entries)
    }

    /// The scheduler as a new leader would begin at the time `at`.
    ///
    /// # Errors
    /// If the entries are invalid.
    pub fn restore(&self, at: Wall) -> Result<Services, DecodeError> {
        Services::of_entries(&self.config, at, &self.entries())
    }
}

fn entries_of(stored: &BTreeMap<String, Value>) -> Entries {
    let entry = |(key, value): (&String, &Value)| (key.clone(), Arc::clone(&value.0));
    stored.iter().map(entry).collect()
}

impl Agent {
    /// All its resources, with reservations and volumes.
    ///
    /// # Errors
    /// If its flags have less than it keeps, which only a damaged export says.
    pub fn total(&self) -> Result<Resources, ConversionError> {
        let flags = self.info.resources.unallocated();
        flags.with_stored_changes(&self.kept)
    }
}

impl Framework {
    /// Its scheduler, if that is `tepui service`.
    #[must_use]
    pub fn apps(&self) -> Option<&Apps> {
        match &self.scheduler {
            Some(Scheduler::Apps(apps)) => Some(apps),
            Some(Scheduler::Jobs(_)) | None => None,
        }
    }

    /// Its jobs, if its scheduler is `tepui cron`.
    #[must_use]
    pub fn jobs(&self) -> Option<&[Job]> {
        match &self.scheduler {
            Some(Scheduler::Jobs(jobs)) => Some(jobs),
            Some(Scheduler::Apps(_)) | None => None,
        }
    }
}

#[cfg(test)]
mod tests;
