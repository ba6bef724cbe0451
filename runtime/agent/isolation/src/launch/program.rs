//! A container's program, as seen by the process that starts and supervises it.

use super::mounts::{self, Made, Owned, Tree};
use super::stage::{Stage, receive, send};
use super::terminal::Terminal;
use super::user::{self, Account};
use super::{Explain, report, starter};
use crate::spec::{ContainerSpec, IdMap};
use rustix::fs::{Mode, OFlags, openat};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process, kill_process_group, prlimit};
use rustix::stdio::{stderr, stdout};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::Write;
use std::net::Shutdown;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;

/// A program that has not been executed yet. Its starter process is running.
pub(super) struct Program {
    pid: Pid,
    line: UnixStream,
    is_ready: bool,
    /// The `/proc` file system that the starter process created, if the starter has PID 1 in the
    /// container.
    pub(super) proc: Option<OwnedFd>,
}

/// A program that was started.
pub(super) struct Running {
    pub(super) pid: Pid,
    /// Whether signals go to the program without its process group.
    is_signalled_alone: bool,
    /// While this socket is open, the starter can tell that this process is alive.
    _line: Option<UnixStream>,
    _terminal: Option<OwnedFd>,
}

/// The message that tells the starter, the process that executes the container's program, that the
/// container is ready.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Order {
    /// The user account under which the program runs. `None` if the program keeps the user of the
    /// starter process.
    pub(super) account: Option<Account>,
}

impl Running {
    /// Starts the program in a single step, with a starter that shares this process's memory.
    /// Requires that [`starter::prepare_to_share_memory`] returned true.
    pub(super) fn at_once(stage: &Stage, made: Made) -> Result<Running, String> {
        let account = give_files(stage, &made.tree, made.owned)?;
        drop(made.tree);
        Ok(Running {
            pid: starter::start_sharing_memory(stage, account.as_ref())?,
            is_signalled_alone: stage.spec.signals_only_program,
            _line: None,
            _terminal: None,
        })
    }

    /// Forwards a signal to the program's whole process group, because a shell, for example, does
    /// not pass signals on to its children.
    pub(super) fn signal(&self, signal: Signal) {
        // A program that is signalled alone stops its children in its own order. Signalling a group
        // fails if the program has none yet, or has already exited.
        if self.is_signalled_alone || kill_process_group(self.pid, signal).is_err() {
            let _ = kill_process(self.pid, signal);
        }
    }

    /// The process group that [`Self::signal`] reaches, if any.
    pub(super) fn signalled_group(&self) -> Option<Pid> {
        (!self.is_signalled_alone).then_some(self.pid)
    }
}

impl Program {
    /// Forks the starter process, which waits for [`Program::release`] before it executes the
    /// program.
    pub(super) fn start(stage: &mut Stage) -> Result<Program, String> {
        let (pid, line) = stage.start(&starter::ROLE)?;
        Ok(Program {
            pid,
            line,
            is_ready: false,
            proc: None,
        })
    }

    /// Waits until the starter, the process that will execute the program, reports that it has its
    /// user namespace.
    pub(super) fn wait_until_ready(&mut self) -> Result<(), String> {
        if !self.is_ready {
            // If the starter failed, it has already reported why, so return an empty error.
            let Ok((1, files)) = receive(&self.line, &mut [0]) else {
                return Err(String::new());
            };
            self.proc = files.into_iter().next();
            self.is_ready = true;
        }
        Ok(())
    }

    /// Writes the id map of the starter's user namespace, and returns the namespace. `proc` must be
    /// a `/proc` of the container's PID namespace, because the starter has a different pid in the
    /// host's. Call [`Program::wait_until_ready`] first.
    pub(super) fn map_ids(
        &self,
        spec: &ContainerSpec,
        proc: Option<&OwnedFd>,
    ) -> Result<Option<OwnedFd>, String> {
        let (Some(IdMap { first, count }), Some(proc)) = (spec.id_map, proc) else {
            return Ok(None);
        };
        let pid = if spec.is_process_1 {
            Pid::INIT
        } else {
            self.pid
        };
        let pid = pid.as_raw_nonzero();
        let open = |name: &str, flags| {
            openat(
                proc,
                format!("{pid}/{name}"),
                flags | OFlags::CLOEXEC,
                Mode::empty(),
            )
            .cannot(format_args!("open {name} of the starter"))
        };
        for name in ["uid_map", "gid_map"] {
            let map = format!("0 {first} {count}\n");
            let written = File::from(open(name, OFlags::WRONLY)?).write_all(map.as_bytes());
            written.cannot(format_args!("map {count} ids from {first}"))?;
        }
        open("ns/user", OFlags::RDONLY).map(Some)
    }

