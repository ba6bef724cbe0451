//! Why a command ends without success, and the exit code that says so to scripts.

use crate::world::Unreachable;
use std::io::{self, ErrorKind};

/// The exit codes of all commands, except those that say otherwise.
pub mod code {
    pub const DONE: u8 = 0;
    /// The command failed, or what it waits for cannot come any more.
    pub const FAILED: u8 = 1;
    /// Wrong flags, or a filter that is not understood.
    pub const USAGE: u8 = 2;
    /// There is no such thing, or there are several.
    pub const MISSING: u8 = 3;
    /// No master answers, or none leads.
    pub const NO_MASTER: u8 = 4;
    /// Not allowed, or not confirmed.
    pub const REFUSED: u8 = 5;
    /// A deployment failed, and the last version that served is back.
    pub const REVERTED: u8 = 6;
    /// `--timeout` has passed.
    pub const TIMEOUT: u8 = 124;
    /// Ctrl-C: 128 and the number of SIGINT, as in shells.
    pub const INTERRUPTED: u8 = 130;
    /// The reader of the output closed it: 128 and the number of SIGPIPE, as in shells.
    pub const UNREAD: u8 = 141;
}

/// The exit codes, for the help and the manual page of the whole program.
pub const EXIT_CODES: &str = "\
Exit codes:
  0    done
  1    failed, or what the command waits for cannot come any more
  2    wrong usage
  3    there is no such thing, or there are several
  4    no master answers, or none leads
  5    not allowed, or not confirmed
  6    a deployment failed, and the last version that served is back
  124  the time of --timeout is over
  130  ended by ctrl-C
  141  the reader of the output closed it
Other codes: `execute`, `exec` and `run` end with their command's code,
`check` with those of Nagios.";

/// Why a command ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// What failed, where, and what to do about it. Empty if there is nothing to say.
    pub message: String,
    pub code: u8,
}

impl Failure {
    pub fn new(code: u8, message: impl Into<String>) -> Failure {
        Failure {
            message: message.into(),
            code,
        }
    }

    pub fn usage(message: impl Into<String>) -> Failure {
        Failure::new(code::USAGE, message)
    }

    pub fn missing(message: impl Into<String>) -> Failure {
        Failure::new(code::MISSING, message)
    }
}

impl From<io::Error> for Failure {
    /// An error of writing the output.
    fn from(error: io::Error) -> Failure {
        match error.kind() {
            ErrorKind::BrokenPipe => Failure::new(code::UNREAD, ""),
            _ => Failure::new(code::FAILED, format!("cannot write the output: {error}")),
        }
    }
}

impl From<Unreachable> for Failure {
    fn from(Unreachable(mut text): Unreachable) -> Failure {
        if text.starts_with(&format!("cannot ask {}:", crate::contexts::HERE)) {
            text += ". For another cluster, use --master, or first 'tepui login MASTERS'. \
                     Without a token, add --security_dir on a master's host";
        }
        Failure::new(code::NO_MASTER, text)
    }
}

impl From<Failure> for tepui_node::cli::Failure {
    fn from(Failure { message, code }: Failure) -> Self {
        tepui_node::cli::Failure { message, code }
    }
}
