//! The backups of other hosts' volumes that this agent stores.
//!
//! A backup is the archive `backups/ID.tar` in the work directory, with its label in `ID.json`. The
//! archive gets that name only when it is verified and on disk. The agent deletes a backup only on
//! request. All functions block.

use crate::container::sandbox::create_private;
use parking_lot::Mutex;
use rustix::fs::{Advice, fadvise, statvfs};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use tepui_core::agent::backup_space::Disk;
use tepui_images::volume::copy_verified;

/// How many bytes are written between two checks of the free space.
const CHECK_BYTES: u64 = 16 << 20;

/// The names that are being worked on, in this process.
static CLAIMED: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// The exclusive right to work on a path, until this value is dropped.
#[derive(Debug)]
pub(super) struct Claim(PathBuf);

impl Claim {
    pub(super) fn take(path: &Path) -> Option<Claim> {
        let is_free = CLAIMED.lock().insert(path.to_owned());
        is_free.then(|| Claim(path.to_owned()))
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        CLAIMED.lock().remove(&self.0);
    }
}

/// What a backup contains. Every later release must be able to read this.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Label {
    /// The framework name of the scheduler that ordered the backup.
    pub scheduler: String,
    /// The key of the volumes.
    pub volume: String,
    /// Orders the backups of one volume.
    pub serial: u64,
    /// When the backup started, in milliseconds since the Unix epoch.
    pub taken_at: i64,
}

/// A complete backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Stored {
    /// The backup's id.
    pub id: String,
    /// What it contains.
    #[serde(flatten)]
    pub label: Label,
    /// The size of its archive.
    pub bytes: u64,
}

/// An id that is safe as a file name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupId(String);

impl BackupId {
    /// Accepts up to 64 letters, digits and hyphens.
    #[must_use]
    pub fn parse(text: &str) -> Option<BackupId> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        let is_valid = (1..=64).contains(&text.len()) && text.bytes().all(is_allowed);
        is_valid.then(|| BackupId(text.to_owned()))
    }
}

/// The space that each volume may still fill, with a directory on the volume's disk.
#[derive(Clone, Debug, Default)]
pub struct Promises(pub Vec<(PathBuf, u64)>);

impl Promises {
    /// The sum for the file system of `path`.
    #[must_use]
    pub fn on_disk_of(&self, path: &Path) -> u64 {
        let device = |path: &Path| path.metadata().map(|found| found.dev()).ok();
        let own = self
            .0
            .iter()
            .filter(|(disk, _)| disk == path || device(disk) == device(path));
        own.fold(0, |sum, (_, bytes)| sum.saturating_add(*bytes))
    }
}

/// The directory with the backups.
#[derive(Clone, Debug)]
pub struct BackupStore {
    root: PathBuf,
    /// See [`Disk::promised_bytes`].
    promised_bytes: u64,
}

impl BackupStore {
    /// The store in the work directory `root`.
    #[must_use]
    pub fn new(root: &Path, promises: &Promises) -> BackupStore {
        BackupStore {
            root: root.to_owned(),
            promised_bytes: promises.on_disk_of(root),
        }
    }

    fn directory(&self) -> PathBuf {
        self.root.join("backups")
    }

    fn file(&self, id: &BackupId, extension: &str) -> PathBuf {
        self.directory().join(format!("{}.{extension}", id.0))
    }

    /// The backup with this id, if it is complete.
    ///
    /// # Errors
    /// If its files cannot be read.
    pub fn get(&self, id: &BackupId) -> io::Result<Option<Stored>> {
        let read = || -> io::Result<Stored> {
            Ok(Stored {
                id: id.0.clone(),
                bytes: fs::metadata(self.file(id, "tar"))?.len(),
                label: serde_json::from_slice(&fs::read(self.file(id, "json"))?)?,
            })
        };
        match read() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            found => found.map(Some),
        }
    }

    /// Lists the complete backups, and returns the space for further ones. Also deletes what
    /// transfers left behind when the agent stopped.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn list(&self) -> io::Result<(Vec<Stored>, u64)> {
        let entries = match fs::read_dir(self.directory()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            entries => entries?.collect::<io::Result<Vec<_>>>()?,
        };
        let mut all = Vec::new();
        for entry in entries {
            let name = entry.file_name();
            let Some((id, extension)) = name.to_str().and_then(|name| name.split_once('.')) else {
                continue;
            };
            match (BackupId::parse(id), extension) {
                // One unreadable backup must not hide the others.
                (Some(id), "tar") => all.extend(self.get(&id).unwrap_or(None)),
                (Some(_), "part") => {
                    if let Some(_claim) = Claim::take(&entry.path()) {
                        remove_if_present(&entry.path())?;
                    }
                }
                _ => {}
            }
        }
        let free_bytes = disk_of(&self.root, self.promised_bytes)?.reported_bytes(all.len());
        Ok((all, free_bytes))
    }

    /// Stores the archive from `source` as a new backup, and returns its size once it is durable.
    ///
    /// # Errors
    /// `InvalidData` if the archive is incomplete or damaged. Nothing is left after an error.
    pub fn receive(&self, id: &BackupId, label: &Label, source: impl Read) -> io::Result<u64> {
        create_private(&self.directory())?;
        let part = self.file(id, "part");
        let archive = self.file(id, "tar");
        let claim = Claim::take(&part);
        if claim.is_none() || archive.try_exists()? {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let store = || {
            let mut sink = SpaceChecked {
                file: File::create(&part)?,
                store: self,
                allowed: 0,
            };
            let bytes = copy_verified(source, &mut sink)?;
            sink.file.sync_all()?;
            let mut described = File::create(self.file(id, "json"))?;
            described.write_all(&serde_json::to_vec(label)?)?;
            described.sync_all()?;
            fs::rename(&part, &archive)?;
            File::open(self.directory())?.sync_all()?;
            File::open(&self.root)?.sync_all()?;
            Ok(bytes)
        };
        // If the removal fails too, the next listing retries it.
        store().inspect_err(|_| drop(remove_if_present(&part)))
    }

    /// Opens the archive of a backup.
    ///
    /// # Errors
    /// If it cannot be opened.
    pub fn open(&self, id: &BackupId) -> io::Result<File> {
        File::open(self.file(id, "tar"))
    }

    /// Reads a backup, and returns its size.
    ///
    /// # Errors
    /// `InvalidData` if it is damaged, even if the disk cannot read it.
    pub fn verify(&self, id: &BackupId) -> io::Result<u64> {
        let file = self.open(id)?;
        // The page cache would hide what is on the disk.
        let _ = fadvise(&file, 0, None, Advice::DontNeed);
        copy_verified(file, &mut io::sink()).map_err(|error| match Errno::from_io_error(&error) {
            Some(Errno::IO) => io::Error::new(io::ErrorKind::InvalidData, error),
            _ => error,
        })
    }

    /// Deletes a backup durably.
    ///
    /// # Errors
    /// If an I/O operation fails.
    pub fn delete(&self, id: &BackupId) -> io::Result<()> {
        remove_if_present(&self.file(id, "tar"))?;
        remove_if_present(&self.file(id, "json"))?;
        File::open(self.directory())?.sync_all()
    }
}

