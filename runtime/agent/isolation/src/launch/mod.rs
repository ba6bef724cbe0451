//! Starts containers.
//!
//! The agent is multithreaded, and cannot safely prepare a container itself. So it starts its own
//! binary again as the **launcher**, which forks up to three single-threaded processes per
//! container:
//!
//! 1. The **supervisor** is the agent's child, and stays on the host's side. It enters the cgroups,
//!    writes the PID file, copies the output, and finally stores the exit status.
//! 2. The **init** creates the namespaces and mounts. As process 1 of the container, it forwards
//!    signals to the program and reaps orphans. It exits with the program or, after SIGTERM, with
//!    the last process. In a container without namespaces, the supervisor does this work.
//! 3. The **starter** switches to the program's user and restrictions, and then executes the
//!    program.
//!
//! The supervisor's stdin is a socket, over which it receives the spec and the program's real
//! stdin, and sends its [`Report`]. No container data is passed in arguments or environment
//! variables, where other users could read it or it could affect these processes.
//!
//! [`Helper::launch`] instead executes the binary for a single supervisor, without a launcher.

mod attend;
mod builder;
mod error;
mod init;
mod join;
mod launcher;
mod mounts;
mod namespaces;
mod privileges;
mod program;
mod record;
mod relay;
mod report;
mod stage;
mod starter;
mod supervisor;
mod support;
mod terminal;
mod user;

pub use builder::{Helper, Launch, Waiting};
pub use error::Error;
pub use join::{first_pid, first_process};
pub use launcher::Inherited;
pub use mounts::{Numbering, Seed, uncover, unshift};
pub use record::stat_line;
pub use report::{Report, Started};
pub use support::{
    ImagePlaces, Part, Support, host_support, nearest_directory, unshifting_namespace,
};
pub use terminal::{resize, terminal_of};

use crate::spec::Process;
use stage::Stage;
use std::fmt::Display;
use std::process::ExitCode;

/// The command-line argument that starts the binary as a container's helper process. When `main`
/// sees it, `main` calls [`helper`].
pub const HELPER: &str = "container-helper";

/// The exit code of a container whose program was not started. Its [`Report`] has the reason.
const NOT_STARTED: u8 = 125;

/// The entry point for [`HELPER`]. Call it before anything else: the process must be
/// single-threaded.
pub fn helper() -> ExitCode {
    stage::close_others();
    let served = stage::reset_signals().and_then(|()| match launcher::environment() {
        None => Ok(supervise(None)),
        Some(environment) => {
            leave_terminal();
            launcher::serve(environment).map(|()| 0)
        }
    });
    ExitCode::from(served.unwrap_or_else(|error| {
        eprintln!("{error}");
        NOT_STARTED
    }))
}

/// Receives a spec, and runs its container. Returns the exit status. `me` is this process's pid and
/// start time, if the caller has already read them.
fn supervise(me: Option<Process>) -> u8 {
    leave_terminal();
    match Stage::receive(me) {
        Ok(Some(mut stage)) => stage.play(&supervisor::ROLE),
        Ok(None) => NOT_STARTED,
        Err(error) => {
            eprintln!("this command is started by an agent, not by hand: {error}");
            NOT_STARTED
        }
    }
}

/// Starts a new session, so that this process is not killed when the agent's terminal closes.
fn leave_terminal() {
    // This fails only in a process group leader, and the agent never starts a helper as one.
    let _ = rustix::process::setsid();
}

/// Extends `Result` with a method that prefixes an error with the action that failed.
trait Explain<T> {
    /// Converts the error to a message that starts with "cannot {what}".
    fn cannot(self, what: impl Display) -> Result<T, String>;
}

impl<T, E: Display> Explain<T> for Result<T, E> {
    fn cannot(self, what: impl Display) -> Result<T, String> {
        self.map_err(|error| format!("cannot {what}: {error}"))
    }
}
