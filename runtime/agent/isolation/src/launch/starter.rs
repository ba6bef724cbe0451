//! The starter: the last stage of launching a container, which executes the container's program.

use super::mounts::{self, Tree};
use super::program::{Order, set_limits};
use super::stage::{Role, Stage, receive, send};
use super::user::Account;
use super::{Explain, NOT_STARTED, join, privileges, report};
use crate::spec::{ContainerSpec, Mount, Namespace};
use nix::sched::{CloneFlags, clone, unshare};
use nix::sys::signal::{SigSet, Signal};
use rustix::fs::{Mode, OFlags, ResolveFlags};
use rustix::process::{
    DumpableBehavior, Pid, fchdir, ioctl_tiocsctty, set_dumpable_behavior, setpgid, setsid, umask,
};
use rustix::stdio::{dup2_stderr, dup2_stdin, dup2_stdout};
use rustix::thread::{set_keep_capabilities, set_name, set_no_new_privs};
use std::env::set_current_dir;
use std::fs;
use std::io::{Error, ErrorKind, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::Command;

pub(super) const ROLE: Role = Role {
    name: c"tepui-starter",
    run,
};

/// The stack size of a starter that shares the init's memory. Only the pages that are used take
/// memory.
const STACK_BYTES: usize = 256 << 10;

/// Executes the container's program. Returns only on failure.
fn run(stage: &mut Stage) -> Result<u8, String> {
    let spec = stage.spec;
    set_oom_score(spec)?;
    // When this process joins a running container, that container's programs can see it. They must
    // not be able to access its descriptors or memory. The setting is reset when this process
    // executes the program.
    set_dumpable_behavior(DumpableBehavior::NotDumpable).cannot("protect the starter")?;
    // A `/proc` shows the PID namespace of the process that creates it. So if the program is to be
    // process 1 of its own namespace, the starter must create the `/proc`.
    let proc = spec.is_process_1.then(mounts::proc).transpose()?;
    if let Some(target) = &stage.target {
        join::enter(target, spec.id_map.is_some())?;
    } else if let Some(map) = spec.id_map {
        privileges::become_owner(map, stage.supervisor.pid)?;
        unshare(CloneFlags::CLONE_NEWUSER).cannot("create a user namespace")?;
    }
    // Tell the parent that it can now map the ids and switch the root file system.
    let files = Vec::from_iter(proc.as_ref().map(AsFd::as_fd));
    send(stage.line()?, &[0], &files).map_err(parent_is_gone)?;
    drop(proc);
    let (order, terminal) = wait(stage)?;
    set_limits(None, spec)?;
    become_program(stage, order.account.as_ref(), terminal)
}

/// Switches to the program's user and restrictions, and executes the program. Returns only if that
/// fails.
fn become_program(
    stage: &Stage,
    account: Option<&Account>,
    terminal: Option<OwnedFd>,
) -> Result<u8, String> {
    let spec = stage.spec;
    // A program with a terminal, or outside the host's PID namespace, gets its own session. Any
    // other program stays in the supervisor's session, because the agent finds the container's
    // processes by that session.
    let has_pids = spec.join.is_some() || spec.namespaces.pid != Namespace::Shared;
    if terminal.is_some() || has_pids {
        setsid().cannot("start a session")?;
    } else {
        setpgid(None, None).cannot("start a process group")?;
    }
    connect(stage, terminal)?;
    enter_directory(spec)?;
    umask(Mode::from_raw_mode(0o022));
    if let Some(hiding) = &spec.hiding {
        // The program's user may be unable to list the parents of the hidden files.
        crate::fence::hide(hiding).cannot("hide the host's keys with Landlock")?;
    }
    privileges::assume(account.map(|account| &account.ids), spec.capabilities)?;
    stage.end_with_parent()?;
    if spec.no_new_privs {
        set_no_new_privs(true).cannot("set no_new_privs")?;
    }
    if spec.is_fenced {
        let directory = rustix::fs::open(".", OFlags::PATH | OFlags::CLOEXEC, Mode::empty());
        let directory = directory.cannot("open the working directory")?;
        crate::fence::write_only_in(directory.as_fd()).cannot("set up Landlock")?;
    }
    let mut command = command(spec, account.and_then(|account| account.home.as_deref()));
    if let Some(report) = stage.report() {
        report::starting(report);
    }
    if let Some(filter) = &spec.seccomp {
        filter.install()?;
    }
    // Unblock all signals. A signal that arrived while they were blocked takes effect now.
    SigSet::empty()
        .thread_set_mask()
        .cannot("receive signals")?;
    Err(describe(&command.exec(), spec))
}

fn set_oom_score(spec: &ContainerSpec) -> Result<(), String> {
    let Some(score) = spec.oom_score_adj else {
        return Ok(());
    };
    let written = fs::write("/proc/self/oom_score_adj", score.to_string());
    written.cannot(format_args!("set oom_score_adj to {score}"))
}

/// Whether the init can use [`start_sharing_memory`]. It cannot if it must interact with the
/// running starter, to map IDs or set up a terminal, or if the starter could outlive it.
pub(super) fn prepare_to_share_memory(spec: &ContainerSpec) -> bool {
    let is_plain = spec.root.is_none() && spec.terminal.is_none();
    // Keep the capabilities across the starter's change of user, until it has made the shared
    // memory non-dumpable again. In between they protect that memory, because the kernel does not
    // let a process trace one that has more capabilities.
    is_plain && spec.namespaces.pid == Namespace::New && set_keep_capabilities(true).is_ok()
}

/// Starts a starter that shares this process's memory, as with `vfork`. This process waits until
/// the starter has executed the program or exited. Copying the memory would cost more than all the
/// starter's work.
pub(super) fn start_sharing_memory(
    stage: &Stage,
    account: Option<&Account>,
) -> Result<Pid, String> {
    let spec = stage.spec;
    let start = || {
        set_name(ROLE.name).cannot("set the name of this process")?;
        set_oom_score(spec)?;
        set_limits(None, spec)?;
        become_program(stage, account, None)
    };
    let start = Box::new(|| {
        if let Err(error) = start() {
            report::fail(stage.report(), &error);
        }
        isize::from(NOT_STARTED)
    });
    // Enlarge the stack by one pointer per argument: to run a script without `#!`, the C library
    // copies the argument list onto the stack.
    let bytes = STACK_BYTES + size_of::<usize>() * spec.program.arguments.len();
    // Leak the stack: freeing its few used pages would make the kernel interrupt other CPUs.
    let stack = vec![0; bytes].leak();
    let flags = CloneFlags::CLONE_VM | CloneFlags::CLONE_VFORK;
    // SAFETY: this process has a single thread, which is suspended while the starter runs, so only
    // one of the two uses the memory at a time. The starter only reads existing data, has its own
    // file descriptor table, and does not recurse. It leaks some allocations, and it leaves the
    // environment read-locked and replaced by the program's. That is harmless, because this process
    // neither reads nor changes its environment afterwards.
    #[allow(unsafe_code)]
    let started = unsafe { clone(start, stack, flags, Some(Signal::SIGCHLD as i32)) };
    let pid = started.cannot("start a helper process")?;
    Pid::from_raw(pid.as_raw()).ok_or_else(|| String::from("a helper process has no pid"))
}

/// Enters the program's working directory.
fn enter_directory(spec: &ContainerSpec) -> Result<(), String> {
    let directory = spec.program.working_dir.as_deref();
    let what = directory
        .map(|directory| format!("enter {}", directory.display()))
        .unwrap_or_default();
    let mut mounts = spec.mounts.iter();
    let has_cover = mounts.any(|mount| matches!(mount, Mount::Cover { .. }));
    if spec.root.is_none() && spec.join.is_none() && !has_cover {
        return directory.map_or(Ok(()), set_current_dir).cannot(what);
    }
    // This process still has a host directory as its working directory. Leave it, or relative paths
    // and symlinks to `/proc/self/cwd` would lead out of the container.
    set_current_dir("/").cannot("enter the container's root directory")?;
    let Some(directory) = directory else {
        return Ok(());
    };
    // Links in /proc can lead to the open files of other processes, so they are not followed.
    let mut resolve = ResolveFlags::empty();
    // Do not follow symlinks if host directories are hidden. This process is still root, so a
    // task's symlink could lead it into a directory that the task itself may not enter.
    resolve.set(ResolveFlags::NO_SYMLINKS, has_cover);
    let found = Tree::of_host()?.open_with(directory, OFlags::PATH | OFlags::DIRECTORY, resolve);
    found.and_then(fchdir).cannot(what)
}

/// Waits until the container is ready. Returns the program's end of its terminal, if it has one.
fn wait(stage: &Stage) -> Result<(Order, Option<OwnedFd>), String> {
    let mut line = stage.line()?;
    let (count, files) = receive(line, &mut [0]).map_err(parent_is_gone)?;
    if count == 0 {
        return Err(String::new());
    }
    let mut order = Vec::new();
    let received = line.read_to_end(&mut order);
    received.map_err(parent_is_gone)?;
    let order = postcard::from_bytes(&order).map_err(|_| String::new())?;
    Ok((order, files.into_iter().next()))
}

/// The error for when the parent process, which sets up the container, has exited. If the setup
/// failed, the parent has already reported why.
fn parent_is_gone(_: Error) -> String {
    String::new()
}

/// Sets up the program's standard streams. With a terminal, stdin, stdout and stderr are all
/// connected to that terminal. Without one, only stdin is redirected.
fn connect(stage: &Stage, terminal: Option<OwnedFd>) -> Result<(), String> {
    let Some(terminal) = terminal else {
        return dup2_stdin(stage.stdin()?).cannot("connect the input");
    };
    ioctl_tiocsctty(&terminal).cannot("control the terminal")?;
    dup2_stdin(&terminal)
        .and_then(|()| dup2_stdout(&terminal))
        .and_then(|()| dup2_stderr(&terminal))
        .cannot("connect the terminal")
}

fn command(spec: &ContainerSpec, home: Option<&str>) -> Command {
    let mut command = Command::new(&spec.program.path);
    let mut arguments = spec.program.arguments.iter();
    if let Some(name) = arguments.next() {
        command.arg0(name);
    }
    command.args(arguments).env_clear();
    // Programs of images expect the home directory that a login would set.
    command.envs(home.map(|home| ("HOME", home)));
    command.envs(
        spec.program
            .environment
            .iter()
            .map(|(name, value)| (name, value)),
    );
    command
}

fn describe(error: &Error, spec: &ContainerSpec) -> String {
    let path = &spec.program.path;
    let hint = match error.kind() {
        ErrorKind::NotFound if path.contains('/') => " (or the interpreter that it names)",
        _ => "",
    };
    // Keep this wording: the recorder redacts the word after "cannot run", which is the program's
    // path.
    format!("cannot run {path}{hint}: {error}")
}
