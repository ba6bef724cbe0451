//! Waits for a child, passes signals on to it, and reaps orphans.

use super::{Explain, NOT_STARTED};
use nix::sys::signal::SigSet;
use nix::sys::signalfd::{SfdFlags, SignalFd};
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, kill_process, wait};
use std::time::Duration;
use std::{fs, thread};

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

    /// Waits until `child` has ended. Returns its exit code, or 128 + signal. `pass_on` is called
    /// for each signal that is meant for the container.
    pub(super) fn attend(&self, child: Pid, pass_on: impl Fn(Signal)) -> u8 {
        loop {
            // One signal may stand for the end of many children.
            loop {
                match wait(WaitOptions::NOHANG) {
                    Ok(Some((pid, status))) if pid == child => return exit_status(status),
                    Ok(Some(_)) => {}
                    Ok(None) => break,
                    // It cannot end unseen. If it did, do not wait for ever.
                    Err(_) => return NOT_STARTED,
                }
            }
            let received = self.0.read_signal().ok().flatten();
            let number = received.and_then(|signal| i32::try_from(signal.ssi_signo).ok());
            let signal = number.and_then(Signal::from_named_raw);
            signal
                .filter(|signal| *signal != Signal::CHILD)
                .into_iter()
                .for_each(&pass_on);
        }
    }
}

/// Kills the orphans that this process has adopted, and their descendants. Without a pid namespace
/// or a control group, nothing else shows that they belong to the container.
pub(super) fn end_orphans() {
    /// A fork bomb may outrun the kills. The agent goes on with what is left.
    const ROUNDS_MAX: usize = 400;
    for _ in 0..ROUNDS_MAX {
        let mut reaped = wait(WaitOptions::NOHANG);
        while matches!(reaped, Ok(Some(_))) {
            reaped = wait(WaitOptions::NOHANG);
        }
        // There is no child left.
        if reaped.is_err() {
            return;
        }
        let children = fs::read_to_string("/proc/thread-self/children").unwrap_or_default();
        let pids = children.split_ascii_whitespace();
        for pid in pids.filter_map(|pid| Pid::from_raw(pid.parse().ok()?)) {
            // The pid of a child is not reused before the child is reaped. It may have ended.
            let _ = kill_process(pid, Signal::KILL);
        }
        thread::sleep(Duration::from_millis(1));
    }
}

fn exit_status(status: WaitStatus) -> u8 {
    let signal = status.terminating_signal().map(|signal| 128 + signal);
    let code = status.exit_status().or(signal);
    code.and_then(|code| u8::try_from(code).ok())
        .unwrap_or(NOT_STARTED)
}
