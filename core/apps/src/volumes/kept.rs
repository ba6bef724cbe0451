//! Volumes that are temporarily not attached to an app: those of removed apps, replaced volumes,
//! and spares.
//!
//! Only their disk space stays reserved. A reservation moves between an app and this list within
//! one step, so it always has an owner.

use super::{Apps, DAY, Order, Timer, Turn, Volumes, after, restored_deadline, volume_error};
use crate::api::{DeletionCause, Error, Retention, VolumeSet, VolumeState};
use crate::catalog::Archive;
use crate::definition::Owner;
use crate::definition::{Definition, PathId, Version};
use crate::keys::{self, KEPT};
use crate::service::{Past, spare_needs};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::{Now, Wall};
use tepui_core::timers::Timers;
use tepui_core::wire::{self, DecodeError};
use tepui_workload::{Agent, Fit, Needs, OfferedReservation};

const SPARES_MAX: usize = 1_000;
/// The time within which a connected agent is expected to offer a replaced volume, even if the task
/// that used the volume had a long grace period.
const SEEN_WITHIN: Duration = Duration::from_secs(3600);
/// The retention time (100 years) that is stored for volumes that must never expire.
const NO_END: Duration = DAY.saturating_mul(100 * 365);

pub type KeptVolumes = BTreeMap<Arc<str>, Kept>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Kept {
    #[serde(rename = "app")]
    pub(super) owner: Owner,
    /// The version of the app that defines the volumes' paths and sizes. Holds a reference in the
    /// archive.
    pub(super) version: Version,
    pub(super) state: VolumeState,
    pub(super) agent_id: AgentId,
    /// The description of the agent that has the volumes. For a spare reservation, it is `None`
    /// until an offer has contained the reservation with its volumes.
    pub(super) agent: Option<Arc<Agent>>,
    pub(super) is_confirmed: bool,
    /// When the volume was detached. If its app was removed, this is the version of that change.
    pub(super) since: Version,
    /// When the volume expires. Used only with [`Retention::Timed`].
    pub(super) until: Wall,
    pub(super) past: Past,
    #[serde(default)]
    pub(super) retention: Retention,
    /// Whether the volume was replaced, and its agent has not offered it since. That agent may be
    /// lost.
    #[serde(default)]
    pub(super) is_unseen: bool,
    /// The number of the instance that the volume belonged to.
    #[serde(default)]
    pub(super) number: Option<u32>,
    /// Whether the volume may have newer data than its replacement, and no user has decided about
    /// it yet. Its retention is never `Timed`.
    #[serde(default)]
    pub(super) is_undecided: bool,
}

impl Kept {
    /// Whether the volume may have newer data than its replacement, and is neither lost nor
    /// disputed. Such volumes have their own warnings.
    pub(super) fn awaits_decision(&self) -> bool {
        self.is_undecided && self.retention == Retention::Indefinite
    }

    /// Whether the volume's agent may have been down since before it was replaced, and nothing
    /// records that yet.
    fn may_be_lost(&self) -> bool {
        self.is_unseen && (self.retention == Retention::Timed || self.awaits_decision())
    }

    /// Whether the agent has taken so long to offer the replaced volume that it counts as lost.
    fn is_overdue(&self, now: Wall) -> bool {
        self.may_be_lost() && after(self.since.0, SEEN_WITHIN) < now
    }
}

/// How to keep a reservation that is detached from its app.
#[derive(Clone, Copy)]
pub(super) struct Keeping {
    pub state: VolumeState,
    pub since: Version,
    pub time: Duration,
    pub retention: Retention,
    pub is_undecided: bool,
}

