//! The hidden command `tepui measure`, which benchmarks real clusters on this host and prints JSON.

use crate::{append, failover, launch, scheduler, schedulers, secure, services, state, tasks};
use clap::{Args, Subcommand};
use std::path::PathBuf;
use std::process::ExitCode;
use tepui_process::cli::{Failure, process};

/// Flags of `tepui measure`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    #[command(subcommand)]
    what: What,
    /// Write the figures here instead of to standard output.
    #[arg(long, global = true)]
    output: Option<PathBuf>,
    #[command(flatten)]
    secure: secure::SecureFlags,
}

#[derive(Clone, Debug, Subcommand)]
enum What {
    /// Kill or stop the leader of three masters, and measure the time until a new leader is
    /// elected, all agents and the scheduler have reconnected, and the first offer arrives.
    Failover(failover::Settings),
    /// Launch tasks on a running cluster through the scheduler API.
    Launch(launch::Plan),
    /// Measure how long it takes to read the state of a large cluster, and how much that delays
    /// other calls.
    State(state::Plan),
    /// Measure the steps of the service scheduler with many apps, without a cluster.
    Services {
        /// How many apps.
        #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u16).range(1..))]
        apps: u16,
        /// How many instances each app has.
        #[arg(long, default_value_t = 10)]
        instances: u16,
    },
    /// Measure `tepui service` or `tepui cron` through its API.
    Schedulers(schedulers::Plan),
    /// Launch tasks through one master until all of them run at the same time.
    Tasks(tasks::Plan),
    /// Run a scheduler that launches as many tasks as it reads from its standard input, and records
    /// them in a ledger.
    Scheduler(scheduler::Flags),
    /// Run as the executor that agents start for `launch --mode=exec`.
    Executor,
    /// Append to the log of three masters on one disk.
    Append {
        /// The numbers of concurrent writers to measure, one run for each.
        #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 64])]
        writers: Vec<usize>,
        /// How long each run takes.
        #[arg(long, default_value_t = 5)]
        seconds: u64,
        /// The size of each value.
        #[arg(long = "value_bytes", default_value_t = 200)]
        value_bytes: usize,
        /// A directory on the disk to measure.
        #[arg(
            long = "folder",
            visible_alias = "dir",
            value_name = "DIR",
            default_value = "/tmp"
        )]
        directory: PathBuf,
    },
}

/// Runs a measurement and writes its figures.
///
/// # Errors
/// When the measured cluster, host or disk fails.
pub fn run(flags: &Flags) -> Result<ExitCode, Failure> {
    flags.secure.apply().map_err(Failure::usage)?;
    process::block_on(4, async {
        let output = flags.output.as_deref();
        let written = match &flags.what {
            What::Failover(settings) => {
                let report = failover::measure(*settings).await;
                failover::write(&report.map_err(Failure::run)?, output)
            }
            What::Launch(plan) => {
                failover::write(&launch::measure(plan).map_err(Failure::run)?, output)
            }
            What::State(plan) => {
                failover::write(&state::measure(plan).await.map_err(Failure::run)?, output)
            }
            What::Services { apps, instances } => {
                let report = services::measure(usize::from(*apps), u32::from(*instances));
                failover::write(&report, output)
            }
            What::Schedulers(plan) => failover::write(&schedulers::measure(*plan).await, output),
            What::Tasks(plan) => {
                let report = tasks::measure(*plan).await;
                failover::write(&report.map_err(Failure::run)?, output)
            }
            What::Scheduler(flags) => scheduler::run(flags).await,
            What::Executor => launch::executor::run(),
            What::Append {
                writers,
                seconds,
                value_bytes,
                directory,
            } => {
                let report = append::measure(writers, *seconds, *value_bytes, directory).await;
                failover::write(&report.map_err(Failure::run)?, output)
            }
        };
        written.map_err(Failure::run)?;
        Ok(ExitCode::SUCCESS)
    })
}
