use super::{List, Pairs, explain, list};
use crate::model::{Amounts, Cluster, Family, Port, Status, Task, TaskState};
use crate::query::{Field, Kind, ListRequest, Problem, Row, Value, contains};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The maximum number of other tasks of the same application that a task's page lists.
const RUNS: usize = 8;

/// The filter names for the state of a task whose agent is unresponsive.
const UNKNOWN_NAMES: &[&str] = &["unknown", "TASK_UNKNOWN", "live"];

/// A task in a list.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TaskRow {
    pub task_id: Arc<str>,
    pub framework_id: Arc<str>,
    /// The framework's name.
    pub framework: Arc<str>,
    pub name: Arc<str>,
    /// The application that the task is an instance of.
    pub app: Arc<str>,
    /// The ID of the task's app or pod, if the scheduler of apps has launched the task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app_id: Option<Arc<str>>,
    /// The name of the task's job, if the scheduler of jobs has launched the task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<Arc<str>>,
    /// The ID of the task's submission, if the queue has launched the task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub submission: Option<u64>,
    pub state: TaskState,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Arc<str>>,
    #[serde(default)]
    pub message: Arc<str>,
    pub agent_id: Arc<str>,
    pub hostname: Arc<str>,
    /// The name of the agent's host, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_name: Option<Arc<str>>,
    pub role: Arc<str>,
    pub resources: Amounts,
    #[serde(default)]
    pub ports: Arc<[Port]>,
    /// When the task entered its state.
    pub changed_at: Moment,
    pub healthy: Option<bool>,
    /// Whether the state is unknown because the agent is disconnected or missing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub agent_is_silent: bool,
}

/// Everything about one task.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TaskDetail {
    #[serde(flatten)]
    pub row: TaskRow,
    pub executor_id: Arc<str>,
    /// The agent's address, such as `10.0.1.7:5051`.
    pub agent_address: Arc<str>,
    /// Whether the agent can be asked for the task's files.
    pub agent_answers: bool,
    /// The task's measured usage, if available.
    #[serde(default)]
    pub used: Option<Amounts>,
    pub labels: Pairs,
    /// The task's status updates, oldest first.
    pub statuses: Arc<[Status]>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unacknowledged_since: Option<Moment>,
    /// Other tasks of the same application: live ones first, and then the newest.
    pub runs: Vec<Run>,
    /// Mesos' `TaskInfo`.
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::TaskInfo>"))]
    pub info: Option<serde_json::Value>,
    pub at: Arc<str>,
}

/// Another task of the same application.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "RelatedTask"))]
pub struct Run {
    pub task_id: Arc<str>,
    pub state: TaskState,
    pub changed_at: Moment,
}

/// A task as a filterable row, with the cluster that holds its agent and framework names.
#[derive(Clone, Copy)]
struct TaskEntry<'a>(&'a Task, &'a Cluster);

