//! Checks what leaders report to schedulers about agents and frameworks, against the registry and
//! against earlier reports.

use super::Broken;
use super::words::word_for;
use std::collections::BTreeSet;
use tepui_core::ids::FrameworkId;
use tepui_core::model::{TaskState, TaskStatus};
use tepui_core_master::registry::{AgentStanding, Registry};

/// Tracks the frameworks that were removed.
#[derive(Debug, Default)]
pub struct MembershipChecker {
    ended: BTreeSet<FrameworkId>,
}

impl MembershipChecker {
    /// Called when a leader reports the state of a task to a scheduler.
    ///
    /// # Errors
    /// If the state means that the agent is unreachable or gone, but the registry does not record
    /// this. After a failover, the next leader would then report a different state.
    pub fn on_status(&self, registry: &Registry, status: &TaskStatus) -> Result<(), Broken> {
        let Some(agent) = &status.agent_id else {
            return Ok(());
        };
        let standing = || registry.standing(agent);
        let is_registered = match status.state {
            TaskState::Unreachable => matches!(standing(), AgentStanding::Unreachable(_)),
            TaskState::GoneByOperator => matches!(standing(), AgentStanding::Gone(_)),
            _ => true,
        };
        Broken::unless(is_registered, "tasks.told-is-registered", || {
            let task = &status.task_id;
            let state = status.state;
            let standing = word_for(standing());
            format!("{task} is reported as {state}, but {agent} is {standing} in the registry")
        })
    }

    /// Called when a framework is removed, because it was torn down or did not return in time.
    pub fn on_framework_removed(&mut self, framework: &FrameworkId) {
        self.ended.insert(framework.clone());
    }

    /// Called when a master subscribes a scheduler.
    ///
    /// # Errors
    /// If the scheduler's framework was removed earlier.
    pub fn on_subscribed(&self, framework: &FrameworkId) -> Result<(), Broken> {
        let has_ended = self.ended.contains(framework);
        Broken::unless(!has_ended, "frameworks.ended-stay-ended", || {
            format!("{framework} was removed and is subscribed again")
        })
    }

    /// Whether a framework was removed.
    #[must_use]
    pub fn has_ended(&self, framework: &FrameworkId) -> bool {
        self.ended.contains(framework)
    }
}