    /// Completes the program's setup, and then tells the waiting starter process to execute the
    /// program. `tree` is the program's root file system. The program's user becomes the owner of
    /// the files in `owned`.
    pub(super) fn release(
        mut self,
        stage: &Stage,
        spec: &ContainerSpec,
        tree: &Tree,
        owned: Vec<Owned>,
    ) -> Result<Running, String> {
        self.wait_until_ready()?;
        let account = give_files(stage, tree, owned)?;
        let terminal = match spec.terminal {
            Some(size) => Some(Terminal::open(tree, size, account.as_ref(), spec.id_map)?),
            None => None,
        };
        if let (Some(terminal), Some(_)) = (&terminal, &spec.root) {
            mounts::make_console(tree, &terminal.program_end)?;
        }
        // Set the limits from this process, because the starter may no longer have permission to
        // raise them. Without `CAP_SYS_RESOURCE`, this fails even for lower limits if the starter
        // has another user. So the starter sets them again, and reports what is impossible.
        let _ = set_limits(Some(self.pid), spec);
        if let (Some(terminal), Some(to)) = (&terminal, stage.report()) {
            report::terminal(to, &terminal.master);
        }
        let program_end: Vec<_> = terminal
            .iter()
            .map(|terminal| terminal.program_end.as_fd())
            .collect();
        let order = postcard::to_vec(&Order { account }).cannot("encode an order")?;
        // If sending fails, the starter process has exited and has already reported the reason, so
        // return an empty error message.
        send(&self.line, &[0], &program_end).map_err(|_| String::new())?;
        self.line.write_all(&order).map_err(|_| String::new())?;
        self.line
            .shutdown(Shutdown::Write)
            .map_err(|_| String::new())?;
        // If the container has a PID file, keep the terminal's master end open, so that a restarted
        // agent can fetch it from this process. Otherwise close it, so that the terminal hangs up
        // when the agent closes its own copy.
        let terminal = match spec.pid_file {
            Some(_) => terminal,
            None => {
                drop(terminal);
                None
            }
        };
        Ok(Running {
            pid: self.pid,
            is_signalled_alone: spec.is_process_1 || spec.signals_only_program,
            _line: Some(self.line),
            _terminal: terminal.map(|terminal| terminal.master),
        })
    }
}

/// Looks up the user that the program runs as, and gives that user ownership of the files in
/// `owned` that name no other owner, and of the program's output.
fn give_files(stage: &Stage, tree: &Tree, owned: Vec<Owned>) -> Result<Option<Account>, String> {
    let account = user::find(stage.spec, tree)?;
    if let Some(account) = &account {
        let owner = account.on_host(stage.spec.id_map)?;
        for one in owned.iter().filter(|one| one.owner.is_none()) {
            mounts::give(&one.file, owner)?;
        }
        // A program can reopen its streams through paths such as /dev/stdout only if it owns them.
        let files = [stage.stdin()?.as_fd(), stdout(), stderr()];
        files
            .into_iter()
            .for_each(|file| mounts::give_output(file, owner));
    }
    for one in &owned {
        if let Some(name) = &one.owner {
            let found = user::of_image(name, tree)
                .map_err(|why| format!("cannot give a secret file to its owner: {why}"))?;
            let (uid, gid) = found.on_host(stage.spec.id_map)?;
            mounts::set_owner(&one.file, uid, Some(gid))
                .cannot("give a secret file to its owner")?;
        }
    }
    // Close these host files, so that the program cannot reach them through this process's
    // descriptors.
    drop(owned);
    Ok(account)
}

/// Applies the spec's process limits to the starter with this pid. With `None`, applies them to
/// this process.
pub(super) fn set_limits(starter: Option<Pid>, spec: &ContainerSpec) -> Result<(), String> {
    for limit in &spec.rlimits {
        let set = prlimit(starter, limit.resource(), limit.values());
        set.map_err(|error| match error {
            Errno::PERM => format!("{error}. Lower it, or raise the agent's own hard limit"),
            _ => error.to_string(),
        })
        .cannot(format_args!("set {}", limit.name()))?;
    }
    Ok(())
}
