//! Measures how long a cluster takes to recover from the loss of its leader: until a new leader is
//! elected, the agents and the framework are back, and offers arrive.

use super::Figures;
use super::cluster::{Cluster, Plan, own_binary};
use super::observer::Observer;
use super::probe::{Running, Template, What};
use clap::{Args, ValueEnum};
use nix::sys::signal::Signal;
use serde::Serialize;
use std::path::Path;
use std::time::{Duration, Instant};
use tepui_core::model::{CommandInfo, TaskState};
use tepui_core::resources::{Resources, Role};

/// The timeout of each step of the measurement.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The interval at which the masters are polled.
const LOOK_PAUSE: Duration = Duration::from_millis(2);

const METRICS: &str = "/metrics/snapshot";

/// How the leader is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum How {
    /// Kill the leader with SIGKILL: its host resets all connections.
    Kill,
    /// Pause the leader with SIGSTOP: all connections stay open, but nothing is sent.
    Stop,
}

/// The parameters of a failover measurement.
#[derive(Clone, Copy, Debug, Args)]
pub struct Settings {
    /// How the leader is lost.
    #[arg(long, default_value = "kill")]
    pub how: How,
    /// How many times to kill or stop the leader.
    #[arg(long, default_value_t = 20)]
    pub kills: usize,
    /// How many agents.
    #[arg(long, default_value_t = 2)]
    pub agents: usize,
    /// How many tasks keep running during the measurement.
    #[arg(long, default_value_t = 20)]
    pub tasks: u64,
}

/// The results of the failover benchmark. All durations are measured from the moment at which the
/// leader is killed or stopped.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// How the leader was lost.
    pub how: How,
    /// How many times the leader was killed or stopped.
    pub kills: usize,
    /// How many agents there were.
    pub agents: usize,
    /// How many tasks were running.
    pub tasks: usize,
    /// The time until another master leads.
    pub new_leader: Figures,
    /// The time until all agents are registered with the new leader.
    pub agents_back: Figures,
    /// The time from the leader's failure until the scheduler is subscribed again.
    pub scheduler_subscribed: Figures,
    /// The time from the leader's failure until the scheduler receives its first offer from the new
    /// leader.
    pub first_offer: Figures,
    /// The number of tasks that did not keep running throughout; must be 0.
    pub tasks_lost: usize,
}

/// Kills or stops the leader several times, and measures the recovery.
///
/// # Errors
/// If the cluster does not recover in time. The message names what is missing.
pub(crate) async fn measure(settings: Settings) -> Result<Report, String> {
    const MASTERS: usize = 3;
    let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
    let mut cluster = super::secure::start(Plan {
        binary: own_binary().to_owned(),
        directory: directory.path().to_owned(),
        masters: MASTERS,
        agents: settings.agents,
        resources: String::from("cpus:8;mem:4096;disk:4096"),
        master_flags: Vec::new(),
        agent_flags: Vec::new(),
        secure: super::secure::wanted(),
    })?;
    let result = rounds(&mut cluster, settings).await;
    result.map_err(|error| format!("{error}\n{}", cluster.logs()))
}

