//! The volumes machine protects the data in persistent volumes, by two rules.
//!
//! 1. A volume is deleted only if a deletion with a [`DeletionCause`](crate::DeletionCause) is
//!    stored. Only [`deletion`] stores these and sends `DESTROY`. A volume without a record is
//!    kept.
//! 2. An app starts on an empty or older copy of its data only if a user has requested that.
//!    Otherwise it waits, either for the agent of its volume or under a [`DataHold`].
//!
//! **State.** A volume has exactly one record. While it is *attached*, that is a reservation of its
//! app, which launches tasks on it. Otherwise the record is in [`Volumes`]: the volume is *kept*
//! (with a stored definition), a *stray* (without one), or due for deletion. Only this machine
//! moves a volume between these records. It also has all backups, the state of the agents with
//! volumes, and its own timers.
//!
//! **Inputs** are [`Input`] and [`Request`]. It reads the apps through [`Apps`].
//!
//! **Outputs** are an [`Order`] or a call of its [`Host`], replies, events about volumes and
//! backups, calls to the master, and writes under the keys `kept:`, `stray:`, `deletion:`,
//! `absent:`, `copies:`, `authors:`, `search`, `recovery`, and those that start with `backup`.
//!
//! | module | contents |
//! |---|---|
//! | [`interface`] | inputs, outputs and the view of the apps |
//! | [`kept`] | volumes of removed apps, replaced volumes, and spares |
//! | [`named`] | named volumes that leave the definition and return, and their tasks |
//! | [`spares`] | the spares of named volumes that are not defined |
//! | [`stray`] | volumes without a stored definition |
//! | [`attach`] | requests that attach volumes to an app, or detach them |
//! | [`deletion`] | deletions, until the agent has carried them out |
//! | [`reclaim`] | early deletion, if an app needs the disk space |
//! | [`hosts`] | absent agents, and clones |
//! | [`rescue`] | records that come from a backup of the masters |
//! | [`backups`] | copies of volumes on other hosts, or outside the cluster |
//! | [`recovery`] | which volumes are restored after the loss of all hosts |
//! | [`views`] | lists and warnings for users |

mod attach;
mod backups;
mod deletion;
mod hosts;
mod interface;
mod kept;
mod named;
mod reclaim;
mod recovery;
mod rescue;
mod spares;
mod step_data;
mod stray;
mod views;

use hosts::Hosts;
use interface::Timer;
pub use interface::{Apps, Host, Input, Order, Request, Turn};
use kept::KeptVolumes;

use crate::Writes;
use crate::api::{Absence, Error, Retention};
use crate::catalog::Archive;
use crate::definition::PathId;
use crate::keys::{AUTHORS, KEPT, STRAY, key};
use crate::service::{DataHold, Service, VolumeHosts};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::ops::Bound;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::model::Offer;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::{Now, Time, Wall};
use tepui_core::timers::Timers;
use tepui_core::wire::{self, DecodeError};
use tepui_workload::{Agent, OfferedReservation};

/// One day: how long a spare volume is retained, and the minimum time for which a replaced volume
/// is retained.
const DAY: Duration = Duration::from_secs(24 * 3600);
/// A new leader's clock may be far ahead, so nothing expires for this long after an election.
const NEW_LEADER_WAITS: Duration = Duration::from_secs(3600);

/// The records of all volumes that are not attached to an app, of backups, and of agents.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Volumes {
    kept: KeptVolumes,
    hosts: Hosts,
    timers: Timers<Timer>,
    deletions: deletion::Deletions,
    strays: BTreeMap<Arc<str>, stray::Stray>,
    authors: BTreeMap<PathId, reclaim::Authors>,
    search: rescue::SearchState,
    /// The keys of the detached volumes whose retention is [`Retention::Lost`].
    lost: BTreeSet<Arc<str>>,
    /// The apps that may currently be waiting for one of their idle volumes.
    waiting: BTreeSet<PathId>,
    backups: backups::Backups,
    recovery: Option<recovery::Recovery>,
}

#[cfg(test)]
pub fn trace(tracer: &mut tepui_schema::Tracer) {
    tracer.trace::<kept::Kept>(KEPT);
}

