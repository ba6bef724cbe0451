//! Tracks which volumes have data, and what the operator has allowed to happen to them.
//!
//! The outcome of an order may stay unknown. So an order's effects are allowed from the moment it
//! is sent, and required only once it is acknowledged.

use super::{Order, Overview, Steering, Verdict, VolumeId, Workload};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A lower bound for how long the scheduler searches the agents for volumes after the masters are
/// restored from a backup. The search takes 30 s on the scheduler's own clock, which may drift.
const SEARCH_MIN: Duration = Duration::from_secs(29);

/// The decision to start a task on a volume.
#[derive(Clone, Debug)]
pub struct Launch {
    /// The app that is launched.
    pub workload: Workload,
    /// The volume on which the task starts. It may be a newly created volume.
    pub volume: VolumeId,
    /// How many instances the app should have.
    pub instances: u32,
    /// Whether the agent's reservations show that the volume was detached from its app: a detached
    /// volume has no CPUs reserved with it.
    pub looks_replaced: bool,
}

/// Checks deletions and launches against the operator's orders.
#[derive(Debug, Default)]
pub struct Ledger {
    /// How long the scheduler retains a detached volume: the value of its `--keep_volumes` flag.
    keep: Duration,
    /// The volumes that contain data, each with its host.
    contents: BTreeMap<VolumeId, String>,
    /// The volumes that were copied to a cloned host, each with the name of that host.
    cloned: BTreeSet<(VolumeId, String)>,
    /// The volumes that contain the current data of an app. The app must not use another volume in
    /// their place.
    required: BTreeMap<VolumeId, Workload>,
    /// The volumes on which an app is allowed to start.
    allowed: BTreeSet<VolumeId>,
    wiped: BTreeSet<VolumeId>,
    /// For each volume of a destroyed app, when the app was destroyed.
    destroyed_at: BTreeMap<VolumeId, Duration>,
    /// The volumes that belonged to instances at the last backup.
    in_backup: BTreeSet<VolumeId>,
    /// The required volumes whose records were lost when the masters were restored from a backup,
    /// each with the time of the restore.
    forgotten: BTreeMap<VolumeId, Duration>,
    /// The number of the instance that last started on each volume, if it had an identity.
    numbers: BTreeMap<VolumeId, u32>,
}

impl Ledger {
    /// A ledger for a cluster with this value of `--keep_volumes`.
    #[must_use]
    pub fn new(keep: Duration) -> Ledger {
        Ledger {
            keep,
            ..Ledger::default()
        }
    }

    /// The volumes that contain data, each with its host.
    #[must_use]
    pub fn contents(&self) -> &BTreeMap<VolumeId, String> {
        &self.contents
    }

    /// Whether a volume has the current data of its app.
    #[must_use]
    pub fn is_required(&self, volume: &str) -> bool {
        self.required.contains_key(volume)
    }

    /// Records which effects the operator's `order` permits, such as the removal of an app. Call
    /// this when the order is sent, and again whenever the overview changes before the order is
    /// answered.
    pub fn allow(&mut self, order: &Order, overview: &Overview, now: Duration) {
        match order {
            Order::Destroy { workload, wipe } => {
                self.allow_removal(*workload, *wipe, overview, now);
            }
            Order::DestroyGroup => {
                for workload in Workload::IN_GROUP {
                    self.allow_removal(workload, false, overview, now);
                }
            }
            Order::Steer(id, Steering::Rollback) => {
                let undone = overview.deployments.iter().filter(|one| one.id == *id);
                for workload in undone.flat_map(|one| &one.creates) {
                    self.allow_removal(*workload, false, overview, now);
                }
            }
            Order::Kill { task, wipe: true } => {
                let mut volumes = overview.volumes.iter();
                let used = volumes.find(|one| one.is_attached && one.task.as_ref() == Some(task));
                if let Some(volume) = used {
                    self.allow_wipe(&volume.id);
                }
            }
            Order::Wipe(volume) => self.allow_wipe(volume),
            Order::SetAside(volume) => drop(self.required.remove(volume)),
            Order::TakeBack { volume, replace } => {
                self.allowed.insert(volume.clone());
                self.numbers.remove(volume);
                let Some(workload) = overview.volume(volume).map(|one| one.workload) else {
                    return;
                };
                // The operator has chosen which volumes hold the app's data: this volume, and those
                // that stay attached. The app's other volumes are no longer required.
                self.required.retain(|id, own| {
                    let is_attached = overview.volume(id).is_some_and(|one| one.is_attached);
                    *own != workload || (is_attached && Some(id) != replace.as_ref())
                });
            }
            Order::Backup => {
                let attached = overview.volumes.iter().filter(|one| one.is_attached);
                self.in_backup = attached.map(|one| one.id.clone()).collect();
            }
            Order::Rescue => {
                let newer = (self.required.keys()).filter(|id| !self.in_backup.contains(*id));
                self.forgotten.extend(newer.map(|id| (id.clone(), now)));
            }
            Order::ReplaceDisk(host) => self.lose_disk(host),
            Order::CloneHost { of, to } => {
                self.lose_disk(to);
                let copied = self.contents.iter().filter(|(_, host)| *host == of);
                (self.cloned).extend(copied.map(|(id, _)| (id.clone(), to.clone())));
            }
            _ => {}
        }
    }

    fn lose_disk(&mut self, host: &str) {
        self.contents.retain(|_, own| own != host);
        self.cloned.retain(|(_, own)| own != host);
    }

