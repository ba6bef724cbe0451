use super::Amounts;
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// A task's state, with Mesos' names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum TaskState {
    #[serde(rename = "TASK_STAGING")]
    Staging,
    #[serde(rename = "TASK_STARTING")]
    Starting,
    #[serde(rename = "TASK_RUNNING")]
    Running,
    #[serde(rename = "TASK_KILLING")]
    Killing,
    #[serde(rename = "TASK_FINISHED")]
    Finished,
    #[serde(rename = "TASK_FAILED")]
    Failed,
    #[serde(rename = "TASK_KILLED")]
    Killed,
    #[serde(rename = "TASK_ERROR")]
    Error,
    #[serde(rename = "TASK_LOST")]
    Lost,
    #[serde(rename = "TASK_DROPPED")]
    Dropped,
    #[serde(rename = "TASK_UNREACHABLE")]
    Unreachable,
    #[serde(rename = "TASK_GONE")]
    Gone,
    #[serde(rename = "TASK_GONE_BY_OPERATOR")]
    GoneByOperator,
    #[serde(rename = "TASK_UNKNOWN")]
    Unknown,
}

/// A group of task states with the same meaning and colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    Coming,
    Running,
    Ending,
    Over,
    Bad,
    Unseen,
}

impl Family {
    /// The name of this group of states, which the web UI uses as a CSS class.
    #[must_use]
    pub const fn class(self) -> &'static str {
        match self {
            Family::Coming => "coming",
            Family::Running => "running",
            Family::Ending => "ending",
            Family::Over => "over",
            Family::Bad => "bad",
            Family::Unseen => "unseen",
        }
    }
}

impl TaskState {
    pub const ALL: [TaskState; 14] = [
        TaskState::Staging,
        TaskState::Starting,
        TaskState::Running,
        TaskState::Killing,
        TaskState::Finished,
        TaskState::Failed,
        TaskState::Killed,
        TaskState::Error,
        TaskState::Lost,
        TaskState::Dropped,
        TaskState::Unreachable,
        TaskState::Gone,
        TaskState::GoneByOperator,
        TaskState::Unknown,
    ];

    /// The state's names in filters: its word, Mesos' name, and the groups that it belongs to.
    #[must_use]
    pub const fn names(self) -> &'static [&'static str] {
        match self {
            TaskState::Staging => &["staging", "TASK_STAGING", "live"],
            TaskState::Starting => &["starting", "TASK_STARTING", "live"],
            TaskState::Running => &["running", "TASK_RUNNING", "live"],
            TaskState::Killing => &["killing", "TASK_KILLING", "live"],
            TaskState::Finished => &["finished", "TASK_FINISHED", "over"],
            TaskState::Failed => &["failed", "TASK_FAILED", "over", "bad"],
            TaskState::Killed => &["killed", "TASK_KILLED", "over"],
            TaskState::Error => &["error", "TASK_ERROR", "over", "bad"],
            TaskState::Lost => &["lost", "TASK_LOST", "over"],
            TaskState::Dropped => &["dropped", "TASK_DROPPED", "over", "bad"],
            TaskState::Unreachable => &["unreachable", "TASK_UNREACHABLE", "live"],
            TaskState::Gone => &["gone", "TASK_GONE", "over"],
            TaskState::GoneByOperator => &["gone-by-operator", "TASK_GONE_BY_OPERATOR", "over"],
            TaskState::Unknown => &["unknown", "TASK_UNKNOWN", "over"],
        }
    }

    /// The state's display name.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            TaskState::Staging => "Staging",
            TaskState::Starting => "Starting",
            TaskState::Running => "Running",
            TaskState::Killing => "Being killed",
            TaskState::Finished => "Finished",
            TaskState::Failed => "Failed",
            TaskState::Killed => "Killed",
            TaskState::Error => "Error",
            TaskState::Lost => "Lost",
            TaskState::Dropped => "Dropped",
            TaskState::Unreachable => "Unreachable",
            TaskState::Gone => "Gone",
            TaskState::GoneByOperator => "Gone for good",
            TaskState::Unknown => "Unknown",
        }
    }

    #[must_use]
    pub const fn family(self) -> Family {
        match self {
            TaskState::Staging | TaskState::Starting => Family::Coming,
            TaskState::Running => Family::Running,
            TaskState::Killing => Family::Ending,
            TaskState::Finished | TaskState::Killed => Family::Over,
            TaskState::Failed | TaskState::Error | TaskState::Dropped => Family::Bad,
            _ => Family::Unseen,
        }
    }

    /// Whether the task may still run.
    #[must_use]
    pub const fn is_live(self) -> bool {
        matches!(
            self,
            TaskState::Staging
                | TaskState::Starting
                | TaskState::Running
                | TaskState::Killing
                | TaskState::Unreachable
        )
    }
}

/// A description that is serialized only on demand, such as Mesos' `TaskInfo`.
pub trait Describe: Send + Sync {
    /// Serializes the task's description to JSON.
    fn json(&self) -> serde_json::Value;

    /// The user that the task runs as, if the description specifies one.
    fn user(&self) -> Option<&str> {
        None
    }
}

impl fmt::Debug for dyn Describe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

