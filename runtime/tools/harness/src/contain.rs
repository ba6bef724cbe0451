//! Ensures that no process or mount outlives a program. The program runs in its own PID and mount
//! namespaces. When the first process in them exits, the kernel kills all others and removes all
//! mounts, whatever happened to the program.
//!
//! The program runs as three processes: the original process only waits, the first process inside
//! the namespaces reaps orphans, and its child does the work.

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, getgid, getuid};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::{env, fs, io};
use tokio::signal::unix::{SignalKind, signal};

/// The program runs as three processes, and this environment variable tells each process which of
/// them it is. The variable is not set in the first process.
const STAGE: &str = "TEPUI_FAULTS_STAGE";

/// The environment variable that contains the directory of [`contain_with_directory`].
const DIRECTORY: &str = "TEPUI_FAULTS_FOLDER";

/// Whether the calling process should do the work or exit.
#[derive(Debug)]
pub enum Contained {
    /// The calling process must continue and do the program's work.
    Go,
    /// Another process did the work, and exited with this code.
    Over(ExitCode),
}

/// Moves the program into its own namespaces. Must be called at the very start, while the program
/// has only one thread.
///
/// # Errors
/// If the host does not allow new namespaces. Nothing has changed in that case, and the caller may
/// continue without them.
pub fn contain() -> io::Result<Contained> {
    next_stage(None)
}

/// As [`contain`], for a program that handles no signals. The process that does the work gets a
/// temporary directory, which is removed after the last process has ended, however it ended.
///
/// # Errors
/// When the host does not allow it, or the directory cannot be created.
pub fn contain_with_directory() -> io::Result<(Contained, PathBuf)> {
    if let (Some(_), Some(directory)) = (env::var_os(STAGE), env::var_os(DIRECTORY)) {
        let directory = PathBuf::from(directory);
        return Ok((next_stage(Some(&directory))?, directory));
    }
    let temporary = tempfile::Builder::new().prefix("tepui-").tempdir()?;
    let directory = temporary.path().canonicalize()?;
    Ok((next_stage(Some(&directory))?, directory))
}

fn next_stage(directory: Option<&Path>) -> io::Result<Contained> {
    match env::var(STAGE).as_deref() {
        Ok("inside") => Ok(Contained::Go),
        Ok("first") => {
            set_pdeathsig(Signal::SIGKILL)?;
            let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
            mount(Some("proc"), "/proc", Some("proc"), flags, None::<&str>)?;
            run_and_wait("inside", directory).map(Contained::Over)
        }
        _ => {
            if !getuid().is_root() {
                become_root()?;
            }
            unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWPID)?;
            let flags = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
            mount(None::<&str>, "/", None::<&str>, flags, None::<&str>)?;
            run_and_wait("first", directory).map(Contained::Over)
        }
    }
}

/// Becomes root of a new user namespace. Root may create all other kinds of namespaces.
fn become_root() -> io::Result<()> {
    let user = getuid();
    let group = getgid();
    unshare(CloneFlags::CLONE_NEWUSER)?;
    fs::write("/proc/self/setgroups", "deny")?;
    fs::write("/proc/self/uid_map", format!("0 {user} 1"))?;
    fs::write("/proc/self/gid_map", format!("0 {group} 1"))
}

/// Runs this program again as the next stage, and returns its exit code.
fn run_and_wait(stage: &str, directory: Option<&Path>) -> io::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        // Ctrl-C reaches all processes of the terminal. Only the one that does the work reacts to
        // it.
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut ended = signal(SignalKind::child())?;
        let mut command = Command::new("/proc/self/exe");
        let child = command.args(env::args_os().skip(1)).env(STAGE, stage);
        child.envs(directory.map(|directory| (DIRECTORY, directory)));
        let child = Pid::from_raw(child.spawn()?.id().cast_signed());
        // Ignore SIGHUP and SIGQUIT, because this process must outlive its terminal to remove the
        // directory. Install the handlers after starting the child, so that the child still
        // inherits any setting from `nohup`.
        let outlive = |kind| directory.map(|_| signal(kind)).transpose();
        let _handlers = (outlive(SignalKind::hangup())?, outlive(SignalKind::quit())?);
        loop {
            tokio::select! {
                // Forward SIGINT only to a program that has a directory, and so handles no signals
                // itself. A program that handles signals would treat it as a second Ctrl-C.
                _ = interrupt.recv() => if directory.is_some() {
                    let _ = kill(child, Signal::SIGINT);
                },
                // An error only means that the child has just exited.
                _ = terminate.recv() => drop(kill(child, Signal::SIGTERM)),
                _ = ended.recv() => {
                    if let Some(code) = collect(child)? {
                        return Ok(code);
                    }
                }
            }
        }
    })
}

/// Reaps all children that have exited: the first process of a namespace adopts orphans.
fn collect(child: Pid) -> io::Result<Option<ExitCode>> {
    loop {
        let status = waitpid(None, Some(WaitPidFlag::WNOHANG))?;
        if status.pid() == Some(child) {
            return Ok(Some(match status {
                WaitStatus::Exited(_, code) => ExitCode::from(u8::try_from(code).unwrap_or(1)),
                // Use the exit code that shells report for a signal.
                WaitStatus::Signaled(_, signal, _) => ExitCode::from(128 + signal as u8),
                _ => ExitCode::FAILURE,
            }));
        }
        if status == WaitStatus::StillAlive {
            return Ok(None);
        }
    }
}
