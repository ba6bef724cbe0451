//! The processes of a cluster. Functions that do not return a `Result` panic on failure.

use crate::client::Api;
use crate::network::{Namespace, open_to_network};
use crate::until;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs::{self, OpenOptions};
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

/// A process that is killed when this value is dropped. If the test fails, the log is printed.
#[derive(Debug)]
pub struct Running {
    /// The child process.
    pub child: Child,
    /// The file to which its standard error is appended.
    pub log: PathBuf,
}

impl Running {
    /// Starts `command`, with its standard error in `log`.
    pub fn start(command: &mut Command, log: &Path) -> Running {
        Running::try_start(command, log).expect("the process starts")
    }

    fn try_start(command: &mut Command, log: &Path) -> io::Result<Running> {
        let file = OpenOptions::new().create(true).append(true).open(log)?;
        Ok(Running {
            child: command.stderr(file).spawn()?,
            log: log.to_owned(),
        })
    }

    /// Sends SIGKILL, and waits until the process is gone.
    pub fn kill(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Sends `signal` to the node's process.
    pub fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.child.id().cast_signed()), signal).expect("the process exists");
    }

    /// Waits until the process exits, and returns its exit code, or -1 if a signal killed it.
    pub fn wait(&mut self) -> i32 {
        let status = until("the process ends", || self.child.try_wait().ok()?);
        status.code().unwrap_or(-1)
    }

    /// The contents of the process's log.
    #[must_use]
    pub fn log_text(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("--- {} ---\n{}", self.log.display(), self.log_text());
        }
    }
}

/// A master, an agent or a scheduler, which can be killed and started again.
#[derive(Debug)]
pub struct Node {
    /// The node's HTTP API.
    pub api: Api,
    /// The command that the next start runs.
    pub command: Command,
    /// The network namespace in which the node runs. `None` means the namespace of the calling
    /// thread.
    pub namespace: Option<Namespace>,
    /// The node's work directory. It may not exist yet.
    pub work_dir: PathBuf,
    /// The log file, shared by all of the node's processes. By default it is next to the work
    /// directory.
    pub log: PathBuf,
    /// `None` before the start, and after [`Node::kill`] or [`Node::wait`].
    pub running: Option<Running>,
}

impl Node {
    /// A node that is not started yet.
    #[must_use]
    pub fn new(command: Command, address: &str, work_dir: &Path) -> Node {
        Node {
            api: Api(address.to_owned()),
            command,
            namespace: None,
            work_dir: work_dir.to_owned(),
            log: work_dir.with_extension("log"),
            running: None,
        }
    }

    /// As [`Node::new`], for a master or an agent: adds `--ip`, `--port` and `--work_dir`. Beyond
    /// loopback, the node admits the hosts of its [`Network`](crate::network::Network).
    #[must_use]
    pub fn daemon(mut command: Command, address: &str, work_dir: &Path) -> Node {
        let (ip, port) = address.rsplit_once(':').expect("an address has a port");
        command.args([format!("--ip={ip}"), format!("--port={port}")]);
        command.arg(format!("--work_dir={}", work_dir.display()));
        if ip.parse().is_ok_and(|ip: IpAddr| !ip.is_loopback()) {
            open_to_network(&mut command);
        }
        Node::new(command, address, work_dir)
    }

    /// Starts the process. If the previous process is still running, it is killed first.
    pub fn try_start(&mut self) -> io::Result<()> {
        self.kill();
        let mut start = || Running::try_start(&mut self.command, &self.log);
        self.running = Some(match &self.namespace {
            Some(namespace) => namespace.enter(start)?,
            None => start()?,
        });
        Ok(())
    }

    /// Starts the node's process as [`Node::try_start`] does, but panics if that fails.
    pub fn start(&mut self) {
        self.try_start().expect("the node starts");
    }

    /// Sends SIGKILL if it runs, and waits until the process is gone.
    pub fn kill(&mut self) {
        self.running = None;
    }

    /// Sends `signal` to the node's running process.
    pub fn signal(&self, signal: Signal) {
        self.running.as_ref().expect("it runs").signal(signal);
    }

    /// Waits until the process exits, and returns its exit code.
    pub fn wait(&mut self) -> i32 {
        self.running.take().expect("it runs").wait()
    }

    /// The id of its process, if it has one.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        Some(self.running.as_ref()?.child.id())
    }

    /// The contents of the node's log.
    #[must_use]
    pub fn log_text(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}
