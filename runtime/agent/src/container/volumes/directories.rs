//! Creates, monitors and deletes the directories of volumes.
//!
//! A directory is created only once: if it goes missing, it is not recreated. It is deleted only by
//! a `DESTROY` operation, which is deferred while the disk is not mounted, or a container mounts
//! the volume by reference.

pub(crate) mod exchange;

use super::ledger::{Change, Directory, Entry, Ledger, State, key};
use super::removal::{delete, set_aside};
use super::{directory_of, id_of, named, seeds};
use crate::container::record;
use crate::container::sandbox::{create_passable, create_private};
use crate::container::user::User;
use crate::node::history::SharedHistory;
use axum::http::StatusCode;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;
use tepui_core::agent::{Checkpoint, Write};
use tepui_core::resources::Resources;
use tepui_process::access::{Caller, Gate, How, Identity};
use tepui_process::disk::replaced;

/// The path of the file that stores the [`Ledger`], relative to the agent's work directory.
const LEDGER: &str = "meta/volumes";

/// How often the agent checks the directories of all its volumes.
const INTERVAL: Duration = Duration::from_secs(1);

/// The maximum number of deferred deletions. Beyond it, a destroyed volume's data is left on disk.
const DESTROYED_MAX: usize = 10_000;

/// The directories of an agent's volumes.
#[derive(Debug)]
pub struct Directories {
    /// The agent's work directory.
    root: PathBuf,
    /// The HTTP gate, through which volume operations are written to the audit log.
    gate: Option<Gate>,
    /// This lock also serializes all changes to directories, so it is held during disk I/O.
    ledger: Mutex<LedgerState>,
    /// An error message for each volume directory that is missing, by path.
    problems: Mutex<BTreeMap<PathBuf, String>>,
    /// The operations that are not yet durable in the journal, oldest first. The agent bounds their
    /// number.
    changes: Mutex<VecDeque<Change>>,
    /// The agent's reservations and volumes.
    kept: Mutex<Resources>,
    /// Shows which tasks mount volumes by reference.
    history: SharedHistory,
}

#[derive(Debug, Default)]
struct LedgerState {
    current: Ledger,
    /// The ledger as it was last written to disk.
    stored: Ledger,
    has_failed: bool,
}

impl Directories {
    /// Creates the manager of the volume directories below `root`, the agent's work directory. Call
    /// [`Directories::recover`] before any other method.
    #[must_use]
    pub fn new(root: &Path, gate: Option<Gate>, history: SharedHistory) -> Directories {
        Directories {
            root: root.to_owned(),
            gate,
            ledger: Mutex::default(),
            problems: Mutex::default(),
            changes: Mutex::default(),
            kept: Mutex::default(),
            history,
        }
    }

    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    /// The agent's reservations and volumes. Does not block.
    pub(crate) fn kept(&self) -> Resources {
        self.kept.lock().clone()
    }

    /// Whether a running container mounts this volume by reference.
    fn is_mounted(&self, volume_dir: &Path) -> bool {
        let history = self.history.lock();
        history.has_mount(&|mount| named::leads_to(mount, volume_dir))
    }

    /// Loads the ledger that the previous agent process stored, and reconciles it with `writes`,
    /// the records of the agent's journal.
    pub fn recover(&self, writes: &[Write]) {
        let read = record::read(&self.root.join(LEDGER)).unwrap_or_else(|error| {
            tracing::error!("{error}: rebuilding it from the volumes that exist now");
            None
        });
        let mut ledger = self.ledger.lock();
        ledger.stored = read.unwrap_or_default();
        ledger.current = ledger.stored.clone();
        let kept = Checkpoint::replay(writes).kept;
        ledger.current.reconcile(&self.root, writes, &kept);
        *self.kept.lock() = kept;
        self.store(&mut ledger);
    }

    /// Starts the thread that notices when a directory disappears or returns.
    ///
    /// # Errors
    /// When the host has run out of threads.
    pub fn watch(self: Arc<Self>) -> io::Result<()> {
        let watch = move || {
            loop {
                self.check_all();
                thread::sleep(INTERVAL);
            }
        };
        let thread = thread::Builder::new().name(String::from("volumes"));
        thread.spawn(watch).map(drop)
    }

