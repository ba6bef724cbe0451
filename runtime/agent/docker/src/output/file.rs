//! One file of the sandbox that receives output. The task can replace it by anything at any time.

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

/// How far the time of a file's last line in the log may be from its last write, in milliseconds.
/// On a busy host, the engine logs a burst of lines seconds after it has sent them.
const SKEW_MS: i64 = 20_000;

/// An open file, and how much of the output is in it.
#[derive(Debug)]
pub(super) struct OutputFile {
    name: &'static str,
    /// `None` if the task deleted or replaced the file, or the disk failed. The output is then
    /// lost, but the container keeps running.
    file: Option<File>,
    pub(super) position: Position,
    /// Set while a restarted agent skips entries of the log.
    anchor: Option<Anchor>,
}

impl OutputFile {
    /// Opens or creates the file. `mark` is the length of the part that the engine's log will not
    /// repeat, or `None` for the whole file. `broke_off` is when the engine stopped, if it did, in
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

    /// Writes output, unless the file has it already.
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
        // A file that the task has deleted would fill the disk, unseen by the task's quota.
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

/// The length of a file that is not rotated, and at most `length` bytes of its end.
fn end_of(mut file: &File, length: u64) -> io::Result<(u64, Vec<u8>)> {
    let size = file.metadata()?.len();
    file.seek(SeekFrom::Start(size.saturating_sub(length)))?;
    let mut end = Vec::new();
    file.take(length).read_to_end(&mut end)?;
    Ok((size, end))
}

/// Determines the state of a file that the agent resumes. `size` and `end` come from
/// [`EndOfOutput`].
fn find(file: &File, size: u64, end: &[u8], broke_off: Option<i64>) -> io::Result<FileState> {
    let written = i64::try_from(size).map_err(io::Error::other)?;
    if let Some(time) = broke_off {
        // The log of a new engine lacks the start of a line that the old one has sent.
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
        // Something else is in its place.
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
        // Identical lines can only be counted, which requires the whole log.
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
