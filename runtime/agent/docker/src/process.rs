//! Container processes as the host sees them. They reveal a container's exit even if the engine is
//! unresponsive or missed it, and can be signalled without the engine.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, kill_process_group, pidfd_open, pidfd_send_signal};
use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// A pidfd for a container's process, which never refers to a later process with the same PID.
#[derive(Debug)]
pub(crate) struct Process {
    pid: Pid,
    descriptor: OwnedFd,
}

impl Process {
    /// Opens the process with a pid that the engine reported. `None` if the process is gone, or if
    /// this agent cannot see it because the engine runs in another PID namespace.
    pub(crate) fn of_container(pid: i64, container: &str) -> Option<Process> {
        let pid = Pid::from_raw(i32::try_from(pid).ok()?)?;
        let descriptor = pidfd_open(pid, PidfdFlags::NONBLOCK).ok()?;
        // In this PID namespace, the PID may belong to another process. Verify it by its cgroups,
        // which the engine names after the container.
        let groups = fs::read_to_string(format!("/proc/{}/cgroup", pid.as_raw_nonzero())).ok()?;
        let is_same = !container.is_empty() && groups.contains(container);
        is_same.then_some(Process { pid, descriptor })
    }

    /// Waits until the process has exited.
    pub(crate) async fn ended(&self) -> io::Result<()> {
        #[expect(
            deprecated,
            reason = "sound for a descriptor that is owned; the new one is unsafe"
        )]
        let ended = AsyncFd::with_interest(self.descriptor.try_clone()?, Interest::READABLE)?;
        ended.readable().await?.retain_ready();
        Ok(())
    }

    /// Whether the process has exited.
    pub(crate) fn has_ended(&self) -> bool {
        let mut waiting = [PollFd::new(&self.descriptor, PollFlags::IN)];
        let now = Timespec {
            tv_sec: 0,
            tv_nsec: 0,
        };
        poll(&mut waiting, Some(&now)).is_ok_and(|ready| ready > 0)
    }

    /// Signals the process. False if it is gone.
    pub(crate) fn signal(&self, signal: Signal) -> bool {
        pidfd_send_signal(&self.descriptor, signal).is_ok()
    }

    /// Kills the process and its group.
    pub(crate) fn kill_group(&self) {
        // The PID cannot have been reused while the process is still running.
        if !self.has_ended() {
            let _ = kill_process_group(self.pid, Signal::KILL);
        }
        let _ = self.signal(Signal::KILL);
    }
}
