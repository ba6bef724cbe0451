//! Tracks the agents that have volumes. The records are in [`Hosts`].

mod records;

pub use records::{Hosts, is_same_host};

use super::{Order, Timer, Turn, Volumes};
use crate::api::{Absence, AbsenceKind, Retention, Task, VolumeState};
use crate::definition::PathId;
use crate::service::Service;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{Reason, TaskState, TaskStatus};
use tepui_core::time::Now;
use tepui_workload::OfferedReservation;

/// How often [`Volumes::probe_hosts`] queries the master about an agent.
const PROBE_INTERVAL: Duration = Duration::from_secs(3);

impl Volumes {
    /// Schedules the next query to the master about the agents of awaited volumes for `after` from
    /// now, unless an earlier one is scheduled. The answers show whether an agent is unreachable or
    /// gone, which decides whether another agent may take its volumes over. Keeping the earlier
    /// time prevents frequent calls from postponing the query forever.
    fn plan_probes(&mut self, after: Duration, now: Now) {
        let at = now.mono + after;
        if self
            .timers
            .at(&Timer::Hosts)
            .is_none_or(|planned| at < planned)
        {
            self.timers.set(Timer::Hosts, at);
        }
    }

    /// Starts probing the agents of an app's volumes if the app is waiting for them. Call this
    /// after [`Service::converge`].
    pub(super) fn watch_hosts_of(&mut self, id: &PathId, turn: &mut Turn<'_>) {
        let apps = turn.apps();
        if apps.services.get(id).is_some_and(Service::awaits_volumes) {
            self.waiting.insert(id.clone());
            self.plan_probes(PROBE_INTERVAL, turn.now);
        }
    }

    /// Starts probing the agent of a requested spare, unless an offer shows the spare soon.
    pub(super) fn watch_host_of_spare(&mut self, now: Now) {
        self.plan_probes(PROBE_INTERVAL, now);
    }

    /// Starts probing the agent of a volume that has just been replaced.
    pub(super) fn watch_host_of_replaced(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) {
        // An agent without a task may be absent already, because no status has reported that.
        let after = match turn.apps().has_task_on(key) {
            true => PROBE_INTERVAL,
            false => Duration::ZERO,
        };
        self.plan_probes(after, turn.now);
    }

    /// Decides whether the agent that offers the volume `key` may take it over from `home`, the
    /// agent on which it is recorded. It may if it is the same host under a new id, which requires
    /// that `home` is absent. Otherwise it may be a clone with older data: this is recorded, a
    /// query for the state of `home` is scheduled, and the result is false.
    pub(super) fn accept_as_successor(
        &mut self,
        key: &Arc<str>,
        home: &AgentId,
        offered: &OfferedReservation,
        turn: &mut Turn<'_>,
    ) -> bool {
        let agent = &offered.agent;
        let now = turn.now;
        let has_moved = self
            .agent_with(key, turn.apps())
            .is_some_and(|previous| !is_same_host(previous, agent));
        // An unattached ("kept") volume that waits to expire counts as used, because rolling back
        // the removal of its app reattaches it without checking its host. So does one that a
        // warning advises users to undelete, and an unused named volume.
        let is_timed = self.kept.get(key).is_some_and(|kept| {
            let is_unused = kept.state == VolumeState::Kept && kept.owner.volume().is_some();
            kept.retention == Retention::Timed || kept.awaits_decision() || is_unused
        });
        let is_used = turn.apps().attached_agent(key).is_some() || is_timed;
        let hosts = &mut self.hosts;
        let is_successor = match hosts.absence(home).map(|absence| absence.kind) {
            // The recorded agent is still in the cluster, so this is a different host.
            None => false,
            // This agent has a different address than the volume's recorded host, so treat it as a
            // clone of that host. The address is the only evidence, because the master accepts a
            // clone that first boots after the original has left.
            Some(AbsenceKind::Gone | AbsenceKind::Removed) if has_moved && is_used => {
                // Record that this agent has a cloned copy of the volume. The original agent may
                // return under a new id and later become unreachable, and the clone must not be
                // accepted in its place then.
                hosts.mark_copy(key, agent, turn.step);
                false
            }
            // The recorded agent is absent, so accept any agent that is not a known clone.
            Some(_) => !hosts.is_copy(key, agent),
        };
        if is_successor {
            hosts.forget_duplicate(key, &agent.id);
        } else {
            hosts.record_duplicate(key, home, agent, has_moved, now);
            self.plan_probes(Duration::ZERO, now);
        }
        is_successor
    }

    /// Queries the master for the state of each agent whose volume an app waits for, a second agent
    /// offers, or a user has just replaced. Repeats periodically while there are such agents. The
    /// query reconciles a made-up task on the agent, and the master's answer shows its state.
    pub(super) fn probe_hosts(&mut self, turn: &mut Turn<'_>) {
        let unseen = self.agents_of_unseen_volumes(turn.now.wall);
        let mut agents: BTreeSet<AgentId> = unseen.cloned().collect();
        let services = turn.apps().services;
        let hosts = &mut self.hosts;
        hosts.expire_duplicates(turn.now.mono);
        self.waiting
            .retain(|id| services.get(id).is_some_and(Service::awaits_volumes));
        let duplicates = hosts.duplicates();
        agents.extend(duplicates.map(|(_, duplicate)| duplicate.home.clone()));
        if agents.is_empty() && self.waiting.is_empty() {
            return;
        }
        for id in &self.waiting {
            let awaited = services[id].awaited_agents(turn.now);
            agents.extend(awaited.iter().map(|agent| agent.id.clone()));
        }
        let mut tasks = Vec::new();
        for agent_id in agents {
            // A gone or removed agent can only come back by sending offers, so it needs no probe.
            let kind = hosts.absence(&agent_id).map(|absence| absence.kind);
            if matches!(kind, None | Some(AbsenceKind::Unreachable)) {
                tasks.push((hosts.probe(&agent_id, turn.apps().term), Some(agent_id)));
            }
        }
        if turn.apps().is_reconciled && !tasks.is_empty() {
            turn.step.call(Call::Reconcile { tasks });
        }
        self.plan_probes(PROBE_INTERVAL, turn.now);
    }

