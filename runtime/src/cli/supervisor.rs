//! Starts masters, agents and schedulers as processes of this same binary, starts them again when
//! they end, and stops them.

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
use tepui_node::cli::flags::EndWithParent;
use tepui_node::cli::process::{Ending, Signals, TerminalSignals};
use tepui_node::cli::{Failure, report};
use tokio::process::Child;

/// The pause between two checks whether the parts have started.
pub(super) const READY_PAUSE: Duration = Duration::from_millis(20);

/// The pause between two checks whether a part has ended.
pub(super) const WATCH_PAUSE: Duration = Duration::from_millis(200);

/// How long a part may take to end after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

/// If a part ends sooner than this after its start, it will probably do so again.
const LIFE_LEAST: Duration = Duration::from_secs(5);

/// If a part ends within [`LIFE_LEAST`] of its start, it is started again at once at most this many
/// times in a row.
const DEATHS_MAX: u32 = 3;

/// When a part ends by itself, this many lines of its log are shown.
const TAIL_LINES: usize = 10;

/// Those lines are looked for in this many bytes.
const TAIL_BYTES: u64 = 64 << 10;

/// If the disk has no room for this many bytes, it counts as full. A journal needs more.
const ROOM_LEAST: usize = 1 << 20;

/// A log of this size is moved to `NAME.log.1`.
const LOG_BYTES_MAX: u64 = 16 << 20;

/// What to run.
#[derive(Default)]
pub(super) struct Part {
    /// Its name in messages, and the name of its log.
    pub(super) name: String,
    /// The subcommand and its flags.
    pub(super) arguments: Vec<String>,
    /// Flags whose values other users of the host must not see.
    pub(super) variables: Vec<(String, String)>,
    /// The socket on which a scheduler serves its API, unless it opens its own.
    pub(super) listener: Option<TcpListener>,
}

impl Part {
    pub(super) fn command(&self) -> Command {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("tepui").args(&self.arguments);
        // These are the credentials of the user who has typed the command, not of the part.
        for name in ["TEPUI_TOKEN", "TEPUI_TOKEN_FILE", "TEPUI_JOIN_TOKEN"] {
            command.env_remove(name);
        }
        command.envs(self.variables.iter().cloned());
        command
    }

    pub(super) fn is(&self, subcommand: &str) -> bool {
        self.arguments[0] == subcommand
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
        // Ctrl-C at the terminal must reach only this process, which then stops the parts in the
        // right order.
        command.stdout(Stdio::null()).stderr(file).process_group(0);
        tokio::process::Command::from(command).spawn()
    }
}

/// A part that was started.
pub(super) struct Supervised {
    pub(super) part: Part,
    /// `None` once its end was noticed.
    child: Option<Child>,
    log: PathBuf,
    started_at: Instant,
    /// How often in a row it ended soon after its start.
    deaths: u32,
}

impl Supervised {
    pub(super) fn start(&mut self) -> Result<(), Failure> {
        assert!(self.child.is_none(), "{} runs", self.part.name);
        self.started_at = Instant::now();
        let child = self.part.spawn(&self.log).map_err(|error| {
            let name = &self.part.name;
            let log = self.log.display();
            Failure::run(format!("cannot start {name} with the log {log}: {error}"))
        })?;
        self.child = Some(child);
        Ok(())
    }

    /// Whether it was started only a moment ago.
    pub(super) fn is_young(&self) -> bool {
        self.started_at.elapsed() < LIFE_LEAST
    }

    /// Its end as the reason why the whole command fails.
    pub(super) fn failure(&self) -> Failure {
        Failure::run(format!(
            "{} ended: {}",
            self.part.name,
            why_ended(&self.log)
        ))
    }

    /// Reports its end, and starts it again. Returns false instead if it ends repeatedly.
    pub(super) fn revive(&mut self) -> Result<bool, Failure> {
        let name = &self.part.name;
        let why = why_ended(&self.log);
        report(format_args!("{name} ended by itself: {why}"));
        self.deaths = if self.is_young() { self.deaths + 1 } else { 1 };
        if self.deaths > DEATHS_MAX {
            return Ok(false);
        }
        report(format_args!("{name} is started again"));
        self.start().map(|()| true)
    }

    async fn kill(&mut self) {
        if let Some(child) = &mut self.child {
            report(format_args!("{} does not end; killed", self.part.name));
            // An error means that the process has ended already.
            let _ = child.kill().await;
        }
        self.child = None;
    }
}