/// Loads the kept volumes (those of removed apps, replaced ones, and spares) under a new leader.
/// Restores their references to definitions in the archive, and their expiry timers.
pub fn restore(
    now: Now,
    entries: &Entries,
    archive: &mut Archive,
    timers: &mut Timers<Timer>,
) -> Result<KeptVolumes, DecodeError> {
    let mut all = KeptVolumes::new();
    for (key, bytes) in keys::with_prefix(entries, KEPT) {
        let kept: Kept = wire::decode(bytes)?;
        // Skip the entry if its app version is no longer stored. In that case, a leader of an
        // earlier release destroyed the volume without deleting this entry.
        if archive.get(kept.owner.id(), kept.version).is_none() {
            continue;
        }
        archive.load(kept.owner.id(), kept.version)?;
        archive.retain(kept.owner.id(), kept.version);
        if kept.retention == Retention::Timed {
            let end = restored_deadline(now, kept.until);
            timers.set(Timer::Kept(key.into()), end);
        }
        if kept.may_be_lost() || kept.agent.is_none() {
            timers.set(Timer::Hosts, now.mono);
        }
        all.insert(key.into(), kept);
    }
    Ok(all)
}

impl Volumes {
    /// Adds or updates the record of a kept (unattached) volume, and stores it. Cancels its expiry
    /// unless its retention is `Timed`. The volume's app converges afterwards, because the record
    /// may block or unblock its launches.
    fn put_kept(&mut self, key: &Arc<str>, mut kept: Kept, turn: &mut Turn<'_>) {
        if kept.retention != Retention::Timed {
            kept.until = after(turn.now.wall, NO_END);
            self.timers.cancel(&Timer::Kept(Arc::clone(key)));
        }
        // `Lost` means that the app continued without the volume while its agent was absent.
        if kept.retention == Retention::Lost {
            self.lost.insert(Arc::clone(key));
        } else {
            self.lost.remove(key);
        }
        turn.step.put(keys::key(KEPT, key), wire::encode(&kept));
        self.kept.insert(Arc::clone(key), kept);
        turn.converge_app_of(key);
    }

    /// Stores the record of a volume that is no longer attached to its app, and sets a timer so
    /// that the volume expires after `time`. Until then, a user can attach the volume again. The
    /// app's definition is retained in the archive for that purpose, and offers are requested so
    /// that the reservation is seen in its new state.
    fn add_kept(&mut self, key: &Arc<str>, kept: Kept, time: Duration, turn: &mut Turn<'_>) {
        turn.order(Order::RetainVersion(kept.owner.id(), kept.version));
        self.timers
            .set(Timer::Kept(Arc::clone(key)), turn.now.mono + time);
        turn.order(Order::Sweep);
        if kept.may_be_lost() {
            self.watch_host_of_replaced(key, turn);
        } else if kept.agent.is_none() {
            self.watch_host_of_spare(turn.now);
        }
        self.put_kept(key, kept, turn);
    }

    /// Returns the agents whose state decides whether a replaced volume expires, or whether a spare
    /// can still be created. They must be probed, because no status reports the loss of an agent
    /// without tasks.
    pub(super) fn agents_of_unseen_volumes(&self, now: Wall) -> impl Iterator<Item = &AgentId> {
        self.kept
            .values()
            .filter(move |kept| {
                kept.agent.is_none() || (kept.may_be_lost() && !kept.is_overdue(now))
            })
            .map(|kept| &kept.agent_id)
    }

    /// Cancels the expiry of the volumes that an absent agent has not offered since they were
    /// replaced. No user has had a chance to save their latest data.
    pub(super) fn mark_unseen_volumes_lost(&mut self, agent_id: &AgentId, turn: &mut Turn<'_>) {
        let unseen: Vec<Arc<str>> = self
            .kept
            .iter()
            .filter(|(_, kept)| kept.may_be_lost() && kept.agent_id == *agent_id)
            .map(|(key, _)| Arc::clone(key))
            .collect();
        for key in &unseen {
            self.set_retention(key, Retention::Lost, turn);
        }
    }

    /// Changes the retention of a kept volume (one that is not attached to an app) to one that does
    /// not expire. The retention says whether and when the volume is deleted.
    pub(super) fn set_retention(
        &mut self,
        key: &Arc<str>,
        retention: Retention,
        turn: &mut Turn<'_>,
    ) {
        assert_ne!(
            retention,
            Retention::Timed,
            "use resume_keep_time, which sets the timer"
        );
        if let Some(mut kept) = self.kept.get(key).cloned() {
            kept.retention = retention;
            self.put_kept(key, kept, turn);
        }
    }

