//! Runs the load balancer of a marked host.
//!
//! The agent's child is the controller, `tepui haproxy --managed`, which starts and configures
//! HAProxy. Only SIGTERM makes the controller stop HAProxy. If the controller or the agent ends in
//! any other way, HAProxy keeps serving, and the next controller adopts it.

use super::companion::{self, Companion, Companions};
use super::follower::{AssignmentReceiver, CHECK_INTERVAL, Host, certified_id, changed};
use rustix::process::Signal;
use std::ffi::OsString;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::model::BalancerHost;
use tepui_core::resources::Range;
use tepui_host_network::DNS_PORT;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout};

/// The log of the controller and of HAProxy.
const LOG: &str = "balancer.log";

/// HAProxy's configuration. Its sockets and keys are in the same directory.
const OUTPUT: &str = "haproxy.cfg";

/// The file from which the controller reads the address of the scheduler's leader.
const SCHEDULER: &str = "scheduler";

/// The paths of Unix sockets have at most 107 bytes, including the names that HAProxy's get.
const DIRECTORY_BYTES_MAX: usize = 69;

/// The pause before a controller is started again. A controller that has run for this long counts
/// as working.
const RESTART_PAUSE: Duration = Duration::from_secs(2);

/// How long a controller may take to stop HAProxy.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// How much of the end of the log is searched for the controller's error.
const TAIL_BYTES: u64 = 4_096;

/// How the agent runs a load balancer.
#[derive(Clone, Debug)]
pub struct Options {
    /// Starts the controller.
    pub companions: Companions,
    /// The directory for HAProxy's files. It has private keys, so it must be hidden from tasks.
    pub directory: PathBuf,
    /// The absolute path of the directory with the host's identity.
    pub security_dir: Option<PathBuf>,
    /// The agent's own port, which no app may publish.
    pub agent_port: u16,
    /// The ports that the agent offers to tasks, which no app may publish either.
    pub task_ports: Vec<Range>,
}

#[derive(Debug)]
struct Controller {
    companion: Companion,
    /// Its flags, apart from the scheduler's address, which changes without a restart.
    flags: Vec<OsString>,
    started_at: Instant,
    /// The length of the log before it started.
    log_offset: u64,
}

#[derive(Debug)]
pub(super) struct Balancer {
    options: Options,
    controller: Option<Controller>,
    /// When the next controller may start, or the next attempt to stop HAProxy.
    retry_at: Instant,
    problem: watch::Sender<Option<String>>,
}

/// Starts and stops the load balancer as the assignments say, until the future is dropped.
pub(super) async fn follow(
    balancer: Arc<Mutex<Balancer>>,
    host: Host,
    mut assignments: AssignmentReceiver,
) {
    loop {
        let assignment = assignments.borrow_and_update().clone();
        let Some(assignment) = assignment else {
            changed(&mut assignments).await;
            continue;
        };
        let mut locked = balancer.lock().await;
        match host.balancer(&assignment) {
            Some(settings) => locked.keep_running(settings, &assignment.scheduler).await,
            None if Instant::now() < locked.retry_at => {}
            None => locked.stop().await,
        }
        drop(locked);
        tokio::select! {
            () = changed(&mut assignments) => {}
            () = sleep(CHECK_INTERVAL) => {}
        }
    }
}

impl Balancer {
    pub(super) fn new(options: Options) -> Balancer {
        Balancer {
            options,
            controller: None,
            retry_at: Instant::now(),
            problem: watch::Sender::default(),
        }
    }

    /// Why the load balancer does not run.
    pub(super) fn problems(&self) -> watch::Receiver<Option<String>> {
        self.problem.subscribe()
    }

    async fn keep_running(&mut self, settings: &BalancerHost, scheduler: &str) {
        let log = self.options.companions.log(LOG);
        let flags = self.options.flags(settings, certified_id().is_some());
        if let Some(mut controller) = self.controller.take() {
            if controller.companion.has_exited() {
                self.fail(last_error(&log, controller.log_offset));
            } else if controller.flags == flags {
                if controller.started_at.elapsed() >= RESTART_PAUSE {
                    self.problem.send_replace(None);
                }
                self.controller = Some(controller);
            } else {
                controller.companion.signal(Signal::KILL);
                controller.companion.wait().await;
            }
        }
        // Keep serving even if the log cannot be rotated.
        let _ = companion::rotate(&log);
        if Instant::now() < self.retry_at {
            return;
        }
        let mut result = self.options.write_scheduler(scheduler);
        if result.is_ok() && self.controller.is_none() {
            result = self.start(flags, scheduler);
        }
        if let Err(error) = result {
            self.fail(format!("cannot start the load balancer: {error}"));
        }
    }

    fn start(&mut self, flags: Vec<OsString>, scheduler: &str) -> io::Result<()> {
        let companions = &self.options.companions;
        let mut command = companions.command(LOG)?;
        command.args(["haproxy", "--managed"]).args(&flags);
        command.arg(format!("--marathon={scheduler}"));
        let log_offset = fs::metadata(companions.log(LOG))?.len();
        self.controller = Some(Controller {
            companion: companions.spawn(command)?,
            flags,
            started_at: Instant::now(),
            log_offset,
        });
        if self.problem.borrow().is_none() {
            let log = companions.log(LOG);
            tracing::info!("started the load balancer, which logs to {}", log.display());
        }
        Ok(())
    }

