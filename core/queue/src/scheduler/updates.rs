//! Follows running members to their ends: status updates, dropped launches and time limits.

use super::cluster::{Run, Task};
use super::{MemberKey, Queue, between, end_of_limit, storage, strays};
use crate::{End, Ending, MemberState, Output, TaskKey};
use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::TaskId;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{Reason, TaskState, TaskStatus};
use tepui_workload::{command_exit, is_undelivered, short_message, was_preempted};

/// How long after a member's time limit the queue kills it. Normally the agent enforces the limit.
const KILL_MARGIN: Duration = Duration::from_secs(10);
/// After a gang's command has succeeded, its other tasks have this long to end by themselves.
const GANG_EXIT_TIME: Duration = Duration::from_secs(2);
/// How many launched tasks the queue asks about when it has subscribed. The driver asks about the
/// others later.
const FIRST_RECONCILIATION_MAX: usize = 1_000;

impl Queue {
    /// Asks about the members that are not running yet. The master reports a lost launch only on
    /// request, and the driver's own request may never be sent if leaders change quickly.
    pub(super) fn reconcile_launches(&mut self) {
        let runs = self.cluster.runs();
        let launched = runs.filter(|(key, _)| {
            let member = &self.table[&key.id].members[&key.index];
            member.started.is_none()
        });
        let tasks: Vec<_> = launched
            .flat_map(|(_, run)| run.tasks.values())
            .map(|task| (task.id.clone(), Some(task.agent.id.clone())))
            .take(FIRST_RECONCILIATION_MAX)
            .collect();
        // An empty list would ask about all tasks.
        if !tasks.is_empty() {
            self.step.call(Call::Reconcile { tasks });
        }
    }

    /// Follows the tasks of a member that was just launched, or was restored from the store.
    pub(super) fn track(&mut self, key: MemberKey, tasks: BTreeMap<u32, Task>) {
        let entry = &self.table[&key.id];
        let member = &entry.members[&key.index];
        let limit = entry.submission().time_limit();
        let run = Run {
            tasks,
            task_bytes: entry.definition_bytes,
            launched: member.launched,
            ends: limit.map(|limit| end_of_limit(member.launched, limit)),
            evictable_up_to: member.evictable_up_to,
            is_ending: false,
        };
        let has_end = member.end.is_some();
        self.cluster.add_run(key, run);
        if has_end {
            self.kill(key, Duration::ZERO);
        } else {
            self.start_limit(key);
        }
    }

    /// Counts the time limit from the member's start, if it has started.
    fn start_limit(&mut self, key: MemberKey) {
        let entry = &self.table[&key.id];
        let started = entry.members[&key.index].started;
        let Some((started, limit)) = started.zip(entry.submission().time_limit()) else {
            return;
        };
        let ends = end_of_limit(started, limit);
        self.cluster.set_end(key, ends);
        let left = between(self.now.wall, ends).min(limit);
        self.limits.set(key, self.now.mono + left + KILL_MARGIN);
    }

    /// Returns the key of a task that belongs to a running member, and has not ended.
    fn live(&self, task_id: &TaskId) -> Option<TaskKey> {
        let key = TaskKey::of(task_id)?;
        let task = self.cluster.run(MemberKey::of(key))?.tasks.get(&key.rank)?;
        (task.id == *task_id).then_some(key)
    }

    /// Returns whether the task was the queue's, and needs no more attention from the caller.
    pub(super) fn on_update(&mut self, status: &TaskStatus) -> bool {
        let Some(task) = self.live(&status.task_id) else {
            self.on_unknown_task(&status.task_id);
            return false;
        };
        match status.state {
            TaskState::Staging | TaskState::Starting | TaskState::Killing => {}
            TaskState::Running => self.on_running(task),
            // The other tasks of a gang finish when its command has ended, whatever the result.
            TaskState::Finished if task.rank > 0 => self.on_end(task, None),
            _ => {
                let end = self.end_of(task, status);
                self.on_end(task, Some(end));
            }
        }
        if status.state != TaskState::Unreachable {
            return true;
        }
        if let Some(agent_id) = &status.agent_id {
            self.cluster.forget(agent_id);
        }
        // The queue has given the task up. The caller kills it if its agent returns.
        false
    }

    /// What the last status of a live task means for its attempt.
    fn end_of(&mut self, key: TaskKey, status: &TaskStatus) -> End {
        let run = self.cluster.run(MemberKey::of(key));
        let task = &run.expect("the task is live").tasks[&key.rank];
        if strays::is_collision(task, status) {
            // One of the two tasks may still run. The answer makes the caller kill it.
            let tasks = vec![(task.id.clone(), None)];
            self.step.call(Call::Reconcile { tasks });
            let message = "A task from before a restore has the same ID";
            return self.end_now(Ending::NotStarted, message);
        }
        if status.state == TaskState::Killed && status.reason == Some(Reason::AgentDraining) {
            return self.end_now(Ending::Preempted, "The task's agent was drained");
        }
        let how = ending_of(status);
        // The master gives the same answer for a task that never arrived, and for one of which it
        // has no record any more. Only the agent's own report proves that the command never ran.
        if how == Ending::NotStarted && status.reason != Some(Reason::MasterDisconnected) {
            if task.framework_id.is_some() && task.framework_id != self.framework_id {
                return self.end_now(Ending::Lost, "The task's framework was removed");
            }
            let has_started = match key.rank {
                0 => self.table[&key.id].members[&key.index].started.is_some(),
                _ => task.has_started,
            };
            if has_started {
                let message = "The task has started, but the masters have no record of its end";
                return self.end_now(Ending::Lost, message);
            }
        }
        End {
            at: self.now.wall,
            how,
            exit: command_exit(status),
            message: short_message(status),
        }
    }

