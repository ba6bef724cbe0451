//! What the disks and the place really contain, whatever the scheduler reports.

use super::super::Context;
use super::super::observe::volume_id;
use super::{APPS, id_of};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_core::scheduler::replicated::Entries;
use tepui_services::{Availability, PathId, Repository, Services, StoredSnapshot};
use tepui_sim::replicated::Process;

/// How a volume got its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    App,
    Restore,
    Test,
}

#[derive(Debug)]
pub(super) struct Snapshot {
    pub repository: Repository,
    pub stored: StoredSnapshot,
    pub is_dump: bool,
}

#[derive(Debug, Default)]
pub(super) struct Data {
    /// The volumes that have data, by their keys. Those of lost disks stay listed.
    pub volumes: BTreeMap<String, Origin>,
    /// By the backup's id.
    pub snapshots: BTreeMap<Arc<str>, Snapshot>,
    pub repositories: BTreeSet<Repository>,
    /// All snapshots of a repository share its data, including those that are made later.
    damaged: BTreeSet<Repository>,
    /// The apps whose data a test's command has checked.
    pub checked: BTreeSet<PathId>,
    /// The apps that have written data.
    written: BTreeSet<PathId>,
    /// The newest saved state in which all apps have run.
    pub state: Option<Arc<Entries>>,
}

/// The key of the process's volume.
pub(super) fn key_of(process: &Process) -> Option<&str> {
    process.task.resources.iter().find_map(volume_id)
}

/// Whether the process has no network but its own loopback interface.
pub(super) fn is_alone(process: &Process) -> bool {
    String::from_utf8_lossy(&process.task.verbatim).contains(tepui_network::LOOPBACK_NAME)
}

impl Data {
    pub fn is_good(&self, id: &str) -> bool {
        (self.snapshots.get(id)).is_some_and(|one| !self.damaged.contains(&one.repository))
    }

    pub fn was_tested(&self, key: &str) -> bool {
        self.volumes.get(key) == Some(&Origin::Test)
    }

    pub fn newest(&self, app: &PathId) -> Option<&Snapshot> {
        let all = self.snapshots.values();
        let own = all.filter(|one| one.repository.owner == *app);
        own.max_by_key(|one| one.stored.label.taken_at)
    }

    /// Whether the cluster can be restored without a decision of the operator.
    pub fn can_recover(&self) -> bool {
        let has_backup = |name: &&str| {
            (self.newest(&id_of(name))).is_some_and(|one| self.is_good(&one.stored.label.id))
        };
        self.state.is_some() && APPS.iter().all(has_backup)
    }

    pub fn damage(&mut self, cx: &mut Context<'_>, app: &PathId) {
        if let Some(repository) = self.newest(app).map(|one| one.repository.clone()) {
            cx.note(|| format!("{} is damaged", repository.name()));
            self.damaged.insert(repository);
        }
    }

    pub fn forget(&mut self, cx: &mut Context<'_>, id: &str) {
        let was_good = self.is_good(id);
        let Some(Snapshot { stored, .. }) = self.snapshots.remove(id) else {
            return;
        };
        cx.probe("place.backup-deleted");
        let is_replaced = self.snapshots.iter().any(|(id, other)| {
            other.stored.label.volume == stored.label.volume
                && other.stored.label.taken_at > stored.label.taken_at
                && self.is_good(id)
        });
        if stored.is_manual || (was_good && !is_replaced) {
            let found = format!("{stored:?} is deleted, but nothing replaces it");
            cx.violate("place.the-last-good-backup-stays", found);
        }
    }

    pub fn on_start(&mut self, cx: &mut Context<'_>, process: &Process) {
        let task_id = &process.task.task_id;
        let key = key_of(process).expect("each app has a volume");
        let origin = self.volumes.get(key).copied();
        let flaw = if is_alone(process) {
            (origin == Some(Origin::App)).then_some("the app's own data")
        } else {
            let app = PathId::of_task(task_id).expect("it is an app's task");
            let is_first = self.written.insert(app);
            self.volumes.insert(key.into(), Origin::App);
            match origin {
                None if !is_first => Some("an empty volume"),
                Some(Origin::Test) => Some("the volume of a test"),
                _ => None,
            }
        };
        if let Some(flaw) = flaw {
            let found = format!("{task_id} starts on {flaw}, {key}");
            cx.violate("place.tasks-start-on-the-right-data", found);
        }
    }

    pub fn check_lists(&self, cx: &mut Context<'_>, leader: &Services) {
        const INVARIANT: &str = "place.backups-are-listed-truly";
        for view in leader.backups().iter().filter(|one| one.deletion.is_none()) {
            let id = &view.backup.label.id;
            let is_true = match view.availability {
                Availability::Available => self.snapshots.contains_key(id),
                Availability::Missing => !self.snapshots.contains_key(id),
                Availability::Damaged => !self.is_good(id),
                Availability::Unknown | Availability::Unreachable => true,
            };
            if !is_true {
                cx.violate(INVARIANT, format!("the place contradicts {view:?}"));
            }
        }
        for status in leader.backup_statuses() {
            if status.test_passed_at.is_some() && !self.checked.contains(&status.app) {
                cx.violate(INVARIANT, format!("no test has passed for {status:?}"));
            }
        }
    }
}
