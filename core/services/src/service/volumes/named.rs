//! The reservation of a named volume. No task takes it as a resource, so offers show it all the
//! time, and only offers confirm that it exists.

use super::super::spec;
use super::{Context, Detached, Past, Service};
use crate::Config;
use crate::definition::Definition;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec;
use core::time::Duration;
use tepui_core::ids::{AgentId, UpdateId};
use tepui_core::resources::Scalar;
use tepui_workload::{Agent, Fit, Needs};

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
                ..Past::default()
            },
        };
        self.attach(&Arc::from(key), requested, cx);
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
        if let Some(reservation) = self.reservations.all.get_mut(key)
            && (!reservation.has_run || reservation.sizes != [volume.size])
        {
            reservation.has_run = true;
            reservation.sizes = vec![volume.size];
            self.store_reservation(key, cx);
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
