//! `tepui sim serve`: answers the scheduler API on a real port, from a simulated cluster. The guide
//! is `sim/docs/serve.md`.
//!
//! The module `port` runs the real master's HTTP handlers. The calls that they would pass to a
//! master's state machine are instead sent over simulated connections (`links`), from a simulated
//! node that represents the scheduler. `bridge` passes messages between the port and the
//! simulation, at the pace of the wall clock.

mod bridge;
mod demands;
mod links;
mod port;
mod program;

use bridge::Bridge;
use clap::{Args, CommandFactory, FromArgMatches, Parser, value_parser};
use port::Port;
use std::ffi::OsString;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tepui_process::cli::report;
use tepui_sim::author::Schedulers;
use tepui_sim::cli::{Show, WatchInterrupts, exit_code, run_one};
use tepui_sim::run::Plan;
use tepui_sim::scenario;
use tepui_sim::units::{parse_duration, show_duration};

const EXIT_BAD: u8 = 2;

/// Serve the scheduler API on a real port, from a simulated cluster with a scenario's faults.
#[derive(Debug, Parser)]
#[command(
    name = "tepui sim serve",
    max_term_width = 100,
    after_help = "Simulated time starts when the scheduler subscribes. The commands of its tasks \
                  do not run. The exit status is that of `tepui sim run`."
)]
struct Arguments {
    /// The scenario. Its workload `outside` names the scheduler, and lists the requirements for it.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// The address to listen on. The port has no authentication.
    #[arg(long, default_value_t = Ipv4Addr::LOCALHOST.into())]
    ip: IpAddr,
    /// The port to listen on. By default 5050, or a free one if a command is given.
    #[arg(long)]
    port: Option<u16>,
    /// The seed of all random decisions in the cluster; by default that of the scenario, or 1.
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    #[command(flatten)]
    pacing: Pacing,
    #[command(flatten)]
    show: Show,
}

#[derive(Clone, Debug, Args)]
struct Pacing {
    /// How many times faster than the wall clock simulated time may pass, from 1 to 1000.
    #[arg(long, value_name = "N", default_value_t = 1,
          value_parser = value_parser!(u32).range(1..=1000))]
    speed: u32,
    /// How long simulated time is paused for the scheduler to respond to an offer, acknowledge an
    /// update, or resubscribe.
    #[arg(long = "patience", visible_alias = "timeout", value_name = "TIME", default_value = "0s",
          value_parser = parse_duration)]
    timeout: Duration,
    /// The command that starts the scheduler, so that faults can kill and pause it. The address is
    /// passed in TEPUI_MASTER, and replaces {master} in the arguments.
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

/// Formats the flags as command-line arguments, each preceded by a space.
impl fmt::Display for Pacing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let timeout = show_duration(self.timeout);
        write!(f, " --speed {} --patience {timeout}", self.speed)?;
        if !self.command.is_empty() {
            let words = self.command.iter().map(String::as_str);
            let line = shlex::try_join(words).expect("arguments contain no NUL");
            write!(f, " -- {line}")?;
        }
        Ok(())
    }
}

/// The parser of `tepui sim serve`.
#[must_use]
pub fn command() -> clap::Command {
    Arguments::command()
}

/// Runs `tepui sim serve ARGUMENTS`. Scenarios may also start the simulated `schedulers`.
pub fn run(
    arguments: impl IntoIterator<Item = OsString>,
    schedulers: &Schedulers,
    watch_interrupts: WatchInterrupts<'_>,
) -> ExitCode {
    let name = std::iter::once(OsString::from("tepui sim serve"));
    let command = tepui_render::with_both_spellings(Arguments::command());
    let matches = command.try_get_matches_from(name.chain(arguments));
    let arguments = matches
        .and_then(|matches| Arguments::from_arg_matches(&matches))
        .unwrap_or_else(|error| error.exit());
    serve(&arguments, schedulers, watch_interrupts).unwrap_or_else(|why| {
        report(why);
        ExitCode::from(EXIT_BAD)
    })
}

fn serve(
    arguments: &Arguments,
    schedulers: &Schedulers,
    watch_interrupts: WatchInterrupts<'_>,
) -> Result<ExitCode, String> {
    let file = arguments.file.display();
    let pacing = arguments.pacing.clone();
    let has_command = !pacing.command.is_empty();
    let mut scenario = scenario::load(&arguments.file).map_err(|bad| bad.to_string())?;
    let demands =
        demands::take(&mut scenario, has_command).map_err(|why| format!("{file}: {why}"))?;
    let schedulers = schedulers.clone().run_by("tepui sim serve");
    let plan =
        Plan::new(&file.to_string(), scenario, &schedulers).map_err(|bad| bad.to_string())?;

    let usual = if has_command { 0 } else { 5050 };
    let port = Port::open(arguments.ip, arguments.port.unwrap_or(usual))?;
    let interrupted = Arc::default();
    watch_interrupts(Arc::clone(&interrupted));
    let bridge = Box::new(Bridge::new(port, pacing, demands, interrupted));
    let seed = arguments.seed.or(plan.scenario.seed).unwrap_or(1);
    let verdict =
        run_one(&plan, seed, &arguments.show, Some(bridge)).map_err(|error| error.to_string())?;
    Ok(exit_code(verdict).into())
}
