//! Writes a container's output to one file in the sandbox. The task can replace that file with
//! anything at any time.

use super::EndOfOutput;
use super::anchor::Anchor;
use super::position::{FileState, LINE_BYTES_MAX, Position};
use rustix::fs::{AtFlags, FileType, Gid, Mode, OFlags, Uid, fchown, fstat, openat, unlinkat};
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::fd::OwnedFd;

/// The maximum delay between the engine sending output and logging it, in milliseconds. A restart
/// of the engine takes longer than this.
const LOG_DELAY_MS: i64 = 100;

/// The maximum difference between a file's modification time and the log timestamp of its last
/// line, in milliseconds. On a busy host, the engine logs a burst of lines seconds after it has
/// sent them to the agent.
const SKEW_MS: i64 = 20_000;

/// An open output file, and the position up to which the container's output has been written to it.
#[derive(Debug)]
pub(super) struct OutputFile {
    name: &'static str,
    /// `None` if the task deleted or replaced the file, or the disk failed. The output is then
    /// lost, but the container keeps running.
    file: Option<File>,
    pub(super) position: Position,
    /// Set while a restarted agent skips the log entries that are already in the file.
    anchor: Option<Anchor>,
}

impl OutputFile {
    /// Opens or creates the output file. `mark` is the number of bytes at the start of the file
    /// that will not be read again from the engine's log; `None` means that none of the file's
    /// content will be. `broke_off` is when the engine stopped sending output, if it did, in
    /// milliseconds since 1970.
    pub(super) fn open(
        directory: &OwnedFd,
        rotated: Option<EndOfOutput>,
        name: &'static str,
        mark: Option<i64>,
        broke_off: Option<i64>,
    ) -> OutputFile {
        let opened = open(directory, name);
        if let Err(error) = &opened {
            tracing::warn!("the output '{name}' of a container is lost: {error}");
        }
        let file = opened.ok();
        let found = file.as_ref().and_then(|file| {
            let length = LINE_BYTES_MAX.unsigned_abs();
            let end =
                rotated.map_or_else(|| end_of(file, length), |end| end(directory, name, length));
            let (size, end) = end.ok()?;
            Some((find(file, size, &end, broke_off).ok()?, end))
        });
        let (found, end) = found.unwrap_or_default();
        let lines = &end[..end.len() - usize::try_from(found.tail).unwrap_or(0)];
        let is_repeated = broke_off.is_none() && mark.is_some_and(|mark| mark < found.written);
        let times = found.old_until - SKEW_MS..=found.old_until + SKEW_MS;
        OutputFile {
            name,
            file,
            position: Position::since(mark.unwrap_or(found.written), found),
            anchor: is_repeated.then(|| Anchor::new(lines, times)).flatten(),
        }
    }

    /// Appends the part of `output` that is not in the file yet.
    pub(super) fn write(&mut self, output: &[u8], time: Option<i64>) {
        let is_late = |time: &i64| {
            self.anchor
                .as_ref()
                .is_some_and(|end| end.may_follow(*time))
        };
        let trusted = time.filter(|time| !is_late(time));
        let new = self.position.unwritten(output, trusted);
        if new.is_empty() {
            let is_reached = |anchor: &mut Anchor| anchor.is_reached(output, time.unwrap_or(0));
            if self.anchor.take_if(is_reached).is_some() {
                self.position.skip_known();
            }
            return;
        }
        self.anchor = None;
        // Stop writing to a file that the task has deleted. It would fill the disk without counting
        // towards the task's quota.
        self.file
            .take_if(|file| fstat(&*file).is_ok_and(|state| state.st_nlink == 0));
        let written = self
            .file
            .as_mut()
            .map_or(Ok(()), |file| file.write_all(new));
        if let Err(error) = written {
            tracing::warn!(
                "some of the output '{}' of a container is lost: {error}",
                self.name
            );
        }
    }
}

/// Returns the size of a file that is not rotated, and up to `length` of its last bytes.
fn end_of(mut file: &File, length: u64) -> io::Result<(u64, Vec<u8>)> {
    let size = file.metadata()?.len();
    file.seek(SeekFrom::Start(size.saturating_sub(length)))?;
    let mut end = Vec::new();
    file.take(length).read_to_end(&mut end)?;
    Ok((size, end))
}

