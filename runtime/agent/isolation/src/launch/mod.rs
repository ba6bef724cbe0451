//! Starts containers.
//!
//! The agent has threads, and a process with threads cannot prepare a container safely. So the
//! agent starts its own binary again, which becomes up to three processes with a single thread:
//!
//! 1. The **supervisor** is the agent's child. It enters the control groups, writes the pid file,
//!    and later stores the exit status. It stays on the host's side.
//! 2. The **init** makes the namespaces and mounts. It is process 1 of the container, stays as long
//!    as the program runs, passes signals on to it, and reaps orphans. A container without
//!    namespaces of its own has none: its supervisor does this work.
//! 3. The **starter** takes on the program's user and restrictions, and then becomes the program.
//!
//! The supervisor has a socket as its standard input. Over the socket it receives the record and
//! the program's real input. Nothing of a container is in arguments or environment variables of
//! these processes, where other users could read it, or where it could change them. The others are
//! forks: to load the binary three times would take longer than all the rest.

mod attend;
mod builder;
mod init;
mod join;
mod mounts;
mod namespaces;
mod privileges;
mod program;
mod record;
mod report;
mod stage;
mod starter;
mod supervisor;
mod support;
mod terminal;
mod user;

pub use builder::{Helper, Launch, Waiting};
pub use join::first_process;
pub use mounts::uncover;
pub use record::stat_line;
pub use report::{Report, Started};
pub use support::{ImagePlaces, Part, Support, host_support, nearest_folder};
pub use terminal::{resize, terminal_of};

use stage::Stage;
use std::fmt::Display;
use std::process::ExitCode;

/// The argument of a helper process. The binary's `main` then calls [`helper`].
pub const HELPER: &str = "container-helper";

/// The exit code of a container whose program was not started. Its [`Report`] has the reason.
const NOT_STARTED: u8 = 125;

/// Serves [`HELPER`]. Call it before anything else: the process must have a single thread.
pub fn helper() -> ExitCode {
    stage::close_others();
    // Leave the agent's terminal before the wait for the record. This fails only for the leader of
    // a process group, and no agent starts one.
    let _ = rustix::process::setsid();
    match Stage::receive() {
        Ok(Some(mut stage)) => ExitCode::from(stage.play(&supervisor::ROLE)),
        Ok(None) => ExitCode::from(NOT_STARTED),
        Err(error) => {
            eprintln!("this command is started by an agent, not by hand: {error}");
            ExitCode::from(NOT_STARTED)
        }
    }
}

/// Adds to an error what failed.
trait Explain<T> {
    /// `what` completes "cannot ..".
    fn cannot(self, what: impl Display) -> Result<T, String>;
}

impl<T, E: Display> Explain<T> for Result<T, E> {
    fn cannot(self, what: impl Display) -> Result<T, String> {
        self.map_err(|error| format!("cannot {what}: {error}"))
    }
}
