//! Delays the kill of a task until load balancers have stopped sending requests to it.
//!
//! A fixed delay is not enough: a load balancer may be slow, or without events during a failover.
//! So a load balancer registers, and confirms each `TASK_KILLING` task that it has removed from its
//! configuration. [`crate::Config::drain`] begins with the last confirmation, and is the time for
//! the requests that the task has already received.
//!
//! Only the names of the load balancers are stored. A new leader waits for all of them again.

use super::{Shared, Timer};
use crate::Writes;
use crate::api::{Error, KillCause, Task};
use crate::definition::Definition;
use crate::keys::{self, BALANCER, key};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::TaskState;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Now;

/// The longest wait for a confirmation. A load balancer that is unresponsive for this long is
/// unregistered, so a broken one slows deployments down but cannot block them.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(30);
/// The name under which a kill waits for the hosts of the cluster network. No load balancer can
/// register with an empty name.
pub const NETWORK_BALANCER: &str = "";

const BALANCERS_MAX: usize = 1_000;
const NAME_BYTES_MAX: usize = 300;

/// The registered load balancers, and the kills that wait for them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Balancers {
    names: BTreeSet<Arc<str>>,
    /// For each task whose kill is waiting: its agent, and the load balancers that have not yet
    /// confirmed that they removed the task.
    unconfirmed: BTreeMap<TaskId, (AgentId, Vec<Arc<str>>)>,
}

impl Balancers {
    /// Returns the name of each load balancer, with the number of tasks that wait for its
    /// confirmation.
    pub fn list(&self) -> BTreeMap<Arc<str>, usize> {
        let mut counts: BTreeMap<_, _> = self.names.iter().map(|name| (name.clone(), 0)).collect();
        for name in self.unconfirmed.values().flat_map(|(_, names)| names) {
            counts.entry(name.clone()).and_modify(|count| *count += 1);
        }
        counts
    }

    /// Returns a load balancer that has not yet confirmed the removal of this task.
    pub fn awaited_by(&self, task_id: &TaskId) -> Option<&Arc<str>> {
        self.unconfirmed.get(task_id)?.1.first()
    }

    /// Whether the kill of a task waits for the load balancer `name`.
    pub fn awaits(&self, task_id: &TaskId, name: &str) -> bool {
        let waiting = self.unconfirmed.get(task_id);
        waiting.is_some_and(|(_, names)| names.iter().any(|other| **other == *name))
    }

    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    pub fn has(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    pub fn forget_task(&mut self, task_id: &TaskId) {
        self.unconfirmed.remove(task_id);
    }
}

impl Shared {
    /// Registers the stored load balancers. Call this before the tasks are restored, so that their
    /// kills wait for confirmations.
    pub fn restore_balancers(&mut self, now: Now, entries: &Entries) {
        for (name, _) in keys::with_prefix(entries, BALANCER) {
            self.renew(name, now);
        }
    }

    /// Registers a load balancer, or renews its registration, until [`CONFIRMATION_TIMEOUT`] from
    /// now. Returns whether it is new.
    fn renew(&mut self, name: &str, now: Now) -> bool {
        let timer = Timer::Balancer(name.into());
        self.timers.set(timer, now.mono + CONFIRMATION_TIMEOUT);
        self.balancers.names.insert(name.into())
    }

