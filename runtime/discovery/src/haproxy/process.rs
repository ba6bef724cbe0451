//! Runs HAProxy in its master-worker mode, and reloads it through the master's socket.
//!
//! On a reload, the master passes the listening sockets to a new worker, so no connection is
//! refused. The old worker ends when its connections have ended.

use super::file::COMMAND_TIMEOUT;
use super::version::cannot_run;
use rustix::process::{Pid, Signal, kill_process};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

const POLL: Duration = Duration::from_millis(5);
/// How long a worker may take to answer a command.
const WORKER_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum size of a response, enough for the counters of 100,000 servers.
const ANSWER_BYTES_MAX: u64 = 64 << 20;

/// A handle to an HAProxy process. Dropping the handle stops HAProxy.
pub struct Process {
    program: PathBuf,
    config: PathBuf,
    socket: PathBuf,
    /// HAProxy's master process. `None` if an earlier `tepui haproxy`, which was killed, started
    /// it.
    child: Option<Child>,
    pid: Option<Pid>,
    /// Whether HAProxy gets its own process group, so that it does not receive the signals for the
    /// group of this process.
    pub is_detached: bool,
}

/// The process IDs of HAProxy's workers.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Workers {
    pub current: Vec<u32>,
    /// The workers that reloads have replaced, and that still have connections.
    pub old: Vec<u32>,
}

impl Workers {
    /// Parses the response to `show proc`.
    fn parse(answer: &str) -> Workers {
        let mut workers = Workers::default();
        let mut is_old = false;
        for line in answer.lines() {
            is_old |= line.starts_with("# old workers");
            if let [pid, "worker", ..] = Vec::from_iter(line.split_whitespace())[..]
                && let Ok(pid) = pid.parse()
            {
                if is_old {
                    workers.old.push(pid);
                } else {
                    workers.current.push(pid);
                }
            }
        }
        workers
    }

    pub fn all(&self) -> Vec<u32> {
        [&self.current[..], &self.old[..]].concat()
    }
}

/// The status of HAProxy's master process, parsed from its line in the response to `show proc`.
struct Status {
    pid: Pid,
    reloads: u64,
    has_failed: bool,
}

impl Status {
    /// Parses the status of HAProxy's master process, from a line such as `4711  master  3 [failed:
    /// 0]  0d00h01m02s  2.6.12`.
    fn parse(answer: &str) -> Option<Status> {
        let line = answer.lines().find(|line| line.contains(" master "))?;
        let words: Vec<&str> = line.split_whitespace().collect();
        let pid = Pid::from_raw(words.first()?.parse::<u32>().ok()?.try_into().ok()?)?;
        // HAProxy 2.4 has another column, and does not count failures. After one, it lists all
        // workers as old.
        if answer.contains("<relative PID>") {
            return Some(Status {
                pid,
                reloads: words.get(3)?.parse().ok()?,
                has_failed: Workers::parse(answer).current.is_empty(),
            });
        }
        Some(Status {
            pid,
            reloads: words.get(2)?.parse().ok()?,
            has_failed: line.contains("[failed:") && !line.contains("[failed: 0]"),
        })
    }
}

impl Process {
    pub fn new(program: &Path, config: &Path) -> Process {
        Process {
            program: program.to_owned(),
            config: config.to_owned(),
            socket: config.with_added_extension("sock"),
            child: None,
            pid: None,
            is_detached: false,
        }
    }

    /// Sends a command to the socket of HAProxy's master process, and returns the response. `None`
    /// if the exchange fails.
    pub async fn ask(&self, command: &str) -> Option<String> {
        let exchange = async {
            let mut stream = UnixStream::connect(&self.socket).await.ok()?;
            stream.write_all(command.as_bytes()).await.ok()?;
            stream.shutdown().await.ok()?;
            let mut answer = String::new();
            stream
                .take(ANSWER_BYTES_MAX)
                .read_to_string(&mut answer)
                .await
                .ok()?;
            Some(answer)
        };
        timeout(COMMAND_TIMEOUT, exchange).await.ok()?
    }

    /// Like [`Self::ask`], for the worker with this process ID.
    pub async fn ask_worker(&self, pid: u32, command: &str) -> Option<String> {
        let line = format!("@!{pid} {command}\n");
        timeout(WORKER_TIMEOUT, self.ask(&line)).await.ok()?
    }