impl Row for TaskEntry<'_> {
    const FIELDS: &'static [Field] = &[
        Field::searched("task", "task:cart.17"),
        Field::searched("name", "name:cart"),
        Field::of("state", Kind::Text, "state:failed,error"),
        Field::of("live", Kind::Text, "live:no"),
        Field::searched("framework", "framework:marathon"),
        Field::searched("agent", "agent:agent-0412"),
        Field::of("role", Kind::Text, "role=web"),
        Field::of("app", Kind::Text, "app=cart"),
        Field::searched("label", "label:tier=front"),
        Field::searched("port", "port:31002"),
        Field::of("reason", Kind::Text, "reason:memory"),
        Field::of("healthy", Kind::Text, "healthy:no"),
        Field::of("acknowledged", Kind::Text, "acknowledged:no"),
        Field::of("cpus", Kind::Number, "cpus>4"),
        Field::of("mem", Kind::Size, "mem>2g"),
        Field::of("disk", Kind::Size, "disk>10g"),
        Field::of("gpus", Kind::Number, "gpus>0"),
        Field::of("changed", Kind::Time, "since:1h"),
    ];

    fn value(&self, field: &str) -> Value<'_> {
        let TaskEntry(task, cluster) = *self;
        let yes = |is: bool| Value::Text(if is { "yes" } else { "no" });
        match field {
            "task" => Value::Text(&task.id),
            "name" => Value::Text(if task.name.is_empty() {
                &task.id
            } else {
                &task.name
            }),
            "state" if cluster.silent_agent_of(task).is_some() => Value::Names(UNKNOWN_NAMES),
            "state" => Value::Names(task.state.names()),
            "live" => yes(task.state.is_live()),
            "framework" => Value::Text(cluster.framework_name(&task.framework_id)),
            "agent" => Value::Either(
                cluster.name(&task.agent_id),
                cluster.hostname(&task.agent_id),
            ),
            "role" => Value::Text(&task.role),
            "app" => Value::Text(task.app()),
            "label" => Value::Pairs(&task.labels),
            "port" => Value::Ports(&task.ports),
            "reason" => match task.explanation() {
                Some(Status {
                    reason: Some(reason),
                    message,
                    ..
                }) if message.is_empty() => Value::Text(reason),
                Some(status) => Value::Text(&status.message),
                None => Value::Nothing,
            },
            "healthy" => task.healthy.map_or(Value::Nothing, yes),
            "acknowledged" => yes(task.unacknowledged_since.is_none()),
            "cpus" => Value::Number(task.resources.cpus as f64 / 1000.0),
            "mem" => Value::Number(task.resources.mem as f64 / 1000.0),
            "disk" => Value::Number(task.resources.disk as f64 / 1000.0),
            "gpus" => Value::Number(task.resources.gpus as f64 / 1000.0),
            "changed" => Value::Time(task.changed_at),
            _ => Value::Nothing,
        }
    }

    fn sort_value(&self, field: &str) -> Value<'_> {
        /// Later than any real time, and still exact as a floating-point number.
        const LIVE_LEAD_MILLIS: u64 = 1 << 50;
        let TaskEntry(task, _) = *self;
        match field {
            // Among the live tasks, and among the others, sort by the latest change.
            "live" if task.state.is_live() => {
                Value::Time(Moment(task.changed_at.0.saturating_add(LIVE_LEAD_MILLIS)))
            }
            "live" => Value::Time(task.changed_at),
            _ => self.value(field),
        }
    }

    fn id(&self) -> [&str; 2] {
        [&self.0.framework_id, &self.0.id]
    }

    fn none_has(&self, field: &str, word: &str) -> bool {
        let TaskEntry(_, cluster) = *self;
        let has = |name: &Arc<str>| contains(name, word);
        match field {
            "agent" => {
                // A task whose agent or framework is unknown shows the id in place of the name, so
                // ids must be searched too.
                let mut agents = cluster.agents().values();
                !agents.any(|agent| has(&agent.hostname) || has(cluster.name(&agent.id)))
                    && !cluster.tasks().agent_ids().any(has)
            }
            "framework" => {
                !cluster
                    .frameworks()
                    .values()
                    .any(|framework| has(&framework.name))
                    && !cluster.tasks().framework_ids().any(has)
            }
            _ => false,
        }
    }
}

impl TaskRow {
    pub(super) fn new(task: &Task, cluster: &Cluster) -> TaskRow {
        let explanation = task.explanation();
        let mut row = TaskRow {
            task_id: task.id.clone(),
            framework_id: task.framework_id.clone(),
            framework: cluster.framework_name(&task.framework_id).clone(),
            name: task.name.clone(),
            app: Arc::from(task.app()),
            app_id: super::owner::app_id(task, cluster),
            job: super::owner::job(task, cluster),
            submission: super::owner::submission(task, cluster),
            state: task.state,
            reason: explanation.and_then(|status| status.reason.clone()),
            message: explanation
                .map(|status| first_line(&status.message))
                .unwrap_or_default(),
            agent_id: task.agent_id.clone(),
            hostname: cluster.hostname(&task.agent_id).clone(),
            host_name: cluster.host_name(&task.agent_id).cloned(),
            role: task.role.clone(),
            resources: task.resources,
            ports: task.ports.clone(),
            changed_at: task.changed_at,
            healthy: task.healthy,
            agent_is_silent: false,
        };
        if let Some(agent) = cluster.silent_agent_of(task) {
            row.state = TaskState::Unknown;
            row.reason = None;
            row.message = Arc::from("The leader has no contact with its agent");
            row.changed_at = agent.since;
            row.healthy = None;
            row.agent_is_silent = true;
        }
        row
    }

