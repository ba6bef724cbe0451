//! Learns from offers that a reservation exists, and on which agent. The request for one that no
//! offer shows counts as lost.

use super::{Context, Service, Shared, Timer};
use alloc::sync::Arc;
use tepui_core::ids::AgentId;
use tepui_core::model::TaskState;
use tepui_core::time::Now;

impl Service {
    /// Starts the timeout after which the request for a reservation counts as lost, unless an offer
    /// or a task has already shown that the reservation exists.
    pub(super) fn await_confirmation(&self, key: &Arc<str>, now: Now, shared: &mut Shared) {
        if !self.reservations.all[key].is_confirmed {
            let timer = Timer::Reservation(self.id.clone(), Arc::clone(key));
            let end = now.mono + shared.config.reservation_timeout;
            shared.timers.set(timer, end);
        }
    }

    /// Handles the timeout of a reservation that was requested from the master. Returns true if no
    /// offer or task has shown it, so that the request counts as lost and the caller abandons it.
    /// Restarts the timeout instead if no offer could have shown it yet.
    pub fn on_reservation_timer(&mut self, key: &Arc<str>, cx: &mut Context<'_>) -> bool {
        let Some(reservation) = self.reservations.all.get(key) else {
            return false;
        };
        if reservation.is_confirmed {
            return false;
        }
        // A reservation that was restored from a backup may have been used after that backup. If
        // its agent is absent now, no offer can show the reservation, so do not give it up.
        let is_hidden =
            self.is_unverified(key) && cx.shared.pool.agent(&reservation.agent.id).is_none();
        if !cx.shared.is_reconciled || is_hidden {
            // The reservation could not have appeared in an offer yet, so keep waiting for its
            // confirmation.
            self.await_confirmation(key, cx.now, cx.shared);
            return false;
        }
        true
    }

    /// Handles an offer of an attached reservation from its agent, which may have a new id.
    /// Confirms the reservation, and releases resources that it no longer needs. *Attached* means
    /// that the reservation, with its persistent volumes, belongs to this app. The offer proves
    /// that it exists.
    pub fn on_reservation_offered(
        &mut self,
        key: &Arc<str>,
        agent_id: &AgentId,
        cx: &mut Context<'_>,
    ) {
        let Some(reservation) = self.reservations.all.get(key) else {
            return;
        };
        if reservation.agent.id != *agent_id {
            self.move_to_new_agent_id(key, agent_id, cx);
        }
        self.confirm(key, cx);
        if self.id.is_named_volume() {
            self.maintain_named_volume(key, agent_id, cx);
        } else {
            self.trim_reservation(key, agent_id, cx);
        }
    }

    /// Marks the reservation `key` as confirmed to exist on its agent, and stores that change. The
    /// request for it can then no longer time out as lost, which would make the app abandon the
    /// reservation.
    fn confirm(&mut self, key: &str, cx: &mut Context<'_>) {
        if let Some(reservation) = self.reservations.all.get_mut(key)
            && !reservation.is_confirmed
        {
            reservation.is_confirmed = true;
            self.store_reservation(key, cx);
        }
    }

    /// Moves a reservation to the new id of its agent. An agent that was removed, for example for
    /// maintenance, registers under a new id and still has its volumes.
    ///
    /// The *census* counts the instances on each agent, for checking placement constraints.
    fn move_to_new_agent_id(&mut self, key: &Arc<str>, agent_id: &AgentId, cx: &mut Context<'_>) {
        if let Some(task) = self.task_on(key) {
            // The master will soon report the state of a reachable task. An unreachable one is gone
            // with the old agent id.
            if task.unreachable_since.is_none() {
                return;
            }
            let message = "The task's agent has registered under a new id.";
            self.give_up(&task.id.clone(), TaskState::Gone, message, cx);
        }
        let Some(reservation) = self.reservations.all.get_mut(key) else {
            return;
        };
        let Some(agent) = cx.shared.pool.agent(agent_id) else {
            return;
        };
        let before = core::mem::replace(&mut reservation.agent, Arc::clone(agent));
        if let Some(census) = self.tasks.census_mut() {
            census.remove(&before);
            census.add(agent);
        }
        cx.shared.pool.uncount_volume(&before.id);
        cx.shared.pool.count_volume(agent_id);
        self.store_reservation(key, cx);
        // Offers that were declined before may fit now.
        self.is_woken = true;
    }

    pub fn is_unverified(&self, key: &str) -> bool {
        self.reservations
            .all
            .get(key)
            .is_some_and(|reservation| reservation.is_unverified)
    }

    /// Sets and stores whether the record of a reservation is *unverified*: it comes from a backup
    /// of the masters, and no offer or task has confirmed it since. An unverified reservation is
    /// not given up as lost while its agent is absent, because it may have received data after the
    /// backup.
    pub fn set_unverified(&mut self, key: &str, is_unverified: bool, cx: &mut Context<'_>) {
        if let Some(reservation) = self.reservations.all.get_mut(key)
            && reservation.is_unverified != is_unverified
        {
            reservation.is_unverified = is_unverified;
            self.store_reservation(key, cx);
        }
    }
}
