//! The files of a recording, and the limits on their size. Nothing is synced, to leave the disk's
//! capacity for syncs to the journal.

use crate::format;
use crate::pack::Key;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, IoSlice, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The recorder writes only while the file system has at least this much free space. With less than
/// half of this, the recorder also deletes its own segments.
const RESERVED_BYTES: u64 = 1 << 30;

/// The maximum number of segments. A node that restarts repeatedly creates many small ones.
const SEGMENTS_MAX: usize = 1000;

/// Even a node with little activity begins a new segment this often, so that investigating an
/// incident requires only a part of the node's history.
const SEGMENT_AGE: Duration = Duration::from_secs(3600);

const EXTENSION: &str = ".segment";

pub const TOO_SMALL: &str = "the state needs more than a third of --recording_size: increase it";
const NO_SPACE: &str = "the disk has less than 1 GiB left";

pub const fn state_bytes_max(size: u64) -> u64 {
    size / 3
}

/// The number, size and age of one segment file in a recording's directory.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Listed {
    pub number: u64,
    pub bytes: u64,
    /// How many seconds ago the segment's file was last written.
    pub age: u64,
}

impl Listed {
    #[must_use]
    pub fn path(directory: &Path, number: u64) -> PathBuf {
        directory.join(format!("{number:014}{EXTENSION}"))
    }
}

/// The segments in a directory, the oldest first.
///
/// # Errors
/// If the directory cannot be read.
pub fn list(directory: &Path) -> io::Result<Vec<Listed>> {
    let listed = |entry: fs::DirEntry| {
        let name = entry.file_name();
        let about = entry.metadata().ok()?;
        Some(Listed {
            number: name.to_str()?.strip_suffix(EXTENSION)?.parse().ok()?,
            bytes: about.len(),
            age: about
                .modified()
                .ok()?
                .elapsed()
                .map_or(0, |age| age.as_secs()),
        })
    };
    let mut all: Vec<Listed> = fs::read_dir(directory)?
        .flatten()
        .filter_map(listed)
        .collect();
    all.sort_by_key(|segment| segment.number);
    Ok(all)
}

fn create(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o600).open(path)
}

/// Returns the key for the recording's placeholders, which is stored in `directory`. If there is
/// none, generates one and tries to store it, creating the directory if needed.
pub fn key(directory: &Path) -> io::Result<Key> {
    let path = directory.join("placeholders.key");
    let stored = fs::read(&path).ok().and_then(|bytes| bytes.try_into().ok());
    let mut bytes = stored.unwrap_or([0; 16]);
    // Treat a key of all zeros as missing, because a crash may have left zeros in the file.
    if bytes == [0; 16] {
        File::open("/dev/urandom")?.read_exact(&mut bytes)?;
        // Ignore errors. If the disk is full, the key is not stored and is valid only for this
        // process. Recording starts once there is space.
        let _ = make(directory);
        let _ = fs::remove_file(&path);
        let _ = create(&path).and_then(|mut file| file.write_all(&bytes));
    }
    let key = u128::from_le_bytes(bytes);
    Ok(Key([key as u64, (key >> 64) as u64]))
}

/// Locks the recording directory, because two processes that recorded into it would delete each
/// other's segments.
pub fn lock(directory: &Path) -> io::Result<Option<File>> {
    // Continue without a lock if the directory cannot be created or opened. The first write will
    // report that error.
    let Ok(file) = make(directory).and_then(|()| File::open(directory)) else {
        return Ok(None);
    };
    match file.try_lock() {
        Err(fs::TryLockError::WouldBlock) => Err(io::Error::other(format!(
            "another process records in {}: give each its own --recording_dir",
            directory.display()
        ))),
        // Ignore other locking errors and continue without a lock, because some file systems do not
        // support locks.
        _ => Ok(Some(file)),
    }
}

/// Creates the directory. A missing parent is an error, so that a deleted work directory is not
/// recreated.
fn make(directory: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(directory) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        made => made,
    }
}

