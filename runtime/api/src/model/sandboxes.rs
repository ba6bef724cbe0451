//! Finished tasks that the leader has no record of, but whose sandboxes an agent has found.

use super::{AgentState, Amounts, Cluster, EventKind, Status, Task, TaskState, app_of, job_of};
use crate::time::Moment;
use serde::Deserialize;
use std::sync::Arc;

/// The maximum number of cached tasks from sandbox searches. An evicted task is searched for again
/// when it is needed.
const RECALLED_MAX: usize = 2_000;

const NO_RECORD: &str =
    "The task has finished. Its files remain, but there is no record of its result.";

/// An entry of an agent's `/sandboxes`. If the agent has no record of the task either, the entry
/// contains only the ids and the end time.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Sandbox {
    /// The current id of the agent that found the sandbox.
    pub found_by: Arc<str>,
    /// The id that the agent had when it ran the task.
    pub agent_id: Arc<str>,
    pub framework_id: Arc<str>,
    pub executor_id: Arc<str>,
    pub task_id: Arc<str>,
    /// When the task finished, in milliseconds since the Unix epoch.
    pub ended_millis: u64,
    pub name: Option<Arc<str>>,
    pub role: Option<Arc<str>>,
    pub resources: Amounts,
    pub state: Option<TaskState>,
    pub message: Arc<str>,
}

impl Cluster {
    /// Whether the cluster contains both this task and the agent that stores its files.
    #[must_use]
    pub fn has_sandbox(&self, framework_id: &str, task_id: &str) -> bool {
        let Some(task) = self.tasks.get(framework_id, task_id) else {
            return false;
        };
        match self.agent(&task.agent_id) {
            _ if task.state.is_live() => true,
            // An absent agent may have rejoined under a new id, with its old sandboxes. So check
            // that no present agent has the same address.
            Some(agent) if agent.state.is_away() => {
                let mut others = self.agents.values().filter(|other| !other.state.is_away());
                others.all(|other| other.address != agent.address)
            }
            agent => agent.is_some_and(|agent| agent.state != AgentState::Gone),
        }
    }

    /// Records a task whose sandbox an agent has found, or updates the task's agent if the task is
    /// already known. Returns false, and changes nothing, if the task's sandbox was already known.
    pub fn recall(&mut self, sandbox: Sandbox) -> bool {
        let agent_id = Arc::clone(&sandbox.found_by);
        if self.has_sandbox(&sandbox.framework_id, &sandbox.task_id) {
            return false;
        }
        let former_agent_id = Some(sandbox.agent_id.clone()).filter(|own| *own != agent_id);
        let task = match self.tasks.get(&sandbox.framework_id, &sandbox.task_id) {
            Some(known) => known.clone(),
            None => {
                self.make_room();
                let ids = (sandbox.framework_id.clone(), sandbox.task_id.clone());
                self.recalled.push_back(ids);
                self.task_of(sandbox)
            }
        };
        self.put_task(Task {
            agent_id,
            former_agent_id,
            ..task
        });
        true
    }

    fn make_room(&mut self) {
        if self.recalled.len() >= RECALLED_MAX
            && let Some((framework_id, task_id)) = self.recalled.pop_front()
        {
            // The framework may have reused the id for a new task, which must not be evicted. Such
            // a task has `info`, while a task from a sandbox search does not.
            let oldest = self.tasks.get(&framework_id, &task_id);
            if oldest.is_some_and(|task| task.info.is_none()) {
                self.tasks.remove(&framework_id, &task_id);
            }
        }
    }

    fn task_of(&self, sandbox: Sandbox) -> Task {
        let plain = |state, message| Status {
            state,
            at: Moment(sandbox.ended_millis),
            reason: None,
            message,
        };
        let status = sandbox
            .state
            .filter(|state| !state.is_live())
            .map(|state| plain(state, sandbox.message.clone()))
            .or_else(|| self.failure_in_timeline(&sandbox))
            .unwrap_or_else(|| plain(TaskState::Unknown, Arc::from(NO_RECORD)));
        Task {
            name: sandbox.name.unwrap_or_else(|| name_of(&sandbox.task_id)),
            id: sandbox.task_id,
            framework_id: sandbox.framework_id,
            agent_id: sandbox.agent_id,
            former_agent_id: None,
            role: sandbox.role.unwrap_or_else(|| Arc::from("*")),
            executor_id: sandbox.executor_id,
            state: status.state,
            changed_at: status.at,
            resources: sandbox.resources,
            occupies: false,
            has_volume: false,
            ports: Arc::default(),
            labels: Arc::default(),
            healthy: None,
            unacknowledged_since: None,
            statuses: Arc::new([status]),
            info: None,
        }
    }

    fn failure_in_timeline(&self, sandbox: &Sandbox) -> Option<Status> {
        let event = self.timeline.iter().rev().find(|event| {
            event.kind == EventKind::Task
                && event.task_id.as_ref() == Some(&sandbox.task_id)
                && event.framework_id.as_ref() == Some(&sandbox.framework_id)
        })?;
        let message = event.task_failure()?;
        Some(Status {
            state: TaskState::Failed,
            at: event.at,
            reason: None,
            message: Arc::from(message),
        })
    }
}

/// Derives a task's name from its id, in the same way as `tepui service` and `tepui cron` name
/// their tasks.
fn name_of(task_id: &str) -> Arc<str> {
    if let Some(job) = job_of(task_id) {
        return Arc::from(format!("ChronosTask:{job}"));
    }
    let parts = app_of(task_id).unwrap_or_default();
    Arc::from(
        parts
            .rsplit('/')
            .filter(|part| !part.is_empty())
            .collect::<Vec<_>>()
            .join("."),
    )
}
