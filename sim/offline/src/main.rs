//! `tepui sim` and `tepui plan` without the cluster, which takes most of the time to build. The
//! aliases `cargo sim` and `cargo plan` run this program.

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;
use std::ffi::OsString;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// The exit code for a wrong command line, as in `tepui`.
const EXIT_USAGE: u8 = 2;

/// The exit code after a second Ctrl-C, as in `tepui`.
const EXIT_INTERRUPTED: i32 = 130;

const HOW_TO_GET_ALL: &str = "`cargo sim` and `cargo plan` do not build the cluster's code. \
    Run `cargo build --release`, and use target/release/tepui";

fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    let first = arguments.next().unwrap_or_default();
    match first.to_str() {
        Some("sim") => sim(arguments.collect()),
        Some("plan") => tepui_plan_cli::cli::run(arguments, &|_, _| {
            Err(format!("cannot read a running cluster: {HOW_TO_GET_ALL}"))
        }),
        _ => {
            eprintln!("Usage: tepui-offline sim|plan [ARGUMENTS]");
            ExitCode::from(EXIT_USAGE)
        }
    }
}

fn sim(arguments: Vec<OsString>) -> ExitCode {
    let command = arguments.first().and_then(|word| word.to_str());
    let is_real = arguments.iter().any(|word| word == "--real");
    match command {
        Some("queue") => tepui_job_logs::run(arguments),
        Some(name @ ("gather" | "replay" | "serve")) => not_built(name),
        Some("run") if is_real => not_built("run --real"),
        _ => {
            let schedulers = tepui_definitions::schedulers().run_by("cargo sim run");
            tepui_sim::cli::run_described(arguments, &schedulers, &watch_interrupts, |command| {
                command.subcommand(tepui_job_logs::command().display_order(100))
            })
        }
    }
}

fn not_built(command: &str) -> ExitCode {
    eprintln!("tepui: 'sim {command}' is not in this build: {HOW_TO_GET_ALL}");
    ExitCode::from(EXIT_USAGE)
}

/// Makes the first signal set `interrupted`, and the second exit at once.
#[expect(clippy::needless_pass_by_value, reason = "the simulator's signature")]
fn watch_interrupts(interrupted: Arc<AtomicBool>) {
    for signal in [SIGINT, SIGTERM] {
        // Handlers run in the order of their registration, so the first signal finds the flag
        // unset.
        let registered =
            flag::register_conditional_shutdown(signal, EXIT_INTERRUPTED, Arc::clone(&interrupted))
                .and_then(|_| flag::register(signal, Arc::clone(&interrupted)));
        if let Err(error) = registered {
            eprintln!("tepui: Ctrl-C will not print the results so far: {error}");
        }
    }
}
