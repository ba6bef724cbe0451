//! The state of a launch's helper processes, and how each one starts the next.

use super::relay::Relay;
use super::{Explain, NOT_STARTED, report};
use crate::spec::{ContainerSpec, Process};
use nix::errno::Errno;
use nix::libc;
use nix::sys::signal::{self, SigHandler};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags, open};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use rustix::process::{Pid, Signal, set_parent_process_death_signal};
use rustix::stdio::{dup2_stderr, dup2_stdin, dup2_stdout, stdin};
use rustix::thread::set_name;
use std::env::set_current_dir;
use std::ffi::CStr;
use std::fs::{self, File};
use std::io::{self, IoSlice, IoSliceMut, Read};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;

/// A process that takes part in a launch, see the [parent module](super).
pub(super) struct Role {
    /// The process name, as shown by `ps`.
    pub(super) name: &'static CStr,
    /// The main function of this process. Returns its exit status.
    pub(super) run: fn(&mut Stage) -> Result<u8, String>,
}

/// The maximum number of file descriptors that a helper process receives in one message.
const FILES_MAX: usize = 4;

/// The state of one helper process: the supervisor, the init or the starter.
pub(super) struct Stage {
    /// See [`Stage::line`]. `None` in the supervisor.
    line: Option<UnixStream>,
    /// The pid of the agent.
    pub(super) agent_pid: u32,
    /// The container's supervisor, with its pid on the host.
    pub(super) supervisor: Process,
    /// The container's spec. It is never freed, because that would make each forked process copy
    /// its pages.
    pub(super) spec: &'static ContainerSpec,
    /// If the program joins an existing container: a file descriptor for a process in that
    /// container.
    pub(super) target: Option<OwnedFd>,
    /// Copies the container's output. Only in the supervisor process does it have any output to
    /// copy.
    pub(super) relay: Relay,
    /// The program's stdin and the report socket. `None` once the program has started, or the next
    /// stage has taken over.
    files: Option<Files>,
}

/// The file descriptors that are needed while a container is being started.
struct Files {
    /// The program's standard input.
    stdin: OwnedFd,
    /// The socket for reporting errors. The agent considers the program started once all copies are
    /// closed.
    report: OwnedFd,
}

impl Stage {
    /// Receives the spec and files that the agent has sent to this process's stdin. `None` if the
    /// agent has cancelled the launch, or has exited. `me` is this process's pid and start time, if
    /// the caller has already read them.
    pub(super) fn receive(me: Option<Process>) -> Result<Option<Stage>, String> {
        let what = "receive the container's record";
        let mut header = [[0; 4]; 2];
        let (count, files) = receive(stdin(), header.as_flattened_mut()).cannot(what)?;
        if count == 0 {
            return Ok(None);
        }
        let [agent_pid, length] = header.map(u32::from_le_bytes);
        let mut files = files.into_iter();
        let Some(input) = files.next() else {
            return Err(String::from("the container's record is missing"));
        };
        let socket = File::from(stdin().try_clone_to_owned().cannot("keep the socket")?);
        // A long spec is in a file of its own. Any other follows the header.
        let file = files.next().map(File::from);
        let spec = decode(file.as_ref().unwrap_or(&socket), length);
        let report = OwnedFd::from(socket);
        let nothing = open("/dev/null", OFlags::RDWR | OFlags::CLOEXEC, Mode::empty());
        dup2_stdin(nothing.cannot("open /dev/null")?).cannot("replace the input")?;
        let me = me.map_or_else(super::record::this_process, Ok);
        let (supervisor, spec) = match me.and_then(|me| Ok((me, spec?))) {
            Ok(both) => both,
            Err(error) => {
                report::fail(Some(&report), &error);
                return Ok(None);
            }
        };
        Ok(Some(Stage {
            line: None,
            agent_pid,
            supervisor,
            spec: Box::leak(Box::new(spec)),
            target: None,
            relay: Relay::default(),
            files: Some(Files {
                stdin: input,
                report,
            }),
        }))
    }

    /// The connection to the helper process that started this one. It closes when that process
    /// exits.
    pub(super) fn line(&self) -> Result<&UnixStream, String> {
        let line = self.line.as_ref();
        line.ok_or_else(|| String::from("no helper process has started this one"))
    }

    fn files(&self) -> Result<&Files, String> {
        let files = self.files.as_ref();
        files.ok_or_else(|| String::from("the container has been started already"))
    }

    /// The program's standard input.
    pub(super) fn stdin(&self) -> Result<&OwnedFd, String> {
        self.files().map(|files| &files.stdin)
    }

    /// The file descriptor through which the outcome of the launch is reported to the agent. `None`
    /// once the program has been started.
    pub(super) fn report(&self) -> Option<&OwnedFd> {
        self.files.as_ref().map(|files| &files.report)
    }

    /// Starts a process for the next stage. Returns its pid and the connection to it.
    pub(super) fn start(&mut self, role: &Role) -> Result<(Pid, UnixStream), String> {
        let (ours, theirs) = UnixStream::pair().cannot("create a socket")?;
        if let Some(pid) = fork(Parent::This)? {
            return Ok((pid, ours));
        }
        drop(ours);
        self.line = Some(theirs);
        // Close the output files. They are files of the host, which no process in the container may
        // have open.
        self.relay = Relay::default();
        end(self.play(role))
    }

    /// Names this process after `role` and runs the role's function. If either fails, reports the
    /// error. Returns the status with which the process should exit.
    pub(super) fn play(&mut self, role: &Role) -> u8 {
        let named = set_name(role.name).cannot("set the name of this process");
        let ended = named.and_then(|()| (role.run)(self));
        ended.unwrap_or_else(|error| {
            report::fail(self.report(), &error);
            NOT_STARTED
        })
    }

