//! Starts the agent's companions: processes of the same binary that may outlive the agent.

use crate::container::Reaper;
use crate::container::proc_fs::Process;
use crate::container::reaper::ExitStatus;
use rustix::process::Signal;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::TryRecvError;

/// The path of this program. `current_exe` would name a deleted file after the binary was replaced.
const BINARY: &str = "/proc/self/exe";

/// The variable that shows operators which agent a process belongs to.
const LABEL: &str = "TEPUI_AGENT";

const UNKNOWN_STATUS: ExitStatus = -1;

/// The size at which a log is rotated. One previous log is kept.
const LOG_BYTES_MAX: u64 = 8 << 20;

/// What is needed to start companions.
#[derive(Clone, Debug)]
pub struct Companions {
    /// The agent's reaper.
    pub reaper: Reaper,
    /// The absolute path of the agent's work directory.
    pub work_dir: PathBuf,
}

/// A running companion. Dropping this value leaves the process running.
#[derive(Debug)]
pub(super) struct Companion {
    process: Option<Process>,
    exited: Receiver<ExitStatus>,
    status: Option<ExitStatus>,
}

impl Companions {
    /// Prepares to start companions for the agent with this work directory.
    ///
    /// # Errors
    /// If the path is relative, and the current directory is unknown.
    pub fn new(reaper: Reaper, work_dir: &Path) -> io::Result<Companions> {
        let work_dir = std::path::absolute(work_dir)?;
        Ok(Companions { reaper, work_dir })
    }

    /// The path of the log with this file name.
    pub(super) fn log(&self, name: &str) -> PathBuf {
        self.work_dir.join("meta").join(name)
    }

    /// A command that runs this binary, and appends its output to the log with this file name.
    pub(super) fn command(&self, log: &str) -> io::Result<Command> {
        let mut options = OpenOptions::new();
        options.create(true).append(true).mode(0o600);
        let log = options.open(self.log(log))?;
        let mut command = Command::new(BINARY);
        command
            .arg0("tepui")
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .env(LABEL, &self.work_dir)
            .current_dir("/")
            .process_group(0)
            .stdin(File::open("/dev/null")?)
            .stdout(log.try_clone()?)
            .stderr(log);
        Ok(command)
    }

    /// Starts a companion. Takes the command, which holds copies of the child's descriptors.
    pub(super) fn spawn(&self, mut command: Command) -> io::Result<Companion> {
        let child = self.reaper.spawn(&mut command)?;
        // The agent already warns at startup if no process can leave its service's cgroup.
        if let Err(error) = tepui_isolation::cgroup::leave_service(child.pid) {
            tracing::debug!("a companion stays in the agent's cgroups: {error}");
        }
        let process = Process::read(child.pid);
        Ok(Companion {
            // If the child has already been reaped, its pid may belong to another process.
            process: process.filter(|process| process.parent == std::process::id()),
            exited: child.exited,
            status: None,
        })
    }
}

impl Companion {
    pub(super) fn has_exited(&mut self) -> bool {
        if self.status.is_none() {
            self.status = match self.exited.try_recv() {
                Ok(status) => Some(status),
                Err(TryRecvError::Closed) => Some(UNKNOWN_STATUS),
                Err(TryRecvError::Empty) => None,
            };
        }
        self.status.is_some()
    }

    pub(super) fn has_succeeded(&self) -> bool {
        self.status == Some(0)
    }

    pub(super) fn signal(&self, signal: Signal) {
        if let Some(process) = &self.process {
            // The process may have exited already.
            let _ = process.signal(signal);
        }
    }

    pub(super) async fn wait(&mut self) {
        if self.status.is_none() {
            self.status = Some((&mut self.exited).await.unwrap_or(UNKNOWN_STATUS));
        }
    }
}

/// Rotates a log if it is too large. The file is copied and truncated, because its writers keep it
/// open.
pub(super) fn rotate(log: &Path) -> io::Result<()> {
    if fs::metadata(log)?.len() < LOG_BYTES_MAX {
        return Ok(());
    }
    let copied = fs::copy(log, log.with_extension("log.1"));
    // Truncate even if the copy has failed: the disk may be full.
    OpenOptions::new().write(true).open(log)?.set_len(0)?;
    copied.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_log_is_rotated() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("a.log");
        let length = |name: &str| fs::metadata(directory.path().join(name)).unwrap().len();
        fs::write(&log, "line\n").unwrap();
        rotate(&log).unwrap();
        assert_eq!(length("a.log"), 5);
        File::create(&log).unwrap().set_len(LOG_BYTES_MAX).unwrap();
        rotate(&log).unwrap();
        assert_eq!([length("a.log"), length("a.log.1")], [0, LOG_BYTES_MAX]);
    }
}
