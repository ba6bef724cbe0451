//! Adds the failure reason to a failed task's timeline event before the event is stored. The reason
//! cannot be looked up later, because by then the task may be unknown, for example after a change
//! of leader.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_core::ids::{FrameworkId, TaskId};
use tepui_core::master::MasterNode;
use tepui_mesos::convert::status::reason_to_v1;
use tepui_page::model::{Event, EventKind};
use tepui_page::text::shortened;
use tepui_page::view::explain;

/// How long an event waits for the task's last status, which contains the reason. An agent reports
/// the new state at once, but sends the status only after the scheduler has acknowledged the
/// previous status.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// If the queue is longer than this, events no longer wait for their reasons.
const WAITING_MAX: usize = 1_024;

const REASON_BYTES_MAX: usize = 500;

/// A queue of events, the first of which may still be waiting for its reason.
#[derive(Debug, Default)]
pub struct Unexplained(VecDeque<(Instant, Event)>);

impl Unexplained {
    /// Queues the event, or returns it at once if it need not wait.
    pub fn add(&mut self, event: Event) -> Option<Event> {
        if self.0.is_empty() && event.kind != EventKind::Task {
            return Some(event);
        }
        self.0.push_back((Instant::now(), event));
        None
    }

    /// The next event that is complete, or has waited long enough.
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

/// The reason for a task's failure. `None` if the event is not about a known task; `Some(None)` if
/// the task's status has not arrived yet.
fn reason(event: &Event, node: &MasterNode) -> Option<Option<String>> {
    let framework_id = FrameworkId::new(event.framework_id.as_ref()?).ok()?;
    let task_id = TaskId::new(event.task_id.as_ref()?).ok()?;
    let task = node.leading()?.known_task(&framework_id, &task_id)?;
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
