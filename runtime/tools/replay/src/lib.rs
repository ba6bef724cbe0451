//! `tepui sim gather` collects the flight recordings of a real cluster in one file, and `tepui sim
//! replay` re-executes their decisions.

mod copy;
mod decide;
mod gather;
mod incident;
mod nodes;
mod observe;
mod overview;
mod page;
mod replay;
mod schedulers;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use std::ffi::OsString;
use std::process::ExitCode;
use tepui_process::cli::report;

#[derive(Debug, Parser)]
#[command(name = "tepui sim", max_term_width = 100)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Collect the flight recordings of a real cluster in one file.
    Gather(gather::Flags),
    /// Replay the decisions of a flight recording, and show what happened.
    Replay(replay::Flags),
}

/// Adds the subcommands `gather` and `replay` to the help of `tepui sim`.
#[must_use]
pub fn describe(sim: clap::Command) -> clap::Command {
    let own = Arguments::command();
    // List these subcommands after the subcommands for scenarios in the help.
    sim.subcommands(
        own.get_subcommands()
            .map(|one| one.clone().display_order(100)),
    )
}

/// Runs `tepui sim ARGUMENTS`, where the first argument is `gather` or `replay`.
pub fn run(arguments: Vec<OsString>) -> ExitCode {
    let name = std::iter::once(OsString::from("tepui sim"));
    let command = tepui_render::with_both_spellings(Arguments::command());
    let matches = command.get_matches_from(name.chain(arguments));
    let arguments = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let result = match arguments.command {
        Command::Gather(flags) => gather::run(&flags),
        Command::Replay(flags) => replay::run(&flags),
    };
    result.unwrap_or_else(|failure| {
        report(tepui_commands::plain(&failure.message));
        ExitCode::from(failure.code)
    })
}

/// Prints one line, without control characters: the names in it come from frameworks, and must not
/// be able to control the terminal.
fn say(line: &str) {
    tepui_render::say!("{}", tepui_commands::plain(line));
}

/// Milliseconds since 1970 as a time in UTC.
fn utc(at: i64) -> String {
    format!(
        "{:.3}",
        jiff::Timestamp::from_millisecond(at).unwrap_or_default()
    )
}
