//! The state of a cluster at one moment, in the types that masters and schedulers use for their
//! decisions. Every prediction tool starts from an [`Export`].
//!
//! The leading master can create an export without asking the schedulers, because it also stores
//! their entries. An export contains no commands, environment variables or secret values. Work that
//! its reader may not see appears only as [load](Agent::load).
//!
//! | module | contents |
//! |---|---|
//! | `take` | creates an export from a master, for a [`Viewer`] |
//! | `hide` | turns apps, tasks and roles into anonymous load |
//! | `waiting` | sums up the resources that such work still waits for |
//! | `preemption` | claims, held capacity, and the tasks that may be preempted |
//! | `procedures` | the agents, apps and volumes on which running procedures work |
//! | `topology` | where masters, load balancers and backups are |
//! | `file` | the file format |
#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

pub mod file;
mod gap;
mod hide;
mod preemption;
mod procedures;
mod reader;
mod topology;
mod waiting;

pub use gap::Gap;
pub use preemption::{Claim, Claimant, Group, plain};
pub use procedures::Procedures;
pub use reader::{APPS_PREFIX, Everything, JOBS_PREFIX, Viewer, without_program};
pub use topology::{BackupCopy, Daemon, Members, Topology};

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_apps::{PathId, Services};
use tepui_core::ids::{AgentId, ExecutorId, TaskId};
use tepui_core::message::replicated::Value;
use tepui_core::model::OperatorState;
use tepui_core::model::{AgentInfo, FrameworkInfo, MachineMode, TaskState};
use tepui_core::resources::{ConversionError, Quantities, Resources, Role};
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::{Entries, Replicated};
use tepui_core::settings;
use tepui_core::time::{Now, Time, Wall};
use tepui_core::wire::DecodeError;
use tepui_jobs::{DefaultSize, Intent, Job, Post};
use tepui_workload::{SecretVersions, is_maintenance_due};

/// The path at which the leading master serves an export, as a [file].
pub const PATH: &str = "/export";

/// A cluster at one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Export {
    /// When the export was taken, by the leader's clock.
    pub taken_at: Wall,
    /// The leader's flags.
    pub settings: settings::Config,
    /// Quotas, weights, preemptible roles, maintenance and drains.
    pub operator: OperatorState,
    /// The agents that are neither gone nor removed.
    pub agents: BTreeMap<AgentId, Agent>,
    /// When each agent was marked as gone.
    pub gone: BTreeMap<AgentId, Wall>,
    /// The frameworks that have not ended.
    pub frameworks: Vec<Framework>,
    /// The names and versions of secrets.
    pub secrets: SecretVersions,
    /// The resources that unlisted work is waiting for: queued runs of jobs, the queue's waiting
    /// members, the missing instances of hidden apps, the replacements of tasks that are being
    /// moved, and other frameworks that want offers.
    pub waiting: Quantities,
    /// What the export lacks.
    pub gaps: BTreeSet<Gap>,
    /// [`Export::waiting`] by role. Empty if the roles are unknown.
    #[serde(default)]
    pub waiting_by_role: BTreeMap<Role, Quantities>,
    /// The claims of all frameworks.
    #[serde(default)]
    pub claims: Vec<Claim>,
    /// What the running procedures work on.
    #[serde(default)]
    pub procedures: Procedures,
    /// `None` in an export from release 0.3.0, or from a recording.
    #[serde(default)]
    pub topology: Option<Topology>,
}

/// An agent, as it appears in an export of the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Agent {
    /// The agent's description, with its id and the resources from its flags.
    pub info: Arc<AgentInfo>,
    /// The agent's dynamic reservations and persistent volumes.
    pub kept: Resources,
    /// The agent's state as the leader sees it, which determines whether tasks can be placed on it.
    pub state: AgentState,
    /// The resources that are in use by work that this export does not list. Each resource is
    /// allocated to the role of that work.
    pub load: Resources,
}

/// The state of an agent, as the leader sees it. See also [`OperatorState::marks`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentState {
    /// The agent responds to pings.
    Connected,
    /// The agent responds, but its resources are not offered: its disk is full, or it is not on the
    /// whitelist.
    Closed,
    /// The agent is unresponsive, but is not marked as unreachable yet.
    Silent,
    /// The agent was marked as unreachable at this time. Its tasks and reservations are unknown.
    Unreachable(Wall),
}

