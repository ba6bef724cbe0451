//! Builds the simulated cluster, and runs a log on it.

use crate::swf::Job;
use crate::users::{BEGIN, LoggedUsers, Script};
use std::time::Duration;
use tepui_queue::Order;
use tepui_sim::framework::Schedulers;
use tepui_sim::run::{Options, Pacer, Plan, Run};
use tepui_sim::scenario;
use tepui_sim::world::World;

const HOSTS_MAX: u32 = 10_000;
const DAY: Duration = Duration::from_secs(24 * 3600);
/// How long the simulation continues after the last submission, at most.
const TAIL_MAX_S: u64 = 40 * 366 * 24 * 3600;

/// The cluster on which a log is replayed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cluster {
    /// The number of identical hosts.
    pub hosts: u32,
    /// A job with more processors becomes a gang, with equal tasks on as few hosts as possible.
    pub processors_per_host: u32,
    /// The queue's order.
    pub order: Order,
}

impl Cluster {
    /// The most processors that one job can get. A gang has a limited number of hosts.
    #[must_use]
    pub fn largest_job(self) -> u32 {
        let gang = u32::try_from(tepui_queue::member::HOSTS_MAX).unwrap_or(u32::MAX);
        self.hosts
            .min(gang)
            .saturating_mul(self.processors_per_host)
    }
}

/// Why a replay has no result.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum ReplayError {
    #[error("cannot simulate {0} hosts: use 1 to {HOSTS_MAX}, with more processors on each")]
    Hosts(u32),
    #[error("cannot simulate this cluster: {0}")]
    Cluster(String),
    #[error("the queue rejected {0}")]
    Rejected(String),
    #[error("the invariant {invariant} was violated: {found}. This is a bug in Tepui")]
    Violation { invariant: String, found: String },
    #[error("job {0} never started. This is a bug in Tepui")]
    NeverStarted(i64),
}

/// Returns how long each job waits, in seconds. No job may exceed [`Cluster::largest_job`].
/// `on_progress` is called now and then with the number of finished jobs.
///
/// # Errors
/// If the cluster is too large, or the queue does not accept a job.
pub fn replay(
    jobs: &[Job],
    cluster: Cluster,
    on_progress: impl Fn(usize) + 'static,
) -> Result<Vec<f64>, ReplayError> {
    if !(1..=HOSTS_MAX).contains(&cluster.hosts) {
        return Err(ReplayError::Hosts(cluster.hosts));
    }
    let script = Script {
        jobs: jobs.into(),
        cluster,
        ..Script::default()
    };
    let schedulers = Schedulers::new().with_configured::<LoggedUsers>("logged", script.clone());
    let plan = scenario::parse("log", &scenario_text(jobs, cluster))
        .and_then(|scenario| Plan::new("log", scenario, &schedulers))
        .map_err(|bad| ReplayError::Cluster(bad.message))?;
    let watcher = Watcher {
        script: script.clone(),
        on_progress: Box::new(on_progress),
    };
    let run = Run::new(&plan, 1, Options::default()).paced(Box::new(watcher));
    let (outcome, _) = run.finish();
    if let Some(violation) = outcome.violations.first() {
        return Err(ReplayError::Violation {
            invariant: violation.invariant.to_string(),
            found: violation.found.clone(),
        });
    }
    let mut progress = script.progress();
    if let Some(why) = progress.rejection.take() {
        return Err(ReplayError::Rejected(why));
    }
    let waits = jobs.iter().zip(&progress.waits);
    waits
        .map(|(job, wait)| match wait {
            Some(wait) => Ok(wait.as_secs_f64()),
            None => Err(ReplayError::NeverStarted(job.number)),
        })
        .collect()
}

/// Nothing fails in a replay, so all heartbeats are rare: a year of them would take hours. The
/// settings that decide when work starts have their defaults.
fn scenario_text(jobs: &[Job], cluster: Cluster) -> String {
    let Cluster {
        hosts,
        processors_per_host: cpus,
        ..
    } = cluster;
    // Even if the jobs run one at a time, they have ended by then.
    let all_runs = jobs.iter().map(|job| job.runs + 60).sum::<u64>();
    let last = jobs.last().map_or(0, |job| job.submitted);
    let end = BEGIN.as_secs() + last + all_runs.min(TAIL_MAX_S);
    let mem = u64::from(cpus) * 1024;
    format!(
        "
cluster:
  masters: 1
  agents: {hosts}
  resources: 'cpus:{cpus};mem:{mem};disk:1024;ports:[1024-65000]'
  agent_order: bestfit
  agent: {{ tasks_max: 100000 }}
  master:
    alive_interval: 30d
    ping_interval: 1d
    leading: {{ agent_ping_timeout: 30d, heartbeat_interval: 1h }}
    log:
      heartbeat_interval: 1d
      lease_timeout: 2d
      election_timeout_min: 3d
      election_timeout_max: 4d
    registry: {{ gc_interval: 30d }}
  scheduler: {{ ping_interval: 1d, reconcile_interval: 30d }}
workload:
  - replicated: {{ logic: logged, instances: 1 }}
liveness: {{ after: {end}s }}
"
    )
}

/// Reports the progress once in each simulated day.
struct Watcher {
    script: Script,
    on_progress: Box<dyn Fn(usize)>,
}

impl std::fmt::Debug for Watcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Watcher")
    }
}

impl Pacer for Watcher {
    fn join(&mut self, world: &mut World) {
        // The usual limit is meant for scenarios of minutes. Here the log's end ends the run.
        world.bounds.events_max = u64::MAX;
    }

    fn exchange(&mut self, _: &mut World) -> Duration {
        (self.on_progress)(self.script.progress().finished);
        DAY
    }

    fn missing(&self, _: &World, _: &str) -> Option<String> {
        None
    }

    fn flags(&self) -> String {
        String::new()
    }
}