/// Registers the types of the stored records about volumes, for the test that pins their format.
#[cfg(test)]
pub fn trace_records(tracer: &mut tepui_schema::Tracer) {
    use crate::keys::{ABSENT, AUTHORS, COPIES, DELETION, SEARCH, STRAY};
    tracer.trace::<Absence>(ABSENT);
    tracer.trace::<alloc::vec::Vec<Arc<Agent>>>(COPIES);
    tracer.trace::<deletion::DeletionRecord>(DELETION);
    tracer.trace::<stray::Stray>(STRAY);
    tracer.trace::<reclaim::Authors>(AUTHORS);
    tracer.trace::<rescue::Search>(SEARCH);
}

/// Like [`trace_records`], for backups.
#[cfg(test)]
pub fn trace_backups(tracer: &mut tepui_schema::Tracer) {
    tracer.trace::<backups::BackupRecord>(crate::keys::BACKUP);
    tracer.trace::<backups::BackupSchedule>(crate::keys::BACKUP_SCHEDULE);
}

/// Like [`trace_records`], for the place outside the cluster.
#[cfg(test)]
pub fn trace_place(tracer: &mut tepui_schema::Tracer) {
    tracer.trace::<backups::PlaceRecord>(crate::keys::BACKUP_PLACE);
    tracer.trace::<recovery::RecoveryRecord>(crate::keys::RECOVERY);
}

impl VolumeHosts for Volumes {
    fn has_absent(&self) -> bool {
        self.hosts.has_absent()
    }

    fn absence(&self, agent_id: &AgentId) -> Option<Absence> {
        self.hosts.absence(agent_id)
    }

    fn withholds_volume(&self, agent_id: &AgentId) -> bool {
        self.hosts.withholds_volume(agent_id)
    }

    fn is_recovering(&self, key: &str) -> bool {
        self.recovery.as_ref().is_some_and(|one| one.has(key))
    }
}

fn volume_error(message: String) -> Error {
    Error::invalid("/volumes", message)
}

pub(crate) fn no_backup_place() -> Error {
    volume_error("There is no place for backups: run `tepui backups enable`.".into())
}

pub(crate) fn no_recovery() -> Error {
    volume_error("No volumes wait to be restored.".into())
}

/// Returns `start + time`, saturating on overflow.
fn after(start: Wall, time: Duration) -> Wall {
    let millis = i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
    Wall(start.0.saturating_add(millis))
}

/// Converts an expiry time that a previous leader stored to this leader's monotonic clock. The
/// result is at least [`NEW_LEADER_WAITS`] from now.
fn restored_deadline(now: Now, end: Wall) -> Time {
    let left = u64::try_from(end.0.saturating_sub(now.wall.0)).unwrap_or(0);
    now.mono + Duration::from_millis(left).max(NEW_LEADER_WAITS)
}

/// Returns the entries of `volumes` that belong to the app `id`. A volume's key is the flattened id
/// of its app, a dot and a UUID.
fn of_app<'a, V>(
    volumes: &'a BTreeMap<Arc<str>, V>,
    id: &'a PathId,
) -> impl Iterator<Item = (&'a Arc<str>, &'a V)> {
    let prefix = format!("{}.", id.flat());
    let from = volumes.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
    let similar = from.take_while(move |(key, _)| key.starts_with(&prefix));
    // The prefix is not enough: the keys of the app `/db.old` start like those of `/db`.
    similar.filter(move |(key, _)| PathId::of_volume(key).as_ref() == Some(id))
}

impl Volumes {
    /// Loads the stored records under a new leader, sets their timers, and retains the definitions
    /// of kept volumes in `archive`.
    pub fn restore(
        now: Now,
        entries: &Entries,
        archive: &mut Archive,
    ) -> Result<Volumes, DecodeError> {
        let mut timers = Timers::default();
        let kept = kept::restore(now, entries, archive, &mut timers)?;
        let lost = kept
            .iter()
            .filter(|(_, volume)| volume.retention == Retention::Lost);
        Ok(Volumes {
            hosts: Hosts::restore(entries)?,
            deletions: deletion::Deletions::restore(now, entries, &mut timers)?,
            strays: stray::restore(now, entries, &mut timers)?,
            authors: reclaim::restore(entries)?,
            search: rescue::SearchState::restore(now, entries, &mut timers)?,
            lost: lost.map(|(key, _)| Arc::clone(key)).collect(),
            waiting: BTreeSet::new(),
            backups: backups::Backups::restore(entries)?,
            recovery: recovery::Recovery::restore(entries)?,
            kept,
            timers,
        })
    }

