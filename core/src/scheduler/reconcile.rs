//! Asks the master about tasks after each subscription, until it has reported on every one.
//!
//! The implicit `RECONCILE` call comes first. It contains no task ids, so the master reports all
//! tasks of the framework. If some tasks are still open (not reported) after a while, the driver
//! asks about them by id. It repeats these requests, because a master that has just been elected
//! does not report tasks whose agents have not re-registered yet.
//!
//! The driver also keeps asking by id about tasks on unreachable agents. Such an agent may return
//! without the task, to a leader that has no record of the task, and then no update would be sent.

use crate::ids::{AgentId, TaskId};
use crate::model::{TaskState, TaskStatus};
use crate::time::{Time, doubled};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// Schedules the reconciliation requests for tasks whose state the master has not reported yet.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Reconciler {
    open: BTreeMap<TaskId, Option<AgentId>>,
    /// Tasks that the master last reported as unreachable.
    unreachable: BTreeMap<TaskId, Option<AgentId>>,
    asked_about: u64,
    rounds: u32,
    /// How many periodic requests were sent since the subscription, after the master had reported
    /// all tasks.
    idle_rounds: u32,
    /// When to ask the master next.
    next: Option<Time>,
    active: bool,
}

/// If only unreachable tasks are left to reconcile, most requests name just these tasks. One in
/// this many requests asks about all tasks.
const ROUNDS_TO_ALL: u32 = 20;

/// Which tasks the scheduler asks the master about in its next reconciliation request.
pub(super) enum Question {
    /// Ask about these tasks by id.
    Explicit(Vec<(TaskId, Option<AgentId>)>),
    /// Ask about all tasks again.
    Implicit,
}

impl Reconciler {
    /// Starts reconciling `tasks` with the master, after the scheduler has subscribed. This method
    /// sends nothing: the caller must send the first reconciliation request, which covers all
    /// tasks.
    pub(super) fn start(&mut self, tasks: Vec<(TaskId, Option<AgentId>)>) {
        self.open = tasks.into_iter().collect();
        self.asked_about = self.open.len() as u64;
        self.rounds = 1;
        self.idle_rounds = 0;
        self.active = true;
    }

    /// Discards all pending reconciliation requests. Call this when the subscription is over,
    /// because no answers will arrive after that.
    pub(super) fn stop(&mut self) {
        *self = Reconciler::default();
    }

    /// Call this when the master reports a task's state. Returns true if this task is unreachable
    /// and no task was unreachable before. The caller must then reschedule the next request, which
    /// is due earlier when there are unreachable tasks.
    #[must_use]
    pub(super) fn on_answer(&mut self, status: &TaskStatus) -> bool {
        self.open.remove(&status.task_id);
        if status.state != TaskState::Unreachable {
            self.unreachable.remove(&status.task_id);
            return false;
        }
        let is_first = self.unreachable.is_empty();
        let task_id = status.task_id.clone();
        let agent_id = status.agent_id.clone();
        self.unreachable.insert(task_id, agent_id);
        is_first
    }

    /// When the master has reported every task, returns how many there were and how often the
    /// driver asked. Returns this only once.
    pub(super) fn take_completed(&mut self) -> Option<(u64, u32)> {
        if !self.active || !self.open.is_empty() {
            return None;
        }
        self.active = false;
        Some((self.asked_about, self.rounds))
    }

    /// When [`Self::on_due`] is next due.
    pub(super) fn deadline(&self) -> Option<Time> {
        self.next
    }

    pub(super) fn set_deadline(&mut self, at: Option<Time>) {
        self.next = at;
    }

    /// Returns the reconciliation request to send to the master now, or `None` if no request is
    /// due.
    pub(super) fn on_due(&mut self, now: Time) -> Option<Question> {
        if self.next.is_none_or(|at| at > now) {
            return None;
        }
        self.next = None;
        let tasks = match self.open.is_empty() {
            false => {
                self.rounds = self.rounds.saturating_add(1);
                &self.open
            }
            true => {
                self.idle_rounds = self.idle_rounds.saturating_add(1);
                if self.unreachable.is_empty() || self.idle_rounds.is_multiple_of(ROUNDS_TO_ALL) {
                    return Some(Question::Implicit);
                }
                &self.unreachable
            }
        };
        let tasks = tasks
            .iter()
            .map(|(task, agent)| (task.clone(), agent.clone()));
        Some(Question::Explicit(tasks.collect()))
    }

    /// Returns how long to wait before the next reconciliation request. While the master has not
    /// reported all tasks, the wait doubles from `first` up to `most`. While the only tasks to ask
    /// about are unreachable, it is `most`. Otherwise it doubles from `idle_first` up to
    /// `interval`, or is `None` if `interval` is zero.
    pub(super) fn wait(
        &self,
        first: Duration,
        most: Duration,
        idle_first: Duration,
        interval: Duration,
    ) -> Option<Duration> {
        if self.open.is_empty() && !self.unreachable.is_empty() {
            return Some(most);
        }
        if self.open.is_empty() {
            let wait = doubled(idle_first, self.idle_rounds, interval);
            return (!interval.is_zero()).then_some(wait);
        }
        Some(doubled(first, self.rounds.saturating_sub(1), most))
    }

    /// The number of tasks that the scheduler has asked about since its last subscription, and
    /// whose state the master has not reported yet.
    pub(super) fn open(&self) -> usize {
        self.open.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A leader may fail after it stored a change and before it sent the update. The next leader
    /// does not repeat the update, so only a periodic question can find the change.
    #[test]
    fn with_nothing_open_everything_is_asked_about_again_ever_more_rarely() {
        let second = Duration::from_secs(1);
        let mut reconciler = Reconciler::default();
        reconciler.start(Vec::new());
        let mut now = Time::ZERO;
        let mut waits = Vec::new();
        for _ in 0..7 {
            let wait = reconciler
                .wait(second, 30 * second, 15 * second, 600 * second)
                .expect("an interval is set");
            waits.push(wait.as_secs());
            now = now + wait;
            reconciler.set_deadline(Some(now));
            let question = reconciler.on_due(now);
            assert!(matches!(question, Some(Question::Implicit)));
        }
        assert_eq!(waits, [15, 30, 60, 120, 240, 480, 600]);
        assert!(
            reconciler
                .wait(second, second, second, Duration::ZERO)
                .is_none()
        );
        // A new subscription starts with the short wait again.
        reconciler.start(Vec::new());
        let wait = reconciler.wait(second, 30 * second, 15 * second, 600 * second);
        assert_eq!(wait, Some(15 * second));
    }
}