    pub(super) fn check_all(&self) {
        let keys = Vec::from_iter(self.ledger.lock().current.volumes.keys().cloned());
        for key in keys {
            let volume_dir = self.root.join(&key);
            // Access the disk before taking the lock, so that a hung disk blocks only this thread.
            let found = Directory::at(&volume_dir);
            let ledger = &mut self.ledger.lock().current;
            let Some(entry) = ledger.volumes.get(&key).copied() else {
                continue;
            };
            let is_unchanged = found.is_ok_and(|found| entry.describes(found));
            if entry.state == State::Destroyed {
                self.retry_deletion(ledger, &volume_dir);
            } else if !is_unchanged || self.problem(&volume_dir).is_some() {
                // `examine` logs and records any problem, so ignore its result.
                let _ = self.examine(ledger, &volume_dir);
            }
        }
        self.store(&mut self.ledger.lock());
    }

    /// What was wrong with a volume's directory at the last check. Does not block.
    #[must_use]
    pub fn problem(&self, volume_dir: &Path) -> Option<String> {
        self.problems.lock().get(volume_dir).cloned()
    }

    /// Checks that a volume's directory exists, unless the volume has never been used.
    ///
    /// # Errors
    /// The error names the missing directory, and says what to do.
    pub(crate) fn check(&self, volume_dir: &Path) -> Result<(), String> {
        let mut ledger = self.ledger.lock();
        let examined = self.examine(&mut ledger.current, volume_dir);
        self.store(&mut ledger);
        examined.map(drop)
    }

    /// Like [`Directories::check`], and creates the directory of a volume at its first use.
    pub(super) fn provide(&self, volume_dir: &Path, user: &User) -> Result<(), String> {
        let mut ledger = self.ledger.lock();
        if self.examine(&mut ledger.current, volume_dir)?.is_none() {
            let failed = |error| format!("cannot create {}: {error}", volume_dir.display());
            create(volume_dir).map_err(failed)?;
            user.give(volume_dir)?;
            self.examine(&mut ledger.current, volume_dir)?;
            // Let the launches that wait for the lock create their directories first, so that one
            // write of the ledger covers all of them.
            MutexGuard::bump(&mut ledger);
        }
        self.store(&mut ledger);
        Ok(())
    }

    /// Makes the first container that mounts a volume fill it from its image, if the volume has
    /// never had a directory.
    pub(super) fn request_seed(&self, volume_dir: &Path) -> Result<(), String> {
        let mut ledger = self.ledger.lock();
        if self.examine(&mut ledger.current, volume_dir)?.is_none() {
            let failed = |error| format!("cannot create {}: {error}", volume_dir.display());
            seeds::mark(volume_dir).map_err(failed)?;
        }
        Ok(())
    }

    /// Compares a volume's directory with its ledger entry, and updates the entry. Returns `None`
    /// if the volume has never had a directory.
    fn examine(&self, ledger: &mut Ledger, volume_dir: &Path) -> Result<Option<Directory>, String> {
        let key = key(&self.root, volume_dir);
        let heir = ledger.heir_of(&key).map(PathBuf::from);
        let entry = ledger.volumes.entry(key).or_default();
        let id = id_of(volume_dir);
        let path = volume_dir.display();
        let problem = match Directory::at(volume_dir) {
            // The volume has never been used, so the absence of its directory is not a problem: the
            // directory is created at first use.
            Ok(None) if entry.state == State::Unused => {
                self.problems.lock().remove(volume_dir);
                return Ok(None);
            }
            Ok(None) => {
                if let Some(heir) = heir {
                    // Each conversion passes through this state, so it is not reported.
                    self.problems.lock().remove(volume_dir);
                    return Err(format!(
                        "a conversion has given the data of volume '{id}' to volume '{}': see \
                         `tepui operations` and `tepui volumes`",
                        id_of(&heir)
                    ));
                }
                format!("{path} does not exist")
            }
            Ok(Some(found)) if entry.is_replaced_by(&found) => {
                format!("{path} was replaced by an empty directory")
            }
            Ok(Some(found)) => {
                if entry.state == State::Unused {
                    entry.state = State::Used;
                }
                entry.directory = Some(found);
                if self.problems.lock().remove(volume_dir).is_some() {
                    tracing::info!("the data of volume '{id}' is back in {path}");
                }
                return Ok(Some(found));
            }
            Err(error) => format!("{path} cannot be read: {error}"),
        };
        let message = format!(
            "the data of volume '{id}' is missing: {problem}. Mount its disk. If the data is \
             lost, use `tepui volumes restore`, or `tepui volumes wipe` to start empty"
        );
        let previous = self
            .problems
            .lock()
            .insert(volume_dir.to_owned(), problem.clone());
        if previous != Some(problem) {
            // The check runs every second, so log a problem only when it changes.

            tracing::error!("{message}");
        }
        Err(message)
    }

