//! Decides when a host polls the app scheduler.

use crate::{POLL_WAIT, Poll, Update};
use alloc::boxed::Box;
use core::time::Duration;
use tepui_core::time::{Time, doubled};

/// The time limit for the head of a response. The scheduler counts a host as polling for eight
/// seconds beyond [`POLL_WAIT`], so the next attempt is still in time.
pub const RESPONSE_TIMEOUT: Duration = POLL_WAIT.saturating_add(Duration::from_secs(4));

/// How often the host's state is checked, and reported if it has changed.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The pause after a failed poll doubles from the first of these to the second. It starts short,
/// because a new leader refuses polls for a moment, and kills wait for this host.
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(2);

/// The minimum time between two polls if the first one has brought no change.
const IDLE_POLL_GAP: Duration = Duration::from_millis(100);

/// An input of a [`Poller`].
#[derive(Debug)]
pub enum PollerInput {
    /// A master has sent another assignment. The driver has closed its connection, and polls the
    /// assignment's scheduler from now on.
    Assigned,
    /// The deadline has passed.
    Due,
    /// The result of [`PollerOutput::Check`]. `None` if the host has no reason to poll.
    Checked(Option<Box<Poll>>),
    /// The response to the open poll.
    Answered(Update),
    /// The open poll was refused, has failed or has timed out.
    Failed,
    /// [`PollerOutput::Apply`] has ended.
    Applied,
}

/// What the driver of a [`Poller`] must do. During `Check` and `Apply`, it passes no other input.
/// So an update is never interrupted, and the host always reports the version that it has.
#[derive(Debug, PartialEq, Eq)]
pub enum PollerOutput {
    /// Maintain the host's network, and build a poll from its state.
    Check,
    /// Send this poll.
    Send(Box<Poll>),
    /// Close the connection of the open poll, so that its response never arrives.
    Abandon,
    /// Pass this update to the [`Follower`](super::Follower).
    Apply(Update),
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Unassigned,
    PausedUntil(Time),
    Checking,
    Polling {
        poll: Box<Poll>,
        check_at: Time,
    },
    /// The host's state is compared with the open poll.
    Rechecking(Box<Poll>),
    Applying {
        resume_at: Time,
    },
}

/// Keeps one poll open, whose report is current.
#[derive(Debug, Default)]
pub struct Poller {
    phase: Phase,
    /// When the check for the latest poll began.
    began: Time,
    /// How many polls in a row have failed.
    failures: u32,
}

impl Poller {
    /// When [`PollerInput::Due`] must be passed.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        match self.phase {
            Phase::PausedUntil(at) | Phase::Polling { check_at: at, .. } => Some(at),
            _ => None,
        }
    }

    /// Handles an input.
    ///
    /// # Panics
    /// If the input does not fit the previous output.
    pub fn handle(&mut self, now: Time, input: PollerInput) -> Option<PollerOutput> {
        let check_at = now + CHECK_INTERVAL;
        let (phase, output) = match (core::mem::take(&mut self.phase), input) {
            (_, PollerInput::Assigned) => {
                self.failures = 0;
                self.began = now;
                (Phase::Checking, Some(PollerOutput::Check))
            }
            (Phase::PausedUntil(_), PollerInput::Due) => {
                self.began = now;
                (Phase::Checking, Some(PollerOutput::Check))
            }
            (Phase::Checking, PollerInput::Checked(None)) => {
                (Phase::PausedUntil(self.began + CHECK_INTERVAL), None)
            }
            (Phase::Checking, PollerInput::Checked(Some(poll))) => {
                let send = PollerOutput::Send(poll.clone());
                (Phase::Polling { poll, check_at }, Some(send))
            }
            (Phase::Polling { poll, .. }, PollerInput::Due) => {
                (Phase::Rechecking(poll), Some(PollerOutput::Check))
            }
            (Phase::Rechecking(poll), PollerInput::Checked(current)) => {
                if current.as_ref() == Some(&poll) {
                    (Phase::Polling { poll, check_at }, None)
                } else {
                    // The scheduler must not wait for the new state until it responds.
                    (Phase::PausedUntil(now), Some(PollerOutput::Abandon))
                }
            }
            (Phase::Polling { .. }, PollerInput::Answered(update)) => {
                self.failures = 0;
                let mut resume_at = self.began;
                if update.changes.is_empty() {
                    resume_at = resume_at + IDLE_POLL_GAP;
                }
                (
                    Phase::Applying { resume_at },
                    Some(PollerOutput::Apply(update)),
                )
            }
            (Phase::Polling { .. }, PollerInput::Failed) => {
                let pause = doubled(RETRY_MIN, self.failures, RETRY_MAX);
                self.failures = self.failures.saturating_add(1);
                (Phase::PausedUntil(now + pause), None)
            }
            (Phase::Applying { resume_at }, PollerInput::Applied) => {
                (Phase::PausedUntil(resume_at), None)
            }
            (phase, input) => unreachable!("{input:?} in {phase:?}"),
        };
        self.phase = phase;
        output
    }
}
