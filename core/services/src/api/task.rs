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
    /// `shop_db.UUID` for the app `/shop/db`.
    pub id: TaskId,
    /// The version from which it was launched.
    pub definition: Arc<Definition>,
    /// Where it runs.
    pub agent: Arc<Agent>,
    /// One for each of the app's ports that has a host port.
    pub host_ports: Vec<u16>,
    /// As the agent has reported them.
    pub ip_addresses: Vec<String>,
    /// The state in the last status. Users see [`Task::state`].
    pub reported: TaskState,
    /// When it was launched.
    pub staged_at: Wall,
    /// When it was first reported as running.
    pub started_at: Option<Wall>,
    /// One for each health check of `definition`.
    pub health: Vec<Health>,
    /// False while a task that a deployment has launched has not passed its readiness check.
    pub is_ready: bool,
    /// The last result of the readiness check. It is not stored.
    pub readiness: Option<ReadinessResult>,
    /// True until a task that needs a [minimum uptime](crate::Config::min_uptime) has reached it.
    pub is_on_trial: bool,
    /// Set if the task is being killed.
    pub kill: Option<KillCause>,
    /// Set while its agent is unreachable.
    pub unreachable_since: Option<Wall>,
    /// Whether it has been unreachable for so long that it is replaced.
    pub is_inactive: bool,
    /// Whether the app's definition has changed so that the task must be replaced.
    pub is_outdated: bool,
    /// Whether it is outdated, and its version was replaced before it was approved.
    pub is_abandoned: bool,
    /// Whether it must move because its agent is due for maintenance.
    pub is_evacuating: bool,
    /// Whether it must move because it breaks a constraint. This happens if it returns after it was
    /// replaced, or if a restart is rolled back.
    pub is_misplaced: bool,
    /// The key of the reservation with its persistent volumes.
    pub reservation: Option<Arc<str>>,
    /// The last result of the app's `check`.
    pub check: Option<CheckResult>,
    /// One for each container of a pod. `reported` then sums up their states.
    pub containers: Vec<ContainerStatus>,
}

/// Why a task is killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KillCause {
    /// A user has requested it.
    Requested,
    /// The app has more tasks than it needs.
    Scaled,
    /// The app was removed.
    Removed,
    /// It is outdated, or it must move.
    Replaced,
    /// Its health check has failed too often.
    Unhealthy,
    /// It did not start in time.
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
    /// The last result that counts; `None` before the first one.
    pub alive: Option<bool>,
    /// The failures since the last success.
    pub consecutive_failures: u32,
    /// When the check first passed.
    pub first_success: Option<Wall>,
    /// When the check last passed.
    pub last_success: Option<Wall>,
    /// When the check last failed.
    pub last_failure: Option<Wall>,
    /// Why it failed then. While `alive` is `None`: why it fails during the grace period.
    pub last_failure_cause: Option<String>,
}

impl Task {
    /// The task's app.
    #[must_use]
    pub fn app_id(&self) -> &PathId {
        &self.definition.app.id
    }

    /// The state that users see. It is `Killing` from the decision to kill the task on.
    #[must_use]
    pub fn state(&self) -> TaskState {
        use TaskState::{Killing, Running, Staging, Starting};
        match self.reported {
            Staging | Starting | Running if self.kill.is_some() => Killing,
            state => state,
        }
    }

    /// Whether all health checks pass. `None` if there are none, or if none has failed and one has
    /// no result yet.
    #[must_use]
    pub fn is_healthy(&self) -> Option<bool> {
        let results = || self.health.iter().map(|health| health.alive);
        if results().any(|alive| alive == Some(false)) {
            return Some(false);
        }
        results().min().flatten()
    }

    /// Whether the task counts for the upgrade strategy: it runs, is healthy, is ready and is not
    /// on trial.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.is_up() && self.is_ready && !self.is_on_trial
    }

    /// Whether the task runs and passes all its health checks.
    pub(crate) fn is_up(&self) -> bool {
        let is_healthy = self.health.iter().all(|health| health.alive == Some(true));
        self.state() == TaskState::Running && is_healthy
    }

    /// The host and the port at which the app's port with this index is reached from outside.
    /// `None` if that needs the task's own address, and the agent has not reported one.
    #[must_use]
    pub fn endpoint(&self, index: usize) -> Option<(&str, u16)> {
        let ports = &self.definition.app.ports;
        match *Port::assigned(ports, &self.host_ports).get(index)? {
            Some(port) => Some((&self.agent.hostname, port)),
            None => {
                // The addresses are in the order of the networks, and most networks give one.
                let own = ports[index].network_index(&self.definition.app.network);
                let address = self.ip_addresses.get(own).or(self.ip_addresses.first())?;
                Some((address, ports[index].container_port))
            }
        }
    }

    /// The host of a check with a fixed port.
    pub(crate) fn address(&self) -> Option<&str> {
        match self.definition.app.network {
            Network::Named(_) => self.ip_addresses.first().map(String::as_str),
            Network::Host | Network::Bridge | Network::None => Some(&self.agent.hostname),
        }
    }
}
