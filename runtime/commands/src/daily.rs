//! Connects the operator commands, such as `tepui status`, to real masters and the real terminal.

use super::exec::terminal::Raw;
use crate::contexts::{self, To};
use crate::pace::Pace;
use crate::session::{API, Session, TIMEOUT};
use crate::{Command, Environment, Reply, Request, Screen, Unreachable, World, answering};
use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::body::{Bytes, Incoming};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, read};
use rustix::stdio::{stdin, stdout};
use rustix::termios::tcgetwinsize;
use std::io::{self, BufRead, BufWriter, ErrorKind, IsTerminal, Read, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::rc::Rc;
use std::time::{Duration, SystemTime};
use tepui_api::time::Moment;
use tepui_process::cli::Failure;
use tepui_process::cli::process::UnlessIgnored;
use tepui_process::http::client;
use tepui_process::net::find::Masters;
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::SignalKind;
use tokio::time::Instant;

/// The timeout for the start of a streaming response.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum number of bytes read from the terminal at once. Pasted text may need several reads.
const KEYS_MAX: usize = 1024;

/// The header with the version of the masters' registry, in responses with a scheduler's data.
const VERSION_HEADER: &str = "x-tepui-registry-version";

/// The byte that Ctrl-C sends.
const INTERRUPT: u8 = 3;

/// Runs a command. `program` describes all commands, for completion and manual pages.
///
/// # Errors
/// If the operating system fails to create threads or open files.
pub fn run(command: &Command, program: fn() -> clap::Command) -> Result<ExitCode, Failure> {
    within(program, &mut |around| crate::run(command, around)).map(ExitCode::from)
}

/// Sends a GET request for a path to the leader, and returns the body.
pub type Get<'a> = &'a mut dyn FnMut(&str) -> Result<Vec<u8>, Failure>;

/// Lets `work` read the cluster that `to` selects, with the same context and token as other
/// commands.
///
/// # Errors
/// If `work` fails, or the context or token is invalid.
pub fn reading<T>(
    to: &To,
    work: &mut dyn FnMut(Get<'_>) -> Result<T, Failure>,
) -> Result<T, Failure> {
    within(clap::Command::default, &mut |around| {
        let mut session = Session {
            target: contexts::target(to, around)?,
            around,
            timeout: TIMEOUT,
        };
        work(&mut |path| Ok(session.read(path, None)?))
    })?
}

fn within<T>(
    program: fn() -> clap::Command,
    work: &mut dyn FnMut(&mut Environment<'_>) -> T,
) -> Result<T, Failure> {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::run(error.to_string()))?;
    let mut world = Outside {
        runtime: Rc::new(runtime),
        raw: None,
        latest: None,
        signals: Vec::new(),
        interrupts: 0,
        interrupt: SignalKind::interrupt(),
        version: None,
        pace: None,
    };
    let out = io::stdout();
    let is_terminal = out.is_terminal();
    let done = work(&mut Environment {
        unanswered: None,
        world: &mut world,
        out: &mut BufWriter::new(out.lock()),
        errors: &mut io::stderr(),
        screen: if is_terminal { screen() } else { None },
        has_colour: is_terminal && std::env::var_os("NO_COLOR").is_none(),
        settings: settings(),
        mesos_master: std::env::var("MESOS_MASTER").ok(),
        program,
    });
    Ok(done)
}

/// The directory for the user's settings.
#[must_use]
pub fn settings() -> Option<PathBuf> {
    let directory = |name: &str| std::env::var_os(name).filter(|path| !path.is_empty());
    let own = directory("XDG_CONFIG_HOME")
        .map(PathBuf::from)
        .or_else(|| Some(PathBuf::from(directory("HOME")?).join(".config")));
    Some(own?.join("tepui"))
}

/// The current size of the terminal, or `None` if standard output is not a terminal.
fn screen() -> Option<Screen> {
    let size = tcgetwinsize(stdout()).ok()?;
    Some(Screen {
        columns: size.ws_col.into(),
        rows: size.ws_row.into(),
    })
}

struct Outside {
    runtime: Rc<Runtime>,
    /// Set while the terminal is in raw mode. Dropping it restores the terminal.
    raw: Option<Raw>,
    /// The last `--master` value, and its masters in the order found by probing.
    latest: Option<(String, Masters)>,
    /// The signals that are caught, and how many of them have arrived.
    signals: Vec<(SignalKind, UnlessIgnored)>,
    interrupts: usize,
    /// The signal that has arrived last.
    interrupt: SignalKind,
    /// The version of the registry that the latest data of a scheduler includes, and the master
    /// that has sent it.
    version: Option<(u64, String)>,
    /// Set once the command follows changes.
    pace: Option<Pace>,
}

impl World for Outside {
    fn has_piped_input(&self) -> bool {
        let input = io::stdin();
        !input.is_terminal() && rustix::io::ioctl_fionread(&input).is_ok_and(|bytes| bytes > 0)
    }

    fn send(&mut self, text: &str, request: &Request<'_>) -> Result<Reply, Unreachable> {
        let masters: Masters = match self.latest.take() {
            Some((latest, masters)) if latest == text => masters,
            _ => text
                .parse::<Masters>()
                .map_err(|error| Unreachable(error.to_string()))?,
        };
        let deadline = request.timeout.map(|timeout| Instant::now() + timeout);
        let start = request.timeout.unwrap_or(START_TIMEOUT);
        let probed = self.runtime.block_on(answering::probed(&masters, start));
        let masters = probed.map_err(Unreachable)?;
        // Do not cache masters that were read from a file, because the file can change while a
        // command follows events.
        if !text.starts_with("file://") {
            self.latest = Some((text.to_owned(), masters.clone()));
        }
        let json = request.body.map(str::as_bytes);
        // The master forwards these credentials to a scheduler that requires them.
        let login = std::env::var("TEPUI_HTTP_CREDENTIALS").ok();
        let asking = async {
            let mut failures = Vec::new();
            for address in masters.addresses() {
                let found = masters.target(address.clone()).find().await;
                let asked = async {
                    let found = found.map_err(|error| error.to_string())?;
                    let url = format!("http://{found}{}", request.path);
                    match client::follow_as(&url, json, login.as_deref()).await {
                        Ok(answer) => Ok((answer, found)),
                        Err(error) => Err(error.to_string()),
                    }
                };
                match tokio::time::timeout(start, asked).await {
                    // Status 421 means that this master did not forward the request to the leader,
                    // so it is safe to send the request again.
                    Ok(Ok((answer, _))) if answer.status().as_u16() == 421 => {
                        failures.push(format!("{address} is refused by the leader"));
                        continue;
                    }
                    Ok(Ok(answer)) => return Ok(answer),
                    Ok(Err(why)) => failures.push(why),
                    Err(_) => failures.push(format!("{address} does not answer")),
                }
                if !request.is_repeatable {
                    break;
                }
            }
            Err(Unreachable(failures.join("; ")))
        };
        let (answer, master) = self.runtime.block_on(asking)?;
        let version = answer.headers().get(VERSION_HEADER);
        if let Some(version) = version.and_then(|text| text.to_str().ok()?.parse().ok()) {
            self.version = Some((version, master));
        }
        Ok(Reply {
            status: answer.status().as_u16(),
            body: Box::new(Body {
                runtime: Rc::clone(&self.runtime),
                incoming: answer.into_body(),
                rest: Bytes::new(),
                deadline,
            }),
        })
    }

    fn now(&self) -> Moment {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Moment(u64::try_from(now.as_millis()).unwrap_or(u64::MAX))
    }

    fn sleep(&mut self, time: Duration) {
        let Some(pace) = &mut self.pace else {
            return std::thread::sleep(time);
        };
        let began = Instant::now();
        let time = pace.shortened(time);
        if let Some((version, master)) = self.version.take()
            && pace.may_wake_early(began)
        {
            let millis = time.as_millis();
            let url = format!("http://{master}{API}next-change?after={version}&millis={millis}");
            let waiting = async { tokio::time::timeout(time, client::follow(&url, None)).await };
            if let Ok(Ok(answer)) = self.runtime.block_on(waiting)
                && answer.status() == StatusCode::OK
            {
                pace.woke_early();
                return;
            }
        }
        // Ignore errors: the next request reports them.
        std::thread::sleep(time.saturating_sub(began.elapsed()));
    }

    fn follow_changes(&mut self, is_on: bool) {
        self.pace = is_on.then(|| Pace::new(Instant::now()));
    }

    fn expect_output(&mut self) {
        if let Some(pace) = &mut self.pace {
            pace.expect_output(Instant::now());
        }
    }

    fn ask(&mut self, question: &str) -> Option<String> {
        let input = io::stdin();
        if !input.is_terminal() {
            return None;
        }
        let mut errors = io::stderr();
        errors.write_all(question.as_bytes()).ok()?;
        let mut line = String::new();
        let read = input.lock().read_line(&mut line).ok()?;
        (read > 0).then(|| line.trim_end().to_owned())
    }

    fn take_terminal(&mut self, taken: bool) -> bool {
        self.raw = if taken { Raw::begin().ok() } else { None };
        self.raw.is_some() == taken
    }

    fn keys(&mut self, time: Duration) -> Vec<u8> {
        let input = stdin();
        let time = Timespec::try_from(time).ok();
        let mut polled = [PollFd::new(&input, PollFlags::IN)];
        match poll(&mut polled, time.as_ref()) {
            // A timeout, or a signal such as a terminal resize.
            Ok(0) | Err(Errno::INTR) => return Vec::new(),
            _ => {}
        }
        let mut keys = vec![0; KEYS_MAX];
        match read(input, &mut keys) {
            Err(Errno::INTR | Errno::AGAIN) => Vec::new(),
            // The terminal has closed, so act as if the user pressed Ctrl-C.
            Ok(0) | Err(_) => vec![INTERRUPT],
            Ok(count) => {
                keys.truncate(count);
                keys
            }
        }
    }

    fn catch_interrupts(&mut self) {
        let _entered = self.runtime.enter();
        // A signal that cannot be caught ends the process, as it did before this call.
        let kinds = [SignalKind::interrupt(), SignalKind::terminate()];
        let listen = |kind| Some((kind, UnlessIgnored::listen(kind).ok()?));
        self.signals = kinds.into_iter().filter_map(listen).collect();
    }

    fn interrupts(&mut self) -> usize {
        for (kind, signal) in &mut self.signals {
            let arrival = async {
                tokio::select! {
                    biased;
                    () = signal.next() => true,
                    // Before it resumes a task that yields, the runtime delivers pending signals.
                    () = tokio::task::yield_now() => false,
                }
            };
            if self.runtime.block_on(arrival) {
                self.interrupts += 1;
                self.interrupt = *kind;
            }
        }
        self.interrupts
    }

    fn interrupt_code(&self) -> u8 {
        128 + self.interrupt.as_raw_value() as u8
    }

    fn screen(&self) -> Option<Screen> {
        screen()
    }
}

/// A response body that is read as it arrives.
struct Body {
    runtime: Rc<Runtime>,
    incoming: Incoming,
    rest: Bytes,
    deadline: Option<Instant>,
}

impl Read for Body {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() {
            let incoming = &mut self.incoming;
            let deadline = self.deadline;
            let next = self.runtime.block_on(async {
                match deadline {
                    None => Ok(incoming.frame().await),
                    Some(deadline) => tokio::time::timeout_at(deadline, incoming.frame()).await,
                }
            });
            match next {
                Err(_) => return Err(ErrorKind::TimedOut.into()),
                Ok(None) => return Ok(0),
                Ok(Some(Err(error))) => return Err(io::Error::other(error)),
                Ok(Some(Ok(frame))) => self.rest = frame.into_data().unwrap_or_default(),
            }
        }
        let count = buffer.len().min(self.rest.len());
        buffer[..count].copy_from_slice(&self.rest.split_to(count));
        Ok(count)
    }
}