    /// Makes a kept volume (one that is not attached to an app) expire at `until`, and sets its
    /// timer. This is for a record from a backup of the masters, whose expiry was suspended or must
    /// be postponed.
    pub(super) fn resume_keep_time(&mut self, key: &Arc<str>, until: Wall, turn: &mut Turn<'_>) {
        let Some(mut kept) = self.kept.get(key).cloned() else {
            return;
        };
        kept.until = until;
        kept.retention = Retention::Timed;
        let end = restored_deadline(turn.now, kept.until);
        self.timers.set(Timer::Kept(Arc::clone(key)), end);
        self.put_kept(key, kept, turn);
    }

    /// Removes and returns the record of a kept (unattached) volume, and cancels its expiry. The
    /// data is not deleted. The caller must record in the same step what becomes of the volume,
    /// such as that it is attached or deleted.
    pub(super) fn remove_kept(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) -> Option<Kept> {
        let kept = self.kept.remove(key)?;
        self.lost.remove(key);
        turn.step.delete(keys::key(KEPT, key));
        turn.order(Order::ReleaseVersion(kept.owner.id(), kept.version));
        self.timers.cancel(&Timer::Kept(Arc::clone(key)));
        // Request offers (a "sweep"), so that the reservation is seen and handled in its new state.
        turn.order(Order::Sweep);
        turn.converge_app_of(key);
        Some(kept)
    }

    /// Handles the end of a volume's keep time. Deletes the volume, unless that could lose data
    /// that no user has had a chance to look at.
    pub(super) fn expire(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) {
        let Some(kept) = self.kept.get(key) else {
            return;
        };
        if kept.is_unseen {
            // The agent has not offered the volume since it was replaced, so it may be down.
            self.set_retention(key, Retention::Lost, turn);
            return;
        }
        // Do not delete the volume until a full retention period has passed since the masters were
        // rescued. Its record may come from a backup, and after that backup the volume may have
        // been undeleted and detached again.
        if let Some(rescued_at) = self.search.rescued_at()
            && kept.state != VolumeState::Spare
        {
            // A later `since` may be from the backup too: versions stay ahead after a wrong clock.
            // A volume that was really detached later does not expire before this time anyway.
            let mut time = turn.apps().config.keep_volumes;
            if kept.since.0 <= rescued_at {
                time = time.max(DAY);
            }
            let earliest = after(rescued_at, time);
            if kept.until < earliest {
                self.resume_keep_time(key, earliest, turn);
                return;
            }
        }
        self.delete(key, DeletionCause::Expired, turn);
    }

    /// Detaches a reservation from the app of `definition` without deleting its data, and adds it
    /// to the kept volumes, from which a user can attach it again. `keeping` says why and for how
    /// long it is kept.
    pub(super) fn keep(
        &mut self,
        key: &Arc<str>,
        definition: &Definition,
        keeping: Keeping,
        turn: &mut Turn<'_>,
    ) {
        let id = &definition.app.id;
        let number = self.number_of_volume(key, turn.apps());
        let Some(detached) = turn.detach(id, key) else {
            return;
        };
        let kept = Kept {
            owner: Owner::from(id.clone()),
            version: definition.version,
            state: keeping.state,
            agent_id: detached.agent.id.clone(),
            agent: Some(detached.agent),
            is_confirmed: detached.is_confirmed,
            since: keeping.since,
            until: after(turn.now.wall, keeping.time),
            past: detached.past,
            retention: keeping.retention,
            // A replaced volume does not expire until its agent has offered it again.
            is_unseen: keeping.state == VolumeState::Replaced,
            number,
            is_undecided: keeping.is_undecided,
        };
        self.add_kept(key, kept, keeping.time, turn);
    }

