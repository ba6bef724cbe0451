//! Tasks to be placed on machines.

use alloc::string::String;
use alloc::sync::Arc;
use tepui_core::placement::Shape;

/// A task that the planner places on a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Task {
    /// The task's name.
    pub name: String,
    /// The application that the task is an instance of; constraints apply among these instances.
    /// Empty if the task belongs to no application.
    pub application: Arc<str>,
    /// The role whose reservations and quota the task uses. Empty for `*`.
    pub role: Arc<str>,
    /// The resources that the task requests.
    pub shape: Shape,
    /// The cost of moving the task, in any unit, as given in the input. 0 if the input has no cost.
    pub cost: i64,
}

impl Task {
    /// Whether both tasks have the same shape, role and application. Such tasks are usually
    /// neighbours in a list, so that one lookup is enough for all of them.
    #[must_use]
    pub fn has_demand_of(&self, other: &Task) -> bool {
        let same = |ours: &Arc<str>, theirs: &Arc<str>| Arc::ptr_eq(ours, theirs) || ours == theirs;
        self.shape == other.shape
            && same(&self.application, &other.application)
            && same(&self.role, &other.role)
    }
}
