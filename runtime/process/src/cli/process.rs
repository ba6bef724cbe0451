//! What the processes of nodes have in common: their runtime, signal handling, and the lock on
//! their work directory.

use super::Failure;
use super::flags::EndWithParent;
use rustix::fs::Mode;
use rustix::process::{Signal, set_parent_process_death_signal, umask};
use std::fs::{self, File, OpenOptions, TryLockError};
use std::future::Future;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Handle};
use tokio::signal::unix::{SignalKind, signal};

/// Runs `work` on a runtime with `threads` workers, and returns its value.
///
/// # Errors
/// If `work` fails, or the threads cannot be started.
pub fn block_on<T>(
    threads: usize,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let runtime = Builder::new_multi_thread()
        .worker_threads(threads)
        .enable_all()
        .build()
        .map_err(|error| Failure::run(format!("cannot start threads: {error}")))?;
    let result = runtime.block_on(work);
    // Do not wait for tokio tasks that are blocked on an unresponsive peer.
    runtime.shutdown_background();
    result
}

/// The exit status of a process that Ctrl-C interrupted, as shells report it: 128 + SIGINT.
const EXIT_INTERRUPTED: i32 = 130;

/// How long the process may keep working after SIGTERM. A limit is needed because SIGTERM comes
/// from a program, which, unlike a user, will not send a second signal to force the exit.
const TERMINATE_GRACE: Duration = Duration::from_secs(3);

/// Installs signal handlers: the first Ctrl-C or SIGTERM sets `interrupted`, and the second exits
/// at once. If the handlers cannot be installed, the first signal terminates the process.
pub fn watch_interrupts(interrupted: Arc<AtomicBool>) {
    thread::spawn(move || {
        let Err(failure) = block_on::<!>(1, async {
            let mut signals = Signals::listen(&EndWithParent {
                end_with_parent: false,
            })?;
            let grace = tokio::select! {
                _ = signals.terminate.recv() => TERMINATE_GRACE,
                _ = signals.interrupt.recv() => Duration::MAX,
                _ = signals.retire.recv() => Duration::MAX,
            };
            interrupted.store(true, Ordering::Relaxed);
            eprintln!("tepui: stopping; press Ctrl-C again to exit at once");
            let _ = tokio::time::timeout(grace, signals.next()).await;
            std::process::exit(EXIT_INTERRUPTED)
        });
        eprintln!("tepui: {}", failure.message);
    });
}

/// Runs `node` and the tokio tasks that it spawns on this thread, so that a message reaches the
/// node without waking another thread. `node` gets a second runtime with `threads` workers, on
/// which it serves clients. The two are separate because tokio's workers also watch sockets and
/// timers: while all of them are busy with requests, nothing else on their runtime is woken.
///
/// # Errors
/// If `node` fails, or if the runtimes' threads cannot be started.
pub fn block_on_apart<F>(
    threads: usize,
    node: impl FnOnce(Handle) -> F,
) -> Result<ExitCode, Failure>
where
    F: Future<Output = Result<ExitCode, Failure>>,
{
    let failed = |error: std::io::Error| Failure::run(format!("cannot start threads: {error}"));
    let serving = Builder::new_multi_thread()
        .thread_name("tepui-serve")
        .worker_threads(threads)
        .enable_all()
        .build()
        .map_err(failed)?;
    let own = Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(failed)?;
    let result = own.block_on(node(serving.handle().clone()));
    // Do not wait for tokio tasks that are blocked on an unresponsive peer.
    serving.shutdown_background();
    own.shutdown_background();
    result
}

/// The name of the user that runs this process, if the host has one for it.
#[must_use]
pub fn user_name() -> Option<String> {
    let user = nix::unistd::User::from_uid(nix::unistd::geteuid());
    Some(user.ok()??.name)
}

/// The default of `--state_dir`: the directory for files that must not be copied with a work
/// directory.
#[must_use]
pub fn default_state_dir() -> PathBuf {
    let from = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
    let home = || Some(PathBuf::from(from("HOME")?).join(".local/state"));
    let own = from("XDG_STATE_HOME").map(PathBuf::from).or_else(home);
    match own {
        Some(directory) if !rustix::process::geteuid().is_root() => directory.join("tepui"),
        _ => PathBuf::from("/var/lib/tepui"),
    }
}

/// The kind of shutdown that a signal requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// Exit the process (SIGTERM or Ctrl-C).
    Stop,
    /// Shut the node down permanently (SIGUSR1): an agent also kills its tasks and unregisters, as
    /// in Mesos.
    Retire,
}

/// The signals that a node listens to.
#[derive(Debug)]
pub struct Signals {
    terminate: tokio::signal::unix::Signal,
    interrupt: tokio::signal::unix::Signal,
    retire: tokio::signal::unix::Signal,
}

impl Signals {
    /// Installs the signal handlers. With `--end_with_parent`, the kernel also sends SIGTERM when
    /// the parent process exits.
    ///
    /// # Errors
    /// If a system call fails.
    pub fn listen(parent: &EndWithParent) -> Result<Signals, Failure> {
        let failed =
            |error: std::io::Error| Failure::run(format!("cannot receive signals: {error}"));
        let signals = Signals {
            terminate: signal(SignalKind::terminate()).map_err(failed)?,
            interrupt: signal(SignalKind::interrupt()).map_err(failed)?,
            retire: signal(SignalKind::user_defined1()).map_err(failed)?,
        };
        if parent.end_with_parent {
            set_parent_process_death_signal(Some(Signal::TERM))
                .map_err(|error| Failure::run(format!("prctl: {error}")))?;
        }
        Ok(signals)
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) -> Ending {
        tokio::select! {
            _ = self.terminate.recv() => Ending::Stop,
            _ = self.interrupt.recv() => Ending::Stop,
            _ = self.retire.recv() => Ending::Retire,
        }
    }
}

