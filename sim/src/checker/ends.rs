//! Checks that agents and frameworks that were reported as permanently removed do not return under
//! a later leader.

use super::Broken;
use super::words::{or_none, word_for};
use crate::node::NodeIndex;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::message::agent::ToAgent;
use tepui_core::message::scheduler::{Call, CallId, Event, ToMaster, ToScheduler};
use tepui_core::model::{Reason, TaskState, TaskStatus};
use tepui_core_master::registry::{AgentStanding, Registry};

const NAME: &str = "registry.told-ends-are-stored";

/// The agents and frameworks that were reported to schedulers, agents or operators as permanently
/// removed.
#[derive(Debug, Default)]
pub struct EndsChecker {
    agents: BTreeSet<AgentId>,
    frameworks: BTreeSet<FrameworkId>,
    /// Teardown calls that no master has answered yet.
    teardowns: BTreeMap<(NodeIndex, CallId), FrameworkId>,
    /// The version of the registry when it was last checked. `None` if it must be checked again.
    checked: Option<u64>,
}

impl EndsChecker {
    /// Called when a master sends a message to a scheduler.
    ///
    /// # Errors
    /// If the message reports that an agent has left, but the registry does not confirm this.
    pub fn on_event(&mut self, registry: &Registry, message: &ToScheduler) -> Result<(), Broken> {
        let ToScheduler::Event(Event::Update { status }) = message else {
            return Ok(());
        };
        let Some(agent_id) = &status.agent_id else {
            return Ok(());
        };
        let is_temporary = match status.reason {
            Some(Reason::AgentRemovedByOperator) => false,
            Some(Reason::AgentRemoved) => may_return(status),
            _ => return Ok(()),
        };
        let standing = registry.standing(agent_id);
        let is_over = matches!(standing, AgentStanding::Gone(_) | AgentStanding::Removed);
        let is_unreachable = matches!(standing, AgentStanding::Unreachable(_));
        let is_stored = is_over || (is_temporary && is_unreachable);
        if is_over && self.agents.insert(agent_id.clone()) {
            self.checked = None;
        }
        Broken::unless(is_stored, NAME, || {
            let task = &status.task_id;
            let state = status.state;
            let standing = word_for(standing);
            format!(
                "{task} is reported as {state} because {agent_id} left, but the agent is \
                     {standing}"
            )
        })
    }

    /// Called when a master sends a message to an agent.
    ///
    /// # Errors
    /// If the message shuts down a framework that is not removed in the registry.
    pub fn on_order(&mut self, registry: &Registry, message: &ToAgent) -> Result<(), Broken> {
        let ToAgent::ShutdownFramework { framework_id } = message else {
            return Ok(());
        };
        let is_stored = registry.frameworks().removed().contains(framework_id);
        self.on_framework_end(framework_id.clone());
        Broken::unless(is_stored, NAME, || {
            format!(
                "an agent is told to shut down framework {framework_id}, which may still \
                     return"
            )
        })
    }

    /// Handles a call that a scheduler sends to a master. If it is a teardown, records which
    /// framework it is for, so that the master's answer can be matched to it.
    pub fn on_call(&mut self, scheduler: NodeIndex, message: &ToMaster) {
        let call = (scheduler, message.id);
        // A restarted scheduler numbers its calls from one again, so an older call may have had
        // this id.
        self.teardowns.remove(&call);
        if let (Call::Teardown, Some(id)) = (&message.call, &message.framework_id) {
            self.teardowns.insert(call, id.clone());
        }
    }

    /// Called when a scheduler receives an answer from a master.
    pub fn on_reply(&mut self, scheduler: NodeIndex, message: &ToScheduler) {
        if let ToScheduler::Reply { id, result } = message
            && let Some(framework_id) = self.teardowns.remove(&(scheduler, *id))
            && result.is_ok()
        {
            self.on_framework_end(framework_id);
        }
    }

    /// Called when a framework was reported as removed.
    pub fn on_framework_end(&mut self, id: FrameworkId) {
        if self.frameworks.insert(id) {
            self.checked = None;
        }
    }

    /// Checks the leader's registry after the leader has handled an input.
    ///
    /// # Errors
    /// If the registry would allow a permanently removed agent or framework to return.
    pub fn on_registry(&mut self, registry: &Registry) -> Result<(), Broken> {
        if self.checked == Some(registry.version()) {
            return Ok(());
        }
        self.checked = Some(registry.version());
        let mut agents = self.agents.iter();
        let returned = agents.find(|id| {
            let standing = registry.standing(id);
            !matches!(standing, AgentStanding::Gone(_) | AgentStanding::Removed)
        });
        Broken::unless(returned.is_none(), NAME, || {
            format!(
                "agent {} was removed permanently, and is back",
                or_none(returned)
            )
        })?;
        let mut frameworks = self.frameworks.iter();
        let returned = frameworks.find(|id| !registry.frameworks().removed().contains(*id));
        Broken::unless(returned.is_none(), NAME, || {
            format!(
                "framework {} was removed, but may return",
                or_none(returned)
            )
        })
    }
}

/// Whether the reported task state allows the task's agent to return later.
fn may_return(status: &TaskStatus) -> bool {
    matches!(status.state, TaskState::Unreachable | TaskState::Lost)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_end_that_the_registry_lost_is_found() {
        let mut checker = EndsChecker::default();
        let registry = Registry::default();
        assert!(checker.on_registry(&registry).is_ok());
        let framework_id = FrameworkId::new("f").expect("a good id");
        let scheduler = NodeIndex(1);
        let message = ToMaster {
            id: CallId(3),
            framework_id: Some(framework_id),
            call: Call::Teardown,
        };
        checker.on_call(scheduler, &message);
        let result = Ok(());
        let id = CallId(3);
        checker.on_reply(scheduler, &ToScheduler::Reply { id, result });
        assert!(checker.on_registry(&registry).is_err());
    }
}
