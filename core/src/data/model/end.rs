//! Why a task has ended, where its state and Mesos' reason do not say enough.

use super::{Reason, TaskState, TaskStatus};
use core::ops::RangeInclusive;
use serde::{Deserialize, Serialize};

/// A shell reports a signal as this number plus the signal's number.
const SIGNAL_BASE: i32 = 128;
/// The statuses by which a shell reports Linux's signals.
const SIGNAL_STATUSES: RangeInclusive<i32> = 129..=192;

/// Linux's signals, by the names that the messages of statuses use.
pub(crate) const SIGNAL_NAMES: [(&str, i32); 8] = [
    ("Hangup", 1),
    ("Interrupt", 2),
    ("Quit", 3),
    ("Aborted", 6),
    ("Killed", 9),
    ("Segmentation fault", 11),
    ("Broken pipe", 13),
    ("Terminated", 15),
];

/// Why a task has ended. Mesos' API has no such field, so only Tepui's own connections carry it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EndCause {
    /// The state and the reason say all that is known.
    Other,
    /// The command exited with this code.
    Exited(i32),
    /// The signal with this number ended the command.
    Signal(i32),
    /// The command exited with this code above 128, or a signal ended it whose number is 128 less.
    /// Docker Engine does not tell the two apart.
    ExitedOrSignal(i32),
    /// The task's executor ended with this status. The command's own status is unknown.
    ExecutorExited(i32),
    /// The agent ended the task before any executor had received it.
    NeverStarted,
    /// The task's agent is registered, and has no record of the task.
    NotOnAgent,
    /// The master refused the launch, because another task has the same id.
    IdInUse,
}

impl EndCause {
    /// The end of a process. `status` is its exit code, or 128 plus a signal. `is_signal` says
    /// which of the two a status above 128 is, if that is known.
    #[must_use]
    pub fn of_process(status: i32, is_signal: Option<bool>) -> EndCause {
        match is_signal {
            _ if !SIGNAL_STATUSES.contains(&status) => EndCause::Exited(status),
            Some(false) => EndCause::Exited(status),
            Some(true) => EndCause::Signal(status - SIGNAL_BASE),
            None => EndCause::ExitedOrSignal(status),
        }
    }

    /// The signal that has ended the command, or has probably done so.
    pub(crate) fn likely_signal(self) -> Option<i32> {
        match self {
            EndCause::Signal(signal) => Some(signal),
            EndCause::ExitedOrSignal(status) => Some(status.saturating_sub(SIGNAL_BASE)),
            _ => None,
        }
    }

    /// What a reason says by itself. A drain or a preemption may replace that reason later.
    pub(crate) fn of_reason(reason: Reason) -> EndCause {
        match reason {
            Reason::TaskKilledDuringLaunch => EndCause::NeverStarted,
            _ => EndCause::Other,
        }
    }
}

impl TaskStatus {
    /// Why the task has ended. Use this instead of the field, which the sender may not have set.
    #[must_use]
    pub fn cause(&self) -> EndCause {
        self.end_cause.unwrap_or_else(|| cause_in_message(self))
    }

    /// The exit status of the task's command as a shell reports it, if it is known. It is 0 only
    /// if the task has finished: a command that exits with 0 when it is killed gets 1. A preempted
    /// task has none, because its exit says nothing about its work.
    #[must_use]
    pub fn command_exit(&self) -> Option<u8> {
        if self.state == TaskState::Finished {
            return Some(0);
        }
        if self.is_preemption() {
            return None;
        }
        let status = match self.cause() {
            EndCause::Exited(status) | EndCause::ExitedOrSignal(status) => status,
            EndCause::Signal(signal) => signal.saturating_add(SIGNAL_BASE),
            _ => return None,
        };
        Some(u8::try_from(status).unwrap_or(1).max(1))
    }
}

/// Reads the cause from the message of a status that lacks the field: one from a framework's own
/// executor, or one that release 0.3.0 or older has stored, or sends from an executor that still
/// runs. No other code may decide by the wording of a message.
fn cause_in_message(status: &TaskStatus) -> EndCause {
    let message = status.message.as_str();
    if status.reason == Some(Reason::Reconciliation) && message.ends_with("unknown to the agent") {
        return EndCause::NotOnAgent;
    }
    let refusals = ["Task has duplicate ID", "Task reuses the ID"];
    if status.state == TaskState::Error && refusals.iter().any(|text| message.starts_with(text)) {
        return EndCause::IdInUse;
    }
    // A drain replaces the reason that says the same.
    if status.state == TaskState::Killed && message.ends_with("killed before it was launched") {
        return EndCause::NeverStarted;
    }
    let after = |words: &str| message.split(words).nth(1).map(str::trim);
    let number = |text: &str| {
        let digits = text.split(|c: char| !c.is_ascii_digit()).next()?;
        digits.parse::<u8>().ok().map(i32::from)
    };
    let signal = after("with signal ").and_then(|text| {
        let named = SIGNAL_NAMES.iter().find(|(name, _)| text.starts_with(name));
        named.map(|(_, signal)| *signal).or_else(|| number(text))
    });
    // The senders of such messages call every status above 128 a signal.
    let signalled = signal.map(|signal| SIGNAL_BASE + signal);
    match after("with status ").and_then(number).or(signalled) {
        Some(exit) if status.reason == Some(Reason::ExecutorTerminated) => {
            EndCause::ExecutorExited(exit)
        }
        Some(exit) => EndCause::of_process(exit, None),
        None => status.reason.map_or(EndCause::Other, EndCause::of_reason),
    }
}
