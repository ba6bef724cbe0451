//! Read-only views of submissions, members and users.

use super::submission::{Submission, SubmissionId};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;
use tepui_core::time::Wall;
use tepui_core::words::counted;

/// The state of a member. The last three are results: only a retry request changes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberState {
    /// The member waits for its first attempt, or for another one.
    Waiting,
    /// The member's tasks were launched, and have not all ended.
    Running,
    /// The member's command exited with status 0.
    Succeeded,
    /// The last attempt failed, and no retry is left.
    Failed,
    /// The submission was cancelled before the member had another result.
    Cancelled,
}

impl MemberState {
    /// The name in the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            MemberState::Waiting => "waiting",
            MemberState::Running => "running",
            MemberState::Succeeded => "succeeded",
            MemberState::Failed => "failed",
            MemberState::Cancelled => "cancelled",
        }
    }
}

/// How many members of a submission are in each [`MemberState`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are named after the states")]
pub struct Counts {
    pub waiting: u32,
    pub running: u32,
    pub succeeded: u32,
    pub failed: u32,
    pub cancelled: u32,
}

impl Counts {
    /// The number of members.
    #[must_use]
    pub fn total(self) -> u32 {
        self.waiting + self.running + self.succeeded + self.failed + self.cancelled
    }

    /// Whether each member has a result.
    #[must_use]
    pub fn is_finished(self) -> bool {
        self.waiting == 0 && self.running == 0
    }

    /// The state of the whole submission. It has succeeded only if all members have.
    #[must_use]
    pub fn state(self) -> MemberState {
        if self.running > 0 {
            MemberState::Running
        } else if self.waiting > 0 {
            MemberState::Waiting
        } else if self.cancelled > 0 {
            MemberState::Cancelled
        } else if self.failed > 0 {
            MemberState::Failed
        } else {
            MemberState::Succeeded
        }
    }
}

/// How an attempt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ending {
    /// The command exited with status 0.
    Succeeded,
    /// The command failed, or could not be started.
    Failed,
    /// The attempt exceeded its time limit.
    TimedOut,
    /// A user killed a task.
    Killed,
    /// A task's agent became unreachable or was removed, so the task may still run there. Or the
    /// task's end is unknown, after a teardown or a restore.
    Lost,
    /// The submission was cancelled.
    Cancelled,
    /// The master preempted a task, or its agent took revocable resources back or was drained.
    Preempted,
    /// The queue stopped the member to free capacity for the first submission.
    Evicted,
    /// A task never reached its agent, or was never started there.
    NotStarted,
}

impl Ending {
    /// Whether the attempt counts against the member's retries.
    #[must_use]
    pub fn uses_retry(self) -> bool {
        matches!(
            self,
            Ending::Failed | Ending::TimedOut | Ending::Killed | Ending::Lost
        )
    }

    /// The name in the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Ending::Succeeded => "succeeded",
            Ending::Failed => "failed",
            Ending::TimedOut => "timed out",
            Ending::Killed => "killed",
            Ending::Lost => "lost",
            Ending::Cancelled => "cancelled",
            Ending::Preempted => "preempted",
            Ending::Evicted => "evicted",
            Ending::NotStarted => "not started",
        }
    }
}

/// The end of an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    /// When the queue learned of the end, or decided it.
    pub at: Wall,
    /// How the attempt ended.
    pub how: Ending,
    /// The command's exit code, if it is known.
    pub exit: Option<i32>,
    /// The beginning of the task's last message.
    pub message: String,
}

/// One member, with its latest attempt. To save space, large arrays keep no times, hosts or
/// messages of members that succeeded at once, nor hosts or messages beyond 1,000 failures.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// The member's index in its array.
    pub index: u32,
    /// The member's state.
    pub state: MemberState,
    /// How many attempts were launched.
    pub attempts: u32,
    /// How many attempts have counted against the retries.
    pub failures: u32,
    /// The tasks of the latest attempt, by rank. Empty before the first attempt.
    pub task_ids: Vec<TaskId>,
    /// The hosts of those tasks.
    pub hostnames: Vec<String>,
    /// When the latest attempt was launched.
    pub launched: Option<Wall>,
    /// When its first task was reported as running.
    pub started: Option<Wall>,
    /// Its end. A running member has one while its tasks are being killed.
    pub end: Option<End>,
    /// Whether the running attempt may be stopped for a submission that it has passed.
    pub is_evictable: bool,
}

/// One submission, without its members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Summary {
    /// The submission's number.
    pub id: SubmissionId,
    /// What was submitted.
    pub submission: Arc<Submission>,
    /// When it was accepted.
    pub submitted: Wall,
    /// When the first member was launched.
    pub started: Option<Wall>,
    /// When the last member got its result.
    pub finished: Option<Wall>,
    /// How many members are in each state.
    pub counts: Counts,
    /// Whether the submission is cancelled.
    pub is_cancelled: bool,
    /// Whether the master has reported that no agents could ever run a member.
    pub never_fits: bool,
}