/// A signal that this process handles unless it was started with the signal ignored. After `nohup`,
/// for example, SIGHUP must not terminate the process.
#[derive(Debug)]
pub struct UnlessIgnored(Option<tokio::signal::unix::Signal>);

impl UnlessIgnored {
    /// Installs the signal handler.
    ///
    /// # Errors
    /// If a system call fails.
    pub fn listen(kind: SignalKind) -> Result<UnlessIgnored, Failure> {
        let is_ignored = ignored_signals() >> (kind.as_raw_value() - 1) & 1 == 1;
        let listening = (!is_ignored)
            .then(|| signal(kind))
            .transpose()
            .map_err(|error| Failure::run(format!("cannot receive signals: {error}")))?;
        Ok(UnlessIgnored(listening))
    }

    /// Waits until the process receives the signal. Never returns if the signal is ignored.
    pub async fn next(&mut self) {
        match &mut self.0 {
            Some(signal) => drop(signal.recv().await),
            None => std::future::pending().await,
        }
    }
}

/// The signals that end a program together with its terminal: SIGHUP when the terminal is closed,
/// and SIGQUIT for Ctrl-\.
#[derive(Debug)]
pub struct TerminalSignals {
    hangup: UnlessIgnored,
    quit: UnlessIgnored,
}

impl TerminalSignals {
    /// Installs handlers for both signals, except for one that this process ignores.
    ///
    /// # Errors
    /// If a system call fails.
    pub fn listen() -> Result<TerminalSignals, Failure> {
        Ok(TerminalSignals {
            hangup: UnlessIgnored::listen(SignalKind::hangup())?,
            quit: UnlessIgnored::listen(SignalKind::quit())?,
        })
    }

    /// Waits until the process receives SIGHUP or SIGQUIT.
    pub async fn next(&mut self) {
        tokio::select! {
            () = self.hangup.next() => {}
            () = self.quit.next() => {}
        }
    }
}

/// The signals that this process ignores, one bit for each; the lowest bit is signal 1.
fn ignored_signals() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let bits = ignored.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok());
    bits.unwrap_or_default()
}

/// The name of the lock file in a work directory.
const LOCK: &str = "lock";

/// How long to wait for the lock of a work directory before the process gives up.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause between two attempts to take the lock.
const LOCK_POLL: Duration = Duration::from_millis(20);

/// A lock on a work directory against other processes. Dropping the value releases the lock.
#[derive(Debug)]
pub struct WorkDirLock {
    _file: File,
}

impl WorkDirLock {
    /// Creates the directory and locks it. Files that this process creates afterwards are readable
    /// only by its own user, unless it sets other permissions.
    ///
    /// # Errors
    /// If another process holds the lock, or on an I/O error.
    pub fn take(directory: &Path) -> Result<WorkDirLock, Failure> {
        let failed = |error: &dyn std::fmt::Display| {
            let shown = directory.display();
            Failure::usage(format!(
                "--work_dir={shown} cannot be used: {error}; choose a directory that this user \
                 may write to"
            ))
        };
        // Create the parent directories before the umask is set, because other users may need them
        // to reach their files. Only root runs tasks as other users, and those tasks must be able
        // to traverse the directories regardless of root's umask.
        if rustix::process::geteuid().is_root() {
            let inherited = umask(Mode::from_raw_mode(0o077));
            umask(inherited - (Mode::XGRP | Mode::XOTH));
        }
        let above = directory.parent().map_or(Ok(()), fs::create_dir_all);
        above.map_err(|error| failed(&error))?;
        // Journals and checkpoints contain data that other users of the host must not read.
        umask(Mode::from_raw_mode(0o077));
        fs::create_dir_all(directory).map_err(|error| failed(&error))?;
        let file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(directory.join(LOCK))
            .map_err(|error| failed(&error))?;
        WorkDirLock::wait(file, directory)
    }

    /// Like [`take`](Self::take), for a directory that is only read and may be read-only. `None` if
    /// it has no lock file, because then no process uses it.
    ///
    /// # Errors
    /// When another process has locked the directory, or it cannot be read.
    pub fn take_to_read(directory: &Path) -> Result<Option<WorkDirLock>, Failure> {
        // Keep the caller's copies of the files as private as the directory.
        umask(Mode::from_raw_mode(0o077));
        match File::open(directory.join(LOCK)) {
            Ok(file) => WorkDirLock::wait(file, directory).map(Some),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Failure::usage(format!(
                "cannot read {}: {error}",
                directory.display()
            ))),
        }
    }

    fn wait(file: File, directory: &Path) -> Result<WorkDirLock, Failure> {
        let started = Instant::now();
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(WorkDirLock { _file: file }),
                // A process that is exiting may hold the lock for a moment.
                Err(TryLockError::WouldBlock) if started.elapsed() < LOCK_TIMEOUT => {}
                Err(TryLockError::WouldBlock) => {
                    return Err(Failure::usage(format!(
                        "--work_dir={} is in use by another process: stop it or choose another \
                         directory",
                        directory.display()
                    )));
                }
                Err(TryLockError::Error(error)) => {
                    let shown = directory.display();
                    return Err(Failure::usage(format!("cannot lock {shown}: {error}")));
                }
            }
            thread::sleep(LOCK_POLL);
        }
    }
}
