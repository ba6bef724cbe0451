//! Polls the agents for the CPU usage of tasks whose apps autoscale on CPU.

use super::statistics::{AGENTS_MAX, Sample, Samples, sample};
use crate::instance::Instance;
use futures_util::{StreamExt, stream};
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_apps::{Request, Services};
use tepui_core::ids::TaskId;
use tokio::time::{MissedTickBehavior, interval, sleep};

const INTERVAL: Duration = Duration::from_secs(5);
/// The time limit for one round of polling the agents for their resource usage. Agents that were
/// not polled by then are skipped, so that the other samples stay fresh.
const ROUND_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum age, in seconds, of a sample from which a task's current usage is computed.
const SPAN_SECONDS_MAX: f64 = 30.0;

/// Starts a tokio task that measures CPU usage whenever this scheduler replica (`instance`) is the
/// leader. The tokio task runs until the replica stops.
pub fn start(instance: &Instance<Services>) {
    let instance = instance.clone();
    tepui_spawn::spawn(async move {
        let mut turns = interval(INTERVAL);
        let mut before = Samples::new();
        let mut logged = false;
        turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut activity = instance.activity(INTERVAL);
        while instance.statuses().has_changed().is_ok() {
            turns.tick().await;
            if before.is_empty() && is_idle(&instance).await {
                activity.wait().await;
                turns.reset_immediately();
                continue;
            }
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

async fn is_idle(instance: &Instance<Services>) -> bool {
    !instance.leads() || instance.read(|services, _| services.measures_cpu()).await == Ok(false)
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

/// The CPU usage between two samples, in thousandths of a CPU. Returns `None` rather than 0 if the
/// samples are unusable, because 0 would scale the app down.
fn between(before: &Sample, now: &Sample) -> Option<u64> {
    Some((1000.0 * now.cpus_since(before, SPAN_SECONDS_MAX)?).round() as u64)
}

#[test]
fn samples_that_do_not_fit_together_give_no_use() {
    let sample = |timestamp, user| Sample {
        timestamp: Some(timestamp),
        cpus_user_time_secs: user,
        cpus_system_time_secs: Some(1.0),
        ..Sample::default()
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