    /// Has the kernel kill this process when its parent exits. The kernel clears this setting when
    /// a process changes its privileges.
    pub(super) fn end_with_parent(&self) -> Result<(), String> {
        set_parent_process_death_signal(Some(Signal::KILL)).cannot("watch the parent process")?;
        // The parent may already have exited. Check the socket, because the parent's PID is 0 in a
        // new PID namespace.
        let mut line = [PollFd::new(self.line()?, PollFlags::empty())];
        let now = Timespec {
            tv_sec: 0,
            tv_nsec: 0,
        };
        poll(&mut line, Some(&now)).cannot("watch the parent process")?;
        match line[0].revents().contains(PollFlags::HUP) {
            // The parent process has exited. The error needs no message, because the agent notices
            // by itself that its child has exited.
            true => Err(String::new()),
            false => Ok(()),
        }
    }

    /// Closes the files of the launch, and the program's output. Otherwise the agent would wait for
    /// more output after the program has closed it.
    pub(super) fn release_files(&mut self) -> Result<(), String> {
        self.files = None;
        self.target = None;
        // Leave the working directory, which would otherwise keep its file system from being
        // unmounted while the container runs.
        set_current_dir("/").cannot("leave the working directory")?;
        // Close stdout and stderr by overwriting them with stdin. That is harmless, because the
        // real stdin was replaced when this process started.
        dup2_stdout(stdin()).cannot("close the output")?;
        dup2_stderr(stdin()).cannot("close the error output")
    }
}

fn decode(mut record: &File, length: u32) -> Result<ContainerSpec, String> {
    let mut bytes = vec![0; length as usize];
    let read = record.read_exact(&mut bytes);
    read.cannot("read the container's record")?;
    postcard::from_bytes(&bytes).cannot("understand the container's record")
}

/// Which process becomes the parent of a forked process.
#[derive(Clone, Copy)]
pub(super) enum Parent {
    /// The process that calls `fork` becomes the parent, as usual.
    This,
    /// The forked process gets the same parent as this process, so the two are siblings.
    Same,
}

/// Forks this process. Returns the child's PID in the parent, and `None` in the child.
pub(super) fn fork(parent: Parent) -> Result<Option<Pid>, String> {
    let flags = match parent {
        Parent::This => libc::SIGCHLD,
        Parent::Same => libc::SIGCHLD | libc::CLONE_PARENT,
    };
    let flags = libc::c_long::from(flags);
    let none = std::ptr::null_mut::<u8>();
    // SAFETY: this process has a single thread, so no other thread can hold a lock, and the child
    // may do anything that this process may. In the child, the C library keeps the parent's cached
    // thread id, which it only needs for threads. The library's own `fork` is not used, because it
    // takes no flags, and writes to several pages to reset locks.
    #[allow(unsafe_code)]
    let forked = unsafe { libc::syscall(libc::SYS_clone, flags, none, none, none, none) };
    let pid = Errno::result(forked).cannot("start a helper process")?;
    Ok(i32::try_from(pid).ok().and_then(Pid::from_raw))
}

/// Exits without running library cleanup, which a helper does not need.
pub(super) fn end(status: u8) -> ! {
    // SAFETY: the call has no preconditions.
    #[allow(unsafe_code)]
    unsafe {
        libc::_exit(status.into())
    }
}

/// Restores the default action of all signals. Otherwise the program would inherit the signals that
/// the agent ignores, for example under `nohup`, and a shell could not even trap them.
pub(super) fn reset_signals() -> Result<(), String> {
    let fixed = [signal::SIGKILL, signal::SIGSTOP];
    for one in signal::Signal::iterator().filter(|one| !fixed.contains(one)) {
        // SAFETY: no handler is installed, and the previous one is not used.
        #[allow(unsafe_code)]
        let reset = unsafe { signal::signal(one, SigHandler::SigDfl) };
        reset.cannot(format_args!("reset {one}"))?;
    }
    Ok(())
}

/// Sends bytes and open files over a socket. There must be at least one byte.
pub(super) fn send(to: impl AsFd, bytes: &[u8], files: &[BorrowedFd<'_>]) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FILES_MAX))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !files.is_empty() && !control.push(SendAncillaryMessage::ScmRights(files)) {
        return Err(io::Error::other("too many files"));
    }
    sendmsg(
        to,
        &[IoSlice::new(bytes)],
        &mut control,
        SendFlags::NOSIGNAL,
    )?;
    Ok(())
}

/// Receives one message from the socket `from` into the buffer `bytes`. Returns the number of bytes
/// read, and the file descriptors that were sent with them.
pub(super) fn receive(from: impl AsFd, bytes: &mut [u8]) -> io::Result<(usize, Vec<OwnedFd>)> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FILES_MAX))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let flags = RecvFlags::CMSG_CLOEXEC;
    let received = recvmsg(from, &mut [IoSliceMut::new(bytes)], &mut control, flags)?;
    let files = control.drain().flat_map(|message| match message {
        RecvAncillaryMessage::ScmRights(files) => files.collect(),
        _ => Vec::new(),
    });
    Ok((received.bytes, files.collect()))
}

/// Closes all descriptors except stdin, stdout and stderr. A descriptor that the agent opened
/// without `CLOEXEC` must not leak into the container.
pub(super) fn close_others() {
    let Ok(files) = fs::read_dir("/proc/self/fd") else {
        return;
    };
    let names = files.flatten().map(|file| file.file_name());
    let numbers = names.filter_map(|name| name.to_str()?.parse::<RawFd>().ok());
    let others: Vec<RawFd> = numbers.filter(|number| *number > 2).collect();
    for number in others {
        // Ignore errors: the list includes the descriptor of the directory listing itself, which is
        // already closed.
        let _ = nix::unistd::close(number);
    }
}
