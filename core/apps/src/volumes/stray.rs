//! Strays: volumes without a stored definition. They are kept until a user wipes or undeletes them.

use super::{DAY, Timer, Turn, Volumes, after, restored_deadline};
use crate::definition::PathId;
use crate::keys::{self, STRAY};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::resources::Role;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::{Now, Wall};
use tepui_core::timers::Timers;
use tepui_core::wire::{self, DecodeError};
use tepui_workload::{Agent, Needs, OfferedReservation, OfferedVolume};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum StrayState {
    /// An agent offered the volumes, and there was no record of them. Their app waits until a user
    /// decides.
    Unknown,
    /// The volumes are retained, but their app no longer waits for a user's decision about them.
    SetAside,
    /// The volumes were requested, but no offer or task has confirmed them, so they probably do not
    /// exist. The record is kept for a day, so that they do not block their app if they do appear.
    Abandoned,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Stray {
    pub state: StrayState,
    pub agent: Arc<Agent>,
    pub role: Role,
    /// The volumes as they were offered. Empty in the state `Abandoned`, in which no offer has
    /// shown them.
    pub volumes: Vec<OfferedVolume>,
    pub since: Wall,
}

impl Stray {
    pub fn is_disputed(&self) -> bool {
        self.state == StrayState::Unknown
    }
}

/// Loads the strays (volumes without a stored definition) under a new leader. Sets the expiry
/// timers of abandoned ones, which were requested but never appeared.
pub(super) fn restore(
    now: Now,
    entries: &Entries,
    timers: &mut Timers<Timer>,
) -> Result<BTreeMap<Arc<str>, Stray>, DecodeError> {
    let mut strays = BTreeMap::new();
    for (key, bytes) in keys::with_prefix(entries, STRAY) {
        let stray: Stray = wire::decode(bytes)?;
        if stray.state == StrayState::Abandoned {
            let end = restored_deadline(now, after(stray.since, DAY));
            timers.set(Timer::Forget(key.into()), end);
        }
        strays.insert(key.into(), stray);
    }
    Ok(strays)
}

impl Volumes {
    /// Adds or updates the record of a stray (a volume without a stored definition), and stores it.
    /// If the stray is abandoned, which means that it was requested but never appeared in an offer,
    /// its record expires after a day. Other records never expire.
    pub(super) fn put_stray(&mut self, key: &Arc<str>, stray: Stray, turn: &mut Turn<'_>) {
        let timer = Timer::Forget(Arc::clone(key));
        match stray.state {
            StrayState::Abandoned => self.timers.set(timer, turn.now.mono + DAY),
            StrayState::Unknown | StrayState::SetAside => self.timers.cancel(&timer),
        }
        turn.step.put(keys::key(STRAY, key), wire::encode(&stray));
        self.strays.insert(Arc::clone(key), stray);
        turn.converge_app_of(key);
    }

    /// Removes and returns the record of a stray. The volume itself is not deleted. A stray is a
    /// volume that was found on an agent, but has no stored definition. Call this when it is
    /// attached to an app, scheduled for deletion or forgotten. Its app converges afterwards,
    /// because the stray may have blocked its launches.
    pub(super) fn remove_stray(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) -> Option<Stray> {
        let stray = self.strays.remove(key)?;
        turn.step.delete(keys::key(STRAY, key));
        self.timers.cancel(&Timer::Forget(Arc::clone(key)));
        turn.converge_app_of(key);
        Some(stray)
    }

    /// Handles an offered reservation of which the scheduler has no record. One without volumes is
    /// released. One with volumes may contain data, so it is recorded as a *stray* (a volume
    /// without a stored definition) in the state `Unknown`, and its app waits until a user decides
    /// about it. Reservations of other schedulers are left alone.
    pub(super) fn on_unrecorded(
        &mut self,
        key: &Arc<str>,
        offered: &OfferedReservation,
        turn: &mut Turn<'_>,
    ) {
        let app = PathId::of_volume(key);
        if !offered.is_of_this_framework {
            // The reservation belongs to another scheduler with the same role, unless this
            // scheduler created it under a framework id that was lost in a rescue.
            let definition = app.as_ref().and_then(|id| turn.apps().catalog.app(id));
            let has_namesake = definition.is_some_and(|definition| definition.app.is_resident());
            if !has_namesake || !self.search.was_rescued() || offered.volumes.is_empty() {
                return;
            }
        }
        if offered.volumes.is_empty() {
            return turn.unreserve(key, &offered.agent.id);
        }
        if app.is_none() {
            // The reservation's key contains no app id, so its volumes cannot be recorded under any
            // app.
            return;
        }
        let stray = Stray {
            state: StrayState::Unknown,
            agent: Arc::clone(&offered.agent),
            role: offered.role.clone(),
            volumes: offered.volumes.clone(),
            since: turn.now.wall,
        };
        self.put_stray(key, stray, turn);
        self.on_stray_offered(key, offered, turn);
    }

    /// Handles an offer of a stray, which is a reservation without a stored definition: updates its
    /// record from the offer, and releases everything but its volumes.
    ///
    /// In the state `Unknown`, a stray blocks its app until a user decides about it. In the state
    /// `SetAside`, it does not.
    pub(super) fn on_stray_offered(
        &mut self,
        key: &Arc<str>,
        offered: &OfferedReservation,
        turn: &mut Turn<'_>,
    ) {
        let Some(before) = self.strays.get(key) else {
            return;
        };
        if offered.volumes.is_empty() {
            return turn.unreserve(key, &offered.agent.id);
        }
        let mut stray = before.clone();
        stray.agent = Arc::clone(&offered.agent);
        stray.volumes.clone_from(&offered.volumes);
        match stray.state {
            // The scheduler had assumed that these volumes were never created, but an agent now
            // offers them. Set them aside, so that they are retained without blocking their app.
            StrayState::Abandoned => stray.state = StrayState::SetAside,
            // The stored state was restored from a backup, and the volumes were attached to an app
            // after that backup was taken. So their state is now unknown.
            StrayState::SetAside if offered.has_other_resources && self.search.was_rescued() => {
                stray.state = StrayState::Unknown;
            }
            StrayState::SetAside | StrayState::Unknown => {}
        }
        if stray != *before {
            self.put_stray(key, stray, turn);
        }
        // Shrink the reservation to empty `Needs`. This releases its CPUs and memory, and leaves
        // only its volumes.
        let pool = turn.host.pool();
        pool.fit(turn.now, key, &offered.agent.id, &Needs::default(), None);
    }

    /// Gives up a requested reservation that no offer or task has confirmed in time: detaches it,
    /// so that the app requests a new one. It is remembered as an abandoned stray, so that it does
    /// not block the app if it appears after all.
    pub(super) fn abandon(&mut self, id: &PathId, key: &Arc<str>, turn: &mut Turn<'_>) {
        let apps = turn.apps();
        let Some(service) = apps.services.get(id) else {
            return;
        };
        let is_unverified = service.is_unverified(key);
        let role = apps.role_of(service.active().map(|definition| &*definition.app));
        let Some(detached) = turn.detach(id, key) else {
            return;
        };
        // A reservation that was restored from a backup may have been used after that backup. Do
        // not record it as abandoned, so that it is listed as unknown if it appears in an offer.
        if is_unverified {
            return;
        }
        let stray = Stray {
            state: StrayState::Abandoned,
            agent: detached.agent,
            role,
            volumes: Vec::new(),
            since: turn.now.wall,
        };
        self.put_stray(key, stray, turn);
    }
}