fn remove_if_present(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// The space that backups may use on the disk of `path`.
pub(super) fn free_bytes(path: &Path, promised_bytes: u64) -> io::Result<u64> {
    Ok(disk_of(path, promised_bytes)?.usable_bytes())
}

/// The space that transfers must leave free on the disk of `path`.
pub(super) fn reserve_bytes(path: &Path) -> io::Result<u64> {
    let total_bytes = disk_of(path, 0)?.total_bytes;
    let empty = Disk {
        total_bytes,
        available_bytes: total_bytes,
        promised_bytes: 0,
    };
    Ok(total_bytes - empty.usable_bytes())
}

fn disk_of(path: &Path, promised_bytes: u64) -> io::Result<Disk> {
    let disk = statvfs(path)?;
    Ok(Disk {
        total_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
        available_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
        promised_bytes,
    })
}

/// A file that refuses to grow into the space that is left for tasks.
struct SpaceChecked<'a> {
    file: File,
    store: &'a BackupStore,
    /// How many bytes may be written before the next check.
    allowed: u64,
}

impl Write for SpaceChecked<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = bytes.len() as u64;
        if self.allowed < count {
            let free = free_bytes(&self.store.root, self.store.promised_bytes)?;
            self.allowed = free.min(CHECK_BYTES.max(count));
        }
        let Some(allowed) = self.allowed.checked_sub(count) else {
            let why = "its disk has no space for this backup";
            return Err(io::Error::new(io::ErrorKind::StorageFull, why));
        };
        self.allowed = allowed;
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LABEL: &str = r#"{"scheduler":"marathon","volume":"db.1","serial":7,"taken_at":1000}"#;

    #[test]
    fn only_a_complete_archive_becomes_a_backup() {
        let root = tempfile::tempdir().unwrap();
        let data = tempfile::tempdir().unwrap();
        fs::write(data.path().join("rows"), [7; 5000]).unwrap();
        let mut archive = Vec::new();
        let volumes = [(String::from("data"), data.path().to_owned())];
        tepui_images::volume::pack(&volumes, &mut archive).unwrap();
        let store = BackupStore::new(root.path(), &Promises::default());
        let id = BackupId::parse("a-1").unwrap();
        let label: Label = serde_json::from_str(LABEL).unwrap();

        let mut damaged = archive.clone();
        damaged[2000] ^= 1;
        let failed = [
            &archive[..3000],
            b"\0the archive is incomplete: the disk is gone",
        ]
        .concat();
        for bad in [&damaged, &archive[..archive.len() - 1], &[], &failed] {
            let error = store.receive(&id, &label, bad).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData);
            assert_eq!(error.to_string() == "the disk is gone", bad == failed);
            assert_eq!(fs::read_dir(store.directory()).unwrap().count(), 0);
        }

        let everything = Promises(vec![(data.path().to_owned(), u64::MAX)]);
        let promised = BackupStore::new(root.path(), &everything);
        assert_eq!(promised.list().unwrap().1, 0);
        let refused = promised.receive(&id, &label, &archive[..]).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::StorageFull);

        let bytes = store.receive(&id, &label, &archive[..]).unwrap();
        assert_eq!(bytes, archive.len() as u64);
        assert_eq!(fs::read_to_string(store.file(&id, "json")).unwrap(), LABEL);
        let again = store.receive(&id, &label, &damaged[..]).unwrap_err();
        assert_eq!(again.kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(fs::read(store.file(&id, "tar")).unwrap(), archive);

        let left = store.directory().join("b-2.part");
        fs::write(&left, &archive).unwrap();
        let (listed, _) = store.list().unwrap();
        assert_eq!(listed, [store.get(&id).unwrap().unwrap()]);
        assert!(!left.exists());
        store.delete(&id).unwrap();
        assert_eq!(fs::read_dir(store.directory()).unwrap().count(), 0);
        assert_eq!(BackupId::parse("../a"), None);
    }
}