/// Determines how much of a container's output is already in `file`, so that the agent can resume
/// writing to it. `size` and `end` come from [`EndOfOutput`].
fn find(file: &File, size: u64, end: &[u8], broke_off: Option<i64>) -> io::Result<FileState> {
    let written = i64::try_from(size).map_err(io::Error::other)?;
    if let Some(time) = broke_off {
        // The engine was restarted. If the old engine sent the start of an incomplete line, the new
        // engine's log will not repeat it, so `tail` is 0.
        return Ok(FileState {
            written,
            tail: 0,
            old_until: time + LOG_DELAY_MS,
        });
    }
    let line = end.iter().rev().take_while(|byte| **byte != b'\n');
    Ok(FileState {
        written,
        tail: i64::try_from(line.count()).unwrap_or(0),
        old_until: fstat(file)?.st_mtime * 1_000 + 999 + LOG_DELAY_MS,
    })
}

/// Opens a plain file without following links, which could lead to any file of the host.
fn open(directory: &OwnedFd, name: &str) -> Result<File, Errno> {
    // Without NONBLOCK, a named pipe would block the agent.
    let flags = OFlags::RDWR
        | OFlags::APPEND
        | OFlags::CREATE
        | OFlags::NOFOLLOW
        | OFlags::NONBLOCK
        | OFlags::CLOEXEC;
    let mode = Mode::from_raw_mode(0o644);
    let is_plain = |file: &OwnedFd| {
        let state = fstat(file);
        state.is_ok_and(|state| {
            FileType::from_raw_mode(state.st_mode) == FileType::RegularFile && state.st_nlink == 1
        })
    };
    let file = match openat(directory, name, flags, mode) {
        Ok(file) if is_plain(&file) => file,
        // The task has replaced the file with something other than a regular file. Delete that, and
        // create a new file.
        _ => {
            unlinkat(directory, name, AtFlags::empty())?;
            openat(directory, name, flags | OFlags::EXCL, mode)?
        }
    };
    let around = fstat(directory)?;
    // Give the file to the sandbox's owner, which is the task's user.
    let _ = fchown(
        &file,
        Some(Uid::from_raw(around.st_uid)),
        Some(Gid::from_raw(around.st_gid)),
    );
    Ok(File::from(file))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_goes_on_exactly_although_the_log_has_lost_its_start() {
        let numbered = |number: usize| format!("{number}\n");
        let same = |_| String::from("the same\n");
        // Each case sets the text of the lines and the first line that the log still has. With
        // identical lines, the position in the log can only be found by counting, so that case
        // needs the whole log.
        let numbered: &dyn Fn(usize) -> String = &numbered;
        // In the last case, the engine needs a millisecond to log each line.
        for (line, first, pace) in [(numbered, 5_000, 0), (&same, 0, 0), (numbered, 0, 1)] {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("stdout");
            let all: String = (0..12_000).map(line).collect();
            std::fs::write(&path, &all[..50_002]).unwrap();
            let written = std::fs::metadata(&path).unwrap().modified().unwrap();
            let opened = File::open(directory.path()).unwrap().into();
            let mut output = OutputFile::open(&opened, None, "stdout", Some(0), None);
            for number in first..12_000 {
                let time = super::super::millis(written) + pace * i64::try_from(number).unwrap();
                output.write(line(number).as_bytes(), Some(time));
            }
            assert!(std::fs::read_to_string(path).unwrap() == all);
        }
    }

    #[test]
    fn a_deleted_file_does_not_grow() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("stdout");
        let opened = File::open(directory.path()).unwrap().into();
        let mut output = OutputFile::open(&opened, None, "stdout", None, None);
        output.write(b"kept\n", None);
        let reader = File::open(&path).unwrap();
        std::fs::remove_file(path).unwrap();
        output.write(b"lost\n", None);
        assert_eq!(io::read_to_string(reader).unwrap(), "kept\n");
    }
}
