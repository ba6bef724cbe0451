//! The ledger: what an agent stores about its volumes' directories, in `meta/volumes`.
//!
//! The journal records which volumes exist. Only the ledger can distinguish a volume that was never
//! used from one whose disk is not mounted.

use super::{app_of, directory_of};
use crate::container::record::RecordVersion;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use tepui_core::agent::{Checkpoint, Write};
use tepui_core::message::agent::OperationReport;
use tepui_core::model::{OperationState, ResourceOperation, TaskState};
use tepui_core::resources::{Resource, Resources};

/// The contents of the ledger file, which has an entry for each volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Ledger {
    version: RecordVersion,
    /// The entries, indexed by [`key`].
    pub(super) volumes: BTreeMap<String, Entry>,
    /// The exchanges that have begun or were revoked, between volumes that still exist.
    pub(super) exchanges: Vec<Exchange>,
}

/// An order to give the data of one volume to another. Both are named by their [`key`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Exchange {
    pub(super) from: String,
    pub(super) to: String,
    /// Whether the order was revoked, so that it must never be carried out again.
    pub(super) is_revoked: bool,
}

/// The ledger's record of one volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Entry {
    pub(super) state: State,
    /// The volume's directory as it was last seen.
    pub(super) directory: Option<Directory>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum State {
    /// The volume has no directory yet. It is created on first use.
    #[default]
    Unused,
    /// The volume has had a directory.
    Used,
    /// The volume was destroyed, but its directory has not been deleted yet.
    Destroyed,
}

/// Distinguishes a directory from another one at the same path. The device number is not included,
/// because it can change at boot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Directory {
    inode: u64,
    /// The directory's creation time, in nanoseconds since the Unix epoch. 0 if the file system
    /// does not store it.
    created_at: u64,
    pub(super) has_files: bool,
}

impl Directory {
    /// Inspects the volume directory at `path`. Returns `None` if there is nothing at that path.
    pub(super) fn at(path: &Path) -> io::Result<Option<Directory>> {
        let found = match fs::metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            found => found?,
        };
        let has_files = match fs::read_dir(path) {
            Ok(mut entries) => entries.next().is_some(),
            // A task can make its volume unreadable for an agent that is not root. Assume that it
            // has files.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => true,
            Err(error) => return Err(error),
        };
        let created = found.created().unwrap_or(UNIX_EPOCH);
        let created = created.duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(Some(Directory {
            inode: found.ino(),
            created_at: created.as_nanos() as u64,
            has_files,
        }))
    }

    pub(super) fn is_same(&self, other: &Directory) -> bool {
        (self.inode, self.created_at) == (other.inode, other.created_at)
    }
}

impl Entry {
    /// Whether `found` is just what this entry expects at the volume's path.
    pub(super) fn describes(&self, found: Option<Directory>) -> bool {
        match self.state {
            State::Unused => found.is_none(),
            State::Used => found.is_some() && found == self.directory,
            State::Destroyed => false,
        }
    }

    /// Whether `found` is an empty directory that replaced one with files, as when a disk is
    /// unmounted. A different directory that has files is accepted as an operator's copy.
    pub(super) fn is_replaced_by(&self, found: &Directory) -> bool {
        let Some(before) = &self.directory else {
            return false;
        };
        before.has_files && !found.has_files && !before.is_same(found)
    }
}

/// The ledger key for a volume's directory, which is its path. A path inside the work directory
/// `root` is stored as a relative one, because an operator may move the work directory.
pub(super) fn key(root: &Path, directory: &Path) -> String {
    let path = directory.trim_prefix(root);
    path.to_string_lossy().into_owned()
}

/// An operation that has created or destroyed volumes.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub(super) volumes: Resources,
    pub(super) is_destroy: bool,
}

impl Change {
    pub(super) fn of(report: &OperationReport) -> Option<Change> {
        if report.status.state != OperationState::Finished {
            return None;
        }
        let (volumes, is_destroy) = match &*report.operation {
            ResourceOperation::Create { volumes } => (volumes.clone(), false),
            ResourceOperation::Destroy { volumes } => (volumes.clone(), true),
            _ => return None,
        };
        Some(Change {
            volumes,
            is_destroy,
        })
    }
}

