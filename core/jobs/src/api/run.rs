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

/// Identifies which runs led to a dependent run. It maps each root ancestor (one without parents)
/// to the scheduled time of the run of that ancestor that started the chain.
pub(crate) type Round = BTreeMap<JobName, Wall>;

/// What triggered a run of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// A scheduled time was reached.
    Schedule,
    /// A scheduled time runs late, according to the job's [`crate::CatchUp`] policy.
    CatchUp,
    /// All parent jobs have finished with the results that this job requires.
    Parents,
    /// A user requested the run.
    Manual,
}

impl Cause {
    /// Whether the run belongs to a scheduled time.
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
    /// What triggered the run.
    pub cause: Cause,
    /// Extra arguments that are appended to the job's command when a user starts the run manually.
    pub arguments: String,
    /// What the run is doing.
    pub phase: Phase,
    /// The latest attempts, oldest first. Unless the run is queued, the last one is the current
    /// one. Launches that never reached an agent are not listed.
    pub attempts: Vec<Attempt>,
    /// How many attempts have failed.
    pub failures: u32,
    /// Whether a user has requested to kill the run.
    pub is_killed: bool,
    /// The number in the id of the run's next task. Ids are never used twice.
    pub(crate) next_task: u32,
    /// How many launches in a row never reached an agent.
    pub(crate) drops: u32,
    /// The status that an asynchronous job reported while its task was still running.
    pub(crate) reported: Option<i32>,
    /// The time limit that the current task's agent enforces, if any.
    pub(crate) agent_limit: Option<Duration>,
    /// The framework that has launched the current task.
    pub(crate) framework_id: Option<FrameworkId>,
    /// Whether the current task's agent has reported on it.
    pub(crate) reached_agent: bool,
    /// The current task's agent. Set only if the job has a constraint that counts the job's runs
    /// per agent.
    pub(crate) counted_agent: Option<Agent>,
    pub(crate) round: Round,
    /// How many attempts were preempted or drained. They do not count as failures.
    #[serde(default)]
    pub preemptions: u32,
}

impl Run {
    /// Whether an earlier attempt has ended, so that the run has already met its window.
    pub(crate) fn is_repeated(&self) -> bool {
        self.failures > 0 || self.preemptions > 0
    }

    /// The attempt that is in progress; `None` while the run is queued.
    #[must_use]
    pub fn current(&self) -> Option<&Attempt> {
        if self.is_queued() {
            None
        } else {
            self.attempts.last()
        }
    }

    /// Whether the run waits for its first or its next launch.
    #[must_use]
    pub fn is_queued(&self) -> bool {
        matches!(self.phase, Phase::Queued { .. })
    }

    /// The attempt whose task may be running.
    pub(crate) fn task(&self) -> Option<&Attempt> {
        if self.phase == Phase::AwaitingReport {
            None
        } else {
            self.current()
        }
    }
}

/// The current phase of a job's unfinished run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The run waits for an offer, or for earlier runs.
    Queued {
        /// The earliest time for the launch.
        not_before: Wall,
    },
    /// The run's task was sent to an agent.
    Launched,
    /// The run's command is running.
    Running,
    /// The run's agent is unreachable. The command may still be running.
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
    /// When the task was launched, by the leader's clock.
    pub launched: Wall,
    /// When the command started, by the agent's clock.
    pub started: Option<Wall>,
    /// How the attempt ended; `None` while it is in progress.
    pub end: Option<AttemptEnd>,
    /// The number of data elements that the job has reported as processed in this attempt. Used by
    /// data processing jobs.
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
    /// When the attempt ended: by the agent's clock if the agent reported it.
    pub at: Wall,
    /// The attempt's outcome, such as success or failure.
    pub how: Ending,
    /// The command's exit status, or 128 plus the signal that ended it.
    pub exit: Option<i32>,
    /// The first part of the message in the task's last status update.
    pub message: String,
}

/// How an attempt to run a job ended.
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
    /// Other work needed the task's resources, or its agent was drained. The run is queued again
    /// without using a retry.
    Preempted,
}

/// The stored result of a run, or of consecutive scheduled times that did not run for the same
/// reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The [`Run::id`]. Scheduled times without a run use consecutive ids, starting at this one.
    pub id: u64,
    /// The earliest of the scheduled times that this record covers.
    pub due: Wall,
    /// The last scheduled time; equal to `due` if `count` is 1.
    pub last_due: Wall,
    /// How many scheduled times have this result. More than 1 only if they were missed or skipped.
    pub count: u64,
    /// What triggered the run, such as the job's schedule.
    pub cause: Cause,
    /// The result of the run or of the scheduled times that this record covers.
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
    /// The cluster could not start the run within its window, that is, within the job's `epsilon`
    /// plus a tolerance.
    Missed(Missed),
    /// The run was not started, because of the job's own rules.
    Skipped(Skipped),
}

/// Why a scheduled time was missed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Missed {
    /// No offer had the resources and satisfied the constraints, or a restore of the masters kept
    /// the run from using one. The string contains the details.
    NoOffer(String),
    /// No scheduler was the leader and connected to a master during the window, or the clock jumped
    /// over it.
    NoLeader,
    /// The task was launched in time, but never reached its agent.
    LaunchLost,
}

/// Why a run or a scheduled time was skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Skipped {
    /// An earlier run was unfinished during the whole window in which this one could have started.
    StillRunning,
    /// An earlier run's agent was unreachable, so that run may still have been running.
    Unreachable,
    /// The job was disabled.
    Disabled,
    /// The scheduled time was already past: its window had ended when the job was created, or the
    /// time itself had passed when the schedule was changed.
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