    /// Detaches all volumes of an app that is being removed, and keeps them for the time
    /// `keep_volumes`, so that the removal can be undone. `since` is the version of the change that
    /// removes the app.
    pub(super) fn keep_volumes_of_removed(
        &mut self,
        app: &Definition,
        since: Version,
        turn: &mut Turn<'_>,
    ) {
        let keeping = Keeping {
            state: VolumeState::Kept,
            since,
            time: turn.apps().config.keep_volumes,
            retention: Retention::Timed,
            is_undecided: false,
        };
        if keeping.time.is_zero() {
            // The volumes stay attached, and are deleted once the app's tasks have stopped.
            return;
        }
        let service = turn.apps().services.get(&app.app.id);
        let keys = service.iter().flat_map(|service| service.reservations());
        for key in keys.map(|(key, _)| Arc::clone(key)).collect::<Vec<_>>() {
            self.keep(&key, app, keeping, turn);
        }
    }

    /// Returns the keys of the volumes whose apps were removed by the change with this version.
    pub(super) fn kept_since(&self, version: Version) -> Vec<Arc<str>> {
        let all = self.kept.iter();
        let left = all.filter(|(_, kept)| match kept.owner {
            Owner::App(_) => kept.state == VolumeState::Kept && kept.since == version,
            // A wipe of the removed apps must not take their group's volumes along.
            Owner::Volume(_) => false,
        });
        left.map(|(key, _)| Arc::clone(key)).collect()
    }

    /// Handles [`crate::Request::Spare`]: records a *spare*, which is a set of empty volumes for
    /// one instance of an app, to be filled and attached later. They are created when `agent_id`
    /// next sends an offer, and expire after `time`, but at least a day. Returns their key.
    pub(super) fn add_spare(
        &mut self,
        id: &PathId,
        agent_id: AgentId,
        time: Duration,
        turn: &mut Turn<'_>,
    ) -> Result<Arc<str>, Error> {
        let time = time.max(DAY);
        let apps = turn.apps();
        let definition = apps
            .catalog
            .app(id)
            .ok_or_else(|| Error::NoApp(id.clone()))?;
        if !definition.app.is_resident() {
            return Err(volume_error(format!("{id} has no persistent volume.")));
        }
        self.check_spares(1)?;
        Ok(self.request_spare(id, definition.version, agent_id, time, turn))
    }

    /// Records a spare for the archived definition with this version, without any check.
    pub(super) fn request_spare(
        &mut self,
        id: &PathId,
        version: Version,
        agent_id: AgentId,
        time: Duration,
        turn: &mut Turn<'_>,
    ) -> Arc<str> {
        let kept = Kept {
            owner: Owner::from(id.clone()),
            version,
            state: VolumeState::Spare,
            agent_id,
            agent: None,
            is_confirmed: false,
            since: Version(turn.now.wall),
            until: after(turn.now.wall, time),
            past: Past::default(),
            retention: Retention::Timed,
            is_unseen: false,
            number: None,
            is_undecided: false,
        };
        let key = format!("{}.{}", id.flat(), turn.host.random_id());
        let key: Arc<str> = key.into();
        self.add_kept(&key, kept, time, turn);
        key
    }

    /// Fails unless `count` further spares are within the limit.
    pub fn check_spares(&self, count: usize) -> Result<(), Error> {
        let all = self.kept.values();
        let spares = all.filter(|kept| kept.state == VolumeState::Spare);
        if spares.count() + count > SPARES_MAX {
            let message = format!("There are {SPARES_MAX} spare volumes: wipe some.");
            return Err(volume_error(message));
        }
        Ok(())
    }

    fn spare_record(&self, key: &str) -> Option<&Kept> {
        let kept = self.kept.get(key);
        kept.filter(|kept| kept.state == VolumeState::Spare)
    }

    /// The agent on which a spare is, or is being created. `None` for any other volume.
    pub fn agent_id_of_spare(&self, key: &str) -> Option<&AgentId> {
        Some(&self.spare_record(key)?.agent_id)
    }

    /// Identifies a spare to its agent. `None` until an offer has shown that it exists.
    pub fn spare(&self, key: &Arc<str>, apps: Apps<'_>) -> Option<VolumeSet> {
        let kept = self.spare_record(key)?;
        let agent = kept.agent.clone()?;
        let definition = apps.catalog.archive.get(kept.owner.id(), kept.version)?;
        Some(VolumeSet {
            agent,
            role: apps.role_of(Some(&definition.app)),
            key: Arc::clone(key),
            count: definition.app.persistent_volumes().len(),
        })
    }

