//! One run of restic. It is stopped if it stalls, keeps repeating a request, uses too much memory,
//! or is no longer wanted.

use crate::error::{Cause, Error, NO_LOCAL_SPACE};
use crate::place::{Access, Location};
use rustix::process::{Pid, Signal, kill_process, kill_process_group, setpriority_process};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufRead, BufReader, PipeReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::thread;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// restic is stopped above this much resident memory. Go collects garbage eagerly from half of it.
const MEMORY_BYTES_MAX: u64 = 2 << 30;
/// Each thread has buffers of its own, so this also bounds the memory on large hosts.
const THREADS_MAX: usize = 4;
/// restic is stopped if it has read less than [`PROGRESS_BYTES`] in this time.
const STALL: Duration = Duration::from_secs(300);
const PROGRESS_BYTES: u64 = 16 << 10;
/// For how long restic may repeat the request that opens the repository, and any other. Since 0.17,
/// it would continue for 15 minutes.
const OPEN_RETRIES: Duration = Duration::from_secs(6);
const RETRIES: Duration = Duration::from_secs(60);
/// The same for a file that is missing or too short.
const DAMAGE_RETRIES: Duration = Duration::from_secs(3);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
/// How long restic has to remove its lock after SIGINT.
const GRACE: Duration = Duration::from_secs(10);
const TICK: Duration = Duration::from_millis(200);
const LINE_BYTES_MAX: u64 = 16 << 10;
const LINES_MAX: usize = 50;
const OUTPUT_BYTES_MAX: usize = 64 << 20;
/// The files of a run that are older than this were left by a crash.
const LEFTOVER_AGE: Duration = Duration::from_secs(3 * 24 * 3600);

const PROXIES: [&str; 4] = ["http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY"];
const INHERITED: [&str; 5] = [
    "PATH",
    "no_proxy",
    "NO_PROXY",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
];

/// Starts child processes. An agent reaps all of its children itself, so it has its own.
pub trait Children: Sync {
    /// Starts a program from the calling thread, whose mount namespace it must get.
    ///
    /// # Errors
    /// When it cannot be started.
    fn start(&self, command: &mut Command) -> io::Result<Running>;
}

/// A running child process.
#[derive(Debug)]
pub struct Running {
    /// Its PID.
    pub pid: u32,
    /// Receives its exit code, or 128 + signal.
    pub exited: Receiver<i32>,
}

/// Waits for each child in a thread.
#[derive(Clone, Copy, Debug)]
pub struct OwnChildren;

impl Children for OwnChildren {
    fn start(&self, command: &mut Command) -> io::Result<Running> {
        let mut child = command.spawn()?;
        let pid = child.id();
        let (end, exited) = mpsc::channel();
        thread::Builder::new().spawn(move || {
            if let Ok(status) = child.wait() {
                let _ = end.send(status.code().unwrap_or(128 + status.signal().unwrap_or(0)));
            }
        })?;
        Ok(Running { pid, exited })
    }
}

/// Tells the thread that runs restic that its result is no longer wanted.
#[derive(Clone, Debug, Default)]
pub struct StopFlag(Arc<AtomicBool>);

/// Sets its [`StopFlag`] when it is dropped, as with the request that waits for restic.
#[derive(Debug)]
pub struct StopOnDrop(StopFlag);

impl StopFlag {
    /// A flag, and the guard that sets it.
    #[must_use]
    pub fn guarded() -> (StopFlag, StopOnDrop) {
        let flag = StopFlag::default();
        (flag.clone(), StopOnDrop(flag))
    }

    /// For [`crate::Restic::check`].
    ///
    /// # Errors
    /// If the flag is set.
    pub fn check(&self) -> io::Result<()> {
        match self.0.load(Ordering::Relaxed) {
            true => Err(io::Error::other("the request was cancelled")),
            false => Ok(()),
        }
    }
}

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        (self.0).0.store(true, Ordering::Relaxed);
    }
}

/// What happens to restic's standard output.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Keep {
    All,
    /// Only the end, because it has the summary after any number of reports of progress.
    End,
}

pub(crate) struct Run<'a> {
    pub restic: &'a crate::Restic<'a>,
    pub arguments: &'a [&'a str],
    pub directory: Option<&'a Path>,
    pub keep: Keep,
}

pub(crate) struct Finished {
    pub output: Vec<u8>,
    pub output_bytes: u64,
    /// The last lines of its standard error.
    pub warnings: Vec<String>,
}

enum Event {
    /// A line of standard error.
    Line(String),
    Output(io::Result<Finished>),
}

