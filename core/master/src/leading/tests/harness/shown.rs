//! Finds a framework, a task, or the resources in use in a leader's state.

use super::{Harness, task_id};
use crate::leading::{FrameworkPart, TaskPart};
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::resources::Resources;

impl Harness {
    /// The framework with this id, if it has not ended.
    pub(in super::super) fn framework(&self, id: &FrameworkId) -> Option<FrameworkPart> {
        let frameworks = self.leading.snapshot().frameworks.into_iter();
        let mut own = frameworks.filter(|framework| framework.info.id.as_ref() == Some(id));
        own.next()
    }

    /// The framework's task with this name, if the leader still has a record of it.
    pub(in super::super) fn task(&self, framework: &FrameworkId, name: &str) -> Option<TaskPart> {
        let tasks = self.framework(framework)?.tasks.into_iter();
        let mut own = tasks.filter(|task| task.info.task_id == task_id(name));
        own.next()
    }

    /// The resources of an agent that are neither free nor offered.
    pub(in super::super) fn used(&self, id: &AgentId) -> Resources {
        let agent = self.leading.known_agent(id).unwrap();
        let mut used = agent.total.checked_sub(&agent.free).unwrap();
        for (_, offer) in self.leading.standing_offers() {
            if offer.agent_id == *id {
                used = used.checked_sub(&offer.resources).unwrap();
            }
        }
        used
    }
}
