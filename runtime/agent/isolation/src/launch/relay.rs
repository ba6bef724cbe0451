//! Copies a container's output from pipes to its files.
//!
//! A program that opens `/dev/stdout` reopens whatever its output is. That would truncate a file or
//! overwrite it from the start, but is harmless with a pipe. The supervisor does the copying, so
//! that the output does not depend on the agent.

use super::Explain;
use crate::spec::Registration;
use rustix::buffer::spare_capacity;
use rustix::fs::{FileType, Mode, OFlags, fchmod, fcntl_setfl, fstat};
use rustix::io::{Errno, ioctl_fionread, read};
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::stdio::{dup2_stderr, dup2_stdout, stderr, stdout};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// The maximum number of bytes of a container's output that are copied at once. It equals the
/// default capacity of a pipe.
const CHUNK_BYTES: usize = 64 << 10;

/// How long a program runs without output before it is registered anyway. It may write to the files
/// directly, as in `program > stdout`.
const REGISTRATION_DELAY: Duration = Duration::from_millis(100);

/// Copies a program's output streams in its supervisor. The default value has no streams to copy.
#[derive(Default)]
pub(super) struct Relay {
    streams: Vec<Stream>,
    /// The copy buffer. It is never initialized, so that only the pages that have held output use
    /// memory.
    buffer: Vec<u8>,
    pending: Option<Pending>,
}

/// A [`Registration`] that has not been written yet.
struct Pending {
    registration: &'static Registration,
    since: Instant,
    /// The output files, including those whose pipes the program has closed.
    files: Vec<Rc<File>>,
}

struct Stream {
    /// The reading end, which does not block.
    pipe: OwnedFd,
    file: Rc<File>,
}

impl Relay {
    /// Replaces this process's output and stderr by pipes, if they are regular files.
    pub(super) fn start(registration: Option<&'static Registration>) -> Result<Relay, String> {
        let what = "create a pipe for the output";
        let output = Stream::replace(stdout(), dup2_stdout).cannot(what)?;
        let errors = Stream::replace(stderr(), dup2_stderr).cannot(what)?;
        let streams: Vec<Stream> = output.into_iter().chain(errors).collect();
        let files = streams.iter().map(|stream| Rc::clone(&stream.file));
        let pending = registration.map(|registration| Pending {
            registration,
            since: Instant::now(),
            files: files.collect(),
        });
        Ok(Relay {
            streams,
            buffer: Vec::new(),
            pending,
        })
    }

    /// Writes the registration, unless that was done.
    pub(super) fn register(&mut self) {
        if let Some(pending) = self.pending.take() {
            // On a full disk, the program runs without it.
            let _ = pending.registration.write();
        }
    }

    /// Writes the registration if it is due. Otherwise returns how soon to call this again.
    pub(super) fn register_when_due(&mut self) -> Option<Duration> {
        let left = REGISTRATION_DELAY.checked_sub(self.pending.as_ref()?.since.elapsed());
        if left.is_none() {
            self.register();
        }
        left
    }

    /// The pipes that may still receive output.
    pub(super) fn pipes(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.streams.iter().map(|stream| stream.pipe.as_fd())
    }

    /// Copies at most one chunk of each stream, so that a fast writer delays no signal.
    pub(super) fn copy(&mut self) {
        let has_bytes = |pipe| ioctl_fionread(pipe) != Ok(0);
        if self.pending.is_some() && self.pipes().any(has_bytes) {
            self.register();
        }
        let buffer = &mut self.buffer;
        self.streams.retain(|stream| stream.copy(buffer).is_some());
    }

    /// Copies what is in the pipes now. Does not wait for end of file, because a process outside
    /// the container may still hold a pipe open.
    pub(super) fn finish(&mut self) {
        for stream in self.streams.drain(..) {
            let mut left = ioctl_fionread(&stream.pipe).unwrap_or(0);
            while left > 0
                && let Some(bytes @ 1..) = stream.copy(&mut self.buffer)
            {
                left = left.saturating_sub(bytes as u64);
            }
        }
        let is_empty = |file: &Rc<File>| fstat(&**file).is_ok_and(|found| found.st_size == 0);
        if let Some(pending) = &self.pending
            && !pending.files.iter().all(is_empty)
        {
            self.register();
        }
    }
}

impl Stream {
    /// Replaces the output file `current` with a pipe. `install` must put the pipe's write end in
    /// place of `current`.
    fn replace(
        current: BorrowedFd<'_>,
        install: impl FnOnce(OwnedFd) -> Result<(), Errno>,
    ) -> io::Result<Option<Stream>> {
        if FileType::from_raw_mode(fstat(current)?.st_mode) != FileType::RegularFile {
            return Ok(None);
        }
        let file = Rc::new(File::from(current.try_clone_to_owned()?));
        let (pipe, writing) = pipe_with(PipeFlags::CLOEXEC)?;
        fcntl_setfl(&pipe, OFlags::NONBLOCK)?;
        // Let every user open the pipe, because a program may change its user before it opens
        // /dev/stdout. This is safe: a pipe can be reached only through /proc, where the kernel
        // denies other users access to a process's descriptors.
        fchmod(&pipe, Mode::from_raw_mode(0o666))?;
        install(writing)?;
        Ok(Some(Stream { pipe, file }))
    }

    /// Copies one chunk. Returns its length, or `None` if all writers have closed the pipe.
    fn copy(&self, buffer: &mut Vec<u8>) -> Option<usize> {
        buffer.clear();
        buffer.reserve(CHUNK_BYTES);
        match read(&self.pipe, spare_capacity(buffer)) {
            Err(Errno::AGAIN | Errno::INTR) => Some(0),
            Ok(0) | Err(_) => None,
            Ok(bytes) => {
                // On a full disk, drop the output. Waiting for space would block the program.
                let _ = (&*self.file).write_all(buffer);
                Some(bytes)
            }
        }
    }
}
