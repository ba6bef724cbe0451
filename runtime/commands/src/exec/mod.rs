//! `tepui exec`: runs a program in the container of a running task, and exits with its status.
//!
//! It uses the public APIs only: the leader's list of tasks, and the operator API of the task's
//! agent.

mod find;
mod input;
pub(crate) mod signals;
pub(super) mod terminal;

use super::agents::find_agent;
use super::execute::variable;
use super::output::show;
use crate::{Access, Reach, answering, this_host};
use clap::Args;
use signals::EndSignals;
use std::io::ErrorKind;
use std::process::ExitCode;
use std::time::Duration;
use tepui_core::ids::UpdateId;
use tepui_mesos::v1::agent::call::LaunchNestedContainerSession;
use tepui_mesos::v1::agent::process_io::data;
use tepui_mesos::v1::{
    CommandInfo, ContainerId, ContainerInfo, Environment, TtyInfo, container_info, environment,
};
use tepui_process::cli::{Failure, process};
use tepui_process::http::session::{Agent, Output};
use tepui_process::net::find::Masters;
use tepui_process::node::fresh_rng;
use terminal::Raw;
use tokio::time::timeout;

/// The exit code if the program did not start, or its exit status is unknown. Other container tools
/// use the same code.
const FAILED: u8 = 125;

/// The exit code that shells report for a command that wrote to a closed pipe.
const PIPE_CLOSED: u8 = 141;

/// How long to keep reading output after the input connection breaks, which normally means that the
/// program exited.
const LAST_OUTPUT: Duration = Duration::from_secs(5);

/// A shell script that changes directory and then executes its remaining arguments.
const IN_DIRECTORY: &str = "cd -- \"$0\" && exec \"$@\"";

/// Flags of `tepui exec`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    /// A task's ID or a unique part of it, or an app, a pod or a job. Of several instances, a
    /// healthy one is used.
    task: String,
    /// The program and its arguments.
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<String>,
    #[command(flatten)]
    reach: Reach,
    /// Only consider tasks of the framework with this id.
    #[arg(long, env = "TEPUI_FRAMEWORK")]
    framework: Option<String>,
    /// Accepted for compatibility, and ignored: the program always receives standard input.
    #[arg(short, long)]
    interactive: bool,
    /// Allocate a terminal. This is the default if standard input and standard output are both
    /// terminals.
    #[arg(short, long, conflicts_with = "no_tty")]
    tty: bool,
    /// Do not allocate a terminal.
    #[arg(short = 'T', long = "no-tty", alias = "no_tty")]
    no_tty: bool,
    /// The user to run the program as [default: the task's user].
    #[arg(short, long)]
    user: Option<String>,
    /// An environment variable, NAME=VALUE, in addition to the task's. May be repeated.
    #[arg(short, long, value_parser = variable)]
    env: Vec<(String, String)>,
    /// The program's working directory. Requires /bin/sh in the container.
    #[arg(short, long)]
    workdir: Option<String>,
}

/// Runs the program and waits for it to exit.
///
/// # Errors
/// If the task is not found, the program cannot be started, or its exit status is unknown.
pub fn run(flags: &Flags) -> Result<ExitCode, Failure> {
    let masters = flags.reach.masters(Access::Change)?;
    process::block_on(2, serve(flags, &masters))
}

fn failed(error: impl std::fmt::Display) -> Failure {
    Failure {
        message: error.to_string(),
        code: FAILED,
    }
}

async fn serve(flags: &Flags, masters: &Masters) -> Result<ExitCode, Failure> {
    let mut signals = EndSignals::listen()?;
    let has_terminal = flags.tty || !flags.no_tty && terminal::is_present();
    let starting = async {
        let masters = answering::ordered(masters).await;
        let target = find::find(&masters, &flags.task, flags.framework.as_deref()).await?;
        let agent = Agent {
            address: find_agent(&masters, &target.agent_id).await?,
            caller: None,
        };
        let rng = fresh_rng("exec").map_err(|error| error.to_string());
        let container_id = ContainerId {
            value: Some(UpdateId::draw(&mut rng?).to_string()),
            parent: Some(Box::new(target.container_id)),
        };
        let session = flags.session(&container_id, has_terminal);
        let output = agent.launch(session).await;
        let output = output.map_err(|error| error.to_string())?;
        Ok::<_, String>((agent, container_id, output))
    };
    let (agent, container_id, output) = tokio::select! {
        started = starting => started.map_err(|why| failed(this_host::explained(why)))?,
        // Exiting is enough to stop the program: the agent kills it when its client disconnects.
        signal = signals.next() => return Ok(exit_code(signal)),
    };
    // Ignore a failure to enter raw mode. Input is forwarded even if this process has no terminal.
    let raw = has_terminal.then(Raw::begin).and_then(Result::ok);
    let shown = follow(&agent, &container_id, output, has_terminal, signals).await;
    drop(raw);
    let status = match shown? {
        Shown::Interrupted(signal) => return Ok(exit_code(signal)),
        Shown::All => agent.wait(&container_id).await.map_err(failed)?,
    };
    // If this fails, the container is removed together with the task.
    let _ = agent.remove(&container_id).await;
    Ok(exit_code(status))
}