/// Writes all parts, usually with one system call.
fn write_all(file: &mut File, parts: &[&[u8]]) -> io::Result<()> {
    let mut slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
    let mut left = slices.as_mut_slice();
    while !left.is_empty() {
        match file.write_vectored(left) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(count) => IoSlice::advance_slices(&mut left, count),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// The segment that is being written.
#[derive(Debug)]
struct Open {
    file: File,
    began: Instant,
    /// The size of the snapshot of the node's state at the start of the segment. `None` until that
    /// snapshot is completely written.
    state_bytes: Option<u64>,
}

#[derive(Debug)]
pub struct Directory {
    path: PathBuf,
    size: u64,
    pub(crate) reserved: u64,
    segments: VecDeque<Listed>,
    open: Option<Open>,
    /// Why recording is currently interrupted. It is kept so that each reason is logged only once.
    gap_reason: String,
}

impl Directory {
    pub fn new(path: PathBuf, size: u64) -> Directory {
        Directory {
            segments: list(&path).unwrap_or_default().into(),
            path,
            size,
            reserved: RESERVED_BYTES,
            open: None,
            gap_reason: String::new(),
        }
    }

    pub fn is_open(&self) -> bool {
        self.open.is_some()
    }

    fn segment_bytes(&self) -> u64 {
        self.segments.back().map_or(0, |segment| segment.bytes)
    }

    /// Whether to start a new segment. Each segment begins with a copy of the node's state, which
    /// is costly. So a segment must first hold steps of four times the state's size, or of a third
    /// of the recording's size limit if that is less. `state_now` is a lower bound for the size of
    /// the current state, which may have grown since the segment began.
    pub fn is_segment_full(&self, state_now: u64) -> bool {
        self.open.as_ref().is_some_and(|open| {
            let state = open.state_bytes.unwrap_or(0);
            let steps = self.segment_bytes() - state;
            let is_due = steps >= self.size / 8 || open.began.elapsed() >= SEGMENT_AGE;
            is_due && steps >= (4 * state.max(state_now)).min(self.size / 3)
        })
    }

    /// Whether the disk has more than [`RESERVED_BYTES`] free. If it has far less, one segment is
    /// deleted.
    pub fn has_space(&mut self) -> bool {
        let Ok(disk) = rustix::fs::statvfs(&self.path) else {
            // Assume that there is space. If the directory is unusable, the next write reports it.
            return true;
        };
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        if free < self.reserved / 2 {
            self.delete_oldest();
        }
        free >= self.reserved
    }

    /// Deletes the oldest closed segment. Returns false if no segment is closed.
    fn delete_oldest(&mut self) -> bool {
        let has_closed = if self.is_open() {
            self.segments.len() > 1
        } else {
            !self.segments.is_empty()
        };
        if has_closed && let Some(oldest) = self.segments.pop_front() {
            // Ignore errors, because an operator may have deleted the segment's file already.
            let _ = fs::remove_file(Listed::path(&self.path, oldest.number));
        }
        has_closed
    }

    /// Ends the open segment, and begins the next one.
    pub fn begin(&mut self, at: i64, header: &[u8]) {
        self.end(format::CONTINUED);
        // Number the new segment by the current time, but always above the previous segment, in
        // case the clock was set back.
        let after = self.segments.back().map_or(0, |last| last.number + 1);
        let number = after.max(at as u64);
        match make(&self.path).and_then(|()| create(&Listed::path(&self.path, number))) {
            Ok(file) => {
                let bytes = 0;
                let age = 0;
                self.segments.push_back(Listed { number, bytes, age });
                self.open = Some(Open {
                    file,
                    began: Instant::now(),
                    state_bytes: None,
                });
                self.write(format::HEADER, header);
            }
            Err(error) => self.give_up(&format!("{}: {error}", self.path.display())),
        }
    }

    pub fn end_state(&mut self, is_whole: bool) {
        if is_whole {
            self.write(format::STATE, &[]);
        }
        let bytes = self.segment_bytes();
        match &mut self.open {
            Some(open) if is_whole => {
                open.state_bytes = Some(bytes);
                if !std::mem::take(&mut self.gap_reason).is_empty() {
                    tracing::info!("the flight recorder continues");
                }
            }
            Some(_) => self.give_up("the state could not be recorded"),
            None => {}
        }
    }

    /// Appends a frame to the open segment. Returns `None` if no segment is open, or if the write
    /// failed. A failed write ends the segment.
    pub fn write(&mut self, kind: u8, payload: &[u8]) -> Option<()> {
        self.write_parts(
            &[&format::head(kind, payload), payload],
            kind == format::STATE,
        )
    }

    /// As [`Directory::write`], for a frame of steps and the frame that describes them.
    pub fn write_steps(&mut self, steps: &[u8], stretch: &[u8]) -> Option<()> {
        let head = format::head(format::STEPS, steps);
        let stretch = format::frame(format::STRETCH, stretch);
        self.write_parts(&[&head, steps, &stretch], false)
    }

    fn write_parts(&mut self, parts: &[&[u8]], is_state: bool) -> Option<()> {
        self.open.as_ref()?;
        let written = self.append(parts, is_state);
        written.map_err(|why| self.give_up(&why)).ok()
    }

    fn append(&mut self, parts: &[&[u8]], is_state: bool) -> Result<(), String> {
        let bytes: u64 = parts.iter().map(|part| part.len() as u64).sum();
        if is_state && self.segment_bytes() + bytes > state_bytes_max(self.size) {
            return Err(TOO_SMALL.to_owned());
        }
        if !self.has_space() {
            return Err(NO_SPACE.to_owned());
        }
        let total = |all: &VecDeque<Listed>| all.iter().map(|one| one.bytes).sum::<u64>();
        while total(&self.segments) + bytes > self.size || self.segments.len() > SEGMENTS_MAX {
            if !self.delete_oldest() {
                return Err(String::from(
                    "the inputs came too fast for --recording_size",
                ));
            }
        }
        if let (Some(open), Some(segment)) = (&mut self.open, self.segments.back_mut()) {
            if let Err(error) = write_all(&mut open.file, parts) {
                // Remove the partly written frame, so that the `END` frame with the reason follows
                // a complete frame.
                let _ = open.file.set_len(segment.bytes);
                let _ = io::Seek::seek(&mut open.file, io::SeekFrom::End(0));
                return Err(format!("cannot write: {error}"));
            }
            segment.bytes += bytes;
        }
        Ok(())
    }

    /// Closes the open segment with the reason `why`. The recording has a gap until the next
    /// segment begins.
    pub fn give_up(&mut self, why: &str) {
        if self.gap_reason != why {
            tracing::warn!("the flight recorder pauses: {why}");
            why.clone_into(&mut self.gap_reason);
        }
        self.end(why);
    }

    pub fn end(&mut self, why: &str) {
        let Some(mut open) = self.open.take() else {
            return;
        };
        let frame = format::frame(format::END, why.as_bytes());
        // Errors are ignored: a segment is readable without its `END` frame.
        if open.state_bytes.is_some()
            && let Some(segment) = self.segments.back_mut()
        {
            segment.bytes += frame.len() as u64;
            let _ = open.file.write_all(&frame);
        } else if let Some(useless) = self.segments.pop_back() {
            let _ = fs::remove_file(Listed::path(&self.path, useless.number));
        }
    }
}
