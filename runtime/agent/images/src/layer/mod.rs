//! Unpacks a layer for overlayfs.
//!
//! Layers are not trusted, but are unpacked as root. The kernel resolves all names inside the
//! layer's own directory, Landlock refuses writes outside it, and there are limits for bytes, files
//! and memory.

mod archive;
mod attributes;
mod compression;
mod sparse;
mod tree;
pub mod volume;
mod writer;

use crate::digest::{Digest, Hasher};
use crate::error::{Error, excerpt};
use crate::options::Limits;
use archive::Archive;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::sync_channel;
use std::thread;
use tepui_isolation::fence;
use writer::Writer;

/// The limit for the archive's size relative to [`Limits::layer_bytes`]. Headers and padding can be
/// larger than the files.
const ARCHIVE_OVERHEAD_MAX: u64 = 4;

/// An unpacked layer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Unpacked {
    /// The estimated number of bytes that the unpacked layer occupies on disk.
    pub(crate) bytes: u64,
    /// Whether the layer's root directory is marked as opaque, which means that the layer hides all
    /// lower layers. overlayfs ignores this mark on root directories, so the lower layers must be
    /// left out of the mount.
    pub(crate) opaque: bool,
    /// Directories without an entry in the archive, created for the files in them. Parents come
    /// first.
    pub(crate) implied_directories: Vec<String>,
}

/// Limits and hooks for unpacking.
pub(crate) struct Guard<'a> {
    pub(crate) limits: Limits,
    /// Set when the pull was cancelled.
    pub(crate) cancelled: &'a AtomicBool,
    /// Called with a number of bytes before they are written. Evicts other images if necessary.
    pub(crate) make_room: &'a dyn Fn(u64) -> Result<(), Error>,
}

/// Unpacks `blob` to the new directory `target`. Verifies that the uncompressed archive has the
/// digest `diff_id`.
pub(crate) fn unpack(
    blob: File,
    diff_id: &Digest,
    target: &Path,
    guard: &Guard<'_>,
) -> Result<Unpacked, Error> {
    fenced(target, guard, |guard| write(blob, diff_id, target, guard))
}

/// Creates `target`, and runs `work` on a new thread that can write only there. Landlock
/// restrictions are permanent, so the thread cannot come from a pool.
fn fenced<T: Send>(
    target: &Path,
    guard: &Guard<'_>,
    work: impl FnOnce(&Guard<'_>) -> Result<T, Error> + Send,
) -> Result<T, Error> {
    let directory = fs::create_dir(target)
        .and_then(|()| File::open(target))
        .map_err(Error::storage("create a layer"))?;
    let directory = directory.as_fd();
    let limits = guard.limits;
    let cancelled = guard.cancelled;
    let ((ask, asked), (answer, answered)) = (sync_channel(1), sync_channel(1));
    let run = move || {
        fence::write_only_in(directory).map_err(Error::storage("set up Landlock"))?;
        // Freeing space deletes other layers, which Landlock forbids this thread to do. So ask the
        // calling thread, which is not restricted, to do it.
        let make_room = &|bytes| {
            ask.send(bytes).map_err(Error::storage("make room"))?;
            answered.recv().map_err(Error::storage("make room"))?
        };
        work(&Guard {
            limits,
            cancelled,
            make_room,
        })
    };
    thread::scope(move |scope| {
        let thread = thread::Builder::new().spawn_scoped(scope, run);
        let thread = thread.map_err(Error::storage("start a thread"))?;
        for bytes in asked {
            // Sending fails only if the worker thread has exited. `join` then reports why.
            let _ = answer.send((guard.make_room)(bytes));
        }
        thread
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

fn write(
    blob: File,
    diff_id: &Digest,
    target: &Path,
    guard: &Guard<'_>,
) -> Result<Unpacked, Error> {
    let source = compression::decompress(blob).map_err(|error| explain(diff_id, "", &error))?;
    let source = Checked {
        source,
        hasher: Hasher::new(),
        left: guard
            .limits
            .layer_bytes
            .saturating_mul(ARCHIVE_OVERHEAD_MAX),
        cancelled: guard.cancelled,
    };
    let mut archive = Archive::new(source);
    let mut writer = Writer::create(target, guard).map_err(Error::storage("create a layer"))?;
    loop {
        let member = archive
            .next()
            .map_err(|error| explain(diff_id, "", &error))?;
        let Some(member) = member else {
            break;
        };
        let written = writer.write(&member, &mut archive);
        written.map_err(|error| {
            let name = excerpt(&String::from_utf8_lossy(&member.name));
            explain(diff_id, &format!("{name}: "), &error)
        })?;
    }
    let unpacked = writer.finish().map_err(Error::storage("finish a layer"))?;
    let source = archive
        .finish()
        .map_err(|error| explain(diff_id, "", &error))?;
    let digest = source.hasher.finish();
    if digest != *diff_id {
        let reason = format!("layer {diff_id} has the digest {digest} when unpacked");
        return Err(Error::Invalid(reason));
    }
    Ok(unpacked)
}

/// Converts an I/O error from unpacking a layer. Errors of the operating system become storage
/// errors, and all others mean that the layer is invalid.
fn explain(diff_id: &Digest, name: &str, error: &io::Error) -> Error {
    let what = format!("layer {diff_id}: {name}");
    if error.raw_os_error().is_some() || error.kind() == ErrorKind::StorageFull {
        return Error::Storage {
            action: "unpack".to_owned(),
            reason: format!("{what}{error}"),
        };
    }
    Error::Invalid(format!("{what}{error}"))
}

/// An error for invalid contents of a layer.
fn refused(reason: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, reason.into())
}

/// A reader that computes the digest of the layer data passing through it. Reading fails if the
/// data exceeds the size limit, or if the pull was cancelled.
struct Checked<'a> {
    source: Box<dyn Read>,
    hasher: Hasher,
    left: u64,
    cancelled: &'a AtomicBool,
}

impl Read for Checked<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.cancelled.load(Ordering::Relaxed) {
            return Err(io::Error::other("the pull was cancelled"));
        }
        let count = self.source.read(buffer)?;
        self.hasher.update(&buffer[..count]);
        self.left = self
            .left
            .checked_sub(count as u64)
            .ok_or_else(|| refused("it is larger than this agent allows"))?;
        Ok(count)
    }
}

#[cfg(test)]
mod tests;