    pub(super) fn on_dropped(&mut self, task_id: &TaskId) {
        if let Some(task) = self.live(task_id) {
            let end = self.end_now(Ending::NotStarted, "The launch was dropped");
            self.on_end(task, Some(end));
        }
    }

    pub(super) fn on_overdue(&mut self, key: MemberKey) {
        self.stop(key, Ending::TimedOut, "The time limit has passed");
    }

    fn on_running(&mut self, task: TaskKey) {
        if task.rank > 0 {
            if let Some(started) = self.cluster.set_started(MemberKey::of(task), task.rank) {
                storage::put_task(&started.id, Some(started), &mut self.step);
            }
            return;
        }
        let member = &self.table[&task.id].members[&task.index];
        if member.started.is_some() || member.end.is_some() {
            return;
        }
        let now = self.now.wall;
        self.edit(task.id, |entry, step| {
            entry.change(task.index, step, |member| member.started = Some(now));
        });
        self.start_limit(MemberKey::of(task));
    }

    fn end_now(&self, how: Ending, message: &str) -> End {
        End {
            at: self.now.wall,
            how,
            exit: None,
            message: message.into(),
        }
    }

    /// Kills a running member, unless its attempt is already ending.
    pub(super) fn stop(&mut self, key: MemberKey, how: Ending, message: &str) {
        self.conclude(key, self.end_now(how, message));
    }

    /// Records the outcome of an attempt, and kills its remaining tasks. The first outcome counts,
    /// because the others follow from it. Only the success of a single task replaces it, as the
    /// work is then done. A gang's script can also exit with 0 because it has lost a host.
    fn conclude(&mut self, key: MemberKey, end: End) {
        let is_success = end.how == Ending::Succeeded;
        let entry = &self.table[&key.id];
        let replaces = is_success && entry.submission().hosts == 1;
        if entry.members[&key.index].end.is_some() && !replaces {
            return;
        }
        self.edit(key.id, |entry, step| {
            entry.change(key.index, step, |member| member.end = Some(end));
        });
        self.limits.cancel(&key);
        let delay = if is_success {
            GANG_EXIT_TIME
        } else {
            Duration::ZERO
        };
        self.kill(key, delay);
    }

    fn kill(&mut self, key: MemberKey, delay: Duration) {
        self.cluster.set_ending(key);
        let Some(run) = self.cluster.run(key) else {
            return;
        };
        for task in run.tasks.values() {
            let agent_id = Some(task.agent.id.clone());
            self.kills
                .add(task.id.clone(), agent_id, self.now.mono + delay);
        }
    }

    /// Handles the end of a task. `end` is what it means for the attempt, if anything.
    fn on_end(&mut self, task: TaskKey, end: Option<End>) {
        let key = MemberKey::of(task);
        let ended = self.cluster.remove_task(key, task.rank, self.now.mono);
        let ended = ended.expect("the task was live");
        self.users.ordered_at = self.now.wall;
        storage::put_task(&ended.id, None, &mut self.step);
        let entry = self.table.get_mut(&key.id).expect("the member runs");
        let is_decided = entry.members[&key.index].end.is_some();
        match end.as_ref().map(|end| end.how) {
            None | Some(Ending::Succeeded) => entry.suspects.on_success(&ended.agent.id),
            Some(Ending::Failed) if !is_decided => self.suspect(key, &ended.agent.id),
            Some(_) => {}
        }
        if let Some(end) = end {
            self.conclude(key, end);
        }
        self.plan.review_soon(self.now.mono);
        if self.cluster.run(key).is_none() {
            self.finish(task);
        }
    }

    /// Ends the attempt whose last task has ended.
    fn finish(&mut self, task: TaskKey) {
        let entry = &self.table[&task.id];
        let owner = &entry.submission().owner;
        self.users
            .add_weight(owner, -entry.weight(), self.now.wall, &mut self.step);
        let (how, state) = self.edit(task.id, |entry, step| {
            let how = entry.finish(task.index, step);
            let state = entry.state_of(task.index);
            step.emit(Output::Ended {
                id: task.id,
                index: task.index,
                attempt: task.attempt,
                how,
                state,
            });
            (how, state)
        });
        match (how, state) {
            (Ending::Preempted, _) => self.metrics.preempted += 1,
            (Ending::Evicted, _) => self.metrics.evicted += 1,
            (_, MemberState::Succeeded) => self.metrics.succeeded += 1,
            (_, MemberState::Failed) => self.metrics.failed += 1,
            _ => {}
        }
    }
}

fn ending_of(status: &TaskStatus) -> Ending {
    match status.state {
        TaskState::Finished => Ending::Succeeded,
        _ if was_preempted(status) => Ending::Preempted,
        _ if is_undelivered(status) => Ending::NotStarted,
        _ if status.reason == Some(Reason::MaxCompletionTimeReached) => Ending::TimedOut,
        TaskState::Killed => Ending::Killed,
        TaskState::Failed | TaskState::Error => Ending::Failed,
        _ => Ending::Lost,
    }
}
