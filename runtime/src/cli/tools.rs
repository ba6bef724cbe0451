//! The simulator and the planner, which have command lines of their own.

use clap::Subcommand;
use std::ffi::OsString;
use std::process::ExitCode;
use tepui_base::cli::process;
use tepui_commands::{Access, Reach, leader_page};

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Replay failure scenarios against the core, in simulated time.
    #[command(disable_help_flag = true)]
    Sim {
        /// Arguments of the simulator; `tepui sim --help` lists them.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<OsString>,
    },
    /// Plan capacity: what really fits, what is stranded, what can be switched off.
    #[command(disable_help_flag = true)]
    Plan {
        /// Arguments of the planner; `tepui plan --help` lists them.
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<OsString>,
    },
}

/// Runs the simulator or the planner.
pub(super) fn run(command: Command) -> ExitCode {
    match command {
        Command::Sim { arguments } => {
            let schedulers = tepui_definitions::schedulers();
            tepui_sim::cli::run_watched(arguments, &schedulers, &process::watch_interrupts)
        }
        Command::Plan { arguments } => tepui_plan_cli::cli::run(arguments, &ask_master),
    }
}

/// Requests a page of the leader. `from` has any of the forms that `--master` takes, or is the name
/// of a context. If it is empty, the cluster is found as by the other commands.
fn ask_master(from: &str, path: &str) -> Result<Vec<u8>, String> {
    let mut reach = Reach::default();
    match from {
        "" => reach.master.extend(std::env::var("TEPUI_MASTER")),
        // Every address has a colon, before its port or behind its scheme.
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
    let mut page = Err(String::new());
    let asked = process::block_on(1, async {
        page = leader_page(&masters, path).await;
        Ok(ExitCode::SUCCESS)
    });
    asked.map_err(|failure| failure.message)?;
    page
}
