//! `tepui plan`: the command line of the planner.

mod agent_order;
mod args;
mod compact;
mod fit;
mod fix;
mod fragmentation;
mod generate;
mod grow;
mod outputs;
mod own_apps;
mod rearrange;
mod replay;
mod session;
mod sharing;
mod source;
mod steps;
mod verdict;
mod what_if;

use args::{Arguments, Command};
use clap::{CommandFactory, FromArgMatches};
use std::ffi::OsString;
use std::process::ExitCode;
use tepui_plan::input::Ask;

/// The exit status for invalid flags or input.
const EXIT_BAD: u8 = 1;

/// The parser of `tepui plan`.
#[must_use]
pub fn command() -> clap::Command {
    Arguments::command()
}

/// Runs `tepui plan ARGS`. `ask` fetches an HTTP endpoint, such as `/state`, from a live master.
pub fn run(arguments: impl IntoIterator<Item = OsString>, ask: Ask<'_>) -> ExitCode {
    let name = std::iter::once(OsString::from("tepui plan"));
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    let typed = outputs::command(&arguments);
    let command = tepui_render::with_both_spellings(Arguments::command());
    let matches = command.try_get_matches_from(name.chain(arguments));
    let arguments = match matches.and_then(|matches| Arguments::from_arg_matches(&matches)) {
        Ok(arguments) => arguments,
        Err(error) => {
            let _ = error.print();
            // Help goes to standard output, and is not a failure.
            let code = if error.use_stderr() { EXIT_BAD } else { 0 };
            return ExitCode::from(code);
        }
    };
    let start = |outputs: &outputs::Outputs| {
        let mut outputs = outputs.clone();
        outputs.command = typed;
        session::Session::start(ask, outputs)
    };
    // Each session is dropped at the end of its match arm, so that no progress is shown after an
    // error.
    let result = match &arguments.command {
        Command::Replay(flags) => replay::run(flags, &start(&flags.outputs)),
        Command::Fit(flags) => fit::run(flags, &start(&flags.outputs)),
        Command::Fragmentation(flags) => fragmentation::run(flags, &start(&flags.outputs)),
        Command::Compact(flags) => compact::run(flags, &start(&flags.outputs)),
        Command::Generate(flags) => generate::run(flags),
        Command::Grow(flags) => grow::run(flags, &start(&flags.outputs)),
        Command::WhatIf(flags) => what_if::run(flags, &start(&flags.outputs)),
        Command::Sharing(flags) => sharing::run(flags, &start(&flags.outputs)),
        Command::AgentOrder(flags) => agent_order::run(flags, &start(&flags.outputs)),
    };
    match result {
        Ok(code) => code,
        Err(error) => {
            // Indented lines continue an error message. Any other line break comes from a name in
            // the input.
            let text = error.to_string().replace("\n\n  ", "\n  ");
            let lines: Vec<_> = text.split("\n  ").map(tepui_render::plain).collect();
            eprintln!("tepui plan: {}", lines.join("\n  "));
            ExitCode::from(EXIT_BAD)
        }
    }
}
