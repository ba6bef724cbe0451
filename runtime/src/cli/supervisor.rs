//! Starts masters, agents and schedulers as processes of this same binary, restarts them when they
//! exit, and stops them.

use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};
use tepui_process::cli::flags::EndWithParent;
use tepui_process::cli::process::{Ending, Signals, TerminalSignals};
use tepui_process::cli::{Failure, report};
use tokio::process::Child;

/// The pause between two checks whether the components have started.
pub(super) const READY_PAUSE: Duration = Duration::from_millis(20);

/// The pause between two checks whether a component has exited.
pub(super) const WATCH_PAUSE: Duration = Duration::from_millis(200);

/// How long a component may take to exit after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

/// A component that exits within this time after its start counts as a quick exit: it will probably
/// exit again if it is restarted.
const MIN_UPTIME: Duration = Duration::from_secs(5);

/// A component that exits within [`MIN_UPTIME`] is restarted immediately at most this many times in
/// a row.
const QUICK_EXITS_MAX: u32 = 3;

/// When a component exits unexpectedly, this many lines of its log are shown.
const TAIL_LINES: usize = 10;

/// How many bytes are read from the end of a log to find its last lines.
const TAIL_BYTES: u64 = 64 << 10;

/// A disk with less free space than this counts as full. Creating a journal alone takes more than
/// this.
const FREE_BYTES_MIN: usize = 1 << 20;

/// A log of this size is moved to `NAME.log.1`.
const LOG_BYTES_MAX: u64 = 16 << 20;

/// A master, an agent or a scheduler to run.
#[derive(Default)]
pub(super) struct Component {
    /// Its name in messages, and the name of its log.
    pub(super) name: String,
    /// The subcommand and its flags.
    pub(super) arguments: Vec<String>,
    /// Flags that are passed as environment variables, because other users of the host must not see
    /// their values.
    pub(super) variables: Vec<(String, String)>,
    /// The socket on which a scheduler serves its API, unless it opens its own.
    pub(super) listener: Option<TcpListener>,
}

impl Component {
    pub(super) fn command(&self) -> Command {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("tepui").args(&self.arguments);
        // These credentials belong to the user who typed the command, not to the component.
        for name in ["TEPUI_TOKEN", "TEPUI_TOKEN_FILE", "TEPUI_JOIN_TOKEN"] {
            command.env_remove(name);
        }
        command.envs(self.variables.iter().cloned());
        command
    }

    pub(super) fn is(&self, subcommand: &str) -> bool {
        self.arguments[0] == subcommand
    }

    /// Whether this is an agent that stops its tasks before it exits.
    fn stops_tasks(&self) -> bool {
        self.arguments.iter().any(|flag| flag == "--kill_on_exit")
    }

    fn spawn(&self, log: &Path) -> io::Result<Child> {
        log.parent().map_or(Ok(()), fs::create_dir_all)?;
        let file = OpenOptions::new().create(true).append(true).open(log)?;
        let mut command = self.command();
        command.arg("--end_with_parent").stdin(Stdio::null());
        if let Some(listener) = &self.listener {
            let socket = OwnedFd::from(listener.try_clone()?);
            command.arg("--listen_on_stdin").stdin(socket);
        }
        // Ctrl-C at the terminal must reach only this process, which then stops the components in
        // the right order.
        command.stdout(Stdio::null()).stderr(file).process_group(0);
        tokio::process::Command::from(command).spawn()
    }
}

/// A component that was started.
pub(super) struct Supervised {
    pub(super) component: Component,
    /// The running process. `None` once the supervisor has seen it exit.
    child: Option<Child>,
    log: PathBuf,
    started_at: Instant,
    /// How many times in a row the component has exited soon after its start.
    quick_exits: u32,
}

impl Supervised {
    pub(super) fn start(&mut self) -> Result<(), Failure> {
        assert!(self.child.is_none(), "{} runs", self.component.name);
        self.started_at = Instant::now();
        let child = self.component.spawn(&self.log).map_err(|error| {
            let name = &self.component.name;
            let log = self.log.display();
            Failure::run(format!("cannot start {name} with the log {log}: {error}"))
        })?;
        self.child = Some(child);
        Ok(())
    }

