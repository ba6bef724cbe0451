//! What the masters store about a procedure.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::message::hosts::HostOrder;
use tepui_core::procedure::{Phase, Procedure};
use tepui_core::time::Wall;

/// One stored entry of a procedure about hosts. Only the master can read its content.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ProcedureEntry {
    pub(super) content: EntryContent,
}

/// An order has an entry of its own, because it may be large and never changes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum EntryContent {
    Order(HostOrder),
    Record(HostRecord),
}

/// A finer division of the phases. A drain passes through the stages up to `Waiting` in this order,
/// and a removal through those up to `Revoking`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum HostStage {
    /// The schedulers confirm that none of their procedures uses the agents.
    Checking,
    Deactivating,
    Replacing,
    Stopping,
    /// The master's drain of each agent is being stored.
    Marking,
    /// The master's drain has begun.
    Waiting,
    RemovingMaster,
    Revoking,
    /// The schedulers propose the tasks for a batch of a rebalance.
    Choosing,
    /// The tasks of the batch move.
    Moving,
    /// A cancelled procedure reactivates the agents that it has deactivated.
    Reactivating,
}

impl HostStage {
    /// The phase that begins with this stage. `None` if the previous one continues.
    const fn phase(self) -> Option<Phase> {
        match self {
            HostStage::Checking
            | HostStage::Deactivating
            | HostStage::Replacing
            | HostStage::Marking
            | HostStage::Choosing
            | HostStage::Moving => None,
            HostStage::Stopping => Some(Phase::Stopping),
            HostStage::Waiting => Some(Phase::Draining),
            HostStage::RemovingMaster => Some(Phase::RemovingMaster),
            HostStage::Revoking => Some(Phase::Revoking),
            HostStage::Reactivating => Some(Phase::Undoing),
        }
    }
}

/// A task in the current batch of a rebalance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ChosenTask {
    pub task_id: TaskId,
    /// How many tasks its app must have on the target agent after the batch.
    pub expected: u32,
}

/// The progress of a procedure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HostRecord {
    pub procedure: Procedure,
    pub stage: HostStage,
    /// How often the stage has changed.
    pub step: u32,
    /// How long the procedure had run when the stage began.
    pub stage_age: Duration,
    /// Whether the notes say what the stage does.
    pub is_announced: bool,
    /// How many replaced tasks of a drain the notes have named.
    pub named_tasks: u32,
    /// The agents that were deactivated or drained before. A cancellation leaves them so.
    pub were_marked: Vec<AgentId>,
    /// The schedulers that did not answer at first. A plain drain does not wait for them again.
    pub unresponsive: Vec<FrameworkId>,
    /// The largest `drainSeconds` of the apps that are stopped.
    pub longest_drain: Duration,
    /// How many moves of a rebalance are complete.
    pub moved: u32,
    pub batch: Vec<ChosenTask>,
    /// The step that a drain waits for. It is stored, so that the wait outlasts the absence of its
    /// scheduler.
    #[serde(default)]
    pub awaited_step: Option<String>,
}

/// The time from `earlier` to `later`; zero if the clock was set back.
pub(super) fn between(earlier: Wall, later: Wall) -> Duration {
    Duration::from_millis(u64::try_from(later.0.saturating_sub(earlier.0)).unwrap_or(0))
}

impl HostRecord {
    pub fn new(procedure: Procedure, stage: HostStage) -> HostRecord {
        HostRecord {
            procedure,
            stage,
            step: 0,
            stage_age: Duration::ZERO,
            is_announced: false,
            named_tasks: 0,
            were_marked: Vec::new(),
            unresponsive: Vec::new(),
            longest_drain: Duration::ZERO,
            moved: 0,
            batch: Vec::new(),
            awaited_step: None,
        }
    }

    /// The time from the start to the deadline.
    pub fn timeout(&self) -> Duration {
        between(self.procedure.started_at, self.procedure.deadline)
    }

    /// Begins `stage`, when the procedure has run for `age`.
    pub fn enter(&mut self, stage: HostStage, age: Duration) {
        self.stage = stage;
        self.step += 1;
        self.stage_age = age;
        self.is_announced = false;
        if let Some(phase) = stage.phase() {
            self.procedure.phase = phase;
        }
    }
}
