//! Waits for a child, passes signals on to it, and reaps orphans.

use super::program::Running;
use super::relay::Relay;
use super::{Explain, NOT_STARTED};
use nix::sys::signal::SigSet;
use nix::sys::signalfd::{SfdFlags, SignalFd};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, WaitStatus, kill_process, kill_process_group,
    wait, waitid,
};
use std::collections::BTreeSet;
use std::os::fd::AsFd;
use std::time::Duration;
use std::{fs, thread};

/// How a process has ended.
#[derive(Clone, Copy)]
pub(super) struct Exit {
    /// The exit code, or 128 + signal.
    pub(super) status: u8,
    /// Whether `status` is an exit code above 128, which looks like a signal.
    pub(super) is_high_code: bool,
}

const FAILED: Exit = Exit {
    status: NOT_STARTED,
    is_high_code: false,
};

/// The signals that this process receives. They are blocked, so that none has its usual effect: a
/// signal that arrives early waits here until the program can receive it.
pub(super) struct Signals(SignalFd);

impl Signals {
    /// Blocks all signals. Helper processes inherit this.
    pub(super) fn catch() -> Result<Signals, String> {
        let all = SigSet::all();
        all.thread_block().cannot("block signals")?;
        let signals = SignalFd::with_flags(&all, SfdFlags::SFD_CLOEXEC);
        signals.cannot("receive signals").map(Signals)
    }

    /// Waits until `child` has ended. `pass_on` is called for each signal that is meant for the
    /// container.
    pub(super) fn attend(
        &self,
        child: Pid,
        relay: &mut Relay,
        mut pass_on: impl FnMut(Signal),
    ) -> Exit {
        loop {
            // Reap all children that have exited. Signals are coalesced, so one SIGCHLD can stand
            // for many children.
            loop {
                match wait(WaitOptions::NOHANG) {
                    Ok(Some((pid, status))) if pid == child => return exit_status(status),
                    Ok(Some(_)) => {}
                    Ok(None) => break,
                    // This should not happen, because only this loop reaps the child. If the child
                    // is gone anyway, return instead of waiting forever.
                    Err(_) => return FAILED,
                }
            }
            match self.next(relay) {
                None | Some(Signal::CHILD) => {}
                Some(signal) => pass_on(signal),
            }
        }
    }

    /// Like [`Signals::attend`], for a container's program, which receives `stop` instead of
    /// SIGTERM. After that signal, also waits for all other processes in the container, because a
    /// shell exits immediately while its children may need their grace period. The agent kills the
    /// container when the grace period is over.
    pub(super) fn attend_container(
        &self,
        program: &Running,
        stop: Signal,
        relay: &mut Relay,
    ) -> Exit {
        let mut is_stopping = false;
        let status = self.attend(program.pid, relay, |signal| {
            if signal == Signal::TERM {
                is_stopping = true;
                program.signal(stop);
            } else {
                program.signal(signal);
            }
        });
        if is_stopping {
            self.stop_orphans(program.signalled_group(), stop, relay);
        }
        status
    }

    /// Waits until this process has no children. Sends `stop` once to each child's process group,
    /// except the group `signalled`, which has already received it. Processes that still have
    /// another parent are not signalled: a database, for example, stops its own workers in a
    /// specific order.
    fn stop_orphans(&self, signalled: Option<Pid>, stop: Signal, relay: &mut Relay) {
        let mut signalled = BTreeSet::from_iter(signalled.map(Pid::as_raw_nonzero));
        while reap() {
            for child in children() {
                if let Some(group) = group_of(child)
                    && signalled.insert(group.as_raw_nonzero())
                {
                    // Ignore errors, because all processes in the group may have exited already.
                    let _ = kill_process_group(group, stop);
                }
            }
            // Keep copying the program's output until the next signal arrives. The container is
            // already stopping, so that signal is not forwarded to the program.
            let _ = self.next(relay);
        }
    }

    /// Copies the program's output until a signal arrives, and returns that signal. `None` if
    /// [`Signal`] has no name for it.
    fn next(&self, relay: &mut Relay) -> Option<Signal> {
        loop {
            let timeout = relay.register_when_due();
            let timeout = timeout.and_then(|left| Timespec::try_from(left).ok());
            let files = [self.0.as_fd()].into_iter().chain(relay.pipes());
            let files = files.map(|file| PollFd::from_borrowed_fd(file, PollFlags::IN));
            let mut waiting: Vec<PollFd<'_>> = files.collect();
            // Ignore errors: after an interrupted `poll`, the loop finds nothing to read and polls
            // again.
            let _ = poll(&mut waiting, timeout.as_ref());
            let has_signal = !waiting[0].revents().is_empty();
            let has_output = waiting[1..].iter().any(|pipe| !pipe.revents().is_empty());
            if has_output {
                relay.copy();
            }
            if has_signal {
                let received = self.0.read_signal().ok()??;
                return Signal::from_named_raw(i32::try_from(received.ssi_signo).ok()?);
            }
        }
    }
}

/// Reaps the children that have exited. Returns whether any is left.
fn reap() -> bool {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some(_)) => {}
            Ok(None) => return true,
            Err(_) => return false,
        }
    }
}

/// The children of this process. Their pids are not reused before it reaps them.
fn children() -> Vec<Pid> {
    let listed = fs::read_to_string("/proc/thread-self/children").unwrap_or_default();
    let pids = listed
        .split_ascii_whitespace()
        .filter_map(|pid| Pid::from_raw(pid.parse().ok()?));
    // Verify that each pid is really a child. The list comes from `/proc`, which a container with
    // permission to mount can replace.
    let only_look = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    pids.filter(|pid| waitid(WaitId::Pid(*pid), only_look).is_ok())
        .collect()
}

/// The process group of `process`. `None` if that group is outside this PID namespace.
fn group_of(process: Pid) -> Option<Pid> {
    let process = nix::unistd::Pid::from_raw(process.as_raw_nonzero().get());
    Pid::from_raw(nix::unistd::getpgid(Some(process)).ok()?.as_raw())
}

/// Kills the orphans that this process has adopted, and their descendants. Without a pid namespace
/// or a cgroup, nothing else shows that they belong to the container.
pub(super) fn end_orphans() {
    /// The maximum number of rounds of killing orphans. The limit is needed because a fork bomb may
    /// create processes faster than they are killed. The agent cleans up any that remain.
    const ROUNDS_MAX: usize = 400;
    for _ in 0..ROUNDS_MAX {
        if !reap() {
            return;
        }
        for pid in children() {
            // Ignore errors, because the process may already have exited.
            let _ = kill_process(pid, Signal::KILL);
        }
        thread::sleep(Duration::from_millis(1));
    }
}

fn exit_status(status: WaitStatus) -> Exit {
    let signal = status.terminating_signal().map(|signal| 128 + signal);
    let code = status.exit_status();
    match code.or(signal).map(u8::try_from) {
        Some(Ok(status)) => Exit {
            status,
            is_high_code: code.is_some() && status > 128,
        },
        Some(Err(_)) | None => FAILED,
    }
}