async fn rounds(cluster: &mut Cluster, settings: Settings) -> Result<Report, String> {
    let Settings {
        how,
        kills,
        agents,
        tasks,
    } = settings;
    let (mut leader, _) = cluster.wait_for_leader(TIMEOUT).await?;
    cluster.wait_for_agents(leader, TIMEOUT).await?;
    let template = Template {
        resources: Resources::parse("cpus:0.1;mem:16", &Role::any())
            .map_err(|error| error.to_string())?,
        command: CommandInfo::shell("exec sleep 10000"),
    };
    let mut probe =
        Running::start(cluster.masters(), template).map_err(|error| error.to_string())?;
    probe.launch(tasks).await;
    if tasks > 0 {
        let all_run = |_: &What, all: &std::collections::BTreeMap<_, TaskState>| {
            let running = all.values().filter(|state| **state == TaskState::Running);
            running.count() as u64 == tasks
        };
        probe
            .until(TIMEOUT, all_run)
            .await
            .map_err(|error| error.to_string())?;
    }
    let mut series: [Vec<Duration>; 4] = Default::default();
    for _ in 0..kills {
        cluster.wait_for_replicas(TIMEOUT).await?;
        // Wait until the restarted master's links have settled, so that one round does not affect
        // the next.
        tokio::time::sleep(Duration::from_millis(500)).await;
        probe.catch_up();
        let mut others = observers(cluster, leader).await?;
        let lost = match how {
            How::Kill => cluster.kill(leader),
            How::Stop => cluster.signal(leader, Signal::SIGSTOP),
        };
        let lost = lost.map_err(|error| error.to_string())?;
        let old = leader;
        let (new, led) = first_with(&mut others, "master/elected", 1).await?;
        leader = new;
        others.retain(|(index, _)| *index == leader);
        let (_, back) = first_with(&mut others, "master/slaves_active", agents).await?;
        let subscribed = |what: &What, _: &_| matches!(what, What::Subscribed(_));
        let subscribed = probe
            .until(TIMEOUT, subscribed)
            .await
            .map_err(|error| error.to_string())?;
        let offered = |what: &What, _: &_| matches!(what, What::Offers(_));
        let offered = probe
            .until(TIMEOUT, offered)
            .await
            .map_err(|error| error.to_string())?;
        for (series, at) in series.iter_mut().zip([led, back, subscribed, offered]) {
            series.push(at.saturating_duration_since(lost));
        }
        let back = match how {
            How::Kill => cluster.restart(old),
            How::Stop => cluster.signal(old, Signal::SIGCONT).map(drop),
        };
        back.map_err(|error| error.to_string())?;
    }
    probe.catch_up();
    let running = probe.count(TaskState::Running);
    let [new_leader, agents_back, subscribed, first_offer] = series.map(Figures::of);
    Ok(Report {
        how,
        kills,
        agents,
        tasks: tasks as usize,
        new_leader,
        agents_back,
        scheduler_subscribed: subscribed,
        first_offer,
        tasks_lost: tasks as usize - running,
    })
}

/// Connects to every master except the leader, in order to read its metrics. Returns each
/// connection with the index of its master.
async fn observers(cluster: &Cluster, leader: usize) -> Result<Vec<(usize, Observer)>, String> {
    let masters = cluster.masters().into_iter().enumerate();
    let mut others: Vec<_> = masters
        .filter(|(index, _)| *index != leader)
        .map(|(index, address)| (index, Observer::of(&address)))
        .collect();
    for (_, observer) in &mut others {
        observer.get(METRICS).await?;
    }
    Ok(others)
}

/// Waits until a master reports this value of a metric, and returns that master and the time.
async fn first_with(
    masters: &mut [(usize, Observer)],
    metric: &str,
    value: usize,
) -> Result<(usize, Instant), String> {
    let start = Instant::now();
    while start.elapsed() < TIMEOUT {
        for (index, observer) in &mut *masters {
            if observer.get(METRICS).await.unwrap_or_default()[metric] == value as f64 {
                return Ok((*index, Instant::now()));
            }
        }
        tokio::time::sleep(LOOK_PAUSE).await;
    }
    Err(format!("{metric} is not {value} after {TIMEOUT:?}"))
}

/// Writes the results to `path`, or to standard output.
///
/// # Errors
/// When they cannot be written.
pub(crate) fn write<T: Serialize>(report: &T, path: Option<&Path>) -> Result<(), String> {
    let text = serde_json::to_string_pretty(report).map_err(|error| error.to_string())?;
    match path {
        Some(path) => std::fs::write(path, text + "\n")
            .map_err(|error| format!("cannot write {}: {error}", path.display())),
        None => {
            println!("{text}");
            Ok(())
        }
    }
}
