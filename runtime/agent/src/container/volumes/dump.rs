//! The directory in a task's sandbox into which a backup's command writes its copy of a volume.

use super::backups::{Claim, free_bytes};
use crate::container::directory::{enter_same_mount, path_of};
use crate::container::disk::trash::delete_all;
use crate::container::sandbox::WorkDir;
use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

/// The directory's name. The agent's file API does not show what is in it.
pub const DUMP_DIRECTORY: &str = ".tepui-backup";

/// How long a backup waits for the directory. The previous backup counts as complete before its
/// files are deleted, so the next one can start during that.
const CLAIM_WAIT: Duration = Duration::from_secs(30);
const CLAIM_INTERVAL: Duration = Duration::from_millis(50);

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
    /// If another backup keeps using the directory, or an I/O operation fails.
    pub fn prepare(work_dir: &WorkDir, sandbox: &Path) -> io::Result<Dump> {
        let path = sandbox.join(DUMP_DIRECTORY);
        let dump = Dump {
            _claim: claim(&path, CLAIM_WAIT)?,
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

fn claim(path: &Path, wait: Duration) -> io::Result<Claim> {
    let start = Instant::now();
    loop {
        if let Some(taken) = Claim::take(path) {
            return Ok(taken);
        }
        if start.elapsed() >= wait {
            let why = "another backup of this volume is still running";
            return Err(io::Error::other(why));
        }
        thread::sleep(CLAIM_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_waits_until_the_previous_one_is_deleted() {
        let path = Path::new("/sandbox-of-two-backups");
        let previous = claim(path, Duration::ZERO).unwrap();
        let next = thread::spawn(move || claim(path, CLAIM_WAIT).is_ok());
        assert!(claim(path, CLAIM_INTERVAL).is_err());
        drop(previous);
        assert!(next.join().unwrap());
    }
}