    /// Notes an operation on volumes when the agent writes it to its journal. Does not block.
    pub fn note_write(&self, write: &Write) {
        if let Write::OperationSettled { report, kept } = write {
            self.kept.lock().clone_from(kept);
            self.changes.lock().extend(Change::of(report));
        }
    }

    /// Applies the operation that created or destroyed `volumes`, now that it is durable.
    pub fn apply(&self, volumes: &Resources) {
        let change = {
            let mut changes = self.changes.lock();
            let index = changes.iter().position(|change| change.volumes == *volumes);
            index.and_then(|index| changes.remove(index))
        };
        let is_destroy = change.is_some_and(|change| change.is_destroy);
        let mut ledger = self.ledger.lock();
        for volume_dir in volumes
            .iter()
            .filter_map(|item| directory_of(&self.root, item))
        {
            if let Err(error) = seeds::unmark(&volume_dir) {
                let id = id_of(&volume_dir);
                tracing::warn!("cannot delete the staged files of volume '{id}': {error}");
            }
            let key = key(&self.root, &volume_dir);
            let has_given = ledger.current.heir_of(&key).is_some();
            if has_given && matches!(Directory::at(&volume_dir), Ok(None)) {
                // The deletion must not wait for this directory to return.
                ledger.current.volumes.remove(&key);
            }
            let exchanges = &mut ledger.current.exchanges;
            exchanges.retain(|one| one.from != key && one.to != key);
            if is_destroy {
                self.destroy(&mut ledger.current, &volume_dir);
            } else {
                self.initialize(&mut ledger.current, &volume_dir);
            }
            self.problems.lock().remove(&volume_dir);
        }
        self.store(&mut ledger);
    }

    /// Ensures that a new volume starts empty. If the journal was lost or restored, the path may
    /// hold data that no operation destroyed, so that data is moved aside.
    fn initialize(&self, ledger: &mut Ledger, volume_dir: &Path) {
        self.retry_deletion(ledger, volume_dir);
        let id = id_of(volume_dir);
        let path = volume_dir.display();
        if let Ok(Some(existing)) = Directory::at(volume_dir)
            && existing.has_files
        {
            match set_aside(volume_dir) {
                Ok(aside) => tracing::warn!(
                    "the new volume '{id}' starts empty: the files in {path} were moved to {}",
                    aside.display()
                ),
                Err(error) => tracing::error!(
                    "the new volume '{id}' has the files in {path}, which cannot be moved: {error}"
                ),
            }
        }
        let key = key(&self.root, volume_dir);
        ledger.volumes.insert(key, Entry::default());
    }

