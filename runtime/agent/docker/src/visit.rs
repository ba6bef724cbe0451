//! Runs interactive programs, such as a shell, in a running container on behalf of a client. Such a
//! program is called a visit.

use crate::engine::Engine;
use crate::error::Error;
use crate::exec::{Program, inspect};
use crate::process::Process;
use crate::running::Running;
use crate::streams::{Streams, start};
use bollard::models::ExecConfig;
use bollard::query_parameters::ResizeExecOptions;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const ACTION: &str = "run a program in a container";

/// How many times, and at what interval, to poll the state of a program that is starting or
/// exiting.
const INSPECTIONS_MAX: usize = 500;
const PAUSE: Duration = Duration::from_millis(20);

/// The polling interval for a program whose process this agent cannot see.
const LONG_PAUSE: Duration = Duration::from_secs(1);

/// By default the engine detaches on ctrl-P ctrl-Q. The sequence cannot be disabled, so use one
/// that is too long to be typed by accident.
const DETACH_KEYS: &str = "ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^,ctrl-^";

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TerminalSize {
    /// Characters in a line.
    pub columns: u16,
    /// The height of the terminal, in lines.
    pub rows: u16,
}

/// A program that was started in a running container. Clones stand for the same program.
#[derive(Clone)]
pub struct Visit {
    engine: Engine,
    id: String,
    pid: Option<u32>,
    process: Option<Arc<Process>>,
}

impl Running {
    /// Starts a program in the container, with the container's environment and user. If `terminal`
    /// is set, the program gets a terminal of that size. If the program fails to start, the error
    /// message may arrive as its output instead of being returned.
    ///
    /// # Errors
    /// If the container has exited, or the engine refuses.
    pub async fn visit(
        &self,
        program: Program,
        terminal: Option<TerminalSize>,
    ) -> Result<(Visit, Streams), Error> {
        let config = ExecConfig {
            attach_stdin: Some(true),
            tty: Some(terminal.is_some()),
            detach_keys: Some(String::from(DETACH_KEYS)),
            ..ExecConfig::default()
        };
        let id = self.create_program(program, config).await?;
        let streams = start(&self.engine, ACTION, &id, terminal.is_some()).await?;
        let pid = started(&self.engine, &id).await?;
        let process = pid.and_then(|pid| Process::of_container(pid, &self.state.id));
        let visit = Visit {
            engine: self.engine.clone(),
            id,
            // Store the PID only if its process was found in the container. Otherwise the PID may
            // refer to an unrelated process.
            pid: match pid {
                Some(pid) if process.is_some() => pid.try_into().ok(),
                _ => None,
            },
            process: process.map(Arc::new),
        };
        if let Some(size) = terminal {
            // Ignore errors: the program may already have exited.
            let _ = visit.resize(size).await;
        }
        Ok((visit, streams))
    }
}

/// Polls Docker Engine until the program `id` has started, and returns its pid. Returns `None` if
/// the program has already exited.
async fn started(engine: &Engine, id: &str) -> Result<Option<i64>, Error> {
    for _ in 0..INSPECTIONS_MAX {
        let state = inspect(engine, id).await?;
        if state.exit_code.is_some() && state.running != Some(true) {
            return Ok(None);
        }
        if let Some(pid) = state.pid.filter(|pid| *pid > 0) {
            return Ok(Some(pid));
        }
        sleep(PAUSE).await;
    }
    Err(Error::unavailable(
        ACTION,
        "Docker Engine does not start it",
    ))
}

impl Visit {
    /// The program's PID on the host. `None` if it has exited, or this agent cannot see it.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.pid
    }

    /// Resizes the program's terminal.
    ///
    /// # Errors
    /// If the program has no terminal, or has exited.
    pub async fn resize(&self, size: TerminalSize) -> Result<(), Error> {
        let options = ResizeExecOptions {
            h: size.rows.into(),
            w: size.columns.into(),
        };
        let resized = self.engine.call("resize a terminal", async |client| {
            client.resize_exec(&self.id, options).await
        });
        resized.await
    }

    /// Waits for the program to exit. Returns its exit code, or 128 + signal; `None` if unknown.
    pub async fn wait(&self) -> Option<i32> {
        if let Some(process) = &self.process {
            // If waiting for the process fails, the loop below polls the engine until the program
            // exits.
            let _ = process.ended().await;
        }
        let mut tries = 0;
        loop {
            match inspect(&self.engine, &self.id).await {
                Ok(state) if state.running != Some(true) => {
                    if let Some(status) = state.exit_code {
                        return i32::try_from(status).ok();
                    }
                }
                // Docker Engine no longer knows the program, which happens once its container has
                // exited. The exit code is then unknown.
                Err(error) if error.is_missing() => return None,
                _ => {}
            }
            tries += 1;
            if self.process.is_some() && tries > INSPECTIONS_MAX {
                return None;
            }
            sleep(if self.process.is_some() {
                PAUSE
            } else {
                LONG_PAUSE
            })
            .await;
        }
    }
}

impl fmt::Debug for Visit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Visit")
            .field("id", &self.id)
            .field("pid", &self.pid)
            .finish_non_exhaustive()
    }
}
