//! Reaps the agent's children: the processes that it started, and the orphans that it adopts as a
//! "child subreaper". If it were not a subreaper, process 1 would adopt a container's orphans, and
//! might leave them as zombies.

use parking_lot::{Mutex, MutexGuard};
use rustix::process::{
    Pid, WaitId, WaitIdOptions, WaitOptions, WaitStatus, set_child_subreaper, wait, waitid,
};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::process::Command;
use std::sync::Arc;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

/// Exit code, or 128 + signal.
pub type ExitStatus = i32;

/// Where the exit status of a child is sent.
type Waiting = oneshot::Sender<ExitStatus>;

/// Reaps every child of this process. A process may have only one reaper, and nothing else in it
/// may wait for children.
#[derive(Clone, Debug)]
pub struct Reaper {
    waiting: Arc<Mutex<BTreeMap<u32, Waiting>>>,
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
        };
        let reaping = reaper.clone();
        tokio::spawn(async move {
            // Signals are coalesced, so one SIGCHLD can stand for many children.
            while children.recv().await.is_some() {
                reaping.reap();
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
        let (end, exited) = oneshot::channel();
        waiting.insert(pid, end);
        Ok(Child { pid, exited })
    }

    /// Registers a child that another process has forked with this process as its parent, so that
    /// its exit can be awaited. `None` if the child has already exited and been reaped.
    #[must_use]
    pub fn adopt(&self, pid: u32) -> Option<Child> {
        let child = WaitId::Pid(Pid::from_raw(i32::try_from(pid).ok()?)?);
        let only_look = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let mut waiting = self.waiting();
        waitid(child, only_look).ok()?;
        let (end, exited) = oneshot::channel();
        waiting.insert(pid, end);
        Some(Child { pid, exited })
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
            let pid = pid.as_raw_nonzero().get().unsigned_abs();
            let ended = waiting.remove(&pid);
            if let (Some(ended), Some(status)) = (ended, exit_status(status)) {
                // The receiver may be gone, if the caller does not need the status.
                let _ = ended.send(status);
            }
        }
    }
}

fn exit_status(status: WaitStatus) -> Option<ExitStatus> {
    match (status.exit_status(), status.terminating_signal()) {
        (Some(code), _) => Some(code),
        (None, Some(signal)) => Some(128 + signal),
        (None, None) => None,
    }
}
