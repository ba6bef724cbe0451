//! What all subcommands share. Flags have Mesos' names, with underscores. Each can also be set by
//! an environment variable `TEPUI_<FLAG>` or `MESOS_<FLAG>`.

pub mod exposure;
pub mod flags;
pub mod limits;
mod log_lines;
pub mod logging;
pub mod mesos_files;
pub mod notify;
pub mod process;
pub mod security;

use std::fmt::Display;
use std::io::Write;

/// Why a command failed, and its exit code.
#[derive(Debug)]
pub struct Failure {
    /// What went wrong, where, and what to do about it.
    pub message: String,
    /// The process' exit code, never 0.
    pub code: u8,
}

impl Failure {
    /// An invalid flag or variable. The exit code is the one that clap uses for its own errors.
    #[must_use]
    pub fn usage(message: impl Display) -> Failure {
        Failure {
            message: message.to_string(),
            code: 2,
        }
    }

    /// An error while the command runs.
    #[must_use]
    pub fn run(message: impl Display) -> Failure {
        Failure {
            message: message.to_string(),
            code: 1,
        }
    }
}

/// Prints a message to standard error. `eprintln!` would panic if standard error was closed, for
/// example with the terminal, and this process must still finish its work or clean up.
pub fn report(message: impl Display) {
    let _ = writeln!(std::io::stderr(), "tepui: {message}");
}