/// Why the waiting members of a submission do not start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Wait {
    /// The scheduler has no master.
    Master,
    /// A secret does not exist. The sentence names it.
    Secret(String),
    /// As many members run as the submission allows.
    RunningMax(u32),
    /// The queue has reached a limit on its tasks or its stored state.
    Full { what: String, max: u64 },
    /// No agents could ever run a member. Other submissions do not wait for it. The text is the
    /// master's reason, as a phrase without a subject.
    NeverFits(String),
    /// A member would not fit even if the queue ran nothing else, and the master gathers nothing
    /// for it. Other submissions do not wait for it. The text is as in [`Wait::NeverFits`].
    Blocked(String),
    /// As [`Wait::Blocked`], but a member can also run on revocable resources. Claims do not count
    /// those.
    Idle,
    /// The submission is first. It fits by `start`, as the time limits of running members end. If
    /// the queue cannot tell when it fits, `start` is `None`. `offers` says what the offers lack.
    First { start: Option<Wall>, offers: String },
    /// Another submission is first, and this one fills no gap before it.
    Behind { first: SubmissionId },
    /// The queue has not compared the submission with offers yet.
    Offers,
    /// A named volume cannot be mounted now, or its host cannot run a member. The text says why.
    Volume(String),
    /// The submission with this id is from before a restore of the masters, and was not released.
    Held(SubmissionId),
}

impl Wait {
    /// The time by which the next member should start. Only the first submission can have one.
    #[must_use]
    pub fn expected_start(&self) -> Option<Wall> {
        match self {
            Wait::First { start, .. } => *start,
            _ => None,
        }
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Wait::Master => f.write_str("the scheduler is not connected to a master"),
            Wait::Secret(why) | Wait::Volume(why) => f.write_str(why),
            Wait::RunningMax(most) => {
                let members = counted(most, "running member");
                write!(f, "its limit of {members} is reached")
            }
            Wait::Full { what, max } => {
                write!(f, "the queue has reached its limit of {max} {what}")
            }
            Wait::NeverFits(why) => write!(f, "it can never fit: it {why}"),
            Wait::Blocked(why) => write!(
                f,
                "it would not fit even if the queue ran nothing else, so other submissions go \
                 first: it {why}"
            ),
            Wait::Idle => f.write_str("it waits for free capacity, or for idle capacity to borrow"),
            Wait::First { start: Some(_), .. } => f.write_str(
                "it is first in the queue, and waits for running members to end; other work on the \
                 cluster can delay it",
            ),
            Wait::First {
                start: None,
                offers,
            } => write!(
                f,
                "it is first in the queue, but the time limits of running members give it no \
                 expected start. {offers}"
            ),
            Wait::Behind { first } => {
                write!(f, "it waits behind submission {first}, which is first")
            }
            Wait::Offers => f.write_str("it waits for offers"),
            Wait::Held(id) => write!(
                f,
                "it is held, because the masters were restored from a backup, and it may have run \
                 since. Run `tepui queue release {id}` or `tepui queue cancel {id}`"
            ),
        }
    }
}

/// The submission that starts next, as of the queue's last decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct First {
    /// The submission.
    pub id: SubmissionId,
    /// The time by which its next member fits, if the queue can tell. It does not include the time
    /// that tasks need to start and to stop.
    pub start: Option<Wall>,
}

/// What one user has used.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UserStatus {
    /// The owner of submissions.
    pub name: String,
    /// The decayed usage, in CPU seconds. A task counts as its CPUs, as one CPU for each 4 GiB of
    /// its memory, or as 8 CPUs for each of its GPUs, whichever is most.
    pub usage: f64,
    /// What the user's running tasks count as, in CPUs.
    pub running_cpus: f64,
    /// How many unfinished submissions the user has.
    pub submissions: usize,
}

/// Metrics of the queue. The event counters restart at zero with each leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metrics {
    /// How many submissions are unfinished.
    pub submissions: usize,
    /// How many members wait.
    pub waiting: u64,
    /// How many members run.
    pub running: u64,
    /// The size of the stored submissions, as counted against [`crate::Config::bytes_max`].
    pub bytes: u64,
    /// How many attempts were launched.
    pub launches: u64,
    /// How many of them started ahead of the first submission.
    pub backfills: u64,
    /// How many members have succeeded.
    pub succeeded: u64,
    /// How many members have failed, with no retry left.
    pub failed: u64,
    /// How many attempts were preempted, or lost revocable resources.
    pub preempted: u64,
    /// How many attempts were evicted.
    pub evicted: u64,
}