    /// Whether the host is a clone that has a copy of this volume from the original host.
    #[must_use]
    pub fn is_cloned(&self, volume: &str, host: &str) -> bool {
        self.cloned.contains(&(volume.to_owned(), host.to_owned()))
    }

    fn allow_removal(
        &mut self,
        workload: Workload,
        wipe: bool,
        overview: &Overview,
        now: Duration,
    ) {
        self.required.retain(|_, own| *own != workload);
        for volume in overview.attached(workload) {
            self.destroyed_at.entry(volume.id.clone()).or_insert(now);
            if wipe {
                self.allow_wipe(&volume.id);
            }
        }
    }

    fn allow_wipe(&mut self, volume: &str) {
        self.wiped.insert(volume.to_owned());
        self.required.remove(volume);
    }

    /// Records the effects that an accepted order requires.
    pub fn acknowledge(&mut self, order: &Order, overview: &Overview) {
        match order {
            Order::SetAside(volume) => drop(self.allowed.remove(volume)),
            Order::TakeBack { volume, replace } => {
                if let Some(replaced) = replace {
                    self.allowed.remove(replaced);
                }
                self.confirm(volume, overview);
            }
            _ => {}
        }
    }

    /// Records that a task, or the copy step of a move or restore, has written to a volume.
    ///
    /// # Errors
    /// If the host has only a cloned copy of the volume.
    pub fn write(&mut self, volume: &str, host: &str) -> Verdict {
        if self.is_cloned(volume, host) {
            let found = format!("a task starts on the copy of {volume} that the clone {host} has");
            return Err(("operator.apps-start-on-their-data", found));
        }
        self.contents.insert(volume.to_owned(), host.to_owned());
        Ok(())
    }

    /// Records that the scheduler has stored that an app uses this volume. Call this only between
    /// orders.
    pub fn confirm(&mut self, volume: &str, overview: &Overview) {
        let Some(row) = overview.volume(volume).filter(|row| row.is_attached) else {
            return;
        };
        self.destroyed_at.remove(volume);
        self.forgotten.remove(volume);
        if self.contents.contains_key(volume) {
            self.required.insert(row.id.clone(), row.workload);
        }
    }

    /// Records that no wipe of this volume is in progress, so that an order which was refused or
    /// lost excuses no later deletion. Call this only between orders.
    pub fn withdraw_wipe(&mut self, volume: &str) {
        self.wiped.remove(volume);
    }

    /// Records the number of the task that starts on a volume. Call this before [`Self::launch`].
    pub fn set_number(&mut self, volume: &str, number: Option<u32>) {
        match number {
            Some(number) => self.numbers.insert(volume.to_owned(), number),
            None => self.numbers.remove(volume),
        };
    }

    /// Checks the scheduler's decision to start a task on a volume.
    ///
    /// # Errors
    /// If that volume is empty or outdated, although other volumes hold the data for all of the
    /// app's instances, or for the instance with that number.
    pub fn launch(&mut self, launch: &Launch, overview: &Overview, now: Duration) -> Verdict {
        if !self.allowed.insert(launch.volume.clone()) {
            return Ok(());
        }
        let required = (self.required.iter()).filter(|(_, own)| **own == launch.workload);
        let mut current: Vec<VolumeId> = required.map(|(id, _)| id.clone()).collect();
        if !launch.looks_replaced {
            // Allow a documented limitation. The scheduler may start an app on outdated data if its
            // records come from a backup, its search of the agents did not find the newer volume,
            // and nothing on the older volume shows that it was replaced.
            current.retain(|id| !self.is_undetectable(id, overview, now));
            (self.required).retain(|id, own| *own != launch.workload || current.contains(id));
        }
        let has_data_elsewhere = match self.numbers.get(&launch.volume) {
            // An instance with an identity never takes the data of another one.
            Some(number) => current
                .iter()
                .any(|id| self.numbers.get(id) == Some(number)),
            None => current.len() >= launch.instances as usize,
        };
        if !has_data_elsewhere || current.contains(&launch.volume) {
            return Ok(());
        }
        let age = match self.contents.contains_key(&launch.volume) {
            true => "older",
            false => "empty",
        };
        let app = launch.workload.id();
        let volume = &launch.volume;
        let found = format!("{app} starts on the {age} volume {volume}, and not on {current:?}");
        Err(("operator.apps-start-on-their-data", found))
    }

    fn is_undetectable(&self, volume: &str, overview: &Overview, now: Duration) -> bool {
        let was_searched = (self.forgotten.get(volume)).is_some_and(|at| *at + SEARCH_MIN <= now);
        let row = overview.volume(volume);
        was_searched && !row.is_some_and(|row| row.is_attached || row.is_disputed)
    }

    /// Checks the deletion of a volume with data.
    ///
    /// # Errors
    /// If no order allows the deletion.
    pub fn delete(&mut self, volume: &str, now: Duration) -> Verdict {
        self.contents.remove(volume);
        // Allow 1% of drift in the scheduler's clock.
        let keep = self.keep.mul_f64(0.99);
        let has_expired = (self.destroyed_at.get(volume)).is_some_and(|at| *at + keep <= now);
        if self.wiped.contains(volume) || has_expired {
            return Ok(());
        }
        let found = format!("{volume} is deleted, but was neither wiped nor kept for its time");
        Err(("operator.data-is-deleted-by-order", found))
    }
}