/// The parts that one command runs.
pub(super) struct Supervisor {
    logs: PathBuf,
    parts: Vec<Supervised>,
}

impl Supervisor {
    /// The logs of the parts will be in the directory `logs` of `directory`.
    pub(super) fn new(directory: &Path) -> Supervisor {
        Supervisor {
            logs: directory.join("logs"),
            parts: Vec::new(),
        }
    }

    pub(super) fn start(&mut self, part: Part) -> Result<(), Failure> {
        let mut supervised = Supervised {
            log: self.logs.join(format!("{}.log", part.name)),
            part,
            child: None,
            started_at: Instant::now(),
            deaths: 0,
        };
        supervised.start()?;
        self.parts.push(supervised);
        Ok(())
    }

    /// The parts whose end was not noticed yet.
    pub(super) fn running(&self) -> impl Iterator<Item = &Part> {
        let running = self.parts.iter().filter(|one| one.child.is_some());
        running.map(|one| &one.part)
    }

    /// A part that has ended by itself. Each end is returned once.
    pub(super) fn ended(&mut self) -> Option<&mut Supervised> {
        self.parts.iter_mut().find_map(|one| {
            let has_ended = |child: &mut Child| !matches!(child.try_wait(), Ok(None));
            one.child.take_if(has_ended).map(|_| one)
        })
    }

    /// Starts the parts that do not run, and were last started at least `pause` ago.
    pub(super) fn retry(&mut self, pause: Duration) -> Result<(), Failure> {
        let is_due =
            |one: &&mut Supervised| one.child.is_none() && one.started_at.elapsed() > pause;
        let mut due = self.parts.iter_mut().filter(is_due);
        due.try_for_each(Supervised::start)
    }

    /// Empties each log that has grown too long, and keeps one copy.
    pub(super) fn rotate_logs(&self) {
        let is_long = |log: &&PathBuf| log.metadata().is_ok_and(|file| file.len() >= LOG_BYTES_MAX);
        for log in self.parts.iter().map(|one| &one.log).filter(is_long) {
            // The part keeps the file open, so renaming would not help. On a full disk the copy
            // fails, and the log is emptied all the same.
            let _ = fs::copy(log, log.with_extension("log.1"));
            let _ = OpenOptions::new().write(true).truncate(true).open(log);
        }
    }

    /// Calls `live`, which starts and watches the parts, until it fails or a signal arrives. Then
    /// stops all parts.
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
                for one in &mut self.parts {
                    one.kill().await;
                }
            }
        }
        result
    }

    /// Stops first the schedulers, which would replace tasks that end; then the agents, while there
    /// are masters to which they can report; then the masters.
    async fn stop(&mut self) {
        for next in [&["service", "cron"][..], &["agent"], &["master"]] {
            let is_next = |one: &&mut Supervised| next.iter().any(|name| one.part.is(name));
            let mut group: Vec<&mut Supervised> = self.parts.iter_mut().filter(is_next).collect();
            for child in group.iter().filter_map(|one| one.child.as_ref()) {
                if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id as i32)) {
                    // An error does not matter: the process may have just ended.
                    let _ = kill_process(pid, Signal::TERM);
                }
            }
            // The time limit is for all parts together, so that one that hangs does not delay the
            // others.
            let until = tokio::time::Instant::now() + STOP_TIMEOUT;
            for one in &mut group {
                if let Some(child) = &mut one.child
                    && tokio::time::timeout_at(until, child.wait()).await.is_err()
                {
                    one.kill().await;
                }
                one.child = None;
            }
        }
    }
}

/// The signals that end a supervisor.
pub(super) struct StopSignals {
    process: Signals,
    /// Without these, Ctrl-\ or a closed terminal would end this process before it has cleaned up.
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

/// Prints to standard output. An error does not matter: its reader may have ended.
pub(super) fn print(text: impl std::fmt::Display) {
    let mut out = io::stdout();
    let _ = writeln!(out, "{text}").and_then(|()| out.flush());
}

/// Explains why a part has ended: the end of its log, and whether the disk is full. The part itself
/// could not log the latter, because its log is on the same disk.
fn why_ended(log: &Path) -> String {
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
    file.write_all(&vec![0; ROOM_LEAST])?;
    file.sync_all()
}
