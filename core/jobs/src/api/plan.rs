//! What an [`Intent`](crate::Intent) would do.

use super::job::{Job, JobName};
use super::request::Post;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::time::Wall;
use tepui_workload::Basis;

/// The effects of an intent at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// It changes with the definition of each affected job, with the runs that a kill ends, and
    /// with the cancellation that a retry undoes. The other lists and counts of work are only
    /// current: they change too often for a user to confirm them.
    pub basis: Basis,
    /// One for each job or submission that the intent names, in its order.
    pub effects: Vec<Effect>,
}

/// What happens to one job or submission. Runs are named by their [`crate::Run::id`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Effect {
    /// A job is created, replaced, enabled or disabled.
    Define(Definition),
    /// A run is opened. Its result can start `children`, as far as the requester may see them.
    Run {
        name: JobName,
        children: Vec<JobName>,
    },
    /// These open runs end without a retry.
    Kill { name: JobName, runs: Vec<u64> },
    /// The job's held runs may start.
    Release { name: JobName },
    /// The job is deleted, its open runs end, and its children lose it as a parent.
    Delete {
        name: JobName,
        runs: Vec<u64>,
        children: Vec<JobName>,
    },
    /// A success, or the result or progress of an attempt, is recorded.
    Record { name: JobName },
    /// A submission is added or changed.
    Queue(tepui_queue::Effect),
}

/// The old and the new definition of a job. They can contain secret values, so a driver shows only
/// their masked differences.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    /// `None` for a new job.
    pub before: Option<Arc<Job>>,
    /// The [`crate::JobStatus::schedule_text`] of `before`.
    pub remaining_schedule: Option<String>,
    /// As it is stored: a schedule that continues the old one is replaced by the old one.
    pub after: Arc<Job>,
    /// The first scheduled times from then on.
    pub next_runs: Vec<Wall>,
    /// The waiting runs that end without a start.
    pub cancelled_runs: Vec<u64>,
}

/// Whether a plan requires the parents and the named volumes of its jobs to exist.
#[derive(Clone, Copy, Debug)]
pub enum Prerequisites<'a> {
    /// They must exist, as they must when the intent is applied.
    Required,
    /// Other changes come first. They post these jobs, and may define any named volume.
    After(&'a [Post]),
}
