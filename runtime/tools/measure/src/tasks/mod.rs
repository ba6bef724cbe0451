//! Measures the launch rate and the resource use of one master as the number of running tasks
//! grows.
//!
//! The master is real. A scheduler launches tasks through the HTTP API, in protobuf. The agents are
//! simulated: they speak the agent protocol, and report each task as running immediately. No task
//! exits, so all of them are running at the end.

mod progress;
mod recording;
mod scheduler;

pub use recording::Recording;

use super::master::{Master, cpu_of, cpu_of_host};
use super::{agents, simulated_agent};
use clap::Args;
use progress::Progress;
use serde::Serialize;
use std::sync::Arc;
use tepui_core::message::agent::ToAgent;
use tepui_process::driver::Clock;

/// The parameters of a task measurement.
#[derive(Clone, Copy, Debug, Args)]
pub struct Plan {
    /// How many agents.
    #[arg(long, default_value_t = 6_100)]
    pub agents: usize,
    /// How many tasks run in the end.
    #[arg(long, default_value_t = 2_000_000)]
    pub tasks: usize,
}

/// The results of `tepui measure tasks`.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The number of simulated agents in the measurement.
    pub agents: usize,
    /// How many tasks are running when the measurement finishes.
    pub tasks: usize,
    /// The time from the first ACCEPT until the last task ran and its agent had received the
    /// acknowledgement.
    pub seconds: f64,
    /// The CPU time that each part of the benchmark used during the period that `seconds` measures.
    pub cpu: Cpu,
    /// The master's memory with all agents, but without tasks.
    pub bytes_before: u64,
    /// The master's peak memory usage, in bytes.
    pub bytes_peak: u64,
    /// Samples of the number of running tasks over the course of the measurement.
    pub progress: Vec<Point>,
    /// How much of the measurement the master's flight recorder has recorded.
    pub recording: Recording,
}

/// The CPU time that each part of the cluster used during the measurement, in seconds.
#[derive(Clone, Debug, Serialize)]
pub struct Cpu {
    /// The CPU time that the master used, in seconds.
    pub master: f64,
    /// The CPU time of the scheduler, in seconds.
    pub scheduler: f64,
    /// The CPU use of all simulated agents together.
    pub agents: f64,
    /// The CPU time of all other processes on this host, in seconds.
    pub others: f64,
}

/// One data point of the measurement: how many tasks were running at a given time.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Point {
    /// How many tasks ran.
    pub tasks: usize,
    /// The time since the first ACCEPT.
    pub seconds: f64,
}

/// Starts a master with the planned agents, and launches the tasks.
///
/// # Errors
/// If a task does not run, or if everything takes too long.
pub(crate) async fn measure(plan: Plan) -> Result<Report, String> {
    let master = Master::start().await?;
    let progress = Arc::new(Progress::new(plan.tasks));
    let run = |agent, stream| {
        let progress = Arc::clone(&progress);
        simulated_agent::run(agent, stream, move |message: &ToAgent| {
            if matches!(message, ToAgent::Acknowledge { .. }) {
                progress.count();
            }
        })
    };
    agents::start(plan.agents, master.address(), run).await?;
    let agents = plan.agents as f64;
    master.wait_for("master/slaves_active", agents).await?;
    let bytes_before = master.memory();
    let cpu = || [master.cpu(), cpu_of("self"), cpu_of_host()].map(|time| time.as_secs_f64());
    let before = cpu();
    let began = Clock::wall();
    let address = master.address().to_owned();
    let launching = tepui_spawn::spawn_blocking(move || scheduler::launch(&address, plan.tasks));
    let launched = launching.await.map_err(|error| error.to_string())??;
    let points = progress.finished().await?;
    let after = cpu();
    master
        .wait_for("master/tasks_running", plan.tasks as f64)
        .await?;
    let seconds = |point: &progress::Mark| point.at.duration_since(launched.began).as_secs_f64();
    let progress: Vec<Point> = points
        .iter()
        .map(|point| Point {
            tasks: point.tasks,
            seconds: seconds(point),
        })
        .collect();
    let [of_master, own, host] = [0, 1, 2].map(|part| after[part] - before[part]);
    let scheduler = launched.cpu.as_secs_f64();
    let recording = Recording::read(&master.recording_directory(), began);
    let recording = recording.map_err(|error| format!("cannot read the recording: {error}"))?;
    Ok(Report {
        agents: plan.agents,
        tasks: plan.tasks,
        seconds: progress.last().map_or(0.0, |last| last.seconds),
        cpu: Cpu {
            master: of_master,
            scheduler,
            agents: own - scheduler,
            others: host - own - of_master,
        },
        bytes_before,
        bytes_peak: master.memory_peak(),
        progress,
        recording,
    })
}
