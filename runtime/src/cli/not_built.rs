//! Stands in for the commands of the feature `tools` in a build without it, such as that of
//! `cargo start`, and says how to get them.

use clap::{Args, Subcommand};
use std::ffi::OsString;
use tepui_process::cli::Failure;

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Run failure scenarios in the simulator (not in this build: use `cargo sim`).
    Sim(Ignored),
    /// Try a change on a simulated copy of the cluster (not in this build).
    Rehearse(Ignored),
    /// Plan capacity (not in this build: use `cargo plan`).
    Plan(Ignored),
    #[command(hide = true)]
    Measure(Ignored),
}

#[derive(Debug, Args)]
#[command(disable_help_flag = true)]
pub(super) struct Ignored {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Says how to get `command`.
pub(super) fn refuse(command: &Command) -> Failure {
    let (name, has_alias) = match command {
        Command::Sim(_) => ("sim", true),
        Command::Rehearse(_) => ("rehearse", false),
        Command::Plan(_) => ("plan", true),
        Command::Measure(_) => ("measure", false),
    };
    let mut message =
        format!("'{name}' is not in this build, which has only the cluster. In the repository:\n");
    if has_alias {
        let alias = format!("cargo {name} ARGUMENTS");
        message +=
            &format!("  {alias:35}builds and runs only this tool, which then reads only files\n");
    }
    message += "  cargo build --profile quick-tools  builds everything, into target/quick-tools\n";
    message += "  cargo build --release              also optimises it, into target/release";
    Failure::usage(message)
}
