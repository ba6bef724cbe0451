//! Keeps two agents in one network namespace from undoing each other's changes.

use crate::{Problem, file_problem};
use rustix::process::geteuid;
use std::fs::{self, File, TryLockError};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

const NAMESPACE: &str = "/proc/thread-self/ns/net";

/// The exclusive right to configure the cluster network in this network namespace.
#[derive(Debug)]
pub struct Lock {
    path: PathBuf,
    file: File,
}

impl Lock {
    pub fn acquire() -> Result<Lock, Problem> {
        if !geteuid().is_root() {
            return Err(Problem::NotRoot);
        }
        let namespace =
            fs::metadata(NAMESPACE).map_err(|error| file_problem(Path::new(NAMESPACE), &error))?;
        let path = PathBuf::from(format!("/run/tepui-net-{}.lock", namespace.ino()));
        let opened = File::options()
            .create(true)
            .append(true)
            .mode(0o600)
            .open(&path);
        let file = opened.map_err(|error| file_problem(&path, &error))?;
        match file.try_lock() {
            Ok(()) => Ok(Lock { path, file }),
            Err(TryLockError::WouldBlock) => Err(Problem::OtherAgent),
            Err(TryLockError::Error(error)) => Err(file_problem(&path, &error)),
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Ignore errors: the next agent reuses the file, and closing it releases the lock.
        let _ = fs::remove_file(&self.path);
        // A child that is being started holds a copy of the descriptor for a moment.
        let _ = self.file.unlock();
    }
}
