//! Command failures and their exit codes.

use crate::world::Unreachable;
use std::fmt::Display;
use std::io::{self, ErrorKind};
use tepui_api::error::ErrorCode;

/// The exit codes of all commands, unless a command documents its own.
pub mod code {
    pub const DONE: u8 = 0;
    /// The exit code if the command failed, or if the condition that it waits for can no longer be
    /// met.
    pub const FAILED: u8 = 1;
    /// Invalid flags, or an invalid filter.
    pub const USAGE: u8 = 2;
    /// The exit code for a name on the command line that matches no object, or is ambiguous.
    pub const MISSING: u8 = 3;
    /// No master is reachable, or there is no leader.
    pub const NO_MASTER: u8 = 4;
    /// The exit code if the action is not permitted, or the user did not confirm it.
    pub const REFUSED: u8 = 5;
    /// A deployment failed and was rolled back to the last working version.
    pub const REVERTED: u8 = 6;
    /// A dry run or a rehearsal lacks the information for a verdict.
    pub const CANNOT_TELL: u8 = 7;
    /// A dry run has found too little capacity for the change.
    pub const DOES_NOT_FIT: u8 = 8;
    /// A one-off command has succeeded, but some of its output is missing. The code is far from the
    /// low ones, which the command itself may return.
    pub const OUTPUT_INCOMPLETE: u8 = 123;
    /// `--timeout` has passed.
    pub const TIMEOUT: u8 = 124;
    /// Interrupted by Ctrl-C. As in shells, the code is 128 plus the number of SIGINT.
    pub const INTERRUPTED: u8 = 130;
    /// The output pipe was closed by its reader. As in shells, the code is 128 plus the number of
    /// SIGPIPE.
    pub const UNREAD: u8 = 141;
}

/// The exit codes, for the help and the manual page of the whole program.
pub const EXIT_CODES: &str = "\
Exit codes:
  0    success
  1    failure, or the awaited condition can no longer be met
  2    invalid usage
  3    the name matches nothing, or is ambiguous
  4    no master is reachable, or there is no leader
  5    permission denied, or the change was not confirmed
  6    a deployment failed and was rolled back
  7    --must-fit cannot tell whether the change fits
  8    --must-fit has found that the change does not fit
  123  a one-off command succeeded, but its output is incomplete
  124  --timeout expired
  130  interrupted by Ctrl-C
  141  the output pipe was closed
Exceptions: `execute`, `exec`, and `run` with a job or command return that
command's exit code. `check` uses the Nagios codes. `sim run`, the other `sim`
commands, `plan` and `rehearse` define their own codes.";

/// The exit code and error message of a failed command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// What failed, where, and what to do about it. If empty, nothing is printed.
    pub message: String,
    pub code: u8,
    /// The code of the server's error response, if that caused the failure.
    pub cause: Option<ErrorCode>,
}

impl Failure {
    pub fn new(code: u8, message: impl Into<String>) -> Failure {
        Failure {
            message: message.into(),
            code,
            cause: None,
        }
    }

    pub fn usage(message: impl Display) -> Failure {
        Failure::new(code::USAGE, message.to_string())
    }

    pub fn missing(message: impl Into<String>) -> Failure {
        Failure::new(code::MISSING, message)
    }
}

impl From<io::Error> for Failure {
    /// Converts an error from writing the output.
    fn from(error: io::Error) -> Failure {
        match error.kind() {
            ErrorKind::BrokenPipe => Failure::new(code::UNREAD, ""),
            _ => Failure::new(code::FAILED, format!("cannot write the output: {error}")),
        }
    }
}

impl From<Unreachable> for Failure {
    fn from(Unreachable(text): Unreachable) -> Failure {
        Failure::new(code::NO_MASTER, crate::this_host::explained(text))
    }
}

impl From<Failure> for tepui_process::cli::Failure {
    fn from(Failure { message, code, .. }: Failure) -> Self {
        tepui_process::cli::Failure { message, code }
    }
}