impl Flags {
    fn session(
        &self,
        container_id: &ContainerId,
        has_terminal: bool,
    ) -> LaunchNestedContainerSession {
        let mut arguments = self.command.clone();
        if let Some(directory) = &self.workdir {
            let start = ["/bin/sh", "-c", IN_DIRECTORY, directory].map(str::to_owned);
            arguments.splice(0..0, start);
        }
        let mut variables = self.env.clone();
        // Pass on TERM, so that the program knows the terminal's capabilities.
        if has_terminal && let Ok(kind) = std::env::var("TERM") {
            variables.insert(0, (String::from("TERM"), kind));
        }
        let variables = variables
            .into_iter()
            .map(|(name, value)| environment::Variable {
                name: Some(name),
                value: Some(value),
                ..environment::Variable::default()
            });
        let terminal = has_terminal.then(|| ContainerInfo {
            r#type: Some(container_info::Type::Mesos),
            tty_info: Some(TtyInfo {
                window_size: terminal::size(),
            }),
            ..ContainerInfo::default()
        });
        LaunchNestedContainerSession {
            container_id: Some(container_id.clone()),
            command: Some(CommandInfo {
                shell: Some(false),
                value: arguments.first().cloned(),
                arguments,
                user: self.user.clone(),
                environment: Some(Environment {
                    variables: variables.collect(),
                }),
                ..CommandInfo::default()
            }),
            container: terminal,
        }
    }
}

/// Why the command stopped copying the program's output.
enum Shown {
    /// The output was copied completely.
    All,
    /// The user interrupted the command with this signal.
    Interrupted(i32),
}

/// Forwards input and output until the program exits.
async fn follow(
    agent: &Agent,
    container_id: &ContainerId,
    output: Output,
    has_terminal: bool,
    mut signals: EndSignals,
) -> Result<Shown, Failure> {
    let mut output = std::pin::pin!(copy(output));
    let sending = input::send(agent.clone(), container_id.clone(), has_terminal);
    let mut sending = std::pin::pin!(sending);
    let mut is_sending = true;
    let mut is_signalled = false;
    loop {
        tokio::select! {
            copied = &mut output => return copied.map(|()| Shown::All),
            sent = &mut sending, if is_sending => {
                is_sending = false;
                if let Err(error) = sent {
                    let last = timeout(LAST_OUTPUT, &mut output).await;
                    let lost = || failed(format!("the program gets no more input: {error}"));
                    return last.map_err(|_| lost())?.map(|()| Shown::All);
                }
            }
            signal = signals.next() => {
                // With a terminal, keys such as Ctrl-C go directly to the program. A signal
                // therefore means that the terminal has closed, or that this process must exit.
                if has_terminal || is_signalled || signal == signals::HANGUP {
                    return Ok(Shown::Interrupted(signal));
                }
                is_signalled = true;
                if agent.signal(container_id, signal).await.is_err() {
                    return Ok(Shown::Interrupted(signal));
                }
            }
        }
    }
}

/// Copies the program's output to this process's stdout and stderr, until the stream ends.
async fn copy(mut output: Output) -> Result<(), Failure> {
    while let Some(pieces) = output.read().await.map_err(failed)? {
        for data in pieces {
            let name = match data.r#type {
                Some(data::Type::Stderr) => "stderr",
                _ => "stdout",
            };
            show(name, &data.data.unwrap_or_default()).map_err(|error| Failure {
                message: format!("cannot write the output: {error}"),
                code: match error.kind() {
                    ErrorKind::BrokenPipe => PIPE_CLOSED,
                    _ => FAILED,
                },
            })?;
        }
    }
    Ok(())
}

/// Converts a `waitpid` status, or a bare signal number, to the exit code that a shell would
/// report.
fn exit_code(status: i32) -> ExitCode {
    let code = status >> 8 & 0xff;
    let signal = status & 0x7f;
    let code = if signal == 0 { code } else { 128 + signal };
    ExitCode::from(u8::try_from(code).unwrap_or(FAILED))
}
