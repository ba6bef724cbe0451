//! Polls the agents for the CPU usage of tasks whose apps autoscale on CPU.

use crate::instance::Instance;
use futures_util::{StreamExt, stream};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_http::secure::Expect;
use tepui_services::{Request, Services};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

const INTERVAL: Duration = Duration::from_secs(5);
/// The maximum number of agents queried concurrently.
const AGENTS_MAX: usize = 128;
const AGENT_TIMEOUT: Duration = Duration::from_secs(2);
/// The time limit for one round of polling the agents for their resource usage. Agents that were
/// not polled by then are skipped, so that the other samples stay fresh.
const ROUND_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum response size, enough for a few thousand executors. An agent with a longer response
/// counts as not measured.
const ANSWER_BYTES_MAX: usize = 4 << 20;
/// The maximum age, in seconds, of a sample from which a task's current usage is computed.
const SPAN_SECONDS_MAX: f64 = 30.0;

/// One entry of an agent's `/monitor/statistics`. The entry of a pod covers all containers of that
/// pod.
#[derive(Deserialize)]
struct Executor {
    framework_id: String,
    executor_id: String,
    statistics: Option<Sample>,
}

#[derive(Clone, Copy, Deserialize)]
struct Sample {
    timestamp: Option<f64>,
    cpus_user_time_secs: Option<f64>,
    cpus_system_time_secs: Option<f64>,
}

type Samples = BTreeMap<TaskId, Sample>;

/// Starts a tokio task that measures CPU usage whenever this scheduler replica (`instance`) is the
/// leader. The tokio task runs until the replica stops.
pub fn start(instance: &Instance<Services>) {
    let instance = instance.clone();
    tokio::spawn(async move {
        let mut turns = interval(INTERVAL);
        let mut before = Samples::new();
        let mut logged = false;
        turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while instance.statuses().has_changed().is_ok() {
            turns.tick().await;
            let (samples, failure) = sample_all(&instance).await.unwrap_or_default();
            if !logged && let Some(why) = &failure {
                tracing::warn!("the CPU use of some tasks is not measured: {why}");
            }
            logged = failure.is_some();
            let used: Vec<_> = (samples.iter())
                .filter_map(|(id, now)| Some((id.clone(), between(before.get(id)?, now)?)))
                .collect();
            if !used.is_empty() {
                // Ignore errors: if leadership changed, the next leader takes its own measurements.
                let _ = instance.ask(Request::CpuUse(used)).await;
            }
            before = samples;
        }
    });
}

/// Samples all agents. Returns the samples, and one example error if any agent failed. Returns
/// `None` if this instance is not the leader.
async fn sample_all(instance: &Instance<Services>) -> Option<(Samples, Option<String>)> {
    let framework = instance.status().framework_id?;
    if !instance.leads() {
        return None;
    }
    let tasks = instance.read(|services, _| services.measured_tasks()).await;
    let mut agents: BTreeMap<String, Vec<TaskId>> = BTreeMap::new();
    for task in tasks.ok()? {
        let address = agent_address(&task.agent.hostname, task.agent.port);
        agents.entry(address).or_default().push(task.id.clone());
    }
    let asked = stream::iter(agents).map(|(address, tasks)| sample(address, &framework, tasks));
    let answers = asked.buffer_unordered(AGENTS_MAX);
    let answers: Vec<_> = answers.take_until(sleep(ROUND_TIMEOUT)).collect().await;
    let failure = answers.iter().find_map(|one| one.as_ref().err()).cloned();
    Some((answers.into_iter().flatten().flatten().collect(), failure))
}

/// `host:port`, with brackets around an IPv6 address.
pub fn agent_address(host: &str, port: u16) -> String {
    match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    }
}

/// Samples one agent. Only `tasks` are taken from the response, so that an agent cannot report on
/// another agent's tasks.
async fn sample(address: String, framework: &str, tasks: Vec<TaskId>) -> Result<Samples, String> {
    let answer = Expect::Agent.get_start(&address, "/monitor/statistics", ANSWER_BYTES_MAX);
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

/// The CPU usage between two samples, in thousandths of a CPU. Returns `None` rather than 0 if the
/// samples are unusable, because 0 would scale the app down.
fn between(before: &Sample, now: &Sample) -> Option<u64> {
    let seconds = |of: &Sample| Some(of.cpus_user_time_secs? + of.cpus_system_time_secs?);
    let used = seconds(now)? - seconds(before)?;
    let span = now.timestamp? - before.timestamp?;
    // Reject a negative difference. Without cgroups, the reported CPU time decreases when one of
    // the task's processes exits.
    let is_valid = used >= 0.0 && (1.0..=SPAN_SECONDS_MAX).contains(&span);
    // Clamp the value, because an agent's numbers are untrusted and their sum must not overflow.
    is_valid.then(|| (1000.0 * used / span).round().min(1e9) as u64)
}

#[test]
fn samples_that_do_not_fit_together_give_no_use() {
    let sample = |timestamp, user| Sample {
        timestamp: Some(timestamp),
        cpus_user_time_secs: user,
        cpus_system_time_secs: Some(1.0),
    };
    let after = |timestamp, user| between(&sample(100.0, Some(2.0)), &sample(timestamp, user));
    assert_eq!(after(105.0, Some(4.5)), Some(500));
    assert_eq!(after(105.0, Some(2.0)), Some(0));
    assert_eq!(after(105.0, Some(1e300)), Some(1_000_000_000));
    for (timestamp, user) in [
        (105.0, None),
        (105.0, Some(1.0)),
        (100.0, Some(3.0)),
        (900.0, Some(3.0)),
    ] {
        assert_eq!(after(timestamp, user), None);
    }
}
