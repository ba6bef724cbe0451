//! The reservation of a named volume. No task takes it as a resource, so offers show it all the
//! time, and only offers confirm that it exists.

use super::super::spec;
use super::{Context, Detached, Past, Service};
use crate::Config;
use crate::api::Task;
use crate::definition::Definition;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec;
use core::time::Duration;
use tepui_core::ids::{AgentId, UpdateId};
use tepui_core::resources::Scalar;
use tepui_core::time::Wall;
use tepui_workload::{Agent, Fit, Needs};

/// A master stops offering the resources of an unresponsive agent well within this time. So a later
/// offer of a new volume proves that its agent has created it.
const CREATED_WITHIN: Duration = Duration::from_mins(10);
/// How long the offers of an agent must lack a new volume before its creation counts as lost. A
/// single offer may have only a part of the agent's resources.
const MISSED_FOR: Duration = Duration::from_secs(5);

/// What an attached named volume reserves. The plain disk space beside the volume takes the place
/// of an instance's CPUs and memory: after a rescue of the masters, it shows that the volume was
/// attached.
pub fn named_needs(definition: &Definition, config: &Config) -> Needs {
    Needs {
        disk: Scalar::from_units(1),
        ..spec::needs(definition, config)
    }
}

impl Service {
    /// Requests a new, empty volume on the agent's offer, if it has the space.
    pub fn create_named_volume(&mut self, agent: &Arc<Agent>, cx: &mut Context<'_>) {
        assert!(
            self.reservations.all.is_empty(),
            "a named volume has one reservation"
        );
        let Some(active) = &self.active else { return };
        let shared = &mut *cx.shared;
        let needs = named_needs(active, &shared.config);
        let key = format!("{}.{}", self.id.flat(), UpdateId::draw(&mut shared.rng));
        let principal = shared.config.principal.as_deref();
        if shared.pool.fit(cx.now, &key, &agent.id, &needs, principal) != Fit::Changed {
            return;
        }
        shared.pool.reuse(&key, &agent.id, &needs);
        // Its apps wait for the offer that confirms it.
        shared.pool.wake();
        let requested = Detached {
            agent: Arc::clone(agent),
            is_confirmed: false,
            past: Past {
                is_blank: true,
                requested_at: Some(cx.now.wall),
                ..Past::default()
            },
        };
        self.attach(&Arc::from(key), requested, cx);
    }

    /// Whether this is a named volume whose agent may never have received the request to create it.
    pub fn may_be_uncreated(&self) -> bool {
        let mut all = self.reservations.all.values();
        all.any(|one| one.requested_at.is_some() && one.is_confirmed && !one.is_unverified)
    }

    /// Records that the agent has created the volume, if one of these tasks proves it. They all
    /// mount the volume by its name, and have started.
    pub fn confirm_creation(&mut self, started: &[Arc<Task>], cx: &mut Context<'_>) -> bool {
        let Some((key, reservation)) = self.reservations.all.iter_mut().next() else {
            return false;
        };
        let agent_id = &reservation.agent.id;
        // An earlier task may mount an earlier copy.
        let is_proven = |requested_at: &mut Wall| {
            let mut all = started.iter();
            all.any(|task| task.agent.id == *agent_id && task.staged_at >= *requested_at)
        };
        if reservation.requested_at.take_if(is_proven).is_none() {
            return false;
        }
        let key = Arc::clone(key);
        self.store_reservation(&key, cx);
        true
    }