fn private_file(directory: &Path, name: &str, text: &str) -> io::Result<PathBuf> {
    let path = directory.join(name);
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&path)?;
    // A stored key may begin with a byte order mark.
    let text = tepui_documents::text(text.as_bytes()).map_err(io::Error::other)?;
    // OpenSSH refuses a key with Windows' line ends, or without the last one.
    let text = text.replace("\r\n", "\n");
    writeln!(file, "{}", text.trim_end())?;
    Ok(path)
}

/// Creates the directory for one run's credentials and temporary files.
fn temporary_directory(scratch: &Path) -> io::Result<TempDir> {
    let runs = std::path::absolute(scratch.join("runs"))?;
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&runs)?;
    for entry in fs::read_dir(&runs)?.flatten() {
        let modified = entry.metadata().and_then(|found| found.modified());
        if modified.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > LEFTOVER_AGE)) {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
    tempfile::tempdir_in(runs)
}

/// Fails at once if nothing listens. The S3 client in restic would silently retry for minutes.
fn connect(server: &str) -> Result<(), Error> {
    if PROXIES.iter().any(|name| std::env::var_os(name).is_some()) {
        return Ok(());
    }
    let unreachable = |error| Error::new(Cause::Unreachable, &format!("{server}: {error}"));
    let mut result = Ok(());
    for address in server.to_socket_addrs().map_err(unreachable)?.take(4) {
        result = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).map(drop);
        if result.is_ok() {
            break;
        }
    }
    result.map_err(unreachable)
}

fn add_storage(command: &mut Command, access: &Access, temporary: &Path) -> Result<(), Error> {
    let given = &access.place.credentials;
    let file = |name, text: &Option<String>| {
        private_file(temporary, name, text.as_deref().unwrap_or_default())
            .map_err(|error| Error::in_scratch(temporary, &error))
    };
    match access.place.location().map_err(Error::other)? {
        Location::Directory(_) => {}
        Location::S3(server) => {
            connect(&server)?;
            for (name, value) in [
                ("AWS_ACCESS_KEY_ID", &given.access_key_id),
                ("AWS_SECRET_ACCESS_KEY", &given.secret_access_key),
                ("AWS_SESSION_TOKEN", &given.session_token),
                ("AWS_DEFAULT_REGION", &given.region),
            ] {
                command.envs(value.iter().map(|value| (name, value)));
            }
            if given.trusted_roots.is_some() {
                command
                    .arg("--cacert")
                    .arg(file("roots", &given.trusted_roots)?);
            }
        }
        Location::Sftp { user, host, port } => {
            // restic splits the command at spaces and commas, so the options are in a file.
            let settings = format!(
                "IdentityFile \"{}\"\nUserKnownHostsFile \"{}\"\nGlobalKnownHostsFile /dev/null\n\
                 IdentitiesOnly yes\nIdentityAgent none\nBatchMode yes\nStrictHostKeyChecking yes\n\
                 UpdateHostKeys no\nConnectTimeout 8\nServerAliveInterval 20\nUser {user}\n\
                 Port {port}",
                file("key", &given.ssh_key)?.display(),
                file("known_hosts", &given.known_hosts)?.display()
            );
            let settings = file("ssh_config", &Some(settings))?;
            let ssh = format!(
                "sftp.command=ssh -F '{}' -s {host} sftp",
                settings.display()
            );
            command.args(["--option", &ssh]);
        }
    }
    Ok(())
}

fn read_output(mut pipe: PipeReader, keep: Keep) -> io::Result<Finished> {
    let mut output = Vec::new();
    let mut output_bytes = 0;
    let mut buffer = vec![0; 64 << 10];
    while let count @ 1.. = pipe.read(&mut buffer)? {
        output_bytes += count as u64;
        if keep == Keep::End {
            output.drain(..output.len().saturating_sub(4096));
        } else if output.len() > OUTPUT_BYTES_MAX {
            return Err(io::Error::other("restic's output exceeds 64 MiB"));
        }
        output.extend_from_slice(&buffer[..count]);
    }
    Ok(Finished {
        output,
        output_bytes,
        warnings: Vec::new(),
    })
}

fn read_lines(pipe: PipeReader, events: &SyncSender<Event>) {
    let mut pipe = BufReader::new(pipe);
    let mut line = Vec::new();
    while let Ok(1..) = (&mut pipe)
        .take(LINE_BYTES_MAX)
        .read_until(b'\n', &mut line)
    {
        let text = String::from_utf8_lossy(&line).trim().to_owned();
        line.clear();
        // Keep reading after the receiver is gone: a closed pipe would kill restic with its lock.
        let _ = events.send(Event::Line(text));
    }
}