    fn destroy(&self, ledger: &mut Ledger, volume_dir: &Path) {
        let id = id_of(volume_dir);
        let path = volume_dir.display();
        let key = key(&self.root, volume_dir);
        let mut entry = ledger.volumes.remove(&key).unwrap_or_default();
        match Directory::at(volume_dir) {
            // A task that is starting must not create the directory afterwards.
            Ok(None) if entry.state == State::Unused && !self.is_mounted(volume_dir) => {
                return self.audit(&format!("deleted volume {id}, which was never used"));
            }
            Ok(Some(found)) if !entry.is_replaced_by(&found) => {
                if self.delete(volume_dir) {
                    return;
                }
                entry.directory = Some(found);
            }
            // The directory is missing, unreadable or replaced, so its disk may be unmounted. Defer
            // the deletion.
            _ => {}
        }
        let entries = ledger.volumes.values();
        let pending_deletions = entries
            .filter(|other| other.state == State::Destroyed)
            .count();
        if pending_deletions >= DESTROYED_MAX {
            tracing::error!("volume '{id}' is destroyed, but its data stays: delete {path}");
            return;
        }
        tracing::warn!("volume '{id}' is destroyed: {path} is deleted as soon as that is possible");
        entry.state = State::Destroyed;
        ledger.volumes.insert(key, entry);
    }

    /// Deletes the directory of a destroyed volume, if it is there now.
    fn retry_deletion(&self, ledger: &mut Ledger, volume_dir: &Path) {
        let key = key(&self.root, volume_dir);
        let Some(entry) = ledger.volumes.get(&key) else {
            return;
        };
        let (State::Destroyed, Ok(Some(found))) = (entry.state, Directory::at(volume_dir)) else {
            return;
        };
        if entry.directory.is_none_or(|before| before.is_same(&found)) {
            if self.delete(volume_dir) {
                ledger.volumes.remove(&key);
            }
        } else if found.has_files {
            // Do not delete a different directory that has files. The ledger entry may come from a
            // backup that is older than this directory.
            let id = id_of(volume_dir);
            let path = volume_dir.display();
            tracing::warn!("{path} stays: it is not the directory of the destroyed volume '{id}'");
            ledger.volumes.remove(&key);
        }
    }

    /// Deletes a volume's directory, unless it is mounted. Returns whether the directory is gone.
    fn delete(&self, volume_dir: &Path) -> bool {
        let id = id_of(volume_dir);
        let path = volume_dir.display();
        if self.is_mounted(volume_dir) {
            return false;
        }
        let Err(error) = delete(volume_dir) else {
            self.problems.lock().remove(volume_dir);
            self.audit(&format!("deleted volume {id} in {path}"));
            return true;
        };
        let problem = format!("cannot delete volume '{id}' in {path}: {error}");
        let previous = self
            .problems
            .lock()
            .insert(volume_dir.to_owned(), problem.clone());
        if previous.as_ref() != Some(&problem) {
            tracing::error!("{problem}");
        }
        false
    }

    fn audit(&self, done: &str) {
        tracing::info!("{done}: a DESTROY operation has ordered it");
        let Some(gate) = &self.gate else {
            return;
        };
        // Operations come only from the leading master. Give the caller an identity even in an
        // insecure cluster, because only identified callers are audited.
        let how = if tepui_http::secure::is_on() {
            How::Certificate
        } else {
            How::Anonymous
        };
        let master = Caller::of(Identity {
            name: String::from("master"),
            how,
            ..Identity::open()
        });
        master.record(done);
        gate.audit(&master, "DESTROY", StatusCode::OK, None);
    }

    /// Writes the file if it is out of date. After a failure, the next check tries again.
    fn store(&self, ledger: &mut LedgerState) {
        if ledger.current == ledger.stored {
            return;
        }
        let bytes = serde_json::to_vec(&ledger.current).expect("the ledger serializes to JSON");
        let written = replaced::write(&self.root.join(LEDGER), &bytes);
        match &written {
            Ok(()) => ledger.stored = ledger.current.clone(),
            // The check runs every second, so log only the first failure in a row.
            Err(_) if ledger.has_failed => {}
            Err(error) => tracing::error!("cannot store the state of the volumes: {error}"),
        }
        ledger.has_failed = written.is_err();
    }
}

/// Creates a volume's directory durably. Otherwise it could count as missing after a power failure.
fn create(volume_dir: &Path) -> io::Result<()> {
    volume_dir.parent().map_or(Ok(()), create_passable)?;
    create_private(volume_dir)?;
    // Also sync the three parent directories, `volumes/roles/ROLE`, because they may be new too.
    let mut parents = volume_dir.ancestors().skip(1).take(3);
    parents.try_for_each(|parent| File::open(parent)?.sync_all())
}
