//! Adds the failure reason to a failed task's timeline event before the event is stored. The reason
//! cannot be looked up later, because by then the task may be unknown, for example after a change
//! of leader.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_api::model::{Event, EventKind};
use tepui_api::text::shortened;
use tepui_api::view::explain;
use tepui_core::ids::{FrameworkId, TaskId};
use tepui_core::model::TaskState;
use tepui_core_master::MasterNode;
use tepui_mesos::convert::status::reason_to_v1;

/// How long an event waits for the task's last status, which contains the reason. An agent reports
/// the new state at once, but sends the status only after the scheduler has acknowledged the
/// previous status.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// If more events than this are queued, they are passed on without waiting for the task status that
/// explains them.
const WAITING_MAX: usize = 1_024;

const REASON_BYTES_MAX: usize = 500;

/// A queue of events that are held back in order, because a task event at its front may still be
/// waiting for the reason that explains it.
#[derive(Debug, Default)]
pub struct Unexplained(VecDeque<(Instant, Event)>);

impl Unexplained {
    /// Queues the event, so that a task's event can wait for its reason and the order is kept.
    /// Returns the event instead if it is not about a task and the queue is empty.
    pub fn add(&mut self, event: Event) -> Option<Event> {
        if self.0.is_empty() && event.kind != EventKind::Task {
            return Some(event);
        }
        self.0.push_back((Instant::now(), event));
        None
    }

    /// Removes and returns the oldest queued event, with its reason appended if one is known.
    /// Returns `None` while that event is still waiting for its reason, which it does only for a
    /// limited time.
    pub fn take(&mut self, node: &MasterNode) -> Option<Event> {
        let (since, first) = self.0.front()?;
        let may_wait = self.0.len() <= WAITING_MAX && since.elapsed() < WAIT_MAX;
        let reason = match reason(first, node) {
            Some(None) if may_wait => return None,
            reason => reason.flatten().filter(|reason| !reason.is_empty()),
        };
        let (_, mut event) = self.0.pop_front()?;
        if let Some(reason) = reason {
            event.text = Arc::from(format!("{}: {reason}", event.text));
        }
        Some(event)
    }
}

/// The reason for a task's failure. `None` if the event is not about an ended task; `Some(None)` if
/// the task's status has not arrived yet.
fn reason(event: &Event, node: &MasterNode) -> Option<Option<String>> {
    let framework_id = FrameworkId::new(event.framework_id.as_ref()?).ok()?;
    let task_id = TaskId::new(event.task_id.as_ref()?).ok()?;
    let task = node.leading()?.known_task(&framework_id, &task_id)?;
    if matches!(
        task.state,
        TaskState::Staging | TaskState::Starting | TaskState::Running | TaskState::Killing
    ) {
        // The event is about a preemption, and already has its reason.
        return None;
    }
    let last = task.statuses().last();
    Some(last.filter(|last| last.state == task.state).map(|last| {
        let code = last.reason.and_then(reason_to_v1);
        match shortened(&last.message, REASON_BYTES_MAX) {
            line if line.is_empty() => code
                .and_then(|code| explain(code.name()))
                .unwrap_or_default()
                .to_owned(),
            line => line,
        }
    }))
}
