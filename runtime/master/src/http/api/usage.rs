//! The actual resource usage of tasks. While the web UI is in use, the leader polls a few agents at
//! a time.

use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::HashMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_api::model::{Amounts, Cluster, Measured};
use tepui_process::http::client;

/// The pause between two batches of requests that poll agents for their resource usage.
const INTERVAL: Duration = Duration::from_secs(4);

/// How many agents are polled in one batch. A round over 10,000 agents then takes five minutes, and
/// costs the leader very little.
const AGENTS_MAX: usize = 128;

/// CPU usage is computed from two samples that are this far apart.
const SPAN: Duration = Duration::from_secs(1);

/// How long an agent may take to answer the two requests from which its CPU usage is computed. It
/// is less than [`INTERVAL`], so that one batch of requests is over before the next begins.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(3_500);

/// The size limit for a sample, enough for a few thousand executors. An agent with a larger
/// response counts as not measured.
const SAMPLE_BYTES_MAX: usize = 4 << 20;

/// Asks only for what [`Statistics`] contains.
const PATH: &str = "/monitor/statistics?usage=true";

const MIB: f64 = (1 << 20) as f64;

/// One entry of an agent's `/monitor/statistics`.
#[derive(Debug, Deserialize)]
struct Sample {
    framework_id: Arc<str>,
    executor_id: Arc<str>,
    statistics: Option<Statistics>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Statistics {
    timestamp: f64,
    cpus_user_time_secs: f64,
    cpus_system_time_secs: f64,
    mem_rss_bytes: f64,
    /// All memory that counts towards the limit, including shared memory and cached files. It is
    /// reported only with a cgroup.
    mem_total_bytes: Option<f64>,
    /// The disk usage of the sandbox.
    disk_used_bytes: f64,
    disk_statistics: Vec<Disk>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Disk {
    /// Present only if this disk is a persistent volume. The field's content is ignored.
    persistence: Option<IgnoredAny>,
    used_bytes: f64,
}

impl Statistics {
    fn memory_bytes(&self) -> f64 {
        self.mem_total_bytes.unwrap_or(self.mem_rss_bytes)
    }

    /// The disk usage including volumes, because a task's requested amount includes them too.
    fn disk_bytes(&self) -> f64 {
        let disks = self.disk_statistics.iter();
        let volumes = disks.filter(|disk| disk.persistence.is_some());
        self.disk_used_bytes + volumes.map(|disk| disk.used_bytes).sum::<f64>()
    }
}

impl Sample {
    fn ids(&self) -> (Arc<str>, Arc<str>) {
        (self.framework_id.clone(), self.executor_id.clone())
    }
}

/// An agent's id, and what its executors use. `None` if it did not answer.
type Answer = (Arc<str>, Option<Measured>);

/// Polls the agents, in batches, for the resources that their executors use.
#[derive(Debug, Default)]
pub struct Usage {
    answers: Arc<Mutex<Vec<Answer>>>,
    /// The agent that was asked last; `None` at the start of a round.
    last: Option<Arc<str>>,
    asked_at: Option<Instant>,
}

impl Usage {
    /// Stores the responses that have arrived, and polls the next batch of agents if it is due.
    /// Returns the number of responses.
    pub fn update(&mut self, cluster: &mut Cluster) -> u64 {
        let answers = std::mem::take(&mut *self.answers.lock());
        let count = answers.len() as u64;
        for (agent_id, measured) in answers {
            cluster.put_measured(&agent_id, measured);
        }
        if self.asked_at.is_none_or(|at| at.elapsed() >= INTERVAL) {
            self.asked_at = Some(Instant::now());
            self.ask(cluster);
        }
        count
    }

    fn ask(&mut self, cluster: &Cluster) {
        let after = self.last.take().map_or(Bound::Unbounded, Bound::Excluded);
        let agents = cluster.agents().range((after, Bound::Unbounded));
        for (place, (id, agent)) in agents.take(AGENTS_MAX).enumerate() {
            let id = Arc::clone(id);
            let answers = Arc::clone(&self.answers);
            self.last = (place + 1 == AGENTS_MAX).then(|| Arc::clone(&id));
            if agent.state.is_away() {
                answers.lock().push((id, None));
                continue;
            }
            let address = Arc::clone(&agent.address);
            tepui_spawn::spawn(async move {
                let measured = tokio::time::timeout(REQUEST_TIMEOUT, measure(&address)).await;
                answers.lock().push((id, measured.ok().flatten()));
            });
        }
    }
}

async fn measure(address: &str) -> Option<Measured> {
    let sample = async || {
        let answer = client::Expect::Agent.get_start(address, PATH, SAMPLE_BYTES_MAX);
        let answer = answer.await.ok()?;
        serde_json::from_slice::<Vec<Sample>>(&answer.body).ok()
    };
    let before = sample().await?;
    tokio::time::sleep(SPAN).await;
    Some(between(&before, &sample().await?))
}

/// Computes the resource usage of each executor between two samples. Executors that are not in both
/// samples are left out.
fn between(before: &[Sample], after: &[Sample]) -> Measured {
    let before: HashMap<_, _> = before.iter().map(|one| (one.ids(), one)).collect();
    let used = after.iter().filter_map(|sample| {
        let ids = sample.ids();
        let then = before.get(&ids)?.statistics.as_ref()?;
        let now = sample.statistics.as_ref()?;
        let seconds = |of: &Statistics| of.cpus_user_time_secs + of.cpus_system_time_secs;
        let span = (now.timestamp - then.timestamp).max(SPAN.as_secs_f64());
        // An agent's numbers are not trusted, and their sum must not overflow.
        let sane = |amount: f64| amount.clamp(0.0, 1e9);
        let cpus = sane((seconds(now) - seconds(then)) / span);
        let [mem, disk] = [now.memory_bytes(), now.disk_bytes()].map(|bytes| sane(bytes / MIB));
        Some((ids, Amounts::new(cpus, mem, disk, 0.0)))
    });
    used.collect()
}
