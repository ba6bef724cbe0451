//! Reaps the agent's children: the processes that it started, and the orphans that it adopts as a
//! "child subreaper". If it were not a subreaper, process 1 would adopt a container's orphans, and
//! might leave them as zombies.
//!
//! A wait for any child makes the kernel scan all of them. So with many children, the agent watches
//! each new one separately, and scans less often.

use super::proc_fs::Process;
use parking_lot::{Mutex, MutexGuard};
use rustix::process::{
    Pid, WaitId, WaitIdOptions, WaitOptions, WaitStatus, set_child_subreaper, wait, waitid, waitpid,
};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

/// Up to this many children, a scan is cheaper than watching each one.
const UNWATCHED_MAX: usize = 100;

/// The pause after a scan, for each further child, and its limit. A pause delays only the orphans
/// and the children that are not watched.
const PAUSE_FOR_CHILD: Duration = Duration::from_micros(100);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Exit code, or 128 + signal.
pub type ExitStatus = i32;

/// Where the exit status of a child is sent.
type Waiting = oneshot::Sender<ExitStatus>;

/// Reaps every child of this process. A process may have only one reaper, and nothing else in it
/// may wait for children.
#[derive(Clone, Debug)]
pub struct Reaper {
    waiting: Arc<Mutex<BTreeMap<u32, Waiting>>>,
    runtime: Handle,
}

/// A running child process.
#[derive(Debug)]
pub struct Child {
    /// The child's pid.
    pub pid: u32,
    /// Receives the child's exit status.
    pub exited: oneshot::Receiver<ExitStatus>,
}

impl Reaper {
    /// Makes this process adopt its descendants' orphans, and starts to reap.
    ///
    /// # Errors
    /// If a system call fails.
    pub fn start() -> io::Result<Reaper> {
        set_child_subreaper(Some(Pid::INIT))?;
        let mut children = signal(SignalKind::child())?;
        let reaper = Reaper {
            waiting: Arc::default(),
            runtime: Handle::current(),
        };
        let reaping = reaper.clone();
        tepui_spawn::spawn(async move {
            // Signals are coalesced, so one SIGCHLD can stand for many children.
            while children.recv().await.is_some() {
                reaping.reap();
                let further = reaping.waiting().len().saturating_sub(UNWATCHED_MAX);
                if further > 0 {
                    let pause = PAUSE_FOR_CHILD * u32::try_from(further).unwrap_or(u32::MAX);
                    tokio::time::sleep(pause.min(PAUSE_MAX)).await;
                }
            }
        });
        Ok(reaper)
    }

    fn waiting(&self) -> MutexGuard<'_, BTreeMap<u32, Waiting>> {
        self.waiting.lock()
    }

    /// Starts a child. Blocks for about a millisecond.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn spawn(&self, command: &mut Command) -> io::Result<Child> {
        // Hold the lock, so that a child that ends at once is not reaped before it is in the table.
        let mut waiting = self.waiting();
        let pid = command.spawn()?.id();
        Ok(self.add(&mut waiting, pid))
    }

    /// Registers a child that another process has forked with this process as its parent, so that
    /// its exit can be awaited. `None` if the child has already exited and been reaped.
    #[must_use]
    pub fn adopt(&self, pid: u32) -> Option<Child> {
        let child = WaitId::Pid(Pid::from_raw(i32::try_from(pid).ok()?)?);
        let only_look = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let mut waiting = self.waiting();
        waitid(child, only_look).ok()?;
        Some(self.add(&mut waiting, pid))
    }

    fn add(&self, waiting: &mut BTreeMap<u32, Waiting>, pid: u32) -> Child {
        let (end, exited) = oneshot::channel();
        waiting.insert(pid, end);
        if waiting.len() > UNWATCHED_MAX {
            self.runtime.spawn(self.clone().watch(pid));
        }
        Child { pid, exited }
    }

    /// Reaps one child when it exits. If it cannot be watched, a scan finds it.
    async fn watch(self, pid: u32) {
        let Some(process) = Process::read(pid) else {
            return;
        };
        if process.gone().await.is_err() {
            return;
        }
        let mut waiting = self.waiting();
        // A scan may have been faster.
        if waiting.contains_key(&pid)
            && let Some(child) = i32::try_from(pid).ok().and_then(Pid::from_raw)
            && let Ok(Some((_, status))) = waitpid(Some(child), WaitOptions::NOHANG)
        {
            report(&mut waiting, pid, status);
        }
    }

    /// Whether this process has adopted any orphan. If not, a child that was reaped has left
    /// nothing behind, and there is no need to search all processes of the host.
    #[must_use]
    pub fn has_orphans(&self) -> bool {
        // While the lock is held, no child is being started or reaped.
        let mut waiting = self.waiting();
        Reaper::reap_into(&mut waiting);
        let Ok(threads) = fs::read_dir("/proc/self/task") else {
            return true;
        };
        threads.flatten().any(|thread| {
            // If a thread has ended in the meantime, its children are listed under another one.
            let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
            let mut pids = children.split_ascii_whitespace();
            pids.any(|pid| pid.parse().is_ok_and(|pid| !waiting.contains_key(&pid)))
        })
    }

    fn reap(&self) {
        Reaper::reap_into(&mut self.waiting());
    }

    fn reap_into(waiting: &mut BTreeMap<u32, Waiting>) {
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
            report(waiting, pid.as_raw_nonzero().get().unsigned_abs(), status);
        }
    }
}

/// Sends the status of a child that was reaped to its [`Child`].
fn report(waiting: &mut BTreeMap<u32, Waiting>, pid: u32, status: WaitStatus) {
    if let (Some(ended), Some(status)) = (waiting.remove(&pid), exit_status(status)) {
        // The receiver may be gone, if the caller does not need the status.
        let _ = ended.send(status);
    }
}

fn exit_status(status: WaitStatus) -> Option<ExitStatus> {
    match (status.exit_status(), status.terminating_signal()) {
        (Some(code), _) => Some(code),
        (None, Some(signal)) => Some(128 + signal),
        (None, None) => None,
    }
}