    /// What to call the task's host: its name, or else the agent's `hostname`.
    #[must_use]
    pub fn shown_host(&self) -> &str {
        self.host_name.as_ref().unwrap_or(&self.hostname)
    }

    /// The short name of an app's task, or else the task's id.
    #[must_use]
    pub fn short_name(&self) -> String {
        self.short_name_of(&self.task_id)
    }

    /// Like [`TaskRow::short_name`], for another task of the same application.
    #[must_use]
    pub fn short_name_of(&self, task_id: &str) -> String {
        match self.app_id {
            Some(_) => crate::log::instance_name(task_id),
            None => task_id.to_string(),
        }
    }

    /// Whether the task may still run.
    #[must_use]
    pub const fn is_live(&self) -> bool {
        self.state.is_live() || self.agent_is_silent
    }

    /// Whether a list shows a reason for the task's state. None is needed if the task is running or
    /// finished, or its agent is unreachable.
    #[must_use]
    pub fn has_reason(&self) -> bool {
        match self.state.family() {
            Family::Running | Family::Coming => false,
            _ if self.state == TaskState::Finished => false,
            Family::Unseen => !self.message.is_empty(),
            _ => !self.why().is_empty(),
        }
    }

    /// Why the task is in its current state, as reported by its executor or by Mesos.
    #[must_use]
    pub fn why(&self) -> &str {
        if !self.message.is_empty() {
            return &self.message;
        }
        let reason = self.reason.as_deref().unwrap_or_default();
        explain(reason).unwrap_or(reason)
    }
}

/// Returns the first line of a message. Statistics may follow it, such as those of a task that
/// exceeded its memory limit.
fn first_line(text: &Arc<str>) -> Arc<str> {
    match text.split_once('\n') {
        Some((first, _)) => Arc::from(first.trim_end()),
        None => Arc::clone(text),
    }
}

/// Lists running and finished tasks, most recently changed first by default.
///
/// # Errors
/// If the filter or the sort order is invalid.
pub fn tasks(
    cluster: &Cluster,
    asked: ListRequest<'_>,
    now: Moment,
) -> Result<List<TaskRow>, Problem> {
    let asked = asked.or_sorted_by("-changed");
    let all = cluster.tasks().iter().map(|task| TaskEntry(task, cluster));
    list(all, &asked, now, &cluster.at, |TaskEntry(task, _)| {
        TaskRow::new(task, cluster)
    })
}

/// Returns the detailed view of one task; `None` if the task is unknown.
#[must_use]
pub fn task(cluster: &Cluster, framework_id: &str, task_id: &str) -> Option<TaskDetail> {
    let task = cluster.tasks().get(framework_id, task_id)?;
    let agent = cluster.agent(&task.agent_id);
    let app = task.app();
    let mut others: Vec<&Task> = cluster
        .tasks()
        .of_framework(framework_id)
        .filter(|other| other.id != task.id && other.app() == app)
        .collect();
    others.sort_unstable_by_key(|other| {
        let rank = (other.state.is_live(), other.changed_at);
        (std::cmp::Reverse(rank), &other.id)
    });
    let runs = others.into_iter().take(RUNS).map(|other| Run {
        task_id: other.id.clone(),
        state: other.state,
        changed_at: other.changed_at,
    });
    Some(TaskDetail {
        row: TaskRow::new(task, cluster),
        executor_id: Arc::from(task.executor()),
        agent_address: agent.map(|agent| agent.address.clone()).unwrap_or_default(),
        agent_answers: agent.is_some_and(|agent| !agent.state.is_away()),
        used: cluster.really_used_by(task),
        labels: Pairs(task.labels.clone()),
        statuses: task.statuses.clone(),
        unacknowledged_since: task.unacknowledged_since,
        runs: runs.collect(),
        info: task.info.as_ref().map(|info| info.json()),
        at: cluster.at.clone(),
    })
}

/// The fields by which a list of tasks can be filtered.
pub const FIELDS: &[Field] = TaskEntry::FIELDS;
