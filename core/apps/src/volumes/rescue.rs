//! After a rescue of the masters, the records come from a backup, and the agents may have newer
//! volumes. So nothing expires and apps with volumes start no task until the agents have been
//! searched.
//!
//! Offers show what has happened since the backup: an attached volume has CPUs and memory reserved
//! beside it, while a replaced or kept volume does not.

use super::{Order, Timer, Turn, Volumes};
use crate::api::{Retention, Task, VolumeState};
use crate::definition::{PathId, Version};
use crate::keys::SEARCH;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::model::TaskStatus;
use tepui_core::scheduler::replicated::{Entries, RESCUED};
use tepui_core::time::{Now, Time, Wall};
use tepui_core::timers::Timers;
use tepui_core::wire::{self, DecodeError};
use tepui_workload::OfferedReservation;

/// The search of the agents for volumes, which follows a rescue of the masters, stops when no new
/// agent and no unknown task has appeared for this long.
const QUIET_FOR: Duration = Duration::from_secs(30);
/// The maximum duration of the search for volumes after the masters were restored from a backup. It
/// applies even if agents or unknown tasks keep appearing.
const SEARCH_MAX: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Search {
    rescued_at: Wall,
    is_over: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct SearchState {
    last: Option<Search>,
    /// Whether the scheduler has just detected that the masters were restored from a backup (a
    /// rescue), and has yet to mark its records of volumes as unverified.
    is_new: bool,
    /// Whether any agent has sent an offer to this leader.
    pub has_offers: bool,
    ends_by: Time,
}

impl SearchState {
    /// Loads the state of the search for volumes that follows a rescue, in which the masters are
    /// restored from a backup. If they were just rescued, starts a new search. Apps with volumes
    /// launch nothing while a search is open.
    pub(super) fn restore(
        now: Now,
        entries: &Entries,
        timers: &mut Timers<Timer>,
    ) -> Result<SearchState, DecodeError> {
        let mut state = SearchState {
            last: entries
                .get(SEARCH)
                .map(|bytes| wire::decode(bytes))
                .transpose()?,
            is_new: false,
            has_offers: false,
            ends_by: now.mono + SEARCH_MAX,
        };
        if let Some(bytes) = entries.get(RESCUED) {
            state.is_new = true;
            state.last = Some(Search {
                rescued_at: wire::decode(bytes)?,
                is_over: false,
            });
        }
        if state.is_open() {
            timers.set(Timer::Search, now.mono + QUIET_FOR);
        }
        Ok(state)
    }

    pub(super) fn was_rescued(&self) -> bool {
        self.last.is_some()
    }

    pub(super) fn rescued_at(&self) -> Option<Wall> {
        self.last.map(|search| search.rescued_at)
    }

    pub(super) fn is_open(&self) -> bool {
        self.open_since().is_some()
    }

    /// Returns the time of the rescue if the search is still running.
    pub(super) fn open_since(&self) -> Option<Wall> {
        match self.last {
            Some(search) if !search.is_over => Some(search.rescued_at),
            _ => None,
        }
    }
}

impl Volumes {
    /// Whether the masters were restored from a backup, and no step has run since.
    pub fn has_new_rescue(&self) -> bool {
        self.search.is_new
    }

    /// Marks the records of attached and kept volumes as unverified, if this is the first step
    /// after the masters were restored from a backup (a rescue). The agents may have newer data, so
    /// no volume expires until an offer has confirmed its record. Call this first in each step.
    pub(super) fn notice_rescue(&mut self, turn: &mut Turn<'_>) {
        if !core::mem::take(&mut self.search.is_new) {
            return;
        }
        turn.step.delete(RESCUED.into());
        self.store_search(turn.step);
        let mut attached: Vec<(PathId, Arc<str>)> = Vec::new();
        for (id, service) in turn.apps().services {
            attached.extend(
                service
                    .reservations()
                    .map(|(key, _)| (id.clone(), Arc::clone(key))),
            );
        }
        for (id, key) in &attached {
            turn.order(Order::SetUnverified(id, key, true));
        }
        for (key, kept) in self.kept.clone() {
            if kept.state == VolumeState::Spare {
                // Drop the record of the spare volume, because it may have been attached or wiped
                // since the backup. If the volume still exists, it will be listed as an unknown
                // volume.
                self.remove_kept(&key, turn);
            } else if !matches!(
                kept.retention,
                Retention::Disputed | Retention::Unverified(_)
            ) {
                let until = match kept.retention {
                    Retention::Timed => Some(kept.until),
                    _ => None,
                };
                self.set_retention(&key, Retention::Unverified(until), turn);
            }
        }
    }

    pub(super) fn store_search(&self, writes: &mut crate::Writes) {
        if let Some(search) = &self.search.last {
            writes.put(SEARCH.into(), wire::encode(search));
        }
    }

    /// Extends the search for volumes after a rescue of the masters, if one is open, up to its
    /// limit. Call this when an agent or an unknown task appears, because it may have volumes.
    pub(super) fn extend_search(&mut self, now: Now) {
        if self.search.is_open() {
            let end = (now.mono + QUIET_FOR).min(self.search.ends_by);
            self.timers.set(Timer::Search, end);
        }
    }

    /// Handles the timer of the search for volumes after a rescue of the masters. Ends the search,
    /// which lets apps with volumes launch again. Postpones that while no agent has been seen, or
    /// while unknown tasks are still being killed and the search is within its time limit.
    pub(super) fn on_search_timer(&mut self, turn: &mut Turn<'_>) {
        // The volume of an unknown task is offered only after the task has been killed.
        let mut kills = turn.apps().kills.tasks();
        let has_unknown_tasks = kills.any(|(task_id, _)| !turn.apps().has_task(&task_id));
        drop(kills);
        let is_early = turn.now.mono < self.search.ends_by;
        let has_seen_agents = turn.apps().is_reconciled && self.search.has_offers;
        if !has_seen_agents || (has_unknown_tasks && is_early) {
            let next = turn.now.mono + QUIET_FOR;
            return self.timers.set(Timer::Search, next);
        }
        if let Some(search) = &mut self.search.last {
            search.is_over = true;
        }
        self.store_search(turn.step);
        turn.order(Order::ConvergeAll);
    }

    /// Marks volumes as disputed if an unknown task may be running on them, although the backup of
    /// the masters lists them as left over from a scale-down. The app would otherwise return to the
    /// volumes that it used at the time of the backup. Offers cannot show this change, because an
    /// idle volume keeps its CPUs and memory.
    pub(super) fn dispute_volumes_of_unknown_task(
        &mut self,
        status: &TaskStatus,
        turn: &mut Turn<'_>,
    ) {
        if !self.search.was_rescued() {
            return;
        }
        let Some(id) = PathId::of_task(&Task::instance_of(&status.task_id)) else {
            return;
        };
        let (Some(definition), Some(service)) =
            (turn.apps().catalog.app(&id), turn.apps().services.get(&id))
        else {
            return;
        };
        // A suspended app resumes on its first volume.
        let instances = definition.app.most_instances().max(1);
        let surplus = service.surplus_reservations(instances as usize);
        let mut disputed = Vec::new();
        for (key, agent) in service.reservations() {
            if status.agent_id.as_ref() != Some(&agent.id) {
                continue;
            }
            if !surplus.contains(key) {
                // A status does not name the task's volume, and a restart of this instance explains
                // the task. An ordinary restart must not block the app.
                return;
            }
            if service.is_unverified(key) {
                disputed.push(Arc::clone(key));
            }
        }
        for key in &disputed {
            self.detach_as_replaced(key, Retention::Disputed, turn);
        }
    }

    /// Checks a volume's record against an offer of the volume, if the record comes from a backup
    /// of the masters and is still unverified. If both agree on whether the volume is attached to
    /// an app, the record counts as verified. Otherwise the volume becomes disputed, and its app
    /// waits until a user decides which data to use.
    pub(super) fn verify_backup_record(
        &mut self,
        key: &Arc<str>,
        offered: &OfferedReservation,
        turn: &mut Turn<'_>,
    ) {
        // CPUs and memory are reserved together with a volume only while it is attached to an app,
        // so their presence shows that the volume belongs to one.
        let belongs_to_app = offered.has_other_resources;
        // `self.kept` contains the unattached volumes. `Unverified` carries the expiry time from
        // the backup, if the volume had one.
        if let Some(kept) = self.kept.get_mut(key) {
            match kept.retention {
                // The backup has the volume as unattached, but an app has used it since.
                Retention::Unverified(_) if belongs_to_app => {
                    kept.since = Version(turn.now.wall);
                    self.set_retention(key, Retention::Disputed, turn);
                }
                Retention::Unverified(Some(until)) => self.resume_keep_time(key, until, turn),
                Retention::Unverified(None) => self.set_retention(key, Retention::Indefinite, turn),
                _ => {}
            }
            return;
        }
        let Some(id) = PathId::of_volume(key) else {
            return;
        };
        let apps = turn.apps();
        if !apps
            .services
            .get(&id)
            .is_some_and(|service| service.is_unverified(key))
        {
            return;
        }
        if belongs_to_app {
            turn.order(Order::SetUnverified(&id, key, false));
        } else {
            // Detach the volume: the backup records it as attached, but it was detached after the
            // backup was taken.
            self.detach_as_replaced(key, Retention::Disputed, turn);
        }
    }
}
