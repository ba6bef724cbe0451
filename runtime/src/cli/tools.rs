//! The simulator and the planner, which have command lines of their own.

use clap::Subcommand;
use std::ffi::OsString;
use std::process::ExitCode;
use tepui_base::cli::process;
use tepui_base::net::find::Masters;
use tepui_commands::leader_page;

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
            let schedulers = tepui_sim_schedulers::schedulers();
            tepui_sim::cli::run_watched(arguments, &schedulers, &process::watch_interrupts)
        }
        Command::Plan { arguments } => tepui_plan_cli::cli::run(arguments, &ask_master),
    }
}

/// Requests a page of the leader. `masters` has any of the forms that `--master` takes.
fn ask_master(masters: &str, path: &str) -> Result<Vec<u8>, String> {
    let masters: Masters = masters.parse()?;
    let mut page = Err(String::new());
    let asked = process::block_on(1, async {
        page = leader_page(&masters, path).await;
        Ok(ExitCode::SUCCESS)
    });
    asked.map_err(|failure| failure.message)?;
    page
}
