//! One file of the sandbox that receives output. The task can replace it by anything at any time.

use super::position::{Found, LINE_BYTES_MAX, Position};
use rustix::fs::{
    AtFlags, FileType, Gid, Mode, OFlags, Uid, fchown, fstat, ftruncate, openat, renameat, unlinkat,
};
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::fd::OwnedFd;

/// How long the engine may take to log what it has sent already, in milliseconds. It needs longer
/// to start again.
const LOG_DELAY_MS: i64 = 100;

/// An open file, and how much of the output is in it.
#[derive(Debug)]
pub(super) struct OutputFile {
    name: &'static str,
    /// `None` if the task deleted or replaced it, or the disk failed. The output is then
    /// lost, but the container goes on.
    file: Option<File>,
    pub(super) position: Position,
}

impl OutputFile {
    /// Opens or creates the file. `mark` is how much of it the engine's log does not repeat; `None`
    /// for all. `broke_off` is when the engine ended, in milliseconds since 1970, if it did.
    pub(super) fn open(
        folder: &OwnedFd,
        name: &'static str,
        mark: Option<i64>,
        broke_off: Option<i64>,
    ) -> OutputFile {
        let opened = open(folder, name);
        if let Err(error) = &opened {
            tracing::warn!("the output '{name}' of a container is lost: {error}");
        }
        let file = opened.ok();
        let found = file.as_ref().and_then(|file| find(file, broke_off).ok());
        let found = found.unwrap_or_default();
        OutputFile {
            name,
            file,
            position: Position::since(mark.unwrap_or(found.written), found),
        }
    }

    /// Writes output, unless the file has it already.
    pub(super) fn write(&mut self, output: &[u8], time: Option<i64>) {
        let new = self.position.unwritten(output, time);
        if new.is_empty() {
            return;
        }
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

    /// Moves a file that has reached its limit out of the way. Only one old file is kept.
    pub(super) fn rotate(&mut self, folder: &OwnedFd) {
        let old = format!("{}.1", self.name);
        let moved = renameat(folder, self.name, folder, old.as_str());
        let replaced = moved.and_then(|()| open(folder, self.name));
        match (replaced, &self.file) {
            (Ok(file), _) => self.file = Some(file),
            // The task blocks the old name. The file must not grow in any case.
            (Err(_), Some(file)) => {
                let _ = ftruncate(file, 0);
            }
            (Err(_), None) => {}
        }
        self.position.shift();
    }
}

/// What is known of a file that the agent continues.
fn find(file: &File, broke_off: Option<i64>) -> io::Result<Found> {
    let state = fstat(file)?;
    if let Some(time) = broke_off {
        // The log of a new engine lacks the start of a line that the old one has sent.
        return Ok(Found {
            written: state.st_size,
            tail: 0,
            old_until: time + LOG_DELAY_MS,
        });
    }
    let start = (state.st_size - LINE_BYTES_MAX).max(0);
    let mut end = Vec::new();
    let mut reader = file;
    reader.seek(SeekFrom::Start(u64::try_from(start).unwrap_or(0)))?;
    let mut reader = reader.take(LINE_BYTES_MAX.unsigned_abs());
    reader.read_to_end(&mut end)?;
    let line = end.iter().rev().take_while(|byte| **byte != b'\n');
    Ok(Found {
        written: state.st_size,
        tail: i64::try_from(line.count()).unwrap_or(0),
        old_until: state.st_mtime * 1_000 + 999 + LOG_DELAY_MS,
    })
}

/// Opens a plain file without following links, which could lead to any file of the host.
fn open(folder: &OwnedFd, name: &str) -> Result<File, Errno> {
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
    let file = match openat(folder, name, flags, mode) {
        Ok(file) if is_plain(&file) => file,
        // Something else is in its place.
        _ => {
            unlinkat(folder, name, AtFlags::empty())?;
            openat(folder, name, flags | OFlags::EXCL, mode)?
        }
    };
    let around = fstat(folder)?;
    // The task's user owns the sandbox.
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
    fn a_deleted_file_does_not_grow() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("stdout");
        let opened = File::open(folder.path()).unwrap().into();
        let mut output = OutputFile::open(&opened, "stdout", None, None);
        output.write(b"kept\n", None);
        let reader = File::open(&path).unwrap();
        std::fs::remove_file(path).unwrap();
        output.write(b"lost\n", None);
        assert_eq!(io::read_to_string(reader).unwrap(), "kept\n");
    }
}
