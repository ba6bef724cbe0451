//! The status update manager's data: one stream of updates for each task, first in, first out,
//! of which only the head is ever in flight (stop and wait).

use crate::ids::UpdateId;
use crate::model::{TaskState, TaskStatus};
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// How many updates of one task may wait for acknowledgement, its terminal update not counted.
/// Further ones are not acknowledged to the executor, so that it keeps them and sends them again.
pub const PENDING_MAX: usize = 256;

/// How many past update ids a stream keeps to recognize repeated updates. Twice the number that may
/// be pending, since an executor that reconnects repeats all updates whose acknowledgement it
/// missed.
pub const SEEN_MAX: usize = 2 * PENDING_MAX;

/// The updates of one task.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Stream {
    latest: TaskState,
    pending: VecDeque<Arc<TaskStatus>>,
    seen: VecDeque<UpdateId>,
    #[serde(default)]
    acknowledged: Vec<Arc<TaskStatus>>,
}

/// What to do with an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Append the update to the stream.
    New,
    /// The update is a duplicate: acknowledge it again, and do nothing else.
    Repeated,
    /// The update may not follow the latest state: a terminal state is final (MESOS-2864), and a
    /// kill cannot be undone (MESOS-6457). Acknowledge it, so that it is not sent again, and drop
    /// it.
    Illegal,
    /// Too many updates are pending. Do not acknowledge it, so that the executor sends it again.
    Full,
    /// The update has no id, or a state that executors may not report. Reject it.
    Malformed,
}

/// The effect of an acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledged {
    /// The acknowledgement was not for the oldest update of the stream; nothing was changed.
    Ignored,
    /// The acknowledged update was removed. The next one, if there is one, can be sent.
    Advanced,
    /// The terminal update was acknowledged: the stream is complete.
    Ended,
}

impl Default for Stream {
    fn default() -> Stream {
        Stream {
            latest: TaskState::Staging,
            pending: VecDeque::new(),
            seen: VecDeque::new(),
            acknowledged: Vec::new(),
        }
    }
}

impl Stream {
    /// The state after all updates, acknowledged or not.
    #[must_use]
    pub fn latest(&self) -> TaskState {
        self.latest
    }

    /// The oldest unacknowledged update.
    #[must_use]
    pub fn head(&self) -> Option<&Arc<TaskStatus>> {
        self.pending.front()
    }

    /// All unacknowledged updates, oldest first.
    pub fn pending(&self) -> impl DoubleEndedIterator<Item = &Arc<TaskStatus>> {
        self.pending.iter()
    }

    /// The acknowledged updates, oldest first. Of successive updates with the same state, only the
    /// last is kept. A task never returns to an earlier state, so the list stays short.
    pub fn acknowledged(&self) -> impl Iterator<Item = &Arc<TaskStatus>> {
        self.acknowledged.iter()
    }

    /// The state that the scheduler may have received so far: that of the oldest unacknowledged
    /// update, or the latest state if all updates are acknowledged.
    #[must_use]
    pub fn told(&self) -> TaskState {
        self.head().map_or(self.latest, |status| status.state)
    }

    /// Whether an update with this id was received before.
    #[must_use]
    pub fn has_seen(&self, id: UpdateId) -> bool {
        self.seen.contains(&id)
    }

    /// Decides how the agent must handle the status update `status`, for example whether to reject
    /// it as malformed. Does not change the stream.
    #[must_use]
    pub fn judge(&self, status: &TaskStatus) -> Verdict {
        let Some(id) = status.update_id else {
            return Verdict::Malformed;
        };
        if matches!(
            status.state,
            TaskState::Staging | TaskState::Unreachable | TaskState::Unknown
        ) {
            return Verdict::Malformed;
        }
        if self.has_seen(id) {
            return Verdict::Repeated;
        }
        if !self.latest.may_become(status.state) {
            return Verdict::Illegal;
        }
        if self.pending.len() >= PENDING_MAX && !status.state.is_terminal() {
            return Verdict::Full;
        }
        Verdict::New
    }

    /// Appends the update if it is [`Verdict::New`]; otherwise changes nothing.
    pub fn receive(&mut self, status: &Arc<TaskStatus>) -> Verdict {
        let verdict = self.judge(status);
        if verdict == Verdict::New {
            self.latest = status.state;
            if self.seen.len() == SEEN_MAX {
                self.seen.pop_front();
            }
            self.seen.extend(status.update_id);
            self.pending.push_back(Arc::clone(status));
        }
        verdict
    }

    /// Handles the scheduler's acknowledgement of the update `id`. It is ignored unless that update
    /// is the oldest pending one.
    pub fn acknowledge(&mut self, id: UpdateId) -> Acknowledged {
        if self.head().and_then(|status| status.update_id) != Some(id) {
            return Acknowledged::Ignored;
        }
        if let Some(head) = self.pending.pop_front() {
            self.acknowledged.pop_if(|last| last.state == head.state);
            self.acknowledged.push(head);
        }
        if self.pending.is_empty() && self.latest.is_terminal() {
            return Acknowledged::Ended;
        }
        Acknowledged::Advanced
    }
}
