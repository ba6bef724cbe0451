//! What the leading master asks of a replicated scheduler, and what that scheduler reports.
//!
//! Both are states, not events. Each message replaces the previous one, and is sent only if it
//! differs from it. A new term begins with the defaults. To pass on more, append a field to
//! [`Directives`] or [`SchedulerReport`].

use super::handover::{Adoption, JobHandover};
use crate::ids::{AgentId, TaskId};
use crate::model::{MountReport, VolumeDirectory};
use crate::procedure::{ProcedureId, RUNNING_MAX};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// How many tasks, and how many apps, one [`EvacuationProgress`] names.
pub const NAMED_MAX: usize = 20;

/// The maximum length of [`SchedulerReport::busy_agents`].
const BUSY_AGENTS_MAX: usize = 10_000;

/// The maximum length of a reported app id or explanation, in bytes.
const TEXT_BYTES_MAX: usize = 1_000;

/// Everything that the master currently asks of one scheduler.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Directives {
    /// At most one entry for each running procedure.
    pub evacuations: Vec<Evacuation>,
    /// For all schedulers but the one that publishes them: the named volumes that the scheduler
    /// may mount. `None` if the cluster has no directory.
    #[serde(default)]
    pub volumes: Option<Arc<VolumeDirectory>>,
    /// For the scheduler that publishes the named volumes: who else mounts them. `None` until a
    /// master enforces its directory.
    #[serde(default)]
    pub mounts: Option<Arc<MountReport>>,
    /// For a job scheduler: the oldest handovers for which it has stored no adoption.
    #[serde(default)]
    pub handovers: Vec<Arc<JobHandover>>,
    /// For the app scheduler: the results of its pending handovers.
    #[serde(default)]
    pub adoptions: Vec<Adoption>,
}

/// A scheduler's part in the current step of a procedure about hosts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evacuation {
    /// The procedure.
    pub id: ProcedureId,
    /// The number of the step. Progress counts only for the step that it names.
    pub step: u32,
    /// The agents that are being emptied. The scheduler must start no procedure on them.
    pub agents: Vec<AgentId>,
    /// What to do with tasks.
    pub action: EvacuationAction,
}

/// What a scheduler does with its tasks during an [`Evacuation`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EvacuationAction {
    /// Nothing.
    Hold,
    /// Replace all tasks on the agents that can move.
    ReplaceAll,
    /// The same for the tasks of routed apps.
    ReplaceRouted {
        /// The ids of the apps whose tasks stay.
        except: Vec<String>,
    },
    /// Stop the tasks of routed apps on the agents, once they receive no more requests.
    StopRouted,
    /// Move single tasks to given agents.
    Move(Vec<AppMove>),
}

/// The move of one task of an app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppMove {
    /// The app's id.
    pub app: String,
    /// The agent that the task leaves.
    pub from: AgentId,
    /// The agent of its replacement.
    pub to: AgentId,
    /// The task. If it is `None`, the scheduler only proposes one. The master stores that choice,
    /// so that no change of leader moves a second task.
    pub task_id: Option<TaskId>,
}

/// Everything that a scheduler currently reports to the master.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchedulerReport {
    /// One entry for each of [`Directives::evacuations`].
    pub evacuations: Vec<EvacuationProgress>,
    /// The agents that the scheduler's own procedures use.
    pub busy_agents: Vec<(AgentId, ProcedureId)>,
}

/// How far a scheduler is with an [`Evacuation`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvacuationProgress {
    /// See [`Evacuation::id`].
    pub id: ProcedureId,
    /// See [`Evacuation::step`].
    pub step: u32,
    /// How many tasks the action has applied to.
    pub total: u32,
    /// How many of them have not ended.
    pub left: u32,
    /// The first [`NAMED_MAX`] of them that have ended.
    pub ended: Vec<TaskId>,
    /// The ids of the first [`NAMED_MAX`] of their apps, each with its number of tasks.
    pub apps: Vec<(String, u32)>,
    /// The largest `drainSeconds` of their apps.
    pub longest_drain: Duration,
    /// The state of each [`AppMove`].
    pub moves: Vec<MoveProgress>,
    /// What one of the remaining tasks waits for.
    pub why: Option<String>,
    /// The id of a running step that needs one of the agents. No task must be stopped before it has
    /// ended.
    #[serde(default)]
    pub running_step: Option<String>,
}

/// The state of an [`AppMove`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveProgress {
    /// The given task until it has ended, or else the proposed one. `None` if there is none.
    pub task_id: Option<TaskId>,
    /// How many tasks the app has on [`AppMove::to`].
    pub on_target: u32,
}

impl EvacuationProgress {
    /// The progress of a scheduler that has no task for `evacuation`.
    #[must_use]
    pub fn idle(evacuation: &Evacuation) -> EvacuationProgress {
        EvacuationProgress {
            id: evacuation.id.clone(),
            step: evacuation.step,
            total: 0,
            left: 0,
            ended: Vec::new(),
            apps: Vec::new(),
            longest_drain: Duration::ZERO,
            moves: Vec::new(),
            why: None,
            running_step: None,
        }
    }
}

impl SchedulerReport {
    /// Drops whatever exceeds the limits.
    pub fn truncate(&mut self) {
        self.evacuations.truncate(RUNNING_MAX);
        self.busy_agents.truncate(BUSY_AGENTS_MAX);
        for progress in &mut self.evacuations {
            progress.ended.truncate(NAMED_MAX);
            progress.apps.truncate(NAMED_MAX);
            progress.moves.truncate(super::hosts::AT_ONCE_MAX.into());
            let apps = progress.apps.iter_mut().map(|(app, _)| app);
            let others = progress.why.iter_mut().chain(&mut progress.running_step);
            for text in apps.chain(others) {
                crate::words::cut(text, TEXT_BYTES_MAX);
            }
        }
    }
}