    /// Whether the component was started less than `MIN_UPTIME` ago.
    pub(super) fn is_young(&self) -> bool {
        self.started_at.elapsed() < MIN_UPTIME
    }

    /// Builds the error with which the whole command fails if this component's exit is fatal.
    pub(super) fn failure(&self) -> Failure {
        Failure::run(format!(
            "{} exited: {}",
            self.component.name,
            exit_reason(&self.log)
        ))
    }

    /// Reports the component's exit, and restarts it. Returns false instead if it keeps exiting.
    pub(super) fn restart(&mut self) -> Result<bool, Failure> {
        let name = &self.component.name;
        let why = exit_reason(&self.log);
        report(format_args!("{name} exited unexpectedly: {why}"));
        self.quick_exits = if self.is_young() {
            self.quick_exits + 1
        } else {
            1
        };
        if self.quick_exits > QUICK_EXITS_MAX {
            return Ok(false);
        }
        report(format_args!("restarting {name}"));
        self.start().map(|()| true)
    }

    async fn kill(&mut self) {
        if let Some(child) = &mut self.child {
            report(format_args!(
                "{} did not stop in time; killing it",
                self.component.name
            ));
            // Ignore an error, which means that the process has already exited.
            let _ = child.kill().await;
        }
        self.child = None;
    }
}

/// The components that one command runs.
pub(super) struct Supervisor {
    logs: PathBuf,
    components: Vec<Supervised>,
}

impl Supervisor {
    /// The components will log to files in `directory/logs`.
    pub(super) fn new(directory: &Path) -> Supervisor {
        Supervisor {
            logs: directory.join("logs"),
            components: Vec::new(),
        }
    }

    pub(super) fn start(&mut self, component: Component) -> Result<(), Failure> {
        let mut supervised = Supervised {
            log: self.logs.join(format!("{}.log", component.name)),
            component,
            child: None,
            started_at: Instant::now(),
            quick_exits: 0,
        };
        supervised.start()?;
        self.components.push(supervised);
        Ok(())
    }

    /// The components that were not yet seen to exit.
    pub(super) fn running(&self) -> impl Iterator<Item = &Component> {
        let running = self.components.iter().filter(|one| one.child.is_some());
        running.map(|one| &one.component)
    }

    /// A component that has exited unexpectedly. Each exit is returned once.
    pub(super) fn ended(&mut self) -> Option<&mut Supervised> {
        self.components.iter_mut().find_map(|one| {
            let has_ended = |child: &mut Child| !matches!(child.try_wait(), Ok(None));
            one.child.take_if(has_ended).map(|_| one)
        })
    }

    /// Starts the stopped components whose last start was at least `pause` ago.
    pub(super) fn retry(&mut self, pause: Duration) -> Result<(), Failure> {
        let is_due =
            |one: &&mut Supervised| one.child.is_none() && one.started_at.elapsed() > pause;
        let mut due = self.components.iter_mut().filter(is_due);
        due.try_for_each(Supervised::start)
    }

    /// Rotates each component's log that has reached its size limit: copies it to `*.log.1`, which
    /// replaces the previous copy, and then empties it.
    pub(super) fn rotate_logs(&self) {
        let is_long = |log: &&PathBuf| log.metadata().is_ok_and(|file| file.len() >= LOG_BYTES_MAX);
        for log in self.components.iter().map(|one| &one.log).filter(is_long) {
            // The component keeps the file open, so renaming would not help. On a full disk the
            // copy fails, and the log is emptied anyway.
            let _ = fs::copy(log, log.with_extension("log.1"));
            let _ = OpenOptions::new().write(true).truncate(true).open(log);
        }
    }