    /// Schedules the kill of a task, unless it is already scheduled. For a running task that can
    /// get traffic, the kill is delayed so that load balancers and the cluster network can drain
    /// it. `active` is the app's current version, whose drain timeout applies.
    pub(super) fn schedule_kill(&mut self, task: &Task, active: Option<&Definition>, now: Now) {
        if self.kills.contains(&task.id) {
            return;
        }
        let mut at = now.mono;
        let app = &task.definition.app;
        let is_on_network = app.network.is_cluster();
        if task.reported == TaskState::Running && (is_on_network || !app.ports.is_empty()) {
            at = at + self.config.drain;
            // Also wait until every load balancer confirms that it has removed the task. The last
            // confirmation ends that wait early. Load balancers do not see the tasks of a removed
            // app, so they cannot confirm those.
            let mut names: Vec<Arc<str>> = self.balancers.names.iter().cloned().collect();
            if is_on_network {
                names.push(NETWORK_BALANCER.into());
            }
            if !names.is_empty() && task.kill != Some(KillCause::Removed) {
                // A load balancer confirms only after the task's open requests have finished.
                let current = active.map_or(app, |definition| &definition.app);
                at = at + CONFIRMATION_TIMEOUT + current.routing.drain_timeout.unwrap_or_default();
                let entry = (task.agent.id.clone(), names);
                self.balancers.unconfirmed.insert(task.id.clone(), entry);
            }
        }
        self.kills
            .add(task.id.clone(), Some(task.agent.id.clone()), at);
    }

    /// Handles [`crate::Request::Balancer`]: registers the load balancer `name` or renews its
    /// registration, and records that it no longer sends requests to the tasks in `removed`, whose
    /// kills wait for that. Fails for an invalid name, or if too many are registered.
    pub fn on_balancer(
        &mut self,
        name: &str,
        removed: &[TaskId],
        now: Now,
        step: &mut Writes,
    ) -> Result<(), Error> {
        let names = &self.balancers.names;
        let is_full = names.len() >= BALANCERS_MAX && !names.contains(name);
        if is_full || !(1..=NAME_BYTES_MAX).contains(&name.len()) {
            let message = format!(
                "At most {BALANCERS_MAX} load balancers can register, with names of 1 to \
                 {NAME_BYTES_MAX} bytes."
            );
            return Err(Error::invalid("/name", message));
        }
        if self.renew(name, now) {
            step.put(key(BALANCER, name), Vec::new());
        }
        for task_id in removed {
            self.confirm(name, task_id, now);
        }
        Ok(())
    }

    /// Unregisters an unresponsive load balancer, and stops waiting for its confirmations.
    ///
    /// Called when the registration times out, so that a broken load balancer does not keep
    /// delaying the kills of tasks that wait to be removed from its configuration.
    pub fn expire_balancer(&mut self, name: &str, now: Now, step: &mut Writes) {
        self.balancers.names.remove(name);
        step.delete(key(BALANCER, name));
        let waiting: Vec<TaskId> = self.balancers.unconfirmed.keys().cloned().collect();
        for task_id in &waiting {
            self.confirm(name, task_id, now);
        }
    }

    /// Records that the load balancer `name` no longer sends requests to a task that is being
    /// killed. Once all load balancers have confirmed that, the kill no longer waits for its
    /// timeout, and is sent one drain time from now.
    pub fn confirm(&mut self, name: &str, task_id: &TaskId, now: Now) {
        let unconfirmed = &mut self.balancers.unconfirmed;
        let Some((_, names)) = unconfirmed.get_mut(task_id) else {
            return;
        };
        names.retain(|other| **other != *name);
        if names.is_empty() {
            self.end_wait_for_balancers(task_id, now);
        }
    }

    /// Lets the kill of a task whose app is removed wait only for the cluster network. The app may
    /// be created again, with an address that the hosts still translate to this task.
    pub(super) fn skip_load_balancers(&mut self, task_id: &TaskId, now: Now) {
        let Some((_, names)) = self.balancers.unconfirmed.get_mut(task_id) else {
            return;
        };
        names.retain(|name| **name == *NETWORK_BALANCER);
        if names.is_empty() {
            self.end_wait_for_balancers(task_id, now);
        }
    }

    /// Sends a kill that waits for load balancers one drain time from now.
    fn end_wait_for_balancers(&mut self, task_id: &TaskId, now: Now) {
        // No kill is pending while the task is unreachable.
        if let Some((agent_id, _)) = self.balancers.unconfirmed.remove(task_id)
            && self.kills.remove(task_id)
        {
            let at = now.mono + self.config.drain;
            self.kills.add(task_id.clone(), Some(agent_id), at);
        }
    }
}
