//! The disk: an append-only journal with group commit, and files replaced as a whole.
//!
//! # Why our own file
//!
//! Durable appends per second, of 200 bytes each, measured on one disk with 1 and with 64 writers:
//! a preallocated file of our own 11,392 and 122,364; raft-engine 10,973 and 110,866; fjall with a
//! committer thread 10,548 and 96,083; okaywal 12,115 and 63,512; redb with a committer 5,906 and
//! 37,327. None of the libraries is faster with many writers, and none reports what the log needs
//! after a crash: whether unreadable bytes had been acknowledged. A torn tail was never
//! acknowledged, and is cut off. Damage before the tail was acknowledged, so it must be repaired
//! from peers, or the node stops (Alagappan et al., "Protocol-Aware Recovery for Consensus-Based
//! Storage", FAST 2018).
//!
//! # What never happens here
//!
//! A failed write or fsync is never tried again: the kernel may have marked the pages clean, so
//! that a second fsync succeeds although the bytes are gone (Rebello et al., "Can Applications
//! Recover from fsync Failures?", ATC 2020). The node ends and reads what the disk has.

mod files;
pub mod mark;
pub mod peek;
pub mod replaced;
mod saved_masters;
pub mod version_1;
pub mod wal;

use std::fs::File;
use std::io;
use std::path::Path;
use thiserror::Error;

pub use mark::Marks;
pub use replaced::ReplacedFile;
pub use saved_masters::SavedMasters;
pub use wal::{Wal, WalContents};

/// A disk failure, which stops the node.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{what} {path}: {why}{remedy}")]
pub struct DiskError {
    what: &'static str,
    path: String,
    why: String,
    remedy: &'static str,
}

impl DiskError {
    fn new(what: &'static str, path: &Path, error: &io::Error) -> DiskError {
        let remedy = match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                "; nothing acknowledged is lost: free some space, then start it again"
            }
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
                "; choose another directory with --work_dir or let this user write there"
            }
            _ => "; nothing acknowledged is lost: check the disk, then start it again",
        };
        DiskError {
            what,
            path: path.display().to_string(),
            why: error.to_string(),
            remedy,
        }
    }
}

/// Adds to an I/O error what was attempted, and with which file.
fn tried<'a>(what: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> DiskError + 'a {
    move |error| DiskError::new(what, path, &error)
}

/// Makes the creation and removal of names in `directory` durable.
fn sync_directory(directory: &Path) -> Result<(), DiskError> {
    // An empty path, which is the parent of a bare file name, means the current directory.
    let directory = match directory.as_os_str().is_empty() {
        true => Path::new("."),
        false => directory,
    };
    File::open(directory)
        .and_then(|file| file.sync_all())
        .map_err(tried("cannot sync the directory", directory))
}
