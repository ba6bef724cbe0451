//! Instances on agents that the leading master cannot contact.
//!
//! A scheduler is notified only when an agent is marked unreachable. Until then, the master names
//! the unresponsive agents in its questions, so that the answers do not count their tasks as
//! running.

use crate::marathon::request::Query;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_apps::{AppView, Task};
use tepui_core::model::TaskState;
use tepui_core::words::counted;

/// The maximum number of hosts listed in one message.
const HOSTS_NAMED: usize = 3;

/// The ids of the unresponsive agents.
pub struct SilentAgents(BTreeSet<String>);

impl SilentAgents {
    pub fn new(ids: Vec<String>) -> SilentAgents {
        SilentAgents(ids.into_iter().collect())
    }

    /// Reads the parameter `silentAgents`, which a master of release 0.4.0 sends.
    pub fn of(query: &Query) -> SilentAgents {
        let ids = query.text("silentAgents").unwrap_or_default();
        SilentAgents(ids.split_terminator(',').map(str::to_owned).collect())
    }

    /// Gives the app's tasks on these agents the state `TASK_UNKNOWN`, in this view only.
    pub fn mark(&self, view: &mut AppView) {
        let is_silent = |task: &Task| self.0.contains(task.agent.id.as_str());
        if self.0.is_empty() || !view.tasks.values().any(|task| is_silent(task)) {
            return;
        }
        let counts = &mut view.counts;
        for task in Arc::make_mut(&mut view.tasks).values_mut() {
            if !is_silent(task) {
                continue;
            }
            match task.state() {
                TaskState::Staging | TaskState::Starting => {
                    counts.staged = counts.staged.saturating_sub(1);
                }
                TaskState::Running => {
                    counts.running = counts.running.saturating_sub(1);
                    match task.is_healthy() {
                        Some(true) => counts.healthy = counts.healthy.saturating_sub(1),
                        Some(false) => counts.unhealthy = counts.unhealthy.saturating_sub(1),
                        None => {}
                    }
                }
                _ => {}
            }
            Arc::make_mut(task).reported = TaskState::Unknown;
        }
    }
}

/// The tasks that [`SilentAgents::mark`] has changed.
pub fn unknown(view: &AppView) -> impl Iterator<Item = &Arc<Task>> {
    let tasks = view.tasks.values();
    tasks.filter(|task| task.state() == TaskState::Unknown)
}

/// Explains why an app is waiting: returns `own`, the scheduler's reason, preceded by a sentence
/// about the app's tasks in an unknown state, if it has any.
pub fn why(view: &AppView, own: Option<&str>) -> Option<String> {
    let hosts: BTreeSet<&str> = unknown(view).map(|task| &*task.agent.hostname).collect();
    if hosts.is_empty() {
        return own.map(str::to_owned);
    }
    let named: Vec<&str> = hosts.iter().copied().take(HOSTS_NAMED).collect();
    let mut text = format!(
        "The state of {} is unknown: the leader has no contact with {}",
        counted(&unknown(view).count(), "instance"),
        named.join(", ")
    );
    if hosts.len() > HOSTS_NAMED {
        text += &format!(" and {} more", hosts.len() - HOSTS_NAMED);
    }
    text.push('.');
    if let Some(own) = own {
        text += &format!(" {own}");
    }
    Some(text)
}