    /// Queries the state of a lost agent with named volumes. They may have no task whose status
    /// would report it, and jobs need them as soon as their host returns under a new id.
    pub(super) fn probe_host_of_named_volumes(&mut self, agent_id: &AgentId, turn: &mut Turn<'_>) {
        let apps = turn.apps();
        let statuses = apps.named.statuses().values();
        let mut sites = statuses.filter_map(|status| status.site.as_ref());
        if sites.any(|site| site.agent.id == *agent_id) {
            self.probe_host(agent_id, turn);
        }
    }

    /// Queries the state of one agent, once.
    pub(super) fn probe_host(&mut self, agent_id: &AgentId, turn: &mut Turn<'_>) {
        let probe = self.hosts.probe(agent_id, turn.apps().term);
        let tasks = alloc::vec![(probe, Some(agent_id.clone()))];
        turn.step.call(Call::Reconcile { tasks });
    }

    /// Handles the master's answer to a probe: a made-up task that was reconciled to learn the
    /// state of an agent with volumes. Records the agent as absent or as registered. Ignores the
    /// answer to an earlier probe.
    pub(super) fn on_host_answer(&mut self, status: &TaskStatus, turn: &mut Turn<'_>) {
        let Some(agent_id) = &status.agent_id else {
            return;
        };
        let is_final = status.state != TaskState::Unreachable;
        if !self.hosts.on_answer(agent_id, &status.task_id, is_final) {
            return;
        }
        let kind = match status.state {
            TaskState::Unreachable => AbsenceKind::Unreachable,
            TaskState::GoneByOperator => AbsenceKind::Gone,
            TaskState::Unknown => AbsenceKind::Removed,
            // Any other state means that the agent is registered and does not have the task, so
            // record that the agent is present.
            _ => {
                self.hosts.on_registered(agent_id, turn.now.mono, turn.step);
                return;
            }
        };
        self.record_absence(agent_id, kind, status, turn);
    }

    /// Records that an agent with volumes is not in the cluster, since the time in `status` or else
    /// since now. `kind` says whether it is unreachable, gone or removed. The record explains to
    /// users why an app waits, and allows the same host to take the volumes over under a new agent
    /// id.
    fn record_absence(
        &mut self,
        agent_id: &AgentId,
        kind: AbsenceKind,
        status: &TaskStatus,
        turn: &mut Turn<'_>,
    ) {
        let since = status.unreachable_at.unwrap_or(turn.now.wall);
        if self
            .hosts
            .set_absent(agent_id, Absence { kind, since }, turn.step)
        {
            // Request offers (a "sweep"): another agent that offered this agent's volumes may now
            // take them over.
            turn.order(Order::Sweep);
            self.mark_unseen_volumes_lost(agent_id, turn);
        }
    }

    /// Updates what is known about a volume and its agent from the status of the task on it. Call
    /// this after the status was handled, with the task as it was before.
    pub(super) fn on_status_of_volume_task(
        &mut self,
        task: &Task,
        status: &TaskStatus,
        turn: &mut Turn<'_>,
    ) {
        let key = task.reservation.as_ref();
        if key.is_none() && !task.definition.app.has_mounts() {
            return;
        }
        let agent_id = &task.agent.id;
        match status.state {
            TaskState::Unreachable => {
                self.record_absence(agent_id, AbsenceKind::Unreachable, status, turn);
            }
            TaskState::Gone if status.reason == Some(Reason::AgentRemoved) => {
                self.record_absence(agent_id, AbsenceKind::Removed, status, turn);
            }
            TaskState::GoneByOperator => {
                self.record_absence(agent_id, AbsenceKind::Gone, status, turn);
            }
            TaskState::Running => {
                self.hosts.set_present(agent_id, turn.step);
                if let Some(key) = key {
                    // A task runs on the volume, so the record from the backup is still correct.
                    turn.order(Order::SetUnverified(task.app_id(), key, false));
                }
            }
            _ => {}
        }
        // Only statuses that come from the agent itself have an update id.
        if status.update_id.is_some() {
            self.hosts
                .on_sign_of_life(agent_id, turn.now.mono, turn.step);
        }
    }

    /// Drops the records about agents that have left the cluster, or whose disk is a copy of
    /// another agent's, once the scheduler tracks no volume on them. Runs periodically, so that
    /// those records do not grow forever.
    pub(super) fn forget_unused_hosts(&mut self, turn: &mut Turn<'_>) {
        if self.hosts.is_empty() {
            return;
        }
        let apps = turn.apps();
        let attached = apps.services.values().flat_map(Service::reservations);
        let strays = self.strays.iter().map(|(key, stray)| (key, &stray.agent));
        let others = attached.chain(strays).map(|(key, agent)| (key, &agent.id));
        let kept = self.kept.iter().map(|(key, kept)| (key, &kept.agent_id));
        let mut volumes = BTreeMap::new();
        for (key, agent_id) in others.chain(kept) {
            volumes.insert(Arc::clone(key), agent_id.clone());
        }
        self.hosts.retain(&volumes, turn.step);
    }
}