/// A number from a file of the process, such as `rchar:` in `io`.
fn figure(pid: u32, file: &str, name: &str) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/{file}")).ok()?;
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// Decides from a run's messages and figures whether to stop it.
struct Watchdog<'a> {
    run: &'a Run<'a>,
    lines: Vec<String>,
    /// When each request has failed first.
    retried: BTreeMap<String, Instant>,
    /// The last progress, with the bytes that were moved until then.
    progress: (Instant, u64),
    /// Whether a file has vanished during a backup, which restic reports with the status 3.
    has_vanished_files: bool,
}

impl Watchdog<'_> {
    fn on_line(&mut self, line: String) -> Result<(), Error> {
        let line = match serde_json::from_str::<Value>(&line) {
            Ok(json) if json["message_type"] == "error" => return self.on_unreadable_file(&json),
            Ok(json) => json["message"].as_str().map_or(line, String::from),
            Err(_) => line,
        };
        // A name such as `session-timeout` must not be taken for a cause.
        let access = self.run.restic.access;
        let line = line.replace(&access.url(), "REPOSITORY");
        let line = line.replace(&format!("/{}/", access.repository), "/REPOSITORY/");
        // A restore writes nothing to the place.
        let is_local = line.contains(&*self.run.restic.scratch.to_string_lossy())
            || self.run.arguments.starts_with(&["restore"]);
        let line = match is_local {
            true => line.replace("no space left on device", NO_LOCAL_SPACE),
            false => line,
        };
        if let Some((request, _)) = line.split_once(" returned error, retrying") {
            let cause = Cause::of(&line);
            if self.retried.len() >= 1000 {
                self.retried.clear();
            }
            let first = self
                .retried
                .entry(request.into())
                .or_insert_with(Instant::now);
            let limit = match cause {
                Cause::Damaged => DAMAGE_RETRIES,
                _ if request.contains("<config") => OPEN_RETRIES,
                _ => RETRIES,
            };
            if cause.is_lasting() || first.elapsed() > limit {
                let (_, why) = line[request.len()..].split_once(": ").unwrap_or_default();
                return Err(match cause {
                    Cause::Other => Error::new(Cause::Unreachable, why),
                    cause => Error::new(cause, why),
                });
            }
        }
        if !line.is_empty() {
            self.lines
                .drain(..self.lines.len().saturating_sub(LINES_MAX));
            self.lines.push(line);
        }
        Ok(())
    }

    /// restic would continue, and save a snapshot without the file. That must not exist, because a
    /// later listing could not tell it from a complete one.
    fn on_unreadable_file(&mut self, json: &Value) -> Result<(), Error> {
        let error = &json["error"];
        let file = json["item"].as_str().unwrap_or_default();
        let is_gone = |directory: &Path| {
            let found = directory.join(file).symlink_metadata();
            found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
        };
        // Before 0.17, the error is Go's own value, which may have a number.
        let why = match (error["message"].as_str(), error["Err"].as_i64()) {
            (Some(message), _) => message.to_owned(),
            (None, Some(number)) => io::Error::from_raw_os_error(number as i32).to_string(),
            (None, None) if !file.starts_with('/') && self.run.directory.is_some_and(is_gone) => {
                String::from("no such file or directory")
            }
            (None, None) => String::from("restic does not say why"),
        };
        // The scan only estimates the size.
        if json["during"] == "scan" || why.to_lowercase().contains("no such file or directory") {
            self.has_vanished_files = true;
            return Ok(());
        }
        Err(match Cause::of(&why) {
            Cause::Damaged => Error::new(Cause::Damaged, &why),
            _ => Error::new(Cause::Other, &format!("cannot read {file}: {why}")),
        })
    }

    fn check_figures(&mut self, pid: u32) -> Result<(), Error> {
        if figure(pid, "status", "VmRSS:").is_some_and(|kib| kib << 10 > MEMORY_BYTES_MAX) {
            return Err(Error::other(
                "restic needs more than 2 GiB of memory. Keep fewer backups, or split the volume",
            ));
        }
        // restic reads a block only once, however often a file repeats it.
        let writes_files = matches!(self.run.arguments, ["restore" | "dump", ..]);
        let written = figure(pid, "io", "wchar:").filter(|_| writes_files);
        match figure(pid, "io", "rchar:").map(|read| read + written.unwrap_or(0)) {
            Some(bytes) if bytes < self.progress.1 + PROGRESS_BYTES => {}
            bytes => self.progress = (Instant::now(), bytes.unwrap_or(0)),
        }
        if self.progress.0.elapsed() > STALL {
            let why = "restic has made no progress for 5 minutes";
            return Err(Error::new(Cause::Unreachable, why));
        }
        Ok(())
    }
}

