//! Filters the agent's records of frameworks, executors and tasks down to those that a caller has
//! permission to view.

use super::AgentHttp;
use crate::node::history::{AgentHistory, ExecutorEntry, FrameworkEntry};
use tepui_core::access::{Action, Rights};
use tepui_process::access::objects::{Owner, roles_of};

/// The actions that a caller needs permission for, to see an executor in a list that includes its
/// tasks.
pub(super) const OF_STATE: &[Action] = &[Action::ViewExecutors, Action::ViewTasks];

impl AgentHttp {
    /// A copy of the history that contains only the frameworks that the caller may view, and the
    /// executors on which it may perform all `actions`.
    pub(super) fn visible(&self, rights: &Rights, actions: &[Action]) -> AgentHistory {
        // Hold the lock only while copying the history. The filtering that follows is slower.
        let mut history = self.history.lock().clone();
        if rights.sees_all() {
            return history;
        }
        let keep = |framework: &mut FrameworkEntry| {
            let described = framework.info.clone();
            let is_allowed = |executor: &ExecutorEntry| {
                let owners = self.executors.owners(described.as_deref(), executor);
                owners.iter().all(|owner| {
                    let work = owner.work();
                    actions
                        .iter()
                        .all(|one| rights.allows(*one, &work.object()))
                })
            };
            framework.executors.retain(|_, one| is_allowed(one));
            framework.completed_executors.retain(is_allowed);
            let info = framework.info.as_deref();
            info.is_some_and(|info| Owner::stamped(info).is_visible(rights, roles_of(info)))
        };
        history.frameworks.retain(|_, framework| keep(framework));
        let completed = &mut history.completed_frameworks;
        completed.retain_mut(|(_, framework)| keep(framework));
        history
    }
}
