//! Runs, their attempts and their results.

use super::job::JobName;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::time::Wall;
use tepui_workload::Agent;

/// For each ancestor without parents, the scheduled time of its run that led to this one.
pub(crate) type Round = BTreeMap<JobName, Wall>;

/// Why a run exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// A scheduled time of the schedule.
    Schedule,
    /// A scheduled time whose window had ended, by the job's [`crate::CatchUp`].
    CatchUp,
    /// All parents have ended as the job requires.
    Parents,
    /// A user's request.
    Manual,
}

impl Cause {
    /// Whether the run stands for a scheduled time of the schedule.
    #[must_use]
    pub fn is_scheduled(self) -> bool {
        matches!(self, Cause::Schedule | Cause::CatchUp)
    }
}

/// A run that has no result yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// Unique within the job.
    pub id: u64,
    /// The scheduled time, or the time at which the parents or a user caused the run.
    pub due: Wall,
    /// Why the run exists.
    pub cause: Cause,
    /// Added to the command of a manual run.
    pub arguments: String,
    /// What the run is doing.
    pub phase: Phase,
    /// The latest attempts, oldest first. Unless the run is queued, the last one is the current
    /// one. Launches that never reached an agent are not listed.
    pub attempts: Vec<Attempt>,
    /// How many attempts have failed.
    pub failures: u32,
    /// Whether a user has asked to end the run.
    pub is_killed: bool,
    /// The number in the id of the run's next task. Ids are never used twice.
    pub(crate) next_task: u32,
    /// How many launches in a row never reached an agent.
    pub(crate) drops: u32,
    /// The status that an asynchronous job reported while its task was still running.
    pub(crate) reported: Option<i32>,
    /// Whether the current task's agent enforces a time limit, and which.
    pub(crate) agent_limit: Option<Duration>,
    /// The framework that has launched the current task.
    pub(crate) framework_id: Option<FrameworkId>,
    /// Whether the current task's agent has reported on it.
    pub(crate) reached_agent: bool,
    /// The current task's agent, if the job's constraints count its runs on each agent.
    pub(crate) counted_agent: Option<Agent>,
    pub(crate) round: Round,
}

impl Run {
    /// The attempt that is going; `None` while the run is queued.
    #[must_use]
    pub fn current(&self) -> Option<&Attempt> {
        self.attempts.last().filter(|_| !self.is_queued())
    }

    /// Whether the run waits for its first or its next launch.
    #[must_use]
    pub fn is_queued(&self) -> bool {
        matches!(self.phase, Phase::Queued { .. })
    }

    /// The attempt whose task may be running.
    pub(crate) fn task(&self) -> Option<&Attempt> {
        self.current()
            .filter(|_| self.phase != Phase::AwaitingReport)
    }
}

/// What an open run is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// It waits for an offer, or for earlier runs.
    Queued {
        /// It is not launched before this time.
        not_before: Wall,
    },
    /// Its task was sent to an agent.
    Launched,
    /// Its command runs.
    Running,
    /// Its agent is unreachable. The command may still run.
    Unreachable,
    /// Its task has finished, and the asynchronous job has not reported a result yet.
    AwaitingReport,
}

/// One task of a run. Its output is in that task's sandbox, on that agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// `ct:DUE:NUMBER:NAME:ARGUMENTS`, with the run's scheduled time in milliseconds.
    pub task_id: TaskId,
    /// The task's agent.
    pub agent_id: AgentId,
    /// The agent's host name.
    pub hostname: String,
    /// By the leader's clock.
    pub launched: Wall,
    /// When the command began, by the agent's clock.
    pub started: Option<Wall>,
    /// `None` while the attempt is going.
    pub end: Option<AttemptEnd>,
    /// How many elements a data processing job has reported.
    pub elements: u64,
}

impl Attempt {
    /// How long the command ran; `None` unless it has both started and ended.
    #[must_use]
    pub fn duration(&self) -> Option<Duration> {
        let millis = self.end.as_ref()?.at.0.saturating_sub(self.started?.0);
        Some(Duration::from_millis(millis.max(0).unsigned_abs()))
    }
}

/// How an attempt ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptEnd {
    /// By the agent's clock, if the agent reported the end.
    pub at: Wall,
    /// The kind of end.
    pub how: Ending,
    /// The command's exit status, or 128 plus the signal that ended it.
    pub exit: Option<i32>,
    /// The start of the last status update's message.
    pub message: String,
}

/// The kinds of an attempt's end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ending {
    /// The command succeeded.
    Succeeded,
    /// The command failed, or could not be started.
    Failed,
    /// The task was killed.
    Killed,
    /// The job's time limit passed.
    TimedOut,
    /// The task's agent is gone, or the task was given up on an unreachable agent.
    Lost,
}

/// The stored result of a run, or of consecutive scheduled times that did not run for the same
/// reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The [`Run::id`]. Scheduled times that had no run take one id each, from this one on.
    pub id: u64,
    /// The first scheduled time.
    pub due: Wall,
    /// The last scheduled time; equal to `due` if `count` is 1.
    pub last_due: Wall,
    /// How many scheduled times have this result. More than 1 only if they were missed or skipped.
    pub count: u64,
    /// Why the run existed.
    pub cause: Cause,
    /// The result.
    pub outcome: Outcome,
    /// When the result was recorded.
    pub at: Wall,
    /// The latest attempts, oldest first. Empty if nothing was started.
    pub attempts: Vec<Attempt>,
}

/// The result of a run or a scheduled time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// An attempt succeeded, or a user marked the job as successful.
    Succeeded,
    /// The last attempt failed.
    Failed,
    /// The cluster could not start it within its window.
    Missed(Missed),
    /// It was not started, by the job's own rules.
    Skipped(Skipped),
}

/// Why a scheduled time was missed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Missed {
    /// No offer had the resources and met the constraints. The text has the details.
    NoOffer(String),
    /// No scheduler led and had a master during the window, or the clock jumped over it.
    NoLeader,
    /// The task was launched in time, but never reached its agent.
    LaunchLost,
}

/// Why a run or a scheduled time was skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Skipped {
    /// An earlier run was open during the whole window.
    StillRunning,
    /// An earlier run's agent was unreachable, so that run may still have been going.
    Unreachable,
    /// The job was disabled.
    Disabled,
    /// The window had ended when the job was created, or had begun when its schedule was changed.
    Past,
    /// A user killed the run, or replaced the schedule, before the run started.
    Cancelled,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Succeeded => f.write_str("succeeded"),
            Outcome::Failed => f.write_str("failed"),
            Outcome::Missed(why) => write!(f, "missed: {why}"),
            Outcome::Skipped(why) => write!(f, "skipped: {why}"),
        }
    }
}

impl fmt::Display for Missed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Missed::NoOffer(details) => details,
            Missed::NoLeader => "no leading scheduler had a master in time",
            Missed::LaunchLost => "the launch did not reach the agent",
        })
    }
}

impl fmt::Display for Skipped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Skipped::StillRunning => "an earlier run was still going",
            Skipped::Unreachable => "the agent of an earlier run was unreachable",
            Skipped::Disabled => "the job was disabled",
            Skipped::Past => "it was past when the schedule was posted",
            Skipped::Cancelled => "it was cancelled before it started",
        })
    }
}
