//! Agents that the leader waits for or refuses, and the tasks on missing agents.

use super::copy;
use super::facts::Settings;
use std::collections::HashSet;
use std::sync::Arc;
use tepui_api::model::{Amounts, Cluster, Task, TaskState};

/// The mirror's placeholders for tasks on missing agents, by framework and ID. A new leader has
/// only the IDs of these tasks, from their schedulers' reconciliation requests.
#[derive(Debug, Default)]
pub struct Missing(HashSet<(Arc<str>, Arc<str>)>);

impl Missing {
    /// Updates the placeholders. Returns whether the mirror has changed.
    pub fn update(&mut self, settings: &Settings, cluster: &mut Cluster) -> bool {
        let wait = settings.agent_wait.map(copy::agent_wait);
        let duplicates: Vec<_> = settings.conflicts.iter().map(copy::duplicate).collect();
        let has_changed = cluster.agent_wait != wait || cluster.duplicates != duplicates;
        cluster.agent_wait = wait;
        cluster.duplicates = duplicates;
        let mut current = HashSet::new();
        for (agent_id, framework_id, task_id) in &settings.missing_tasks {
            let Some(agent) = cluster.agent(agent_id.as_str()) else {
                continue;
            };
            let task = Task {
                id: Arc::from(task_id.as_str()),
                framework_id: Arc::from(framework_id.as_str()),
                agent_id: Arc::clone(&agent.id),
                former_agent_id: None,
                name: Arc::from(""),
                role: Arc::from("*"),
                executor_id: Arc::from(""),
                // The web UI's lists show this task as unknown, because its agent is missing.
                state: TaskState::Unreachable,
                changed_at: agent.since,
                resources: Amounts::ZERO,
                occupies: false,
                has_volume: false,
                ports: Arc::default(),
                labels: Arc::default(),
                healthy: None,
                unacknowledged_since: None,
                statuses: Arc::default(),
                info: None,
            };
            current.insert((Arc::clone(&task.framework_id), Arc::clone(&task.id)));
            if cluster.tasks().get(&task.framework_id, &task.id).is_none() {
                cluster.put_task(task);
            }
        }
        for (framework_id, id) in self.0.difference(&current) {
            // If the agent has returned, the real task has replaced the placeholder.
            let task = cluster.tasks().get(framework_id, id);
            if task.is_some_and(|task| task.info.is_none()) {
                cluster.remove_task(framework_id, id);
            }
        }
        let before = std::mem::replace(&mut self.0, current);
        has_changed || before != self.0
    }
}
