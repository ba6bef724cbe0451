//! The life cycle of tasks that run to an end, such as the runs of jobs and the members of the
//! queue.
//!
//! [`Attempts`] follows each task from its launch to one [`End`]. The scheduler stores its launches
//! in its own types, and decides what follows from an end:
//!
//! ```text
//! attempts.track(key, launch);            // on restore, and when a stored launch changes
//! attempts.set_limit(&key, at);           // once the start of the command is known
//! attempts.on_subscribed(id, &mut calls); // asks about launches that may be lost
//! attempts.on_update(&key, status);       // or `on_dropped`; `forget` the task after its end
//! attempts.pop_overdue(now);              // at `deadline`; the scheduler kills that task
//! ```
//!
//! A scheduler that must not run a command twice may launch it again only after an end whose
//! [`End::may_have_run`] is false. An unreachable task has not ended.

use crate::was_preempted;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{EndCause, Reason, TaskState, TaskStatus};
use tepui_core::time::{Time, Wall};
use tepui_core::timers::Timers;

/// How many tasks the first reconciliation of a subscription asks about. The driver asks about the
/// others later.
const FIRST_RECONCILIATION_MAX: usize = 1_000;
/// How many characters of a status' message are stored.
const MESSAGE_MAX: usize = 240;

/// The message for an attempt that has ended as [`Ending::Drained`].
pub const DRAINED: &str = "The task's agent was drained";
/// The message for an attempt that has ended as [`Ending::FrameworkRemoved`].
pub const FRAMEWORK_REMOVED: &str = "The task's framework was removed";

/// What a scheduler has stored about a launched task. Ends depend on nothing else that a failover
/// would lose, except on whether the task is overdue.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Launch {
    /// The task's id.
    pub task_id: TaskId,
    /// The agent that the task was sent to.
    pub agent_id: AgentId,
    /// The framework that has launched the task, if that is known.
    pub framework_id: Option<FrameworkId>,
    /// Whether the agent has reported on the task. Its command may then have run, even if the
    /// masters lose all records of it.
    pub is_confirmed: bool,
    /// Whether the scheduler still waits for the start, so that a new subscription asks about it.
    pub is_awaited: bool,
    /// Whether a task with this id on another agent does the same work, so that its end counts.
    /// Such tasks exist after a restore from a backup.
    pub adopts_same_id: bool,
    /// When the command reaches its time limit, if it has one and has started. A task that its
    /// agent has stopped earlier does not time out, however late that status arrives.
    pub limit_ends: Option<Wall>,
}

/// What a status means for a launched task.
#[derive(Debug, PartialEq, Eq)]
pub enum Progress {
    /// The master has accepted the task. Its agent has not reported on it yet.
    Staging,
    /// The agent is starting or stopping the task.
    OnAgent,
    /// The command runs.
    Running,
    /// The agent is unreachable. The command may still run there.
    Unreachable,
    /// The task has ended.
    Ended(End),
}

/// The end of a task.
#[derive(Debug, PartialEq, Eq)]
pub struct End {
    /// How the task has ended.
    pub how: Ending,
    /// False only if the command has certainly not started.
    pub may_have_run: bool,
    /// The command's exit code, or 128 plus the signal that ended it, if that is known.
    pub exit: Option<i32>,
    /// The beginning of the last status' message.
    pub message: String,
}

/// How a task has ended. After the last three, the command's outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The command exited with 0.
    Succeeded,
    /// The command failed, or could not be started.
    Failed,
    /// The task exceeded its time limit.
    TimedOut,
    /// A user or the scheduler killed the task.
    Killed,
    /// Other work needed the task's resources.
    Preempted,
    /// An operator drained the task's agent.
    Drained,
    /// The launch was lost or given up before the command ran.
    NotStarted,
    /// Another task has the same id. One of the two may still run.
    IdInUse,
    /// The task's agent or container is gone.
    Lost,
    /// The task has reached its agent, but the masters have no record of its end.
    Forgotten,
    /// The task's framework was removed. The command may still run on an agent that is cut off.
    FrameworkRemoved,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Tracked {
    launch: Launch,
    is_overdue: bool,
}

/// The launched tasks that have not ended, by a key of the scheduler's choice. This table is only
/// in memory: a new leader tracks its stored launches again.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Attempts<K: Ord + Clone> {
    tasks: BTreeMap<K, Tracked>,
    limits: Timers<K>,
    /// The framework of the latest subscription.
    framework_id: Option<FrameworkId>,
}

impl<K: Ord + Clone> Default for Attempts<K> {
    fn default() -> Self {
        Attempts {
            tasks: BTreeMap::new(),
            limits: Timers::default(),
            framework_id: None,
        }
    }
}

impl<K: Ord + Clone> Attempts<K> {
    /// Starts following a task, or updates its launch.
    pub fn track(&mut self, key: K, mut launch: Launch) {
        let is_overdue = self.is_overdue(&key);
        if is_overdue {
            // The task is killed for the limit that has passed, even if that was raised since.
            launch.limit_ends = self.tasks[&key].launch.limit_ends;
        }
        self.tasks.insert(key, Tracked { launch, is_overdue });
    }

    /// Stops following a task that has ended, or that the scheduler has given up.
    pub fn forget(&mut self, key: &K) {
        self.limits.cancel(key);
        self.tasks.remove(key);
    }

    /// Sets or cancels the time at which a tracked task is overdue.
    pub fn set_limit(&mut self, key: &K, at: Option<Time>) {
        match at {
            Some(at) if self.tasks.contains_key(key) => self.limits.set(key.clone(), at),
            _ => self.limits.cancel(key),
        }
    }

