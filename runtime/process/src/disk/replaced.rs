//! Files that are replaced as a whole, such as snapshots. Each such file has a thread that writes
//! its new versions.

use super::{DiskError, sync_directory, tried};
use crate::format;
use parking_lot::Mutex;
use serde::Serialize;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread::{self, JoinHandle};
use tepui_core::durable::WriteSequence;
use tepui_core::journal::{self, Tail};
use tepui_core::wire::Format;
use tokio::sync::Notify;

/// The capacity of the queue of versions to write. The queue never fills up, because the state
/// machine sends a new version only after the previous one is durable.
const WAITING_MAX: usize = 16;

/// The file number in the record of a replaced file. Journals count their files from 1, so this
/// record cannot be mistaken for a journal's.
const FILE: u64 = 0;

/// The number of a version, and a function that returns its content.
type Version = (u64, Box<dyn FnOnce() -> Vec<u8> + Send>);

/// Writes versions of one file. After a crash the file contains the last durable version, or a
/// later one.
#[derive(Debug)]
pub struct ReplacedFile {
    versions: Option<SyncSender<Version>>,
    progress: Arc<Notify>,
    durable: Arc<AtomicU64>,
    failed: Arc<Mutex<Option<DiskError>>>,
    thread: Option<JoinHandle<()>>,
}

/// The result of reading a `ReplacedFile` from disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// There is no file.
    Missing,
    /// The last version's payload.
    Whole(Vec<u8>),
    /// The file exists but cannot be read.
    Damaged(String),
}

impl ReplacedFile {
    /// Opens the file and reads it. `progress` is notified when [`ReplacedFile::durable`] changes.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn open(path: &Path, progress: Arc<Notify>) -> Result<(ReplacedFile, Content), DiskError> {
        let content = read(path)?;
        let (versions, waiting) = mpsc::sync_channel(WAITING_MAX);
        let durable = Arc::new(AtomicU64::new(0));
        let failed = Arc::new(Mutex::new(None));
        let replacer = Replacer {
            path: path.to_owned(),
            durable: Arc::clone(&durable),
            failed: Arc::clone(&failed),
            progress: Arc::clone(&progress),
        };
        let thread = thread::Builder::new()
            .name(String::from("snapshot"))
            .spawn(move || replacer.replace_until_closed(&waiting))
            .map_err(tried("cannot start a thread for", path))?;
        let file = ReplacedFile {
            versions: Some(versions),
            progress,
            durable,
            failed,
            thread: Some(thread),
        };
        Ok((file, content))
    }

    /// The signal that is notified when [`ReplacedFile::durable`] changes.
    #[must_use]
    pub fn progress(&self) -> Arc<Notify> {
        Arc::clone(&self.progress)
    }

    /// Queues the next version for writing. The file's thread encodes it, because it may be large.
    pub fn replace<T: Serialize + Send + 'static>(&self, sequence: WriteSequence, value: T) {
        if let Some(versions) = &self.versions {
            // Ignore errors: sending fails only if the writer thread has stopped, and `self.failed`
            // then contains the reason.
            let _ = versions.send((sequence.0, Box::new(move || encode(&value))));
        }
    }

    /// The last version that was written to disk since the file was opened.
    ///
    /// # Errors
    /// If any write has failed. After such a failure, no later version becomes durable.
    pub fn durable(&self) -> Result<WriteSequence, DiskError> {
        let failed = self.failed.lock();
        match &*failed {
            Some(error) => Err(error.clone()),
            None => Ok(WriteSequence(self.durable.load(Ordering::Acquire))),
        }
    }
}

impl Drop for ReplacedFile {
    fn drop(&mut self) {
        self.versions = None;
        if let Some(thread) = self.thread.take() {
            thread.join().expect("the snapshot's thread does not panic");
        }
    }
}

/// Encodes `value` as the content of a replaced file.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    encode_as(value, format::get())
}

/// Like [`encode`], in the format of another release.
pub fn encode_as<T: Serialize>(value: &T, format: &Format) -> Vec<u8> {
    let mut bytes = Vec::new();
    journal::reserve(&mut bytes, |out| format.encode_into(value, out));
    journal::seal(&mut bytes, 0, FILE, 1, 0);
    bytes
}

struct Replacer {
    path: PathBuf,
    durable: Arc<AtomicU64>,
    failed: Arc<Mutex<Option<DiskError>>>,
    progress: Arc<Notify>,
}

impl Replacer {
    fn replace_until_closed(&self, waiting: &Receiver<Version>) {
        while let Ok(mut version) = waiting.recv() {
            // Only the latest version is needed.
            while let Ok(later) = waiting.try_recv() {
                version = later;
            }
            match write(&self.path, &version.1()) {
                Ok(()) => self.durable.store(version.0, Ordering::Release),
                Err(error) => {
                    *self.failed.lock() = Some(error);
                    self.progress.notify_one();
                    return;
                }
            }
            self.progress.notify_one();
        }
    }
}

/// Replaces a file atomically and durably.
///
/// # Errors
/// On an I/O error. The previous version is then still in place.
pub fn write(path: &Path, bytes: &[u8]) -> Result<(), DiskError> {
    write_with(path, |file| file.write_all(bytes))
}

/// Like [`write()`], for a file that all users may read.
///
/// # Errors
/// On an I/O error. The previous version is then still in place.
pub fn write_public(path: &Path, bytes: &[u8]) -> Result<(), DiskError> {
    write_with(path, |file| {
        file.set_permissions(PermissionsExt::from_mode(0o644))?;
        file.write_all(bytes)
    })
}

fn write_with(
    path: &Path,
    fill: impl FnOnce(&mut File) -> std::io::Result<()>,
) -> Result<(), DiskError> {
    let fresh = path.with_extension("new");
    // These files hold the environments of apps, so only their owner may read them. Remove any
    // temporary file left by a crash, which would keep its old mode.
    let _ = fs::remove_file(&fresh);
    let created = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&fresh);
    let mut file = created.map_err(tried("cannot create", &fresh))?;
    fill(&mut file)
        .and_then(|()| file.sync_all())
        .map_err(tried("cannot write", &fresh))?;
    fs::rename(&fresh, path).map_err(tried("cannot rename", &fresh))?;
    sync_directory(path.parent().unwrap_or(Path::new(".")))
}

/// Reads and decodes a file that is updated by atomic replacement.
///
/// # Errors
/// On an I/O error.
pub fn read(path: &Path) -> Result<Content, DiskError> {
    match fs::read(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Content::Missing),
        Err(error) => Err(DiskError::new("cannot read", path, &error)),
        Ok(bytes) => Ok(content(&bytes, path)),
    }
}

/// Decodes the bytes of a file that is always replaced as a whole: returns its payload, or reports
/// it as damaged. `path` is used only in the error message.
#[must_use]
pub fn content(bytes: &[u8], path: &Path) -> Content {
    let mut scan = journal::scan(bytes, FILE);
    match scan.records.pop() {
        Some(record) if scan.tail == Tail::Clean && record.at == 0 => {
            Content::Whole(record.payload)
        }
        _ => Content::Damaged(format!("{} cannot be read", path.display())),
    }
}
