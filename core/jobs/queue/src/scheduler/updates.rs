//! Follows running members to their ends: status updates, dropped launches and time limits.

use super::cluster::{Run, Task};
use super::{MemberKey, Queue, between, end_of_limit, storage};
use crate::{End, Ending, MemberState, Output, TaskKey};
use alloc::collections::BTreeMap;
use alloc::vec;
use core::ops::RangeBounds;
use core::time::Duration;
use tepui_core::ids::TaskId;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{TaskState, TaskStatus};
use tepui_core::time::Wall;
use tepui_workload::attempts::{self, DRAINED, Launch, Progress, short_message};

/// How long after a member's time limit the queue kills it. Normally the agent enforces the limit.
const KILL_MARGIN: Duration = Duration::from_secs(10);
/// After a gang's command has succeeded, its other tasks have this long to end by themselves.
const GANG_EXIT_TIME: Duration = Duration::from_secs(2);

impl Queue {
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
        self.track_tasks(key, ..);
        if has_end {
            self.kill(key, Duration::ZERO);
        } else {
            self.start_limit(key);
        }
    }

    /// Passes what is stored about these ranks of a running member to `attempts`.
    fn track_tasks(&mut self, key: MemberKey, ranks: impl RangeBounds<u32>) {
        let has_started = self.table[&key.id].members[&key.index].started.is_some();
        let limit_ends = self.limit_ends(key);
        let run = self.cluster.run(key).expect("the member runs");
        for (rank, task) in run.tasks.range(ranks) {
            let launch = Launch {
                task_id: task.id.clone(),
                agent_id: task.agent.id.clone(),
                framework_id: task.framework_id.clone(),
                is_confirmed: task.has_started || (*rank == 0 && has_started),
                is_awaited: !has_started,
                adopts_same_id: false,
                limit_ends,
            };
            self.attempts.track((key, *rank), launch);
        }
    }

    fn limit_ends(&self, key: MemberKey) -> Option<Wall> {
        let entry = &self.table[&key.id];
        let started = entry.members[&key.index].started?;
        Some(end_of_limit(started, entry.submission().time_limit()?))
    }

    /// Counts the time limit from the member's start, if it has started.
    fn start_limit(&mut self, key: MemberKey) {
        let limit = self.table[&key.id].submission().time_limit();
        let Some((ends, limit)) = self.limit_ends(key).zip(limit) else {
            return;
        };
        self.cluster.set_end(key, ends);
        let left = between(self.now.wall, ends).min(limit);
        let overdue = self.now.mono + left + KILL_MARGIN;
        self.attempts.set_limit(&(key, 0), Some(overdue));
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
        let progress = (self.attempts).on_update(&(MemberKey::of(task), task.rank), status);
        match progress.expect("each live task is tracked") {
            Progress::Staging | Progress::OnAgent => {}
            Progress::Running => self.on_running(task),
            Progress::Unreachable => {
                let end = self.end_now(Ending::Lost, &short_message(status));
                self.on_end(task, Some(end));
            }
            // The other tasks of a gang finish when its command has ended, whatever the result.
            Progress::Ended(_) if task.rank > 0 && status.state == TaskState::Finished => {
                self.on_end(task, None);
            }
            Progress::Ended(end) => {
                self.delay_if_refused(task.id, status);
                self.withdraw_timeout(MemberKey::of(task), status);
                let end = self.end_of(&status.task_id, end);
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

    /// What the end of a task means for its attempt.
    fn end_of(&mut self, task_id: &TaskId, end: attempts::End) -> End {
        use attempts::Ending as E;
        let how = match end.how {
            E::IdInUse => {
                // One of the two tasks may still run. The answer makes the caller kill it.
                let tasks = vec![(task_id.clone(), None)];
                self.step.call(Call::Reconcile { tasks });
                let how = if end.may_have_run {
                    Ending::Lost
                } else {
                    Ending::NotStarted
                };
                return self.end_now(how, "A task from before a restore has the same ID");
            }
            E::Drained => return self.end_now(Ending::Preempted, DRAINED),
            E::Forgotten => {
                let message = "The task has started, but the masters have no record of its end";
                return self.end_now(Ending::Lost, message);
            }
            E::Succeeded => Ending::Succeeded,
            E::Failed => Ending::Failed,
            E::TimedOut => Ending::TimedOut,
            E::Killed => Ending::Killed,
            E::Preempted => Ending::Preempted,
            E::NotStarted => Ending::NotStarted,
            E::Lost | E::FrameworkRemoved => Ending::Lost,
        };
        End {
            at: self.now.wall,
            how,
            exit: end.exit,
            message: end.message,
        }
    }

    pub(super) fn on_dropped(&mut self, task_id: &TaskId) {
        let Some(task) = self.live(task_id) else {
            return;
        };
        let end = self.attempts.on_dropped(&(MemberKey::of(task), task.rank));
        let end = self.end_of(task_id, end.expect("each live task is tracked"));
        self.on_end(task, Some(end));
    }

    pub(super) fn on_overdue(&mut self, key: MemberKey) {
        self.stop(key, Ending::TimedOut, "The time limit has passed");
    }

    /// Withdraws the timeout of a single task whose late status shows that it had ended in time. A
    /// gang's timeout stays, because the queue has killed its other tasks for it.
    fn withdraw_timeout(&mut self, key: MemberKey, status: &TaskStatus) {
        let entry = &self.table[&key.id];
        let end = entry.members[&key.index].end.as_ref();
        if end.is_some_and(|end| end.how == Ending::TimedOut)
            && entry.submission().hosts == 1
            && self.attempts.is_within_limit(&(key, 0), status)
        {
            self.edit(key.id, |entry, step| {
                entry.change(key.index, step, |member| member.end = None);
            });
        }
    }

    fn on_running(&mut self, task: TaskKey) {
        if task.rank > 0 {
            if let Some(started) = self.cluster.set_started(MemberKey::of(task), task.rank) {
                storage::put_task(&started.id, Some(started), &mut self.step);
                self.track_tasks(MemberKey::of(task), task.rank..=task.rank);
            }
            return;
        }
        let member = &self.table[&task.id].members[&task.index];
        if member.started.is_some() || member.end.is_some() {
            return;
        }
        let now = self.now.wall;
        self.refusals.remove(&task.id);
        self.edit(task.id, |entry, step| {
            entry.change(task.index, step, |member| member.started = Some(now));
        });
        self.track_tasks(MemberKey::of(task), ..);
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
        self.attempts.set_limit(&(key, 0), None);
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
        self.attempts.forget(&(key, task.rank));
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