/// A task, running or ended.
#[derive(Clone, Debug)]
pub struct Task {
    pub id: Arc<str>,
    pub framework_id: Arc<str>,
    pub agent_id: Arc<str>,
    /// The id that the agent had when it ran the task, if its id has changed since.
    pub former_agent_id: Option<Arc<str>>,
    pub name: Arc<str>,
    pub role: Arc<str>,
    /// The id of the task's executor. Empty for a command task, whose executor has the same id as
    /// the task.
    pub executor_id: Arc<str>,
    pub state: TaskState,
    /// When the task entered this state.
    pub changed_at: Moment,
    pub resources: Amounts,
    /// Whether the task currently holds its `resources` on the agent.
    pub occupies: bool,
    /// Whether it uses a persistent volume, which exists only on its agent.
    pub has_volume: bool,
    pub ports: Arc<[Port]>,
    pub labels: Arc<[(Arc<str>, Arc<str>)]>,
    /// The result of the newest health check.
    pub healthy: Option<bool>,
    /// The time since which the latest status update has been waiting for the framework's
    /// acknowledgement. `None` if it is not waiting.
    pub unacknowledged_since: Option<Moment>,
    /// The task's status updates, oldest first.
    pub statuses: Arc<[Status]>,
    pub info: Option<Arc<dyn Describe>>,
}

/// A port on the agent's host that belongs to a task.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Port {
    pub number: u16,
    /// The port's name in the task's discovery information. Often empty.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub name: Arc<str>,
}

/// One status update of a task.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "TaskStatus"))]
pub struct Status {
    pub state: TaskState,
    pub at: Moment,
    /// The reason for the update under its Mesos name, such as `REASON_COMMAND_EXECUTOR_FAILED`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Arc<str>>,
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub message: Arc<str>,
}

impl Task {
    /// The app that the task is an instance of: the value of the label `application`, or else the
    /// task's name without its trailing number.
    #[must_use]
    pub fn app(&self) -> &str {
        let label = self.labels.iter().find(|(key, _)| &**key == "application");
        if let Some((_, value)) = label {
            return value;
        }
        let name = if self.name.is_empty() {
            &self.id
        } else {
            &self.name
        };
        // The task of a pod's container is named `CONTAINER.web.shop`.
        if let Some((_, pod)) = flat_pod_of(&self.id).and(name.split_once('.')) {
            return pod;
        }
        // For a task of an app or a job, do not strip a trailing number: the `2` in `/web-2` is
        // part of the name.
        if job_of(&self.id).or(flat_app_of(&self.id)).is_some() {
            return name;
        }
        let stem = name.trim_end_matches(|c: char| c.is_ascii_digit());
        let stem = stem.strip_suffix(['.', '-', '_', ':', '#']).unwrap_or(name);
        if stem.is_empty() { name } else { stem }
    }

    /// The executor's id. The executor of a command task has the task's id.
    #[must_use]
    pub fn executor(&self) -> &str {
        if self.executor_id.is_empty() {
            &self.id
        } else {
            &self.executor_id
        }
    }

    /// The task's newest status, if that status has a reason or a message.
    #[must_use]
    pub fn explanation(&self) -> Option<&Status> {
        let newest = self.statuses.last()?;
        (newest.reason.is_some() || !newest.message.is_empty()).then_some(newest)
    }
}

/// Extracts the job's name from a task id of the form `ct:DUE:NUMBER:JOB:ARGUMENTS`.
pub fn job_of(task_id: &str) -> Option<&str> {
    task_id.strip_prefix("ct:")?.split(':').nth(2)
}

/// Extracts the submission's ID from a task id of the form `ct:qID:ATTEMPT:NAME:INDEX`.
pub fn submission_of(task_id: &str) -> Option<u64> {
    let (id, _) = task_id.strip_prefix("ct:q")?.split_once(':')?;
    id.parse().ok()
}

pub fn flat_app_of(task_id: &str) -> Option<&str> {
    const UUID_BYTES: usize = 36;
    let (flat, uuid) = task_id.rsplit_once('.')?;
    (uuid.len() == UUID_BYTES).then_some(flat)
}

/// Extracts the pod from the id of a container's task, which is the instance id followed by
/// `_CONTAINER`.
fn flat_pod_of(task_id: &str) -> Option<&str> {
    let (instance, container) = task_id.rsplit_once('_')?;
    // A dot after the last `_` means that this is the task of an app in a group.
    if container.contains('.') {
        return None;
    }
    flat_app_of(instance)
}

/// The short form of the id of an app's or a pod's task: the first 8 characters of its UUID. Any
/// other id is returned whole.
#[must_use]
pub fn short_id(task_id: &str) -> &str {
    const SHORT_BYTES: usize = 8;
    let Some(flat) = flat_app_of(task_id).or(flat_pod_of(task_id)) else {
        return task_id;
    };
    let uuid = &task_id[flat.len() + 1..];
    uuid.get(..SHORT_BYTES).unwrap_or(task_id)
}

/// Extracts the app or pod from a task id: `shop_web.UUID` gives `/shop/web`.
pub fn app_of(task_id: &str) -> Option<String> {
    let flat = flat_app_of(task_id).or(flat_pod_of(task_id))?;
    Some(format!("/{}", flat.replace('_', "/")))
}