    /// Calls `live`, which starts and watches the components, until it fails or a signal arrives.
    /// Then stops all components.
    pub(super) async fn run(
        mut self,
        mut signals: StopSignals,
        live: impl AsyncFnOnce(&mut Supervisor) -> Failure,
    ) -> Result<ExitCode, Failure> {
        let result = tokio::select! {
            () = told_to_stop(&mut signals.process) => Ok(ExitCode::SUCCESS),
            () = signals.terminal.next() => Ok(ExitCode::SUCCESS),
            failure = live(&mut self) => Err(failure),
        };
        tokio::select! {
            () = self.stop() => {}
            () = told_to_stop(&mut signals.process) => {
                for one in &mut self.components {
                    one.kill().await;
                }
            }
        }
        result
    }

    /// Stops the schedulers first, because they would replace stopped tasks; then the agents, while
    /// they can still report to masters; then the masters.
    async fn stop(&mut self) {
        for next in [&["service", "cron"][..], &["agent"], &["master"]] {
            let is_next = |one: &&mut Supervised| next.iter().any(|name| one.component.is(name));
            let mut group: Vec<&mut Supervised> =
                self.components.iter_mut().filter(is_next).collect();
            for child in group.iter().filter_map(|one| one.child.as_ref()) {
                if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id as i32)) {
                    // An error does not matter: the process may have just exited.
                    let _ = kill_process(pid, Signal::TERM);
                }
            }
            // One timeout covers all components, so that one that hangs does not delay the others.
            let until = tokio::time::Instant::now() + STOP_TIMEOUT;
            for one in &mut group {
                if let Some(child) = &mut one.child
                    && tokio::time::timeout_at(until, child.wait()).await.is_err()
                {
                    if one.component.stops_tasks() {
                        report(format_args!(
                            "{} is waiting for the grace periods of its tasks. Press Ctrl-C again \
                             to stop waiting",
                            one.component.name
                        ));
                        // An error means that the process has already exited.
                        let _ = child.wait().await;
                    } else {
                        one.kill().await;
                    }
                }
                one.child = None;
            }
        }
    }
}

/// The signals that stop a supervisor.
pub(super) struct StopSignals {
    process: Signals,
    /// SIGHUP and SIGQUIT. Without handlers for them, a closed terminal or Ctrl-\ would kill this
    /// process before it has cleaned up.
    terminal: TerminalSignals,
}

impl StopSignals {
    pub(super) fn listen() -> Result<StopSignals, Failure> {
        let parent = EndWithParent {
            end_with_parent: false,
        };
        Ok(StopSignals {
            process: Signals::listen(&parent)?,
            terminal: TerminalSignals::listen()?,
        })
    }
}

async fn told_to_stop(signals: &mut Signals) {
    while signals.next().await != Ending::Stop {}
}

/// Prints to standard output. Errors are ignored, because the reader may have exited.
pub(super) fn print(text: impl std::fmt::Display) {
    let mut out = io::stdout();
    let _ = writeln!(out, "{text}").and_then(|()| out.flush());
}

/// Explains why a component has exited: the end of its log, and whether the disk is full. The
/// component cannot log a full disk itself, because its log is on that disk.
fn exit_reason(log: &Path) -> String {
    let text = tail(log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let from = lines.len().saturating_sub(TAIL_LINES);
    let mut why = lines[from..].join("\n");
    if let Some(directory) = log.parent()
        && let Err(error) = write_there(directory)
    {
        why = format!("{why}\ncannot write to {}: {error}", directory.display());
    }
    match why.is_empty() {
        true => format!("it left no message in {}", log.display()),
        false => format!("\n{}", why.trim_start()),
    }
}

/// The last line of a log; empty if there is none.
pub(super) fn last_line(log: &Path) -> String {
    let text = tail(log).unwrap_or_default();
    text.lines().last().unwrap_or_default().to_owned()
}

fn tail(log: &Path) -> io::Result<String> {
    let file = fs::File::open(log)?;
    let length = file.metadata()?.len();
    let mut bytes = vec![0; length.min(TAIL_BYTES) as usize];
    file.read_exact_at(&mut bytes, length.saturating_sub(TAIL_BYTES))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn write_there(directory: &Path) -> io::Result<()> {
    let mut file = tempfile::tempfile_in(directory)?;
    file.write_all(&vec![0; FREE_BYTES_MIN])?;
    file.sync_all()
}
