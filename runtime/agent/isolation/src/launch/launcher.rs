//! The launcher: a small process next to the agent that forks its supervisors.
//!
//! It never receives a spec, so a supervisor inherits nothing from other containers. Supervisors
//! are children of the agent, so the launcher can exit at any time.

use super::Error;
use super::builder::{Helper, Waiting};
use super::stage::{Parent, end, fork, receive, send};
use super::{Explain, NOT_STARTED, supervisor};
use crate::spec::Process;
use nix::libc;
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair};
use rustix::process::{VirtualMemoryMapAddress, fchdir, set_virtual_memory_map_address};
use rustix::stdio::{dup2_stderr, dup2_stdin, dup2_stdout, stdin};
use rustix::thread::set_name;
use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};
use std::ptr::NonNull;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

/// The launcher's only environment variable. Each forked supervisor overwrites its memory with the
/// supervisor's label.
const VARIABLE: &str = "TEPUI_LAUNCHER";

/// The maximum length of a label, which consists of a variable name and a path. A longer label is
/// truncated.
const LABEL_BYTES_MAX: usize = 4_200;

/// How long a launcher may take to answer.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The label and the open files that a supervisor gets when it is forked, before it receives its
/// spec.
#[derive(Clone, Copy, Debug)]
pub struct Inherited<'a> {
    /// An environment variable in the form `NAME=value`. Other processes see it as the environment
    /// of the container's helper processes.
    pub label: &'a OsStr,
    /// The supervisor's working directory.
    pub directory: BorrowedFd<'a>,
    /// Receives the program's stdout. If this is a regular file, the program writes to a pipe that
    /// its user owns, and the output is copied from that pipe to the file.
    pub stdout: BorrowedFd<'a>,
    /// The file that receives the program's stderr. It is handled in the same way as `stdout`.
    pub stderr: BorrowedFd<'a>,
}

impl Helper {
    /// Has the launcher fork a supervisor, which becomes a child of this process. That is much
    /// cheaper than [`Helper::launch`], because no binary is loaded. `spawn` is called to start a
    /// launcher if there is none yet, or if it has exited. The launcher exits when this `Helper` is
    /// dropped.
    ///
    /// # Errors
    /// If the host has run out of file descriptors or processes.
    pub fn supervisor(
        &self,
        inherited: Inherited<'_>,
        spawn: impl Fn(&mut Command) -> io::Result<()>,
    ) -> Result<(Process, Waiting), Error> {
        let attempt = || {
            let launcher = self.launcher(&spawn)?;
            request(&launcher, inherited).inspect_err(|_| {
                // Discard the broken connection, unless another thread has already replaced it.
                self.current().take_if(|now| Arc::ptr_eq(now, &launcher));
            })
        };
        // Retry once, because the launcher may have been killed. A supervisor that never gets a
        // spec exits, so a second request cannot start the program twice.
        let answer = attempt().or_else(|_: io::Error| attempt());
        answer
            .map_err(Error::host("start a process for it"))?
            .map_err(Error::Helper)
    }

    fn current(&self) -> MutexGuard<'_, Option<Arc<OwnedFd>>> {
        self.launcher.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the connection to the launcher process. If there is none yet, starts a launcher with
    /// `spawn`.
    fn launcher(&self, spawn: impl Fn(&mut Command) -> io::Result<()>) -> io::Result<Arc<OwnedFd>> {
        let mut current = self.current();
        if let Some(launcher) = &*current {
            return Ok(Arc::clone(launcher));
        }
        // A packet socket preserves message boundaries, so requests from several threads cannot
        // interleave.
        let kind = SocketType::SEQPACKET;
        let flags = SocketFlags::CLOEXEC;
        let (ours, theirs) = socketpair(AddressFamily::UNIX, kind, flags, None)?;
        set_socket_timeout(&ours, Timeout::Send, Some(TIMEOUT))?;
        let mut command = self.command(theirs);
        command.env(VARIABLE, "-".repeat(LABEL_BYTES_MAX));
        command.current_dir("/");
        spawn(command.stdout(Stdio::null()).stderr(Stdio::null()))?;
        Ok(Arc::clone(current.insert(Arc::new(ours))))
    }
}