    fn fail(&mut self, problem: String) {
        self.retry_at = Instant::now() + RESTART_PAUSE;
        if self.problem.borrow().as_ref() != Some(&problem) {
            tracing::warn!("{problem}");
            self.problem.send_replace(Some(problem));
        }
    }

    /// Stops HAProxy, also one that a previous agent process has started, and deletes its files.
    pub(super) async fn stop(&mut self) {
        if let Some(mut controller) = self.controller.take() {
            controller.companion.signal(Signal::TERM);
            wait_or_kill(&mut controller.companion).await;
        }
        if self.options.directory.exists() {
            if let Err(error) = self.stop_haproxy().await {
                return self.fail(format!("cannot stop the load balancer: {error}"));
            }
            tracing::info!("stopped the load balancer");
        }
        self.problem.send_replace(None);
    }

    async fn stop_haproxy(&self) -> io::Result<()> {
        let Options {
            companions,
            directory,
            ..
        } = &self.options;
        let mut command = companions.command(LOG)?;
        command.args(["haproxy", "--stop"]);
        command.arg(path_flag("--output=", &directory.join(OUTPUT)));
        let log = companions.log(LOG);
        let log_offset = fs::metadata(&log)?.len();
        let mut stopper = companions.spawn(command)?;
        wait_or_kill(&mut stopper).await;
        if !stopper.has_succeeded() {
            // Keep the files, through which the next attempt finds HAProxy.
            return Err(io::Error::other(last_error(&log, log_offset)));
        }
        fs::remove_dir_all(directory)
    }
}

async fn wait_or_kill(companion: &mut Companion) {
    if timeout(STOP_TIMEOUT, companion.wait()).await.is_err() {
        companion.signal(Signal::KILL);
        companion.wait().await;
    }
}

impl Options {
    fn flags(&self, settings: &BalancerHost, is_secure: bool) -> Vec<OsString> {
        let mut flags = vec![
            format!("--parent_pid={}", std::process::id()),
            format!("--hostname={}", settings.hostname),
            format!("--http_port={}", settings.http_port),
            format!("--https_port={}", settings.https_port),
            format!("--reserved_ports={},{DNS_PORT}", self.agent_port),
        ];
        for range in &self.task_ports {
            flags.push(format!("--task_ports={range}"));
        }
        if let Some(ip) = &settings.ip {
            flags.push(format!("--ip={ip}"));
        }
        if !settings.trusted_proxies.is_empty() {
            let proxies = settings.trusted_proxies.join(",");
            flags.push(format!("--trusted_proxies={proxies}"));
        }
        let mut flags: Vec<OsString> = flags.into_iter().map(OsString::from).collect();
        flags.push(path_flag("--output=", &self.directory.join(OUTPUT)));
        let scheduler = self.directory.join(SCHEDULER);
        flags.push(path_flag("--marathon_file=", &scheduler));
        if is_secure && let Some(directory) = &self.security_dir {
            flags.push(path_flag("--security_dir=", directory));
        }
        flags
    }

    /// Creates the directory, and stores the scheduler's address in it.
    fn write_scheduler(&self, scheduler: &str) -> io::Result<()> {
        let path = self.directory.join(SCHEDULER);
        if fs::read_to_string(&path).is_ok_and(|stored| stored == scheduler) {
            return Ok(());
        }
        let text = self.directory.to_string_lossy();
        if text.len() > DIRECTORY_BYTES_MAX || text.contains(char::is_whitespace) {
            return Err(io::Error::other(format!(
                "HAProxy's sockets cannot be in {text}, because that path has spaces or more than \
                 {DIRECTORY_BYTES_MAX} bytes. Start the agent with a short --runtime_dir"
            )));
        }
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o700);
        builder.create(&self.directory)?;
        let fresh = path.with_extension("new");
        fs::write(&fresh, scheduler)?;
        fs::rename(fresh, path)
    }
}

fn path_flag(prefix: &str, path: &Path) -> OsString {
    let mut flag = OsString::from(prefix);
    flag.push(path);
    flag
}

/// The message with which a controller has exited, for the operator. Its output begins at `offset`.
fn last_error(log: &Path, offset: u64) -> String {
    let read_tail = || {
        let mut file = File::open(log)?;
        let start = offset.max(file.metadata()?.len().saturating_sub(TAIL_BYTES));
        file.seek(SeekFrom::Start(start))?;
        let mut tail = Vec::new();
        file.take(TAIL_BYTES).read_to_end(&mut tail)?;
        io::Result::Ok(tail)
    };
    let tail = read_tail().unwrap_or_default();
    let tail = String::from_utf8_lossy(&tail);
    let mut lines = tail.lines().rev();
    match lines.find_map(|line| line.strip_prefix("tepui: ")) {
        Some(message) => message.to_owned(),
        None => format!("`tepui haproxy` has exited: see {}", log.display()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_error_of_the_latest_controller_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join(LOG);
        let text = "tepui: old\nINFO started\ntepui: HAProxy is not installed\n[NOTICE] other\n";
        fs::write(&log, text).unwrap();
        assert_eq!(last_error(&log, 11), "HAProxy is not installed");
        let silent = last_error(&log, text.len() as u64);
        assert!(silent.starts_with("`tepui haproxy` has exited"), "{silent}");
    }
}