    /// When [`Self::pop_overdue`] must be called next.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        self.limits.next()
    }

    /// Returns the next task whose limit has passed. If it is killed after
    /// [`Launch::limit_ends`], it ends as timed out.
    pub fn pop_overdue(&mut self, now: Time) -> Option<K> {
        let key = self.limits.pop_due(now)?;
        self.tasks.get_mut(&key)?.is_overdue = true;
        Some(key)
    }

    /// Whether [`Self::pop_overdue`] has returned the task.
    #[must_use]
    pub fn is_overdue(&self, key: &K) -> bool {
        self.tasks.get(key).is_some_and(|task| task.is_overdue)
    }

    /// Whether the status dates from before the task's [`Launch::limit_ends`].
    #[must_use]
    pub fn is_within_limit(&self, key: &K, status: &TaskStatus) -> bool {
        let task = self.tasks.get(key);
        task.is_some_and(|task| task.is_within_limit(status))
    }

    /// Asks about the tasks whose start is awaited. The master reports a lost launch only on
    /// request. The driver asks after a second, but if leaders change faster than that, its request
    /// is never sent.
    pub fn on_subscribed(&mut self, framework_id: &FrameworkId, calls: &mut Vec<Call>) {
        self.framework_id = Some(framework_id.clone());
        let launches = self.tasks.values().map(|task| &task.launch);
        let tasks: Vec<_> = launches
            .filter(|launch| launch.is_awaited)
            .map(|launch| (launch.task_id.clone(), Some(launch.agent_id.clone())))
            .take(FIRST_RECONCILIATION_MAX)
            .collect();
        // An empty list would ask about all tasks.
        if !tasks.is_empty() {
            calls.push(Call::Reconcile { tasks });
        }
    }

    /// What a status means for a task. Returns `None` if the task is not tracked.
    #[must_use]
    pub fn on_update(&self, key: &K, status: &TaskStatus) -> Option<Progress> {
        let task = self.tasks.get(key)?;
        Some(task.progress(status, self.framework_id.as_ref()))
    }

    /// The end of a task whose launch the driver has dropped. Returns `None` if it is not tracked.
    #[must_use]
    pub fn on_dropped(&self, key: &K) -> Option<End> {
        let how = self.tasks.get(key)?.without_record();
        Some(End {
            how,
            may_have_run: how != Ending::NotStarted,
            exit: None,
            message: "The launch was dropped".into(),
        })
    }
}

impl Tracked {
    fn progress(&self, status: &TaskStatus, framework_id: Option<&FrameworkId>) -> Progress {
        use TaskState as S;
        let launch = &self.launch;
        let cause = status.cause();
        let is_elsewhere = (status.agent_id.as_ref()).is_some_and(|id| *id != launch.agent_id);
        let frameworks = launch.framework_id.as_ref().zip(framework_id);
        // An agent keeps a task's updates until they are acknowledged, so it would have a record of
        // a task that ran. `UNKNOWN` proves nothing: it is the answer for an agent that is gone.
        let has_no_record = status.state == S::Dropped
            || (status.state == S::Gone && cause == EndCause::NotOnAgent);
        let how = match status.state {
            S::Staging => return Progress::Staging,
            S::Starting | S::Killing => return Progress::OnAgent,
            S::Running => return Progress::Running,
            _ if cause == EndCause::IdInUse => Ending::IdInUse,
            _ if is_elsewhere && !launch.adopts_same_id => Ending::IdInUse,
            S::Unreachable => return Progress::Unreachable,
            _ if frameworks.is_some_and(|(own, current)| own != current) => {
                Ending::FrameworkRemoved
            }
            // The agent itself says that the command has not run.
            S::Dropped if status.reason == Some(Reason::MasterDisconnected) => Ending::NotStarted,
            _ if has_no_record => self.without_record(),
            S::Finished => Ending::Succeeded,
            _ if status.reason == Some(Reason::MaxCompletionTimeReached) => Ending::TimedOut,
            S::Killed if self.is_overdue && !self.is_within_limit(status) => Ending::TimedOut,
            _ if was_preempted(status) => Ending::Preempted,
            S::Killed if status.reason == Some(Reason::AgentDraining) => Ending::Drained,
            S::Killed => Ending::Killed,
            S::Failed | S::Error => Ending::Failed,
            _ => Ending::Lost,
        };
        let may_have_run = match (how, cause) {
            (Ending::NotStarted, _) | (_, EndCause::IdInUse) => false,
            (Ending::IdInUse, _) | (_, EndCause::NeverStarted) => launch.is_confirmed,
            _ => true,
        };
        let message = if how == Ending::FrameworkRemoved && has_no_record {
            // The master's answer would suggest that the task never arrived.
            FRAMEWORK_REMOVED.into()
        } else {
            short_message(status)
        };
        Progress::Ended(End {
            how,
            may_have_run,
            exit: status.command_exit().map(i32::from),
            message,
        })
    }

    fn is_within_limit(&self, status: &TaskStatus) -> bool {
        let limit_ends = self.launch.limit_ends;
        limit_ends.is_some_and(|end| status.timestamp < end)
    }

    /// The master gives the same answer for a task that never arrived, and for one whose record it
    /// has lost.
    fn without_record(&self) -> Ending {
        if self.launch.is_confirmed {
            Ending::Forgotten
        } else {
            Ending::NotStarted
        }
    }
}

/// The beginning of the status' message, for storing.
#[must_use]
pub fn short_message(status: &TaskStatus) -> String {
    status.message.chars().take(MESSAGE_MAX).collect()
}

#[cfg(test)]
mod tests;
