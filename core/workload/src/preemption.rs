//! Recognises tasks that had to give up their place to other work.

use tepui_core::model::{Reason, TaskState, TaskStatus};

/// Whether the task has ended because other work needed its resources: the master stopped it for a
/// claim, or its agent took revocable resources back. That is no failure of the task.
///
/// A task that succeeded during its grace period has done its work, and does not count.
#[must_use]
pub fn was_preempted(status: &TaskStatus) -> bool {
    status.state.is_over()
        && status.state != TaskState::Finished
        && status.reason == Some(Reason::ContainerPreempted)
}