    /// Creates a volume that [may be uncreated](Self::may_be_uncreated) again if its agent keeps
    /// sending offers without it. Returns whether it is closed for that.
    ///
    /// It keeps its key, so the master refuses the creation if the volume exists after all.
    pub fn repeat_lost_creation(&mut self, cx: &mut Context<'_>) -> bool {
        let (Some(active), Some((key, reservation))) =
            (&self.active, self.reservations.all.iter_mut().next())
        else {
            return false;
        };
        let shared = &mut *cx.shared;
        let needs = named_needs(active, &shared.config);
        let role = needs.role.as_ref().unwrap_or(&shared.config.role);
        let agent_id = &reservation.agent.id;
        let is_missed = match shared.pool.offers_volume(key, agent_id) {
            None => shared.pool.has_offer_from(agent_id, role),
            // The agent has received the reservation, but not the volume. Once that is closed,
            // `maintain_named_volume` creates it.
            Some(false) => reservation.has_run,
            Some(true) => false,
        };
        if !is_missed {
            return false;
        }
        let lost_at = *self.mounting.missed_since.get_or_insert(cx.now.mono) + MISSED_FOR;
        if cx.now.mono < lost_at {
            shared.pool.wake_at(lost_at);
            return false;
        }
        let principal = shared.config.principal.as_deref();
        if shared.pool.fit(cx.now, key, agent_id, &needs, principal) == Fit::Changed {
            shared.pool.reuse(key, agent_id, &needs);
            self.mounting.missed_since = None;
            shared.pool.wake();
        }
        reservation.has_run = false;
        reservation.requested_at = Some(cx.now.wall);
        self.mounting.offered_since = None;
        let key = Arc::clone(key);
        self.store_reservation(&key, cx);
        true
    }

    /// Handles an offer of the attached reservation: records that the volume exists, and creates or
    /// enlarges it if necessary.
    pub(super) fn maintain_named_volume(
        &mut self,
        key: &Arc<str>,
        agent_id: &AgentId,
        cx: &mut Context<'_>,
    ) {
        let (Some(active), Some(offered)) = (&self.active, cx.shared.pool.offered(key, agent_id))
        else {
            return;
        };
        let needs = named_needs(active, &cx.shared.config);
        if !offered.volumes.is_empty() || !self.exists(key) {
            self.mounting.missed_since = None;
        }
        let Some(volume) = offered.volumes.first() else {
            // Only a volume whose creation was lost is created again, never one that has existed.
            if !self.exists(key)
                && matches!(
                    self.fit(key, agent_id, &needs, cx),
                    Fit::Exact | Fit::Changed
                )
            {
                let pool = &mut cx.shared.pool;
                pool.reuse(key, agent_id, &needs);
                pool.wake_at(cx.now.mono + Duration::from_secs(1));
            }
            return;
        };
        if let Some(reservation) = self.reservations.all.get_mut(key) {
            // Use monotonic time, because an earlier leader's wall clock may have been wrong.
            let offered_since = *self.mounting.offered_since.get_or_insert(cx.now.mono);
            let is_proven = offered_since + CREATED_WITHIN < cx.now.mono;
            let proven = reservation.requested_at.take_if(|_| is_proven);
            if proven.is_some() || !reservation.has_run || reservation.sizes != [volume.size] {
                reservation.has_run = true;
                reservation.sizes = vec![volume.size];
                self.store_reservation(key, cx);
            }
        }
        if self.fit(key, agent_id, &needs, cx) == Fit::Cramped && !offered.has_other_resources {
            // The volume cannot grow, but must still be marked as attached.
            let mark = Needs {
                volumes: vec![],
                ..needs
            };
            let principal = cx.shared.config.principal.as_deref();
            cx.shared.pool.fit(cx.now, key, agent_id, &mark, principal);
        }
    }

    /// Whether an offer or a task has shown that the volumes of this reservation exist.
    pub fn exists(&self, key: &str) -> bool {
        let reservation = self.reservations.all.get(key);
        reservation.is_some_and(|reservation| reservation.has_run)
    }

    /// See [`Past::is_blank`].
    pub fn is_blank(&self, key: &str) -> bool {
        let reservation = self.reservations.all.get(key);
        reservation.is_some_and(|reservation| reservation.is_blank)
    }

    /// Records that a task can have written to the named volume.
    pub fn mark_written(&mut self, cx: &mut Context<'_>) {
        let Some((key, reservation)) = self.reservations.all.iter_mut().next() else {
            return;
        };
        if core::mem::take(&mut reservation.is_blank) {
            let key = Arc::clone(key);
            self.store_reservation(&key, cx);
        }
    }
}
