//! Runs programs in a running container, for example to check its health.

use crate::engine::Engine;
use crate::error::Error;
use crate::process::Process;
use crate::running::Running;
use bollard::errors::Error as ClientError;
use bollard::exec::{StartExecOptions, StartExecResults};
use bollard::models::{ExecConfig, ExecInspectResponse};
use futures_util::StreamExt;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const ACTION: &str = "run a program in a container";

/// The maximum number of bytes that are collected from the output of a program run in a container.
const OUTPUT_BYTES_MAX: usize = 64 << 10;

/// How many times, and at what interval, to poll the status of a program whose output has closed.
const INSPECTIONS_MAX: usize = 50;
const PAUSE: Duration = Duration::from_millis(20);

/// A program to run in a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Program {
    /// The program's path or name, followed by its arguments.
    pub command: Vec<String>,
    /// `NAME=VALUE`, in addition to the container's environment.
    pub variables: Vec<String>,
    /// The user to run the program as. `None` for the container's user.
    pub user: Option<String>,
}

/// A program that has exited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Executed {
    /// The exit code, or 128 + signal.
    pub status: i32,
    /// The first 64 KiB of the program's combined stdout and stderr.
    pub output: Vec<u8>,
}

impl Running {
    /// Runs a program in the container, with the container's environment and user, and waits for it
    /// to exit. To run a shell script, pass `/bin/sh`, `-c` and the script as `command`.
    ///
    /// # Errors
    /// If the program cannot be started, or is still running after `limit`. In the second case it
    /// is killed, with its process group.
    pub async fn exec(&self, command: &[String], limit: Duration) -> Result<Executed, Error> {
        let program = Program {
            command: command.to_vec(),
            ..Program::default()
        };
        self.exec_as(program, limit).await
    }

    /// Like [`Running::exec`], with more variables or another user.
    ///
    /// # Errors
    /// As for [`Running::exec`].
    pub async fn exec_as(&self, program: Program, limit: Duration) -> Result<Executed, Error> {
        let id = self.create_program(program, ExecConfig::default()).await?;
        match timeout(limit, finish(&self.engine, &id)).await {
            Ok(executed) => executed,
            Err(_) => {
                self.kill_program(&id).await;
                Err(Error::Timeout {
                    action: ACTION,
                    limit,
                })
            }
        }
    }

    /// Creates an exec instance for the program in the engine, with its output attached, but does
    /// not start it. Returns the instance's id.
    pub(crate) async fn create_program(
        &self,
        program: Program,
        more: ExecConfig,
    ) -> Result<String, Error> {
        let config = ExecConfig {
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            cmd: Some(program.command),
            env: Some(program.variables),
            user: program.user,
            ..more
        };
        let created = self.engine.call(ACTION, async |client| {
            client.create_exec(&self.state.name, config).await
        });
        Ok(created.await?.id)
    }

    /// Kills a program directly, because the engine cannot kill individual programs in a container.
    async fn kill_program(&self, id: &str) {
        for _ in 0..INSPECTIONS_MAX {
            let Ok(state) = inspect(&self.engine, id).await else {
                return;
            };
            if let Some(pid) = state.pid.filter(|pid| *pid > 0) {
                if let Some(process) = Process::of_container(pid, &self.state.id) {
                    process.kill_group();
                }
                return;
            }
            if state.exit_code.is_some() {
                return;
            }
            // Wait before the next attempt, because the engine may still be starting the program.
            sleep(PAUSE).await;
        }
    }
}

/// Starts the exec instance `id`, which was already created in Docker Engine, and collects its
/// output until its program exits.
async fn finish(engine: &Engine, id: &str) -> Result<Executed, Error> {
    let started = engine.call(ACTION, async |client| {
        // Without options, the library would first ask whether the program has a terminal.
        client
            .start_exec(id, Some(StartExecOptions::default()))
            .await
    });
    let mut output = Vec::new();
    if let StartExecResults::Attached {
        output: mut pieces, ..
    } = started.await?
    {
        while let Some(piece) = pieces.next().await {
            let piece = piece.map_err(|error: ClientError| Error::new(ACTION, &error))?;
            let room = OUTPUT_BYTES_MAX.saturating_sub(output.len());
            let bytes = piece.as_ref();
            output.extend_from_slice(&bytes[..bytes.len().min(room)]);
        }
    }
    for _ in 0..INSPECTIONS_MAX {
        let state = inspect(engine, id).await?;
        if let (Some(false), Some(status)) = (state.running, state.exit_code) {
            let status = i32::try_from(status).unwrap_or(i32::MAX);
            return Ok(Executed { status, output });
        }
        sleep(PAUSE).await;
    }
    Err(Error::unavailable(
        ACTION,
        "Docker Engine does not report its exit status",
    ))
}

pub(crate) async fn inspect(engine: &Engine, id: &str) -> Result<ExecInspectResponse, Error> {
    engine
        .call(ACTION, async |client| client.inspect_exec(id).await)
        .await
}
