//! Measures how fast `tepui service` and `tepui cron` are, as seen by a client of their APIs.
//!
//! The masters and the scheduler instances are real processes. Each measurement starts its own
//! cluster.

mod burst;
mod instance;
mod large;
mod leadership;
mod scale;

use super::cluster::{self, Cluster, own_binary};
use super::master::Master;
use super::{Figures, agents, simulated_agent};
use clap::{Args, ValueEnum};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use tepui_core::message::agent::ToAgent;
use tokio::sync::watch;

/// How long a cluster may take to start.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The parameters of a scheduler measurement.
#[derive(Clone, Copy, Debug, Args)]
pub struct Plan {
    /// Which measurement.
    part: Part,
    /// How many apps, or how many jobs. One of twenty jobs is due in the burst.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(20..))]
    size: u32,
    /// How often a short measurement is repeated.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// The time limit in seconds, after which the measurement reports the results so far.
    #[arg(long, default_value_t = 600)]
    seconds: u64,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Part {
    /// From 1 to 100 instances on real agents.
    Scale,
    /// From 1 to 100 instances on simulated agents.
    ScaleSimulated,
    /// Many apps with ten instances each.
    Large,
    /// The leading instance is killed or stopped, alone or with the leading master.
    Leadership,
    /// Many jobs are due in the same second.
    Burst,
}

/// The results of measuring the schedulers: the timings by name, and the error if the measurement
/// stopped early.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    times: BTreeMap<&'static str, Figures>,
    /// Why the measurement stopped early.
    error: Option<String>,
}

/// The durations that have been measured so far, by name, and the current stage of the measurement.
#[derive(Default)]
struct Times {
    all: BTreeMap<&'static str, Vec<Duration>>,
    stage: &'static str,
}

impl Times {
    fn add(&mut self, name: &'static str, time: Duration) {
        self.all.entry(name).or_default().push(time);
    }
}

/// Runs the part of the scheduler measurements that `plan.part` selects. If it fails, the report
/// still contains the durations that were measured before the failure.
pub async fn measure(plan: Plan) -> Report {
    let mut times = Times {
        stage: "starting",
        ..Times::default()
    };
    let part = async {
        match plan.part {
            Part::Scale => scale::on_real_agents(plan, &mut times).await,
            Part::ScaleSimulated => scale::on_simulated_agents(plan, &mut times).await,
            Part::Large => large::measure(plan, &mut times).await,
            Part::Leadership => leadership::measure(plan, &mut times).await,
            Part::Burst => burst::measure(plan, &mut times).await,
        }
    };
    let result = tokio::time::timeout(Duration::from_secs(plan.seconds), part).await;
    let result = result.unwrap_or_else(|_| Err(format!("timed out after {} s", plan.seconds)));
    let figures = |(name, times)| (name, Figures::of(times));
    Report {
        error: result.err().map(|why| format!("{}: {why}", times.stage)),
        times: times.all.into_iter().map(figures).collect(),
    }
}

/// Starts three masters and `agents` real agents, and waits until the agents are registered.
async fn real_cluster(directory: &Path, agents: usize) -> Result<Cluster, String> {
    let cluster = super::secure::start(cluster::Plan {
        binary: own_binary().to_owned(),
        directory: directory.to_owned(),
        masters: 3,
        agents,
        resources: String::from("cpus:8;mem:8192;disk:4096;ports:[31000-32000]"),
        master_flags: Vec::new(),
        agent_flags: Vec::new(),
        secure: super::secure::wanted(),
    })?;
    let (leader, _) = cluster.wait_for_leader(TIMEOUT).await?;
    cluster.wait_for_agents(leader, TIMEOUT).await?;
    Ok(cluster)
}

/// One master with simulated agents.
struct Simulated {
    master: Master,
    /// How many tasks the agents have received.
    launches: watch::Sender<usize>,
}

impl Simulated {
    async fn start(count: usize) -> Result<Simulated, String> {
        let master = Master::start().await?;
        let launches = watch::Sender::new(0);
        let run = |agent, stream| {
            let launches = launches.clone();
            simulated_agent::run(agent, stream, move |message: &ToAgent| {
                if let ToAgent::Run { tasks, .. } = message {
                    launches.send_modify(|launches| *launches += tasks.len());
                }
            })
        };
        agents::start(count, master.address(), run).await?;
        let active = count as f64;
        master.wait_for("master/slaves_active", active).await?;
        Ok(Simulated { master, launches })
    }

    fn launches(&self) -> usize {
        *self.launches.borrow()
    }

    async fn wait_for_launches(&self, count: usize) {
        let mut launches = self.launches.subscribe();
        // Waiting cannot fail, because `self` owns a sender that keeps the channel open.
        let _ = launches.wait_for(|launches| *launches >= count).await;
    }
}
