//! The scheduler's real process, if the command line names one.

use rustix::process::{Pid, Signal, kill_process_group};
use std::io;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus, Stdio};

/// A shell script that kills the process group `$0` when its standard input closes. This cleans up
/// even if the simulator is killed.
const GUARD: &str = r#"read -r _; kill -s KILL -- "-$0""#;

/// A process and its descendants. Dropping this value kills them.
#[derive(Debug)]
pub(crate) struct Program {
    child: Child,
    /// The helper process that runs the shell script [`GUARD`]. `None` on a host without a shell.
    guard: Option<Child>,
    is_paused: bool,
}

impl Program {
    /// Starts the process. `command` must not be empty.
    pub(crate) fn start(command: &[String], master: SocketAddr) -> io::Result<Program> {
        let master = master.to_string();
        let arguments = command[1..].iter();
        let child = Command::new(&command[0])
            .args(arguments.map(|word| word.replace("{master}", &master)))
            .env("TEPUI_MASTER", &master)
            .stdin(Stdio::null())
            // Redirect the program's output to standard error, because standard output is reserved
            // for the result, which may be JSON.
            .stdout(io::stderr())
            .process_group(0)
            .spawn()?;
        let guard = Command::new("/bin/sh")
            .args(["-c", GUARD, &child.id().to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // Give the guard its own process group, so that signals to the simulator's group or to
            // the scheduler's group do not reach it.
            .process_group(0)
            .spawn();
        Ok(Program {
            child,
            guard: guard.ok(),
            is_paused: false,
        })
    }

    pub(crate) fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    pub(crate) fn set_paused(&mut self, is_paused: bool) {
        if std::mem::replace(&mut self.is_paused, is_paused) != is_paused {
            self.signal(if is_paused {
                Signal::STOP
            } else {
                Signal::CONT
            });
        }
    }

    fn signal(&self, signal: Signal) {
        // An error means that all processes of the group have already exited.
        let _ = kill_process_group(Pid::from_child(&self.child), signal);
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        if let Some(guard) = &mut self.guard {
            let _ = guard.kill();
            let _ = guard.wait();
        }
        let _ = self.child.wait();
    }
}
