//! `tepui sim`: the command line of the simulator.

mod args;
pub(crate) mod causes;
mod cpu;
mod digest;
mod files;
mod json;
mod junit;
mod one;
pub(crate) mod print;
mod reporter;
pub(crate) mod seeds;
mod shards;
mod shrink;
mod summary;

pub use args::{Show, exit_code};
pub use one::{RunError, run_one};

pub use print::word;

use crate::framework::Schedulers;
use args::{Arguments, Command, RunArguments};
use clap::{CommandFactory, FromArgMatches};
use std::ffi::OsString;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A function that installs a handler for Ctrl-C. The first Ctrl-C then sets this flag instead of
/// terminating the process.
pub type WatchInterrupts<'a> = &'a dyn Fn(Arc<AtomicBool>);

/// The argument parser of `tepui sim`, for generating the command reference.
#[must_use]
pub fn command() -> clap::Command {
    Arguments::command()
}

/// Runs `tepui sim ARGS`. Ctrl-C terminates the process immediately.
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    run_watched(arguments, &Schedulers::new(), &|_| {})
}

/// As [`run`], but scenarios can also use the schedulers of another crate. The `main` function of
/// that crate needs no other call.
pub fn run_with(
    schedulers: &Schedulers,
    arguments: impl IntoIterator<Item = OsString>,
) -> ExitCode {
    run_watched(arguments, schedulers, &|_| {})
}

/// Runs `tepui sim ARGS`. If Ctrl-C interrupts a run over many seeds, the results so far are
/// printed.
pub fn run_watched(
    arguments: impl IntoIterator<Item = OsString>,
    schedulers: &Schedulers,
    watch_interrupts: WatchInterrupts<'_>,
) -> ExitCode {
    run_described(arguments, schedulers, watch_interrupts, |command| command)
}

/// As [`run_watched`], for a caller that handles further subcommands and flags itself. `describe`
/// adds them to the help.
pub fn run_described(
    arguments: impl IntoIterator<Item = OsString>,
    schedulers: &Schedulers,
    watch_interrupts: WatchInterrupts<'_>,
    describe: fn(clap::Command) -> clap::Command,
) -> ExitCode {
    let name = std::iter::once(OsString::from("tepui sim"));
    let command = tepui_render::with_both_spellings(describe(Arguments::command()));
    let matches = command.try_get_matches_from(name.chain(arguments));
    match matches.and_then(|matches| Arguments::from_arg_matches(&matches)) {
        Ok(Arguments { command }) => match command {
            Command::Run(arguments) => run_scenarios(&arguments, schedulers, watch_interrupts),
            Command::Shrink(arguments) => shrink::shrink(&arguments, schedulers, watch_interrupts)
                .map_or_else(refuse, Into::into),
            Command::Merge(arguments) => shards::merge(&arguments).map_or_else(refuse, Into::into),
            Command::Schema => {
                tepui_render::say!("{}", crate::scenario::SCHEMA.trim_end());
                ExitCode::SUCCESS
            }
        },
        Err(error) => {
            // Help goes to standard output, and its exit status is 0.
            let code = u8::try_from(error.exit_code()).unwrap_or(args::EXIT_BAD);
            let _ = error.print();
            ExitCode::from(code)
        }
    }
}

fn run_scenarios(
    arguments: &RunArguments,
    schedulers: &Schedulers,
    watch_interrupts: WatchInterrupts<'_>,
) -> ExitCode {
    let interrupted = Arc::new(AtomicBool::new(false));
    if arguments.seeds.is_some() {
        watch_interrupts(Arc::clone(&interrupted));
    }
    match seeds::run_all(arguments, schedulers, &interrupted) {
        Ok(_) if interrupted.load(Ordering::Relaxed) => ExitCode::from(args::EXIT_INTERRUPTED),
        Ok(worst) => ExitCode::from(exit_code(worst)),
        Err(message) => refuse(message),
    }
}

fn refuse(message: impl std::fmt::Display) -> ExitCode {
    eprintln!("tepui sim: {message}");
    ExitCode::from(args::EXIT_BAD)
}
