//! Runs HAProxy in its master-worker mode, and reloads it through the master's socket.
//!
//! On a reload, the master passes the listening sockets to a new worker, so no connection is
//! refused. The old worker ends when its connections have ended.

use super::file::{COMMAND_TIMEOUT, beside};
use rustix::process::{Pid, Signal, kill_process};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

const POLL: Duration = Duration::from_millis(5);

/// A handle to an HAProxy process. Dropping the handle stops HAProxy.
pub struct Process {
    program: PathBuf,
    config: PathBuf,
    socket: PathBuf,
    /// HAProxy's master process. `None` if an earlier `tepui haproxy`, which was killed, started
    /// it.
    child: Option<Child>,
    pid: Option<Pid>,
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
        Some(Status {
            pid: Pid::from_raw(words.first()?.parse::<u32>().ok()?.try_into().ok()?)?,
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
            socket: beside(config, ".sock"),
            child: None,
            pid: None,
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
                .take(1 << 20)
                .read_to_string(&mut answer)
                .await
                .ok()?;
            Some(answer)
        };
        timeout(COMMAND_TIMEOUT, exchange).await.ok()?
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
        let child = command.stdin(Stdio::null()).spawn().map_err(|error| {
            let program = self.program.display();
            format!("cannot run {program}: {error}. Install HAProxy, or name it with --haproxy")
        })?;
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
