//! Manages the image store's `staging` directory, in which layers are created and deleted.

use super::{Store, records};
use crate::digest::Digest;
use crate::error::Error;
use ring::rand::{SecureRandom, SystemRandom};
use rustix::fs::{FileType, Mode, XattrFlags, fsetxattr, mknodat, syncfs};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

const KEY_LENGTH: usize = 32;

/// A temporary directory. Dropping it deletes the directory unless it was moved, which may take
/// seconds.
#[derive(Debug)]
pub(crate) struct Staging {
    path: PathBuf,
    _store: Arc<Store>,
}

impl Staging {
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Flushes the directory to the disk, then renames it.
    pub(super) fn move_to(&self, target: &Path) -> io::Result<()> {
        // One `syncfs` for the whole file system is much faster than one `fsync` per file.
        syncfs(File::open(&self.path)?)?;
        fs::rename(&self.path, target)?;
        records::sync_parent(target)
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        remove(&self.path);
    }
}

impl Store {
    pub(crate) fn staging(self: &Arc<Store>) -> Result<Staging, Error> {
        let path = self.staging_path();
        fs::create_dir(&path).map_err(Error::storage("prepare a layer"))?;
        Ok(Staging {
            path,
            _store: Arc::clone(self),
        })
    }

    /// An unused path in `staging`.
    pub(crate) fn staging_path(&self) -> PathBuf {
        let number = self.staged.fetch_add(1, Ordering::Relaxed);
        self.directory.join("staging").join(number.to_string())
    }

    /// The path of the partial download of the blob `key`.
    pub(crate) fn download_path(&self, key: &Digest) -> PathBuf {
        let name = download_key(key).hex();
        self.directory.join("downloads").join(name)
    }
}

/// What to hold to protect the download of the blob `key`. To hold `key` itself keeps the blob.
pub(crate) fn download_key(key: &Digest) -> Digest {
    Digest::of(format!("download\n{key}").as_bytes())
}

/// Deletes a directory with everything in it.
pub(super) fn remove(path: &Path) {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(path = %path.display(), %error, "cannot delete a layer");
        }
        _ => {}
    }
}

/// Empties the `staging` directory, which contains the unfinished work of the previous agent
/// process.
pub(super) fn clear(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory.join("staging"))? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true => fs::remove_dir_all(entry.path())?,
            false => fs::remove_file(entry.path())?,
        }
    }
    Ok(())
}

/// Checks that the file system supports what overlayfs needs: whiteouts and `trusted` attributes.
pub(super) fn try_marks(directory: &Path) -> io::Result<()> {
    let path = directory.join("staging").join("try");
    fs::create_dir(&path)?;
    let file = File::open(&path)?;
    fsetxattr(&file, "trusted.overlay.opaque", b"y", XattrFlags::empty())?;
    mknodat(
        &file,
        "whiteout",
        FileType::CharacterDevice,
        Mode::empty(),
        0,
    )?;
    fs::remove_dir_all(&path)
}

/// The store's secret key. Created when the store is first opened.
pub(super) fn key(directory: &Path) -> io::Result<Vec<u8>> {
    let path = directory.join("key");
    if let Some(key) = records::read::<Vec<u8>>(&path).filter(|key| key.len() == KEY_LENGTH) {
        return Ok(key);
    }
    let mut key = vec![0; KEY_LENGTH];
    let filled = SystemRandom::new().fill(&mut key);
    filled.map_err(|_| io::Error::other("the system gives no random numbers"))?;
    records::write(&path, &key)?;
    Ok(key)
}
