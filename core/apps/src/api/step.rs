//! The runs of steps.

use crate::definition::Version;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;

/// The latest launch of a step. It is stored together with the task, before that can start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepRun {
    /// The [`crate::Definition::run_order`] for which the task was launched.
    pub order: Version,
    /// The task, whose sandbox has the output.
    pub task_id: TaskId,
    /// `None` until the task has ended.
    pub outcome: Option<StepOutcome>,
}

/// How a step's task has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepOutcome {
    /// It has exited with 0.
    Succeeded,
    /// It has failed, or was killed.
    Failed,
    /// It was lost, and may have done any part of its work.
    Unknown,
}
