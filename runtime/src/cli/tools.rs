//! The commands of the feature `tools`. The simulator and the planner have command lines of their
//! own.

use clap::Subcommand;
use std::ffi::OsString;
use std::process::ExitCode;
use tepui_commands::{Access, Reach, leader_page};
use tepui_process::cli::{Failure, process};

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Run failure scenarios in the simulator, and replay recordings.
    #[command(disable_help_flag = true)]
    Sim {
        /// Arguments of the simulator; `tepui sim --help` lists them.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<OsString>,
    },
    /// Try a change on a simulated copy of the cluster. The real cluster is only read.
    Rehearse(Box<tepui_rehearse::Flags>),
    /// Plan capacity: what fits, what is stranded, and which hosts can be switched off.
    #[command(disable_help_flag = true)]
    Plan {
        /// Arguments of the planner; `tepui plan --help` lists them.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<OsString>,
    },
    /// Measure real clusters on this host.
    #[command(hide = true)]
    Measure(Box<tepui_measure::cli::Flags>),
}

/// Runs one of the tools.
pub(super) fn run(command: Command) -> Result<ExitCode, Failure> {
    match command {
        Command::Sim { arguments } => Ok(sim(arguments)),
        Command::Rehearse(flags) => Ok(tepui_rehearse::run(&flags)),
        Command::Plan { arguments } => Ok(tepui_plan_cli::cli::run(arguments, &ask_master)),
        Command::Measure(flags) => tepui_measure::cli::run(&flags),
    }
}

/// Runs `tepui sim`. Subcommands that need real ports or processes are dispatched here, because
/// they are implemented in packages that depend on the simulator.
fn sim(arguments: Vec<OsString>) -> ExitCode {
    let schedulers = tepui_definitions::schedulers();
    let watch = &process::watch_interrupts;
    if let Some(code) = tepui_real_cluster::run(&arguments, &schedulers) {
        return code;
    }
    match arguments.first().and_then(|word| word.to_str()) {
        Some("gather" | "replay") => tepui_replay::run(arguments),
        Some("queue") => tepui_job_logs::run(arguments),
        Some("serve") => tepui_sim_server::run(arguments.into_iter().skip(1), &schedulers, watch),
        _ => tepui_sim::cli::run_described(arguments, &schedulers, watch, describe_sim),
    }
}

fn describe_sim(command: clap::Command) -> clap::Command {
    let real = clap::Arg::new("real").long("real");
    let real = real.help("Also run one file with one seed on real processes, and compare the runs");
    let real = real.action(clap::ArgAction::SetTrue);
    let command = command.mut_subcommand("run", |run| run.arg(real));
    let command = command.subcommand(tepui_job_logs::command().display_order(100));
    let about = "Serve the scheduler API of a simulated cluster on a real port";
    tepui_replay::describe(command).subcommand(clap::Command::new("serve").about(about))
}

/// The parsers of `tepui sim` and `tepui plan`, with all of their subcommands.
#[cfg(test)]
pub(super) fn parsers() -> [clap::Command; 2] {
    // Replace the subcommand `serve` with its full parser, because `describe_sim` lists it without
    // its flags.
    let sim = describe_sim(tepui_sim::cli::command())
        .mut_subcommand("serve", |_| tepui_sim_server::command().name("serve"));
    [sim.name("sim"), tepui_plan_cli::cli::command().name("plan")]
}

/// Fetches `path` from the leader. `from` has any of the forms that `--master` takes, or is the
/// name of a context. If it is empty, the cluster is found as by the other commands.
fn ask_master(from: &str, path: &str) -> Result<Vec<u8>, String> {
    let mut reach = Reach::default();
    match from {
        "" => reach.master.extend(std::env::var("TEPUI_MASTER")),
        // A colon means an address, not a context's name: every address has a colon before its port
        // or after its scheme.
        _ if from.contains(':') => reach.master.push(from.to_owned()),
        _ => reach.context = Some(from.to_owned()),
    }
    let masters = reach
        .masters(Access::Read)
        .map_err(|failure| match reach.context {
            Some(_) => format!(
                "'{from}' must be HOST:PORT or a context: {}",
                failure.message
            ),
            None => failure.message,
        })?;
    let page = process::block_on(1, async {
        let page = leader_page(&masters, path).await;
        page.map_err(|error| Failure::run(error.to_string()))
    });
    page.map_err(|failure| failure.message)
}