    /// `None` if HAProxy does not answer, or has no current worker.
    pub async fn workers(&self) -> Option<Workers> {
        let answer = timeout(WORKER_TIMEOUT, self.ask("show proc\n"))
            .await
            .ok()??;
        let workers = Workers::parse(&answer);
        (!workers.current.is_empty()).then_some(workers)
    }

    /// Stops HAProxy if it is running, and waits until it has exited.
    pub(crate) async fn stop(&mut self) -> Result<(), String> {
        if let Some(status) = self.status().await {
            let _ = kill_process(status.pid, Signal::TERM);
        }
        self.pid = None;
        let end = Instant::now() + COMMAND_TIMEOUT;
        // HAProxy's master closes its socket after all workers have exited.
        while UnixStream::connect(&self.socket).await.is_ok() {
            if Instant::now() >= end {
                let socket = self.socket.display();
                return Err(format!(
                    "the HAProxy that listens on {socket} does not stop"
                ));
            }
            sleep(10 * POLL).await;
        }
        Ok(())
    }

    async fn status(&mut self) -> Option<Status> {
        let status = Status::parse(&self.ask("show proc\n").await?)?;
        self.pid = Some(status.pid);
        Some(status)
    }

    fn has_child(&mut self) -> bool {
        let ended = |child: &mut Child| !matches!(child.try_wait(), Ok(None));
        if self.child.take_if(ended).is_some() {
            self.pid = None;
        }
        self.child.is_some()
    }

    pub async fn is_running(&mut self) -> bool {
        if self.has_child() {
            return true;
        }
        self.pid = None;
        self.status().await.is_some()
    }

    /// Starts or reloads HAProxy, and waits until it uses the configuration file.
    pub(crate) async fn load(&mut self) -> Result<(), String> {
        if !self.is_running().await {
            self.start()?;
            return self.wait_for(0).await.map(drop);
        }
        let reloads = self.wait_for(0).await?.reloads;
        // Expect no response: HAProxy's master closes the connection when it re-executes itself.
        self.ask("reload\n").await;
        if self.wait_for(reloads + 1).await?.has_failed {
            Err(String::from(
                "HAProxy could not reload: see its messages above",
            ))
        } else {
            Ok(())
        }
    }

    fn start(&mut self) -> Result<(), String> {
        let mut command = Command::new(&self.program);
        command
            .args(["-W", "-db", "-f"])
            .arg(&self.config)
            .arg("-S");
        command.arg(format!("unix@{},mode,600", self.socket.display()));
        if self.is_detached {
            command.process_group(0);
        }
        let spawned = command.stdin(Stdio::null()).spawn();
        let child = spawned.map_err(|error| cannot_run(&self.program, &error))?;
        self.pid = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        self.child = Some(child);
        Ok(())
    }

    async fn wait_for(&mut self, reloads: u64) -> Result<Status, String> {
        let end = Instant::now() + COMMAND_TIMEOUT;
        let is_child = self.child.is_some();
        while Instant::now() < end && (!is_child || self.has_child()) {
            match self.status().await {
                Some(status) if status.reloads >= reloads => return Ok(status),
                _ => sleep(POLL).await,
            }
        }
        Err(String::from(
            "HAProxy has exited or does not answer: see its messages above",
        ))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(pid) = self.pid {
            let _ = kill_process(pid, Signal::TERM);
        }
    }
}

#[test]
fn reloads_and_workers_are_parsed() {
    let of_2_4 = "#<PID> <type> <relative PID> <reloads>\n7 master 0 3 0d00h01m02s\n# workers\n";
    let failed = Status::parse(&format!("{of_2_4}# old workers\n9 worker [was: 1] 2\n")).unwrap();
    assert_eq!((failed.reloads, failed.has_failed), (3, true));
    let loaded = Status::parse(&format!("{of_2_4}10 worker 1 0\n")).unwrap();
    assert!(!loaded.has_failed);
    let workers = Workers::parse(
        "#<PID> <type> <reloads>\n7 master 2 [failed: 0]\n# workers\n10 worker 0\n\
         # old workers\n9 worker 1\n8 worker 2\n# programs\n",
    );
    assert_eq!((workers.current, workers.old), (vec![10], vec![9, 8]));
}