    /// Writes the entries that [`Self::restore`] reads.
    pub fn store_all(&self, writes: &mut Writes) {
        for (name, kept) in &self.kept {
            writes.put(key(KEPT, name), wire::encode(kept));
        }
        for (name, stray) in &self.strays {
            writes.put(key(STRAY, name), wire::encode(stray));
        }
        for (id, authors) in &self.authors {
            writes.put(key(AUTHORS, id), wire::encode(authors));
        }
        self.deletions.store_all(writes);
        self.backups.store_all(writes);
        self.store_search(writes);
        self.store_recovery(writes);
        self.hosts.store_all(writes);
    }

    /// Adds the stored state to the `parts` of [`crate::Services::lasting_state`].
    pub fn lasting_state(&self, parts: &mut BTreeMap<String, String>) {
        parts.insert("the hosts".into(), self.hosts.lasting_state());
        parts.insert("the kept volumes".into(), format!("{:?}", self.kept));
        parts.insert("the backups".into(), self.lasting_backups());
        if let Some(recovery) = &self.recovery {
            parts.insert("the recovery".into(), recovery.lasting_state());
        }
    }

    /// Returns the agent of a kept, stray or attached volume. `None` for a spare that is not
    /// created yet.
    fn agent_with<'a>(&'a self, key: &str, apps: Apps<'a>) -> Option<&'a Arc<Agent>> {
        let kept = self.kept.get(key).and_then(|kept| kept.agent.as_ref());
        let stray = self.strays.get(key).map(|stray| &stray.agent);
        kept.or(stray).or_else(|| apps.attached_agent(key))
    }

    /// Returns the id of the agent on which a kept, stray or attached volume is recorded.
    fn recorded_agent_id<'a>(&'a self, key: &str, apps: Apps<'a>) -> Option<&'a AgentId> {
        if let Some(kept) = self.kept.get(key) {
            return Some(&kept.agent_id);
        }
        let stray = self.strays.get(key).map(|stray| &stray.agent);
        Some(&stray.or_else(|| apps.attached_agent(key))?.id)
    }

    /// Whether the scheduler must keep receiving offers, in order to see a volume as soon as it is
    /// offered.
    pub fn awaits_volumes(&self) -> bool {
        self.deletions.has_pending()
            || self.search.is_open()
            || !self.lost.is_empty()
            || self.hosts.duplicates().len() > 0
    }

    /// Handles the reservations in new offers, by comparing each with the scheduler's records. Also
    /// records that the offering agents are present, and notices deleted volumes that are no longer
    /// offered. Call this before tasks are placed on the offers.
    fn review_reservations(&mut self, offers: &[Arc<Offer>], turn: &mut Turn<'_>) {
        for offer in offers {
            self.hosts.set_present(&offer.agent_id, turn.step);
        }
        let is_first = !self.search.has_offers;
        self.search.has_offers = true;
        // Extend the search for volumes at the first offer, and whenever a new agent appears. After
        // the masters were restored from a backup, such an agent may have volumes that the backup
        // does not list.
        if is_first || !turn.apps().pool.new_agents().is_empty() {
            self.extend_search(turn.now);
        }
        self.notice_missing_deletions(turn);
        for (key, agent_id) in turn.apps().pool.reservations() {
            if let Some(offered) = turn.apps().pool.offered(&key, &agent_id) {
                self.review_reservation(&key, &offered, turn);
            }
        }
    }

