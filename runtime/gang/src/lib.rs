//! The program in each task of a gang, which is a job on several hosts.
//!
//! The queue builds the tasks (`tepui_queue::member`), and the agent makes this program available
//! in their containers. Members communicate only with each other, so they need no master.
//!
//! - `member` listens for the other members, and `session` runs their commands.
//! - `first` waits for all members, and then runs the script with the variables of `mpi`.
//! - `shell` is the remote shell that `mpirun` starts. It connects to its own member, which
//!   forwards the connection. So only members have the gang's key.
//! - `tls` protects the connections between members, and `frame` encodes their messages.
//! - `settings` reads the task's variables, and `directory` creates its files.

mod directory;
mod first;
mod frame;
mod member;
mod mpi;
mod session;
mod settings;
mod shell;
mod tls;

use std::ffi::OsString;
use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

/// The first argument of `tepui` that runs [`member()`].
pub const MEMBER: &str = tepui_core::agent::gang::ARGUMENT;

/// The first argument of `tepui` that runs [`shell()`].
pub const SHELL: &str = "gang-shell";

/// The exit code for a failure of this program itself, as in `ssh`.
const FAILED: u8 = 255;

/// Runs one member. `script` is the program that the first member starts, with its arguments.
pub fn member(script: &[OsString]) -> ExitCode {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    finish(builder.enable_all().build().and_then(|runtime| {
        let result = runtime.block_on(member::run(script));
        // Do not wait for a name lookup that is still in progress.
        runtime.shutdown_background();
        result
    }))
}

/// Runs a command on a member. The arguments are the name of the local member's socket, the host,
/// and the words of the command.
pub fn shell(arguments: &[OsString]) -> ExitCode {
    finish(shell::run(arguments))
}

fn finish(result: io::Result<u8>) -> ExitCode {
    match result {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            note(error);
            ExitCode::from(FAILED)
        }
    }
}

/// Writes a line to the task's standard error.
fn note(message: impl Display) {
    // Ignore errors: a full disk must not stop the job.
    let _ = writeln!(io::stderr(), "tepui: {message}");
}

/// Returns a function that puts `what` before the message of an error.
fn cannot(what: impl Display) -> impl FnOnce(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("cannot {what}: {error}"))
}
