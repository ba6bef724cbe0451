//! One master as a real process, and its use of memory and CPU.

use super::cluster::own_binary;
use super::secure;
use nix::sys::resource::{Resource as Limit, getrlimit, setrlimit};
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tepui_harness::client::Client;
use tepui_harness::hosts::Hosts;
use tepui_harness::node::Node;
use tepui_harness::ports::free_ports;
use tepui_security::directory::Directory;

/// How long the master may take until a metric has the expected value.
const TIMEOUT: Duration = Duration::from_secs(600);

/// The unit of CPU time in `/proc`. It is the same on all platforms that we support.
const TICKS_PER_SECOND: u64 = 100;

/// A master that starts with an empty disk. Dropping this value kills its process.
#[derive(Debug)]
pub struct Master {
    node: Node,
    _directory: TempDir,
}

impl Master {
    /// Starts a master, and waits until it leads. This process and the master may then open as many
    /// connections as the host allows.
    ///
    /// # Errors
    /// If the master does not start.
    pub(crate) async fn start() -> Result<Master, String> {
        let (_, most) = getrlimit(Limit::RLIMIT_NOFILE).map_err(|error| error.to_string())?;
        setrlimit(Limit::RLIMIT_NOFILE, most, most).map_err(|error| error.to_string())?;
        let master = Master::spawn().map_err(|error| error.to_string())?;
        master.wait_for("master/elected", 1.0).await?;
        if let Some(hosts) = secure::hosts() {
            // The simulated agents run in this process, so join the cluster as one host, and use
            // that host's credentials for all of them.
            let join =
                |ports: Vec<u16>| hosts.join(1, (&format!("127.0.0.2:{}", ports[0]), None), false);
            free_ports(1)
                .and_then(join)
                .map_err(|error| error.to_string())?;
            Directory::new(hosts.security_dir(1))
                .install()
                .map_err(|error| error.to_string())?;
        }
        Ok(master)
    }

    fn spawn() -> std::io::Result<Master> {
        let directory = tempfile::tempdir()?;
        let address = format!("127.0.0.1:{}", free_ports(1)?[0]);
        let mut command = Command::new(own_binary());
        command.args(["master", "--logging_level=ERROR", "--end_with_parent"]);
        command.stdin(Stdio::null()).stdout(Stdio::null());
        if secure::wanted().is_some() {
            let hosts = Hosts::found((own_binary(), directory.path()), (&address, None), &[])?;
            command.arg("--security_dir").arg(hosts.security_dir(0));
            secure::enter(&hosts).map_err(std::io::Error::other)?;
        }
        let mut node = Node::daemon(command, &address, &directory.path().join("master"));
        node.try_start()?;
        Ok(Master {
            node,
            _directory: directory,
        })
    }

    /// The master's `host:port`.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.node.api.0
    }

    /// The directory of the master's flight recorder.
    pub(crate) fn recording_directory(&self) -> PathBuf {
        match std::env::var_os("TEPUI_RECORDING_DIR") {
            Some(directory) => PathBuf::from(directory),
            None => self.node.work_dir.join("recording"),
        }
    }

    /// The master's resident memory, in bytes.
    #[must_use]
    pub fn memory(&self) -> u64 {
        self.status("VmRSS:")
    }

    /// The most resident memory that the master ever had, in bytes.
    #[must_use]
    pub fn memory_peak(&self) -> u64 {
        self.status("VmHWM:")
    }

    fn status(&self, field: &str) -> u64 {
        let path = format!("/proc/{}/status", self.node.pid().unwrap_or_default());
        let status = fs::read_to_string(path).unwrap_or_default();
        let line = status.lines().find_map(|line| line.strip_prefix(field));
        let kib = line.and_then(|line| line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok());
        kib.unwrap_or(0) * 1024
    }

    /// The CPU time that the master has used.
    #[must_use]
    pub fn cpu(&self) -> Duration {
        cpu_of(&self.node.pid().unwrap_or_default().to_string())
    }

    /// Waits until a metric has this value.
    ///
    /// # Errors
    /// If that takes too long.
    pub(crate) async fn wait_for(&self, metric: &str, value: f64) -> Result<(), String> {
        let client = Client {
            identity: secure::identity(),
            ..Client::default()
        };
        let start = Instant::now();
        loop {
            let answer = client.get(self.address(), "/metrics/snapshot").await;
            let metrics = answer.unwrap_or_default().json()[metric].as_f64();
            if metrics == Some(value) {
                return Ok(());
            }
            if start.elapsed() > TIMEOUT {
                return Err(format!("{metric} is {metrics:?} and not {value}"));
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
}

/// The CPU time that `/proc/<name>` has used: a process by its pid, `self` or `thread-self`.
#[must_use]
pub fn cpu_of(name: &str) -> Duration {
    let stat = fs::read_to_string(format!("/proc/{name}/stat")).unwrap_or_default();
    // The program's name, which is in parentheses, may contain spaces. So count the fields from the
    // closing parenthesis.
    let fields = stat.rsplit(") ").next().unwrap_or_default();
    let times = fields.split(' ').skip(11).take(2);
    let ticks: u64 = times.filter_map(|time| time.parse::<u64>().ok()).sum();
    Duration::from_millis(ticks * 1_000 / TICKS_PER_SECOND)
}

/// The CPU time that all processes of this host have used.
#[must_use]
pub fn cpu_of_host() -> Duration {
    let stat = fs::read_to_string("/proc/stat").unwrap_or_default();
    let all = stat.lines().next().unwrap_or_default();
    let times: Vec<u64> = all
        .split_ascii_whitespace()
        .skip(1)
        .filter_map(|time| time.parse().ok())
        .collect();
    // In `/proc/stat`, the fourth and fifth fields are idle time. The fields after the eighth are
    // already included in earlier ones.
    let busy = times.iter().take(8).sum::<u64>() - times.iter().skip(3).take(2).sum::<u64>();
    Duration::from_millis(busy * 1_000 / TICKS_PER_SECOND)
}
