//! A task of an app.

use super::{ContainerStatus, ReadinessResult};
use crate::definition::{Definition, PathId};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;
use tepui_core::model::TaskState;
use tepui_core::time::Wall;
use tepui_workload::{Agent, CheckResult, Network, Port};

/// The tasks of one app. A clone is a snapshot.
pub type Tasks = Arc<BTreeMap<TaskId, Arc<Task>>>;

/// A task, or an instance of a pod, from the moment before its launch until it has ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Task {
    /// The task's id, such as `shop_db.UUID` for the app `/shop/db`.
    pub id: TaskId,
    /// The version from which it was launched.
    pub definition: Arc<Definition>,
    /// The agent on which the task runs.
    pub agent: Arc<Agent>,
    /// The assigned host ports: one for each of the app's ports that has a host port.
    pub host_ports: Vec<u16>,
    /// The task's IP addresses, as the agent reported them.
    pub ip_addresses: Vec<String>,
    /// The task's state in its latest status update. Users are shown [`Task::state`] instead.
    pub reported: TaskState,
    /// When the task was launched.
    pub staged_at: Wall,
    /// When it was first reported as running.
    pub started_at: Option<Wall>,
    /// The results of each health check in `definition`.
    pub health: Vec<Health>,
    /// Whether the task has passed its readiness check, or does not need to pass one.
    #[serde(rename = "is_ready")]
    pub passed_readiness_check: bool,
    /// The last result of the readiness check. It is not stored.
    pub readiness: Option<ReadinessResult>,
    /// True until a task that requires a [minimum uptime](crate::Config::min_uptime) has reached
    /// it.
    #[serde(rename = "is_on_trial")]
    pub awaits_min_uptime: bool,
    /// Set if the task is being killed.
    pub kill: Option<KillCause>,
    /// When the task's agent became unreachable; `None` while it is reachable.
    pub unreachable_since: Option<Wall>,
    /// Whether the task has been unreachable for so long that the scheduler starts a replacement.
    pub is_inactive: bool,
    /// Whether the app's definition has changed so that the task must be replaced.
    pub is_outdated: bool,
    /// Whether the task is outdated and belongs to an app version that was replaced before a user
    /// had approved it.
    pub is_abandoned: bool,
    /// Whether the task must move to another agent, because its current agent is due for
    /// maintenance.
    pub is_evacuating: bool,
    /// Whether it must move because it breaks a constraint. This happens if it returns after it was
    /// replaced, or if a restart is rolled back.
    pub is_misplaced: bool,
    /// The key of the reservation with its persistent volumes.
    pub reservation: Option<Arc<str>>,
    /// The last result of the app's `check`.
    pub check: Option<CheckResult>,
    /// The status of each container of a pod. `reported` then combines their states.
    pub containers: Vec<ContainerStatus>,
    /// The number of the instance, if the app's instances have an identity. No other task of the
    /// app has it.
    #[serde(default)]
    pub number: Option<u32>,
}

/// Why a task is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KillCause {
    /// A user requested the kill.
    Requested,
    /// The app has more tasks than it needs.
    Scaled,
    /// The app was removed.
    Removed,
    /// The task is outdated, or must move to another agent.
    Replaced,
    /// The task's health check has failed too often.
    Unhealthy,
    /// The task did not start in time.
    LaunchTimeout,
}

impl KillCause {
    /// The reason as a sentence for users.
    #[must_use]
    pub fn explanation(self) -> &'static str {
        match self {
            KillCause::Requested => "A user has requested the kill.",
            KillCause::Scaled => "The app has more tasks than it needs.",
            KillCause::Removed => "The app was removed.",
            KillCause::Replaced => "The task is replaced by a new one.",
            KillCause::Unhealthy => "The task's health check has failed too often.",
            KillCause::LaunchTimeout => "The task did not start in time.",
        }
    }
}

/// The results of one health check of one task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    /// Whether the check last passed, not counting ignored results such as failures during the
    /// grace period. `None` until there is such a result.
    pub alive: Option<bool>,
    /// The failures since the last success.
    pub consecutive_failures: u32,
    /// When the check first passed.
    pub first_success: Option<Wall>,
    /// When the check last passed.
    pub last_success: Option<Wall>,
    /// When the check last failed.
    pub last_failure: Option<Wall>,
    /// The cause of the last failure. While `alive` is `None`, the cause of a failure during the
    /// grace period.
    pub last_failure_cause: Option<String>,
}

impl Task {
    /// The task's app.
    #[must_use]
    pub fn app_id(&self) -> &PathId {
        &self.definition.app.id
    }

    /// The state that users see. It is `Killing` as soon as the scheduler has decided to kill the
    /// task.
    #[must_use]
    pub fn state(&self) -> TaskState {
        use TaskState::{Killing, Running, Staging, Starting};
        match self.reported {
            Staging | Starting | Running if self.kill.is_some() => Killing,
            state => state,
        }
    }

    /// Whether all health checks pass. `None` if the app has no checks, or if none is failing but
    /// one has no result yet.
    #[must_use]
    pub fn is_healthy(&self) -> Option<bool> {
        let results = || self.health.iter().map(|health| health.alive);
        if results().any(|alive| alive == Some(false)) {
            return Some(false);
        }
        // `None` sorts before `Some(true)`, so one missing result makes the health unknown.
        results().min().flatten()
    }

    /// Whether the task counts as ready for the upgrade strategy: it runs, is healthy, and has
    /// passed its readiness check and its minimum uptime.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.is_up() && self.passed_readiness_check && !self.awaits_min_uptime
    }

    /// Whether the task runs and passes all its health checks.
    pub(crate) fn is_up(&self) -> bool {
        let is_healthy = self.health.iter().all(|health| health.alive == Some(true));
        self.state() == TaskState::Running && is_healthy
    }

    /// Returns the host and port at which the app's port `index` is reachable from outside. `None`
    /// if that requires the task's own IP address, and the agent has not reported one. The
    /// scheduler sends its health and readiness probes to this address.
    #[must_use]
    pub fn endpoint(&self, index: usize) -> Option<(&str, u16)> {
        let ports = &self.definition.app.ports;
        match *Port::assigned(ports, &self.host_ports).get(index)? {
            Some(port) => Some((&self.agent.hostname, port)),
            // The port has no host port, so it is only reachable at the task's own address.
            None => {
                // The addresses are in the order of the networks, assuming one address for each
                // network.
                let own = ports[index].network_index(&self.definition.app.network);
                let address = self.ip_addresses.get(own).or(self.ip_addresses.first())?;
                Some((address, ports[index].container_port))
            }
        }
    }

    /// Returns the host that a check with a fixed port connects to.
    pub(crate) fn address(&self) -> Option<&str> {
        match self.definition.app.network {
            Network::Named(_) => self.ip_addresses.first().map(String::as_str),
            Network::Host | Network::Bridge | Network::None => Some(&self.agent.hostname),
        }
    }
}