/// A framework, with the tasks and executors that use resources.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Framework {
    /// The framework's description, including its id.
    pub info: Arc<FrameworkInfo>,
    /// Whether its scheduler is subscribed.
    pub is_connected: bool,
    /// The framework's tasks that use resources.
    pub tasks: Vec<Task>,
    /// The framework's executors, except for the command executors that agents create themselves.
    pub executors: Vec<Executor>,
    /// The state of its scheduler, if that is one of Tepui's own.
    pub scheduler: Option<Scheduler>,
}

/// A task that uses resources.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Task {
    /// Its id.
    pub id: TaskId,
    /// The task's name.
    pub name: String,
    /// The agent that the task runs on.
    pub agent_id: AgentId,
    /// The task's resources, allocated to its role.
    pub resources: Resources,
    /// The task's executor, if it is one of [`Framework::executors`] on the same agent.
    pub executor_id: Option<ExecutorId>,
    /// Its latest state.
    pub state: TaskState,
    /// The latest result of the agent's health check.
    pub is_healthy: Option<bool>,
    /// The task's age when the master chooses the youngest tasks to preempt.
    #[serde(default)]
    pub started_at: Wall,
    /// Whether the master is stopping the task for a claim.
    #[serde(default)]
    pub is_preempted: bool,
    /// The tasks that the master can only preempt together with this one.
    #[serde(default)]
    pub group: Option<Group>,
    /// The full names of the named volumes that the task mounts, which bind it to its agent.
    #[serde(default)]
    pub mounts: Vec<String>,
    /// How long the task may take to stop.
    #[serde(default)]
    pub grace: Duration,
}

/// An executor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Executor {
    /// The executor's id.
    pub id: ExecutorId,
    /// The agent on which the executor runs.
    pub agent_id: AgentId,
    /// The executor's own resources, without those of its tasks.
    pub resources: Resources,
    /// Whether it is the default executor, which runs pods. Its tasks are preempted together.
    #[serde(default)]
    pub is_default: bool,
}

/// The exported state of one of Tepui's own schedulers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Scheduler {
    /// The exported state of `tepui service`, the scheduler of apps.
    Apps(Arc<Apps>),
    /// `tepui cron`.
    Jobs(Jobs),
}

/// The exported data of the job scheduler, `tepui cron`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Jobs {
    /// The jobs, without their commands. See [`without_program`].
    pub definitions: Vec<Job>,
    /// The default size of jobs, from the scheduler's flags; `None` if it has not stored them.
    pub default_size: Option<DefaultSize>,
}

/// The scheduler of apps. Its entries include the [named volumes](Services::named_volumes) that the
/// reader may see.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Apps {
    /// The scheduler's configuration, from its command-line flags.
    pub config: tepui_apps::Config,
    entries: BTreeMap<String, Value>,
}

impl Apps {
    /// Wraps a scheduler's flags and stored entries, which must be
    /// [redacted](tepui_apps::export::redact).
    #[must_use]
    pub fn new(config: tepui_apps::Config, entries: Entries) -> Apps {
        let entries = entries.into_iter().map(|(key, bytes)| (key, Value(bytes)));
        Apps {
            config,
            entries: entries.collect(),
        }
    }

    /// The scheduler's stored key-value entries.
    #[must_use]
    pub fn entries(&self) -> Entries {
        entries_of(&self.entries)
    }

    /// Returns the ids of the scheduler's apps.
    pub fn ids(&self) -> impl Iterator<Item = PathId> {
        self.entries
            .keys()
            .filter_map(|key| tepui_apps::export::app_of_entry(key))
    }

    /// The keys of the volumes whose data is missing on their agents.
    ///
    /// # Errors
    /// If the entries are invalid.
    pub fn missing_volumes(&self) -> Result<BTreeSet<Arc<str>>, DecodeError> {
        tepui_apps::export::missing_volumes(&self.entries())
    }

    /// Restores the scheduler, as a new leader would at the time `at`.
    ///
    /// # Errors
    /// If the entries are invalid.
    pub fn restore(&self, at: Wall) -> Result<Services, DecodeError> {
        Services::of_entries(&self.config, at, &self.entries())
    }
}