    /// Handles one offered reservation according to the scheduler's record of it. It may be
    /// scheduled for deletion, have no record, be kept (detached from its app), be a stray (without
    /// a stored definition), or be attached to an app.
    fn review_reservation(
        &mut self,
        key: &Arc<str>,
        offered: &OfferedReservation,
        turn: &mut Turn<'_>,
    ) {
        if self.deletions.contains(key) {
            return self.carry_out_deletion(key, &offered.agent.id, turn);
        }
        let Some(home) = self.recorded_agent_id(key, turn.apps()).cloned() else {
            return self.on_unrecorded(key, offered, turn);
        };
        // Another agent than the recorded one offers the volume. Continue only if it is the same
        // host under a new id, and ignore a clone's copy.
        if home != offered.agent.id && !self.accept_as_successor(key, &home, offered, turn) {
            return;
        }
        if !offered.volumes.is_empty() {
            self.hosts.on_volume_offered(&offered.agent.id);
            self.verify_backup_record(key, offered, turn);
        }
        if self.kept.contains_key(key) {
            self.on_kept_offered(key, offered, turn);
        } else if self.strays.contains_key(key) {
            self.on_stray_offered(key, offered, turn);
        } else if let Some(id) = PathId::of_volume(key) {
            turn.order(Order::Confirm(&id, key, &offered.agent.id));
        }
    }

    /// Recomputes the app's data hold: the reason, if any, for which an app with volumes must not
    /// launch tasks, because they could get an empty or older copy of its data. Call this before
    /// [`Service::converge`].
    fn update_data_hold(&self, id: &PathId, turn: &mut Turn<'_>) {
        let apps = turn.apps();
        let active = apps.services.get(id).and_then(|service| service.active());
        // A rollback has dropped a volume that no instance has yet. It must not be created while
        // that rollback waits for its turn.
        let has_fewer_volumes = |newest: &Arc<crate::Definition>| {
            let count = newest.app.persistent_volumes().len();
            active.is_some_and(|active| count < active.app.persistent_volumes().len())
        };
        // A *resident* app is one with persistent volumes.
        let hold = if !active.is_some_and(|active| active.app.is_resident()) {
            None
        } else if apps.catalog.app(id).is_none_or(has_fewer_volumes) {
            Some(DataHold::Removed)
        } else {
            self.hold_of_volumes(id)
        };
        turn.order(Order::Hold(id, hold));
    }

    /// See [`crate::Services::is_searching`].
    pub fn is_searching(&self) -> bool {
        self.search.is_open()
    }

    /// Returns what blocks the launches of an app with volumes: a disputed volume, or the search
    /// after a rescue.
    pub fn hold_of_volumes(&self, id: &PathId) -> Option<DataHold> {
        let searching = self.search.open_since().map(DataHold::Searching);
        self.dispute_of(id).or(searching)
    }

    /// Returns the reason to block an app's launches if it has a *disputed* volume: an unattached
    /// one that may have newer data than its own, so that a user must choose. The result describes
    /// the one that was found last. Returns `None` if no volume of the app is disputed.
    ///
    /// A *kept* volume is not attached to an app, but has a stored definition. A *stray* was found
    /// on an agent, and has none.
    fn dispute_of(&self, id: &PathId) -> Option<DataHold> {
        let kept = of_app(&self.kept, id)
            .filter(|(_, volume)| volume.retention == Retention::Disputed)
            .filter_map(|(key, kept)| Some((kept.since.0, key, kept.agent.as_ref()?)));
        let strays = of_app(&self.strays, id)
            .filter(|(_, stray)| stray.is_disputed())
            .map(|(key, stray)| (stray.since, key, &stray.agent));
        let (since, key, agent) = kept.chain(strays).max_by_key(|(since, ..)| *since)?;
        Some(DataHold::Disputed {
            key: Arc::clone(key),
            host: agent.hostname.clone(),
            since,
        })
    }

    /// Checks the invariant that no volume has two records. With two records, a volume that an app
    /// uses could expire or be destroyed.
    ///
    /// A volume is either attached to an app, *kept* (unattached, with a stored definition), a
    /// *stray* (found on an agent, without one), or scheduled for deletion.
    pub(crate) fn check_owners(&self, apps: Apps<'_>) -> Result<(), String> {
        let attached = apps.services.values().flat_map(Service::reservations);
        let others = self.kept.keys().chain(self.strays.keys());
        let mut seen = BTreeSet::new();
        for key in attached.map(|(key, _)| key).chain(others) {
            if !seen.insert(key) || self.deletions.contains(key) {
                return Err(format!("{key} has two records"));
            }
        }
        Ok(())
    }
}
