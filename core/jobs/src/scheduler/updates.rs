//! Handles status updates, dropped launches and time limits.

use super::leftovers::Unwanted;
use super::{Jobs, Step, spec};
use crate::{AttemptEnd, Ending, Phase};
use alloc::vec::Vec;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{Reason, TaskState, TaskStatus};
use tepui_workload::{command_exit, is_undelivered, short_message, was_preempted};

/// The maximum number of launched tasks that the scheduler asks about in its first reconciliation
/// after subscribing. The driver reconciles the remaining tasks.
const FIRST_RECONCILIATION_MAX: usize = 1_000;

impl Jobs {
    /// Reconciles the tasks that are launched but not yet running. The master reports a lost launch
    /// only if the scheduler queries that task by id. The driver does so after a second, but if
    /// leaders change faster than that, the query is never sent and the lost launch would block its
    /// job.
    pub(super) fn reconcile_launches(&self, step: &mut Step) {
        let launched = self
            .tasks
            .iter()
            .filter(|(_, task)| task.phase == Phase::Launched);
        let ids = launched.map(|(task_id, task)| (task_id.clone(), Some(task.agent_id.clone())));
        let tasks: Vec<_> = ids.take(FIRST_RECONCILIATION_MAX).collect();
        // Skip the call if there are no tasks, because the master treats an empty list as a request
        // to reconcile all tasks.
        if !tasks.is_empty() {
            step.call(Call::Reconcile { tasks });
        }
    }

    pub(super) fn on_update(&mut self, status: &TaskStatus, step: &mut Step) {
        use TaskState as S;
        let task_id = &status.task_id;
        let Some(task) = self.tasks.get(task_id).cloned() else {
            return self.on_unwanted(task_id, status.agent_id.as_ref(), status.state, step);
        };
        // The task has already finished and its run only waits for the asynchronous report, so this
        // update is a duplicate.
        if task.phase == Phase::AwaitingReport {
            return;
        }
        let was_given_up = self.edit(&task.name, step, |edit| {
            match status.state {
                S::Staging => edit.on_alive(task_id, false, None),
                S::Starting | S::Killing => edit.on_alive(task_id, true, None),
                S::Running => edit.on_alive(task_id, true, Some(status.timestamp)),
                S::Unreachable => return edit.on_unreachable(task_id),
                _ if edit.is_of_removed_framework(task_id) => edit.on_framework_removed(task_id),
                S::Dropped if status.reason == Some(Reason::MasterDisconnected) => {
                    edit.on_not_started(task_id, &short_message(status));
                }
                _ if is_undelivered(status) => {
                    edit.on_not_delivered(task_id, &short_message(status));
                }
                _ => edit.on_task_end(task_id, end_of(status, task.is_overdue)),
            }
            false
        });
        if was_given_up == Some(true) {
            self.abandon(task_id, Some(&task.agent_id), false, step);
        }
    }

    pub(super) fn on_dropped(&mut self, task_id: &TaskId, step: &mut Step) {
        let Some(name) = self.tasks.get(task_id).map(|task| task.name.clone()) else {
            return self.on_unwanted(task_id, None, TaskState::Dropped, step);
        };
        self.edit(&name, step, |edit| {
            edit.on_not_delivered(task_id, "The launch was dropped");
        });
    }

    /// The task's time limit has passed.
    pub(super) fn on_overdue(&mut self, task_id: &TaskId, step: &mut Step) {
        let Some(task) = self.tasks.get(task_id).cloned() else {
            return;
        };
        let message = match task.phase {
            Phase::Unreachable => "The time limit passed while the agent was unreachable",
            Phase::AwaitingReport => "The time limit passed before the result was reported",
            Phase::Queued { .. } | Phase::Launched | Phase::Running => {
                return self
                    .kills
                    .add(task_id.clone(), Some(task.agent_id), self.now.mono);
            }
        };
        self.edit(&task.name, step, |edit| {
            edit.end_attempt(task_id, edit.end_now(Ending::TimedOut, message));
        });
        if task.phase == Phase::Unreachable {
            self.abandon(task_id, Some(&task.agent_id), false, step);
        }
    }

    /// Records a task that belongs to no run, and kills it if its agent can be reached.
    pub(super) fn abandon(
        &mut self,
        task_id: &TaskId,
        agent_id: Option<&AgentId>,
        is_reachable: bool,
        step: &mut Step,
    ) {
        let known = self.leftovers.task(task_id);
        let agent_id = agent_id.cloned().or_else(|| known?.agent_id.clone());
        if is_reachable {
            self.kills
                .add(task_id.clone(), agent_id.clone(), self.now.mono);
        }
        let task = Unwanted {
            agent_id,
            is_reachable,
        };
        self.leftovers.put_task(task_id, task, step);
    }

    fn on_unwanted(
        &mut self,
        task_id: &TaskId,
        agent_id: Option<&AgentId>,
        state: TaskState,
        step: &mut Step,
    ) {
        // Ignore a terminal update for a task that is not tracked as a leftover, because a task's
        // exit is often reported twice.
        if state.is_over() && self.leftovers.task(task_id).is_none() {
            return;
        }
        let name = spec::job_of(task_id);
        // Advance the job (an empty `edit` does that) both before and after the change. The first
        // call matters for scheduled times that expired while this task blocked them: their results
        // must be recorded while the task still counts as the obstacle.
        if let Some(name) = &name {
            self.edit(name, step, |_| ());
        }
        if state.is_over() {
            self.leftovers.remove_task(task_id, step);
        } else {
            self.abandon(task_id, agent_id, state != TaskState::Unreachable, step);
        }
        if let Some(name) = &name {
            self.edit(name, step, |_| ());
        }
    }
}

fn end_of(status: &TaskStatus, is_overdue: bool) -> AttemptEnd {
    use TaskState as S;
    let how = match status.state {
        S::Finished => Ending::Succeeded,
        _ if status.reason == Some(Reason::MaxCompletionTimeReached) => Ending::TimedOut,
        S::Killed if is_overdue => Ending::TimedOut,
        _ if was_preempted(status) => Ending::Preempted,
        S::Killed => Ending::Killed,
        S::Failed | S::Error => Ending::Failed,
        _ => Ending::Lost,
    };
    AttemptEnd {
        at: status.timestamp,
        how,
        exit: command_exit(status),
        message: short_message(status),
    }
}
