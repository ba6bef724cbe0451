//! The records that a batch scheduler keeps on disk.

use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};

/// One stored change to the batch scheduler's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Record {
    /// The next job has arrived.
    Arrived,
    /// The scheduler is launching tasks for these jobs.
    Launched(Vec<Launch>),
    /// A task that had been given up was reported again, and is the job's current task now.
    Adopted(Launch),
    /// An attempt to run a job has ended.
    Ended {
        job: u64,
        attempt: u64,
        how: Outcome,
    },
    /// An unwanted task has ended, so it must not be killed again after a restart.
    #[serde(rename = "StrayEnded")]
    UnwantedEnded { task_id: TaskId },
    /// A task must be killed, and no other record implies that. The record makes a restarted
    /// scheduler ask the master about this task.
    #[serde(rename = "StrayFound")]
    UnwantedFound {
        task_id: TaskId,
        agent_id: Option<AgentId>,
    },
}

/// What the end of one of its tasks means for a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// The task finished, and so has the job.
    Finished,
    /// The task did not finish. The job is started again.
    Retry,
    /// The task did not finish, and the job has failed permanently.
    Failed,
    /// The task never ran.
    Dropped,
}

/// One attempt to run a job, and the agent that it runs on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Launch {
    pub(super) job: u64,
    pub(super) attempt: u64,
    pub(super) agent_id: AgentId,
}

/// A batch job that has not completed yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Outstanding {
    pub(super) job: u64,
    pub(super) attempts: u64,
    pub(super) failures: u32,
    pub(super) run: Option<Launch>,
}

/// Totals since the framework first started. Restarts of the scheduler do not reset them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    /// The number of jobs that have arrived.
    pub arrived: u64,
    /// Jobs that finished.
    pub done: u64,
    /// Jobs that failed permanently.
    pub failed: u64,
    /// How often a task failed or was lost and its job was started again.
    pub retried: u64,
}

/// The complete state of the batch scheduler: its counters, its outstanding jobs and its unwanted
/// tasks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    pub(super) totals: Totals,
    pub(super) outstanding: Vec<Outstanding>,
    #[serde(rename = "strays")]
    pub(super) unwanted: Vec<(TaskId, Option<AgentId>)>,
}