impl Run<'_> {
    fn command(&self, temporary: &Path) -> Result<Command, Error> {
        let access = self.restic.access;
        let threads = thread::available_parallelism().map_or(1, usize::from);
        let inherited = INHERITED.iter().chain(&PROXIES);
        let cache = std::path::absolute(self.restic.scratch.join("cache"));
        let mut command = Command::new(self.restic.program);
        command
            .env_clear()
            .envs(inherited.filter_map(|name| Some((name, std::env::var_os(name)?))))
            .env("RESTIC_REPOSITORY", access.url())
            .env("RESTIC_PASSWORD", &access.password)
            .env("RESTIC_CACHE_DIR", cache.map_err(Error::other)?)
            .env("RESTIC_PROGRESS_FPS", "0.5")
            .env("TMPDIR", temporary)
            .env("HOME", temporary)
            .env("GOMAXPROCS", threads.min(THREADS_MAX).to_string())
            .env("GOMEMLIMIT", (MEMORY_BYTES_MAX / 2).to_string())
            .current_dir(self.directory.unwrap_or(temporary))
            .process_group(0)
            .stdin(Stdio::null());
        if self.arguments != ["version"] {
            add_storage(&mut command, access, temporary)?;
        }
        command.args(self.arguments);
        Ok(command)
    }

    fn start(&self, temporary: &Path) -> Result<(Running, Receiver<Event>), Error> {
        let (output, output_end) = io::pipe().map_err(Error::other)?;
        let (errors, errors_end) = io::pipe().map_err(Error::other)?;
        let (sender, events) = mpsc::sync_channel(256);
        let of_output = sender.clone();
        let keep = self.keep;
        let reader = move || drop(of_output.send(Event::Output(read_output(output, keep))));
        thread::Builder::new().spawn(reader).map_err(Error::other)?;
        let reader = move || read_lines(errors, &sender);
        thread::Builder::new().spawn(reader).map_err(Error::other)?;
        let mut command = self.command(temporary)?;
        command.stdout(output_end).stderr(errors_end);
        match self.restic.children.start(&mut command) {
            Ok(running) => Ok((running, events)),
            Err(error) => Err(Error::new(Cause::NotInstalled, &error.to_string())),
        }
    }

    pub fn finish(&self) -> Result<Finished, Error> {
        let temporary = temporary_directory(self.restic.scratch)
            .map_err(|error| Error::in_scratch(self.restic.scratch, &error))?;
        let (running, events) = self.start(temporary.path())?;
        let pid = i32::try_from(running.pid).ok().and_then(Pid::from_raw);
        let pid = pid.expect("a child has a positive PID");
        // Apps come first. A failure changes nothing else.
        let _ = setpriority_process(Some(pid), 10);
        let mut watchdog = Watchdog {
            run: self,
            lines: Vec::new(),
            retried: BTreeMap::new(),
            progress: (Instant::now(), 0),
            has_vanished_files: false,
        };
        let watched = self.watch(&mut watchdog, running.pid, &events);
        drop(events);
        let mut status = running.exited.try_recv().ok();
        if status.is_none() && watched.is_err() {
            let _ = kill_process(pid, Signal::INT);
        }
        status = status.or_else(|| running.exited.recv_timeout(GRACE).ok());
        if status.is_none() {
            let _ = kill_process_group(pid, Signal::KILL);
        }
        let finished = watched?;
        match status.unwrap_or(-1) {
            0 => Ok(Finished {
                warnings: watchdog.lines,
                ..finished
            }),
            3 if watchdog.has_vanished_files => Ok(finished),
            status => Err(Error::of_run(status, &watchdog.lines)),
        }
    }

    /// Returns once restic has closed both pipes.
    fn watch(
        &self,
        watchdog: &mut Watchdog<'_>,
        pid: u32,
        events: &Receiver<Event>,
    ) -> Result<Finished, Error> {
        let mut finished = Err(io::Error::other("restic's output was lost"));
        let mut checked = Instant::now();
        loop {
            match events.recv_timeout(TICK) {
                Ok(Event::Line(line)) => watchdog.on_line(self.restic.access.redact(&line))?,
                Ok(Event::Output(result)) => finished = result,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return finished.map_err(Error::other),
            }
            if checked.elapsed() >= TICK {
                checked = Instant::now();
                (self.restic.check)().map_err(Error::other)?;
                watchdog.check_figures(pid)?;
            }
        }
    }
}
