//! Small JSON files: one directory for each kind of record, one file for each record.

use crate::digest::Digest;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

const NEW: &str = "new";

/// Reads a record. `None` if the file is missing or damaged.
pub(super) fn read<T: DeserializeOwned>(path: &Path) -> Option<T> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}

/// Replaces a record atomically.
pub(super) fn write<T: Serialize>(path: &Path, record: &T) -> io::Result<()> {
    let (file, new) = write_new(path, record)?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    sync_parent(path)
}

/// Replaces a record atomically, but leaves it to the caller to flush it to the disk.
pub(super) fn write_unsynced<T: Serialize>(path: &Path, record: &T) -> io::Result<()> {
    let (_, new) = write_new(path, record)?;
    fs::rename(new, path)
}

fn write_new<T: Serialize>(path: &Path, record: &T) -> io::Result<(File, PathBuf)> {
    let new = path.with_added_extension(NEW);
    let mut file = File::create(&new)?;
    file.write_all(&serde_json::to_vec(record)?)?;
    Ok((file, new))
}

/// Syncs the directory that contains `path`, so that a rename to `path` survives a crash.
pub(super) fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().unwrap_or(Path::new("/"));
    File::open(parent)?.sync_all()
}

/// The records of one kind. Keys may contain any characters, because files are named by the digest
/// of the key.
#[derive(Debug)]
pub(crate) struct Records {
    directory: PathBuf,
    volatile: bool,
}

impl Records {
    pub(crate) fn new(directory: PathBuf) -> Records {
        Records {
            directory,
            volatile: false,
        }
    }

    /// Creates a set of records whose writes are not synced to disk. They survive a crash of the
    /// agent, but not necessarily a crash of the host.
    pub(super) fn volatile(directory: PathBuf) -> Records {
        Records {
            directory,
            volatile: true,
        }
    }

    fn path(&self, key: &str) -> PathBuf {
        self.directory.join(Digest::of(key.as_bytes()).hex())
    }

    /// All records, each with the time of its last write or [`Records::touch`]. Deletes damaged
    /// files.
    pub(crate) fn load<T: DeserializeOwned>(&self) -> io::Result<Vec<(T, SystemTime)>> {
        let mut records = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let path = entry?.path();
            match read(&path) {
                Some(record) => records.push((record, fs::metadata(&path)?.modified()?)),
                None => {
                    tracing::warn!(path = %path.display(), "removed a damaged record");
                    fs::remove_file(&path)?;
                }
            }
        }
        Ok(records)
    }

    pub(crate) fn write<T: Serialize>(&self, key: &str, record: &T) -> io::Result<()> {
        let path = self.path(key);
        if !self.volatile {
            return write(&path, record);
        }
        write_unsynced(&path, record)
    }

    /// Records a use of the image, by setting the modification time of the record `key` to the
    /// current time.
    pub(super) fn touch(&self, key: &str) {
        let touched =
            File::open(self.path(key)).and_then(|file| file.set_modified(SystemTime::now()));
        if let Err(error) = touched {
            // Only log the failure. At worst, the image is evicted too early.
            tracing::warn!(key, %error, "cannot record the use of an image");
        }
    }

    /// Removes a record if it exists.
    pub(super) fn remove(&self, key: &str) -> io::Result<()> {
        match fs::remove_file(self.path(key)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }
}