    /// Handles an offer of a kept reservation, which is one that is not attached to an app.
    /// Releases its CPUs and memory, because only the volumes are kept, and records that the
    /// volumes exist on the offering agent. For a spare that is being created, it first waits until
    /// all volumes are offered.
    pub(super) fn on_kept_offered(
        &mut self,
        key: &Arc<str>,
        offered: &OfferedReservation,
        turn: &mut Turn<'_>,
    ) {
        let Some(before) = self.kept.get(key) else {
            return;
        };
        let agent_id = &offered.agent.id;
        let is_being_created = before.agent.is_none();
        if offered.volumes.is_empty() {
            // The offer has no volumes. Either a task is still stopping on them, or their creation
            // was lost. Only in the second case can the reservation be released.
            let is_unverified = matches!(before.retention, Retention::Unverified(_));
            if !is_being_created && !is_unverified && !turn.apps().has_task_on(key) {
                turn.unreserve(key, agent_id);
            }
            return;
        }
        if !is_being_created {
            // Shrink the reservation to empty needs. This releases its CPUs and memory, and leaves
            // only the volumes.
            let pool = turn.host.pool();
            pool.fit(turn.now, key, agent_id, &Needs::default(), None);
        } else if let Some(definition) = turn
            .apps()
            .catalog
            .archive
            .get(before.owner.id(), before.version)
        {
            // If the spare (volumes that are created ahead of time for one instance) has several
            // volumes, wait until all of them are offered.
            let needs = spare_needs(&definition, turn.apps().config);
            if !turn.apps().pool.has_volumes(key, agent_id, &needs) {
                return;
            }
        }
        // Record the agent that now offers the volume. Its id may differ from the stored one,
        // because an agent that registers under a new id still has its volumes.
        let mut kept = before.clone();
        kept.agent_id = agent_id.clone();
        kept.agent = Some(Arc::clone(&offered.agent));
        kept.is_confirmed = true;
        kept.past.has_volumes = true;
        kept.is_unseen = false;
        // The volume has reappeared after the app continued without it while its agent was away.
        // Mark it as returned, so that a user decides what happens to its data.
        if kept.retention == Retention::Lost || before.is_overdue(turn.now.wall) {
            kept.retention = Retention::Returned(turn.now.wall);
        }
        if kept != *before {
            self.put_kept(key, kept, turn);
        }
    }

    /// Creates the spares (empty volumes that a user requested ahead of time) that do not exist
    /// yet, if their agents' offers have enough space. Call this when offers arrive.
    pub(super) fn create_spares(&self, turn: &mut Turn<'_>) {
        let now = turn.now;
        let mut is_waiting = false;
        for (key, kept) in self.kept.iter().filter(|(_, kept)| kept.agent.is_none()) {
            let Some(definition) = turn
                .apps()
                .catalog
                .archive
                .get(kept.owner.id(), kept.version)
            else {
                continue;
            };
            let config = turn.apps().config;
            let needs = spare_needs(&definition, config);
            let principal = config.principal.clone();
            let pool = turn.host.pool();
            let on = &kept.agent_id;
            let fit = pool.fit(now, key, on, &needs, principal.as_deref());
            if matches!(fit, Fit::Exact | Fit::Changed) {
                is_waiting = true;
                // Call `reuse` only for its side effect, which is to create the volumes. The
                // placement that it returns is not needed.
                pool.reuse(key, on, &needs);
            }
        }
        if is_waiting {
            // Check again in a second, because only a later offer can confirm that the requested
            // volumes were created.
            turn.host.pool().wake_at(now.mono + Duration::from_secs(1));
        }
    }

    pub fn kept_references(&self) -> impl Iterator<Item = (&PathId, Version)> {
        self.kept
            .values()
            .map(|kept| (kept.owner.id(), kept.version))
    }
}
