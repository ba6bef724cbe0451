//! Reads output by its offset, while it may be rotated.
//!
//! There is no lock, since a task could hold it. A reader compares the index before and after it
//! has read the current file, and repeats the read if they differ. Old files never change.

use super::index::{Index, Stream, old_name};
use super::times::ERROR_MAX;
use rustix::fs::OFlags;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::time::Duration;

/// How many times a read is retried while a rotation is in progress. A rotation takes much longer
/// than a read.
const TRIES_MAX: usize = 1_000;

/// How often, and for how long each time, a reader waits for the time of the newest output.
const MARK_WAITS: usize = 50;
const MARK_WAIT: Duration = Duration::from_millis(10);

/// A snapshot of the output of one stream that has not been deleted by rotation yet.
#[derive(Debug)]
pub struct Kept {
    directory: OwnedFd,
    name: String,
    current: File,
    index: Index,
    /// The open rotated files, each with the range of offsets that it holds, oldest first. They
    /// stay readable even if a later rotation deletes them.
    old: Vec<(Range<u64>, File)>,
    size: u64,
}

/// A contiguous range of bytes from a task's output stream.
#[derive(Debug, PartialEq, Eq)]
pub struct Piece {
    /// The offset of `bytes`. It is larger than the requested offset if the output there has been
    /// deleted.
    pub offset: u64,
    /// The output. It is shorter than requested only at the end of the stream.
    pub bytes: Vec<u8>,
}

impl Kept {
    /// Opens the output file `name`, such as `stdout`, in the sandbox `directory` for reading.
    ///
    /// # Errors
    /// If `name` is not a regular file.
    pub fn open(directory: OwnedFd, name: &str) -> io::Result<Kept> {
        let stream = Stream {
            directory: &directory,
            name,
        };
        let mut kept = Kept {
            current: stream.open(name, OFlags::RDONLY)?,
            directory,
            name: name.to_owned(),
            index: Index::default(),
            old: Vec::new(),
            size: 0,
        };
        kept.refresh()?;
        Ok(kept)
    }

    /// The offset in the output stream of the oldest byte that output rotation has not deleted yet.
    #[must_use]
    pub fn first(&self) -> u64 {
        let oldest = self.old.first();
        oldest.map_or(self.index.moved, |(offsets, _)| offsets.start)
    }

    /// The total number of bytes written to this output since the container started, including
    /// bytes that are no longer stored.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Reads at most `length` bytes from `offset` on, or from the oldest byte that is kept.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn read(&mut self, offset: u64, length: u64) -> io::Result<Piece> {
        for _ in 0..TRIES_MAX {
            let offset = offset.max(self.first());
            let end = offset.saturating_add(length).min(self.size).max(offset);
            let mut bytes = Vec::new();
            for (offsets, file) in &self.old {
                append(&mut bytes, file, offsets, 0, &(offset..end))?;
            }
            if end <= self.index.moved || offset == end {
                return Ok(Piece { offset, bytes });
            }
            let offsets = self.index.moved..self.size;
            let position = self.index.stale;
            match append(
                &mut bytes,
                &self.current,
                &offsets,
                position,
                &(offset..end),
            ) {
                Ok(()) if self.is_current()? => return Ok(Piece { offset, bytes }),
                Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error),
                _ => self.refresh()?,
            }
        }
        Err(too_fast())
    }

    /// The time at which each line of `piece` began, in milliseconds since 1970. A partial line at
    /// either end counts as a line. Blocks briefly if the last line was written just now.
    #[must_use]
    pub fn times(&self, piece: &Piece) -> Vec<Option<u64>> {
        let mut starts = Vec::new();
        let mut offset = piece.offset;
        for line in piece.bytes.split_inclusive(|byte| *byte == b'\n') {
            starts.push(offset);
            offset += line.len() as u64;
        }
        if let Some(last) = starts.last() {
            for _ in 0..MARK_WAITS {
                if self.stream().is_marked(*last) || !self.is_fresh() {
                    break;
                }
                std::thread::sleep(MARK_WAIT);
            }
        }
        self.stream().times(&starts)
    }

    /// Whether the last write is so recent that the watchdog may still record its time.
    fn is_fresh(&self) -> bool {
        let written = self.current.metadata().and_then(|found| found.modified());
        written.is_ok_and(|written| written.elapsed().is_ok_and(|age| age < ERROR_MAX))
    }

    fn stream(&self) -> Stream<'_> {
        Stream {
            directory: &self.directory,
            name: &self.name,
        }
    }

    fn is_current(&self) -> io::Result<bool> {
        Ok(self.stream().index(&self.current)?.0 == self.index)
    }

    fn refresh(&mut self) -> io::Result<()> {
        for _ in 0..TRIES_MAX {
            let (index, length) = self.stream().index(&self.current)?;
            self.size = index.moved + (length - index.stale);
            self.old = open_old(self.stream(), &index);
            self.index = index;
            if self.is_current()? {
                return Ok(());
            }
        }
        Err(too_fast())
    }
}

fn too_fast() -> io::Error {
    io::Error::other("the output is rotated faster than it can be read: try again")
}

/// Opens the rotated files, and returns them oldest first. If the task has deleted or changed one,
/// that file and all older ones are omitted.
fn open_old(stream: Stream<'_>, index: &Index) -> Vec<(Range<u64>, File)> {
    let mut end = index.moved;
    let opened = index.old.iter().enumerate().map_while(|(place, old)| {
        // A rotation stores the index before it renames the files, so each file may still have its
        // old name. Try that name first: in this order, the file is found even if it is renamed
        // concurrently.
        let file = [place, place + 1].into_iter().find_map(|number| {
            let name = old_name(stream.name, number);
            let file = stream.open(&name, OFlags::RDONLY).ok()?;
            let found = file.metadata().ok()?;
            (found.ino() == old.inode && found.len() == old.bytes).then_some(file)
        })?;
        let offsets = end.checked_sub(old.bytes)?..end;
        end = offsets.start;
        Some((offsets, file))
    });
    let mut opened: Vec<_> = opened.collect();
    opened.reverse();
    opened
}

/// Reads from `file` the part of the container's output that lies in the range `wanted`, and
/// appends it to `bytes`. The file contains the output range `offsets`, starting at the file
/// position `position`.
fn append(
    bytes: &mut Vec<u8>,
    file: &File,
    offsets: &Range<u64>,
    position: u64,
    wanted: &Range<u64>,
) -> io::Result<()> {
    let start = wanted.start.max(offsets.start);
    let end = wanted.end.min(offsets.end);
    if start >= end {
        return Ok(());
    }
    let before = bytes.len();
    bytes.resize(before + (end - start) as usize, 0);
    file.read_exact_at(&mut bytes[before..], position + (start - offsets.start))
}

/// Returns the total length of the stream `name` in a sandbox, and up to `length` of its last
/// bytes.
pub(in crate::container) fn end_of(
    directory: &OwnedFd,
    name: &str,
    length: u64,
) -> io::Result<(u64, Vec<u8>)> {
    let mut kept = Kept::open(directory.try_clone()?, name)?;
    let size = kept.size;
    Ok((size, kept.read(size.saturating_sub(length), length)?.bytes))
}
