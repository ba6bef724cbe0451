//! Handles status updates, dropped launches and time limits.

use super::leftovers::Unwanted;
use super::{Jobs, Step, spec};
use crate::{Ending, Phase};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::{TaskState, TaskStatus};
use tepui_workload::attempts::Progress;

impl Jobs {
    pub(super) fn on_update(&mut self, status: &TaskStatus, step: &mut Step) {
        let task_id = &status.task_id;
        let Some(task) = self.tasks.get(task_id).cloned() else {
            return self.on_unwanted(task_id, status.agent_id.as_ref(), status.state, step);
        };
        // The task has already finished and its run only waits for the asynchronous report, so this
        // update is a duplicate.
        if task.phase == Phase::AwaitingReport {
            return;
        }
        let progress = self.tasks.attempts.on_update(task_id, status);
        let progress = progress.expect("each task is tracked");
        let was_given_up = self.edit(&task.name, step, |edit| {
            match progress {
                Progress::Staging => edit.on_alive(task_id, false, None),
                Progress::OnAgent => edit.on_alive(task_id, true, None),
                Progress::Running => edit.on_alive(task_id, true, Some(status.timestamp)),
                Progress::Unreachable => return edit.on_unreachable(task_id),
                Progress::Ended(end) => edit.on_end(task_id, end, status.timestamp),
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
        let end = self.tasks.attempts.on_dropped(task_id);
        let end = end.expect("each task is tracked");
        let now = self.now.wall;
        self.edit(&name, step, |edit| edit.on_end(task_id, end, now));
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
