//! Reads the CPU time and the memory of tasks from their agents.

use serde::Deserialize;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_http::secure::Expect;
use tokio::time::timeout;

/// The maximum number of agents queried concurrently.
pub const AGENTS_MAX: usize = 128;
const AGENT_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum response size, enough for a few thousand executors. An agent with a longer response
/// counts as not measured.
const ANSWER_BYTES_MAX: usize = 4 << 20;
const PATH: &str = "/monitor/statistics?brief=true";

/// One entry of an agent's `/monitor/statistics`. The entry of a pod covers all containers of that
/// pod.
#[derive(Deserialize)]
struct Executor {
    framework_id: String,
    executor_id: String,
    statistics: Option<Sample>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub struct Sample {
    pub timestamp: Option<f64>,
    pub cpus_user_time_secs: Option<f64>,
    pub cpus_system_time_secs: Option<f64>,
    /// All memory that the task's cgroup counts. Absent without a cgroup.
    pub mem_total_bytes: Option<u64>,
    pub mem_rss_bytes: Option<u64>,
}

pub type Samples = BTreeMap<TaskId, Sample>;

impl Sample {
    pub fn cpu_seconds(&self) -> Option<f64> {
        Some(self.cpus_user_time_secs? + self.cpus_system_time_secs?)
    }

    /// The mean number of CPUs that the task has used since `before`. `None` unless the samples are
    /// between one and `span_max` seconds apart.
    pub fn cpus_since(&self, before: &Sample, span_max: f64) -> Option<f64> {
        let used = self.cpu_seconds()? - before.cpu_seconds()?;
        let span = self.timestamp? - before.timestamp?;
        // Reject a negative difference. Without cgroups, the reported CPU time decreases when one
        // of the task's processes exits.
        let is_valid = used >= 0.0 && (1.0..=span_max).contains(&span);
        // Clamp the value, because an agent's numbers are untrusted and their sum must not
        // overflow.
        is_valid.then(|| (used / span).min(1e6))
    }
}

/// Samples one agent. Only `tasks` are taken from the response, so that an agent cannot report on
/// another agent's tasks.
pub(crate) async fn sample(
    address: String,
    framework: &str,
    tasks: Vec<TaskId>,
) -> Result<Samples, String> {
    let answer = Expect::Agent.get_start(&address, PATH, ANSWER_BYTES_MAX);
    let answer = timeout(AGENT_TIMEOUT, answer).await;
    let answer = answer.map_err(|_| format!("{address} does not answer"))?;
    let answer = answer.map_err(|error| error.to_string())?;
    let executors: Vec<Executor> = serde_json::from_slice(&answer.body)
        .map_err(|_| format!("{address} returned {}: {}", answer.status, answer.excerpt()))?;
    let own: BTreeMap<&str, Sample> = executors
        .iter()
        .filter(|one| one.framework_id == framework)
        .filter_map(|one| Some((one.executor_id.as_str(), one.statistics?)))
        .collect();
    let found = tasks.into_iter().filter_map(|id| {
        // Statistics are keyed by executor id. That is the task's id, or `marathon-` and the task's
        // id if the app has a custom executor.
        let sample = (own.get(id.as_str())).or_else(|| own.get(&*format!("marathon-{id}")));
        Some((id, *sample?))
    });
    let found: Samples = found.collect();
    if found.is_empty() {
        Err(format!(
            "{address} lists none of them. Does this scheduler have permission to view its apps?"
        ))
    } else {
        Ok(found)
    }
}