/// A scheduler's stored entries, in the form that its logic restores.
#[must_use]
pub fn entries_of(stored: &BTreeMap<String, Value>) -> Entries {
    let entry = |(key, value): (&String, &Value)| (key.clone(), Arc::clone(&value.0));
    stored.iter().map(entry).collect()
}

impl Jobs {
    /// Checks a job's parents as the scheduler would, assuming that the `earlier` jobs were posted
    /// first.
    ///
    /// # Errors
    /// If a parent is missing, or the parents form a cycle.
    pub fn check_parents(&self, job: &Job, earlier: &[Job]) -> Result<(), tepui_jobs::Error> {
        let all = self.definitions.iter().chain(earlier).chain([job]);
        let by_name: BTreeMap<_, _> = all.map(|one| (&one.name, one)).collect();
        let mut open = Vec::from([job]);
        let mut posts = BTreeMap::new();
        while let Some(next) = open.pop() {
            let mut posted = next.clone();
            // The scheduler below has no master, so it would refuse every named volume.
            if let Some(container) = &mut posted.container {
                container.mounts.clear();
            }
            if posts.insert(&next.name, Post::from(posted)).is_none() {
                let parents = next.trigger.parents();
                open.extend(parents.filter_map(|name| by_name.get(name).copied()));
            }
        }
        let now = Now {
            mono: Time::ZERO,
            wall: Wall(0),
        };
        let config = tepui_jobs::Config::default();
        let rng = Rng::from_seed(0, "reader");
        let empty = tepui_jobs::Jobs::restore(&config, now, 1, rng, &Entries::new());
        let intent = Intent::Post(posts.into_values().collect());
        empty.expect("it has no entries").check(&intent)
    }
}

impl Export {
    /// Whether an agent is connected to the leader, and answers its pings.
    #[must_use]
    pub fn answers(&self, id: &AgentId) -> bool {
        let state = self.agents.get(id).map(|agent| agent.state);
        matches!(state, Some(AgentState::Connected | AgentState::Closed))
    }

    /// Whether Tepui's schedulers would start tasks on an agent, if it has free resources.
    #[must_use]
    pub fn takes_tasks(&self, id: &AgentId) -> bool {
        let Some(Agent { info, state, .. }) = self.agents.get(id) else {
            return false;
        };
        let machine = self.operator.machine_of(&info.hostname, &info.ip);
        let is_in_maintenance = machine.is_some_and(|(_, machine)| {
            machine.mode == MachineMode::Down
                || is_maintenance_due(machine.unavailability, self.taken_at)
        });
        *state == AgentState::Connected
            && !self.operator.marks.contains_key(id)
            && !is_in_maintenance
    }

    /// An agent as the constraints of apps and jobs see it.
    #[must_use]
    pub fn described(&self, id: &AgentId, agent: &Agent) -> tepui_workload::Agent {
        tepui_workload::Agent::of_info(id, &agent.info).seen_from(self.settings.region.as_deref())
    }

    /// Whether an agent is in a different region from the leader. Few frameworks get offers from
    /// such an agent.
    #[must_use]
    pub fn is_remote(&self, agent: &Agent) -> bool {
        let regions = self
            .settings
            .region
            .as_ref()
            .zip(agent.info.domain.as_ref());
        regions.is_some_and(|(ours, domain)| domain.region != *ours)
    }
}

impl Agent {
    /// Returns all resources of the agent, with reservations and volumes applied.
    ///
    /// # Errors
    /// If the reservations exceed the agent's resources, which only happens in a damaged export.
    pub fn total(&self) -> Result<Resources, ConversionError> {
        let flags = self.info.resources.unallocated();
        flags.with_stored_changes(&self.kept)
    }
}

impl Framework {
    /// The state of the framework's scheduler if that scheduler is `tepui service`; otherwise
    /// `None`.
    #[must_use]
    pub fn apps(&self) -> Option<&Apps> {
        match &self.scheduler {
            Some(Scheduler::Apps(apps)) => Some(apps),
            Some(Scheduler::Jobs(_)) | None => None,
        }
    }

    /// The state of the framework's scheduler, if that scheduler is `tepui cron`.
    #[must_use]
    pub fn jobs(&self) -> Option<&Jobs> {
        match &self.scheduler {
            Some(Scheduler::Jobs(jobs)) => Some(jobs),
            Some(Scheduler::Apps(_)) | None => None,
        }
    }
}

#[cfg(test)]
mod tests;