/// Asks the launcher process to start a supervisor for a container. The outer `Err` means that the
/// launcher did not answer; the inner one is a failure that the launcher reported.
fn request(
    launcher: &OwnedFd,
    inherited: Inherited<'_>,
) -> io::Result<Result<(Process, Waiting), String>> {
    let Inherited {
        label,
        directory,
        stdout,
        stderr,
    } = inherited;
    let (mut ours, theirs) = UnixStream::pair()?;
    let label = &label.as_bytes()[..label.len().min(LABEL_BYTES_MAX)];
    send(
        launcher,
        label,
        &[theirs.as_fd(), directory, stdout, stderr],
    )?;
    drop(theirs);
    ours.set_read_timeout(Some(TIMEOUT))?;
    let mut bytes = [0; 512];
    let count = loop {
        match ours.read(&mut bytes) {
            // Retry. Because the socket has a timeout, any signal interrupts the call.
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            count => break count?,
        }
    };
    let answer: Result<Process, String> = postcard::from_bytes(&bytes[..count])
        .map_err(|_| io::Error::other("the launcher has ended"))?;
    Ok(answer.map(|process| (process, Waiting(ours))))
}

fn answer(line: impl AsFd, answer: &Result<Process, String>) {
    if let Ok(bytes) = postcard::to_slice(answer, &mut [0; 512]) {
        // Ignore errors, because the agent may have exited.
        let _ = send(line, bytes, &[]);
    }
}

/// The memory that the kernel shows as this process's environment. `None` if this process is not a
/// launcher. Call this only once.
#[allow(unsafe_code)]
pub(super) fn environment() -> Option<&'static mut [u8]> {
    let name = std::ffi::CString::new(VARIABLE).ok()?;
    // SAFETY: this process has a single thread, and has not changed its environment. So the value
    // follows `NAME=` in the writable memory that the kernel has prepared, and ends with a zero.
    // Helper processes read no variable after this.
    unsafe {
        let value = libc::getenv(name.as_ptr());
        if value.is_null() || libc::strlen(value) != LABEL_BYTES_MAX {
            return None;
        }
        let before = VARIABLE.len() + 1;
        let start = value.sub(before).cast();
        Some(std::slice::from_raw_parts_mut(
            start,
            before + LABEL_BYTES_MAX,
        ))
    }
}

/// Forks a container supervisor for each request that arrives on standard input. Returns when the
/// agent closes that input.
pub(super) fn serve(environment: &mut [u8]) -> Result<(), String> {
    set_name(c"tepui-launcher").cannot("set the name of this process")?;
    // Cache the boot id now, so that the supervisors inherit it. If it cannot be read, each
    // supervisor reports that itself.
    let _ = super::record::boot_id();
    let mut label = [0; LABEL_BYTES_MAX];
    environment.fill(0);
    loop {
        let (count, files) = receive(stdin(), &mut label).cannot("receive a request")?;
        if count == 0 {
            return Ok(());
        }
        // Fewer descriptors arrive if the host has run out of them. The request is then dropped,
        // and the agent sees its socket close.
        if let Ok(files) = <[OwnedFd; 4]>::try_from(files) {
            match fork(Parent::Same) {
                Ok(Some(_)) => {}
                Ok(None) => end(supervise(files, &label[..count], environment)),
                Err(error) => answer(&files[0], &Err(error)),
            }
        }
        label[..count].fill(0);
    }
}

/// Becomes a supervisor, as if the agent had started it with [`Helper::launch`].
fn supervise(
    [line, directory, stdout, stderr]: [OwnedFd; 4],
    label: &[u8],
    shown: &mut [u8],
) -> u8 {
    let inherit = || {
        // Replacing stdin also closes this process's copy of the launcher's socket.
        dup2_stdin(&line)?;
        dup2_stdout(stdout)?;
        dup2_stderr(stderr)?;
        fchdir(directory)?;
        set_name(supervisor::ROLE.name)
    };
    let inherited = inherit().cannot("prepare a supervisor");
    show(label, shown);
    let me = inherited.and_then(|()| super::record::this_process());
    answer(line, &me);
    me.map_or(NOT_STARTED, |me| super::supervise(Some(me)))
}

/// Makes `label` the environment that other processes see.
fn show(label: &[u8], environment: &mut [u8]) {
    environment[..label.len()].copy_from_slice(label);
    let end = NonNull::new(environment[label.len() + 1..].as_mut_ptr().cast());
    // SAFETY: only the kernel uses this address, to show the environment.
    #[allow(unsafe_code)]
    let cut =
        unsafe { set_virtual_memory_map_address(VirtualMemoryMapAddress::EnvironmentEnd, end) };
    // Ignore errors: an unprivileged process may not move the end of its environment. Other
    // processes then see empty entries after the label.
    let _ = cut;
}
