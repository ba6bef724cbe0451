//! The directory in a task's sandbox into which a backup's command writes its copy of a volume.

use super::backups::{Claim, free_bytes};
use crate::container::directory::{enter_same_mount, path_of};
use crate::container::disk::trash::delete_all;
use crate::container::sandbox::WorkDir;
use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

/// The directory's name. The agent's file API does not show what is in it.
pub const DUMP_DIRECTORY: &str = ".tepui-backup";

/// The exclusive use of a sandbox's [`DUMP_DIRECTORY`]. Dropping it deletes the directory. That and
/// all functions block.
#[derive(Debug)]
pub struct Dump {
    work_dir: WorkDir,
    path: PathBuf,
    sandbox: OwnedFd,
    opened: Option<OwnedFd>,
    _claim: Claim,
}

impl Dump {
    /// Deletes what an earlier command has left. The command creates the directory, so that its
    /// user owns it.
    ///
    /// # Errors
    /// If another backup uses the directory, or an I/O operation fails.
    pub fn prepare(work_dir: &WorkDir, sandbox: &Path) -> io::Result<Dump> {
        let path = sandbox.join(DUMP_DIRECTORY);
        let busy = || io::Error::other("another backup of this volume is still running");
        let dump = Dump {
            _claim: Claim::take(&path).ok_or_else(busy)?,
            work_dir: work_dir.clone(),
            sandbox: work_dir.enter(sandbox)?,
            opened: None,
            path,
        };
        dump.delete()?;
        Ok(dump)
    }

    /// Fails if the disk has only the space left that tasks need.
    ///
    /// # Errors
    /// Also if the disk cannot be queried.
    pub fn check_space(work_dir: &WorkDir) -> io::Result<()> {
        match free_bytes(work_dir.root())? {
            0 => Err(io::Error::other("the disk has no space for its files")),
            _ => Ok(()),
        }
    }

    /// Opens what the command has written, and returns a path that stays valid while `self` exists.
    ///
    /// # Errors
    /// If the directory is missing, empty, or leads out of the sandbox.
    pub fn open(&mut self) -> io::Result<PathBuf> {
        let opened = enter_same_mount(&self.sandbox, DUMP_DIRECTORY)?;
        let path = path_of(self.opened.insert(opened));
        if fs::read_dir(&path)?.next().is_none() {
            let why = "the command wrote nothing into $TEPUI_BACKUP_DIR";
            return Err(io::Error::other(why));
        }
        Ok(path)
    }

    /// Fails if the sandbox is being deleted, in which case an archive of it may lack files.
    ///
    /// # Errors
    /// See above.
    pub fn check_present(&self) -> io::Result<()> {
        self.work_dir.enter(&self.path).map(drop)
    }

    fn delete(&self) -> io::Result<()> {
        match delete_all(&self.sandbox, DUMP_DIRECTORY.as_ref()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }
}

impl Drop for Dump {
    fn drop(&mut self) {
        if let Err(error) = self.delete() {
            tracing::warn!("cannot delete {}: {error}", self.path.display());
        }
    }
}