impl Ledger {
    /// The key of the volume to which the volume `key` has given its data, or is giving it.
    pub(super) fn heir_of(&self, key: &str) -> Option<&str> {
        let mut given = self.exchanges.iter().filter(|one| !one.is_revoked);
        Some(&given.find(|one| one.from == key)?.to)
    }

    /// Reconciles the entries with the agent's journal. They can differ after a crash, after
    /// running a release that has no ledger, or after the work directory was restored. `kept` has
    /// the volumes that exist after `writes`.
    pub(super) fn reconcile(&mut self, root: &Path, writes: &[Write], kept: &Resources) {
        let states = last_states(root, writes);
        let mut previous = std::mem::take(&mut self.volumes);
        for item in kept {
            let Some(directory) = directory_of(root, item) else {
                continue;
            };
            let key = key(root, &directory);
            // The journal still lists the volume, so the volume must not be deleted, even if its
            // previous ledger entry says that it was destroyed.
            let entry = match previous.remove(&key) {
                Some(stored) if stored.state != State::Destroyed => stored,
                _ => Entry {
                    state: presumed_state(item, states.get(&directory).copied()),
                    directory: None,
                },
            };
            self.volumes.insert(key, entry);
        }
        for (key, mut entry) in previous {
            if states.get(&root.join(&key)) == Some(&State::Destroyed) {
                // The agent may have stopped before it deleted the directory.
                entry.state = State::Destroyed;
            }
            // Keep only pending deletions. The directory of a volume that the journal does not
            // mention is left alone.
            if entry.state == State::Destroyed {
                self.volumes.insert(key, entry);
            }
        }
        let exists = |key: &String| self.volumes.contains_key(key);
        self.exchanges
            .retain(|one| exists(&one.from) && exists(&one.to));
    }
}

/// Infers the state of an existing volume that has no entry. `last` is its last state in the
/// journal.
fn presumed_state(item: &Resource, last: Option<State>) -> State {
    match last {
        Some(State::Used) => State::Used,
        Some(State::Unused | State::Destroyed) => State::Unused,
        // `tepui service` uses a volume as soon as it has created it, so assume that an app's
        // volume has already been used and had a directory.
        None if app_of(item).is_some() => State::Used,
        None => State::Unused,
    }
}

/// The last state of each volume that the journal mentions, by directory.
fn last_states(root: &Path, writes: &[Write]) -> BTreeMap<PathBuf, State> {
    let mut states = BTreeMap::new();
    let mut note = |resources: &Resources, state: State| {
        for directory in resources.iter().filter_map(|item| directory_of(root, item)) {
            states.insert(directory, state);
        }
    };
    let mut checkpoint = Checkpoint::default();
    for write in writes {
        checkpoint.apply(write);
        let mut reports = Vec::new();
        let mut tasks = Vec::new();
        match write {
            Write::OperationSettled { report, .. } => reports.push(report),
            Write::UpdateReceived {
                framework_id,
                status,
            } => {
                tasks.extend(checkpoint.task(framework_id, &status.task_id));
            }
            Write::Snapshot(snapshot) => {
                reports.extend(snapshot.operations.values());
                tasks.extend(snapshot.tasks().map(|(_, _, task)| task));
            }
            _ => {}
        }
        for change in reports.into_iter().filter_map(|report| Change::of(report)) {
            let state = if change.is_destroy {
                State::Destroyed
            } else {
                State::Unused
            };
            note(&change.volumes, state);
        }
        // Only running tasks prove use: a failed launch may not have created the directory.
        tasks.retain(|task| task.updates.latest() == TaskState::Running);
        for launched in tasks.iter().filter_map(|task| task.launched.as_ref()) {
            note(&launched.info.resources, State::Used);
            if let Some(executor) = &launched.info.executor {
                note(&executor.resources, State::Used);
            }
        }
    }
    states
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_schema_only_grows() {
        let mut tracer = tepui_schema::Tracer::json("");
        tracer.trace::<Ledger>("volumes");
        let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/src/container/volumes");
        tracer.schema(None).pin(directory);
    }
}
