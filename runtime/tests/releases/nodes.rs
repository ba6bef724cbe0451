//! The processes of a cluster. Each can run a different release's binary.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tepui_testkit::http::Connection;
use tepui_testkit::identity::Identity;
use tepui_testkit::support::kill_processes_with;

/// The timeout for every wait. It is generous, because the host may be busy.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The pause before a condition is checked again.
pub const POLL: Duration = Duration::from_millis(50);

pub const MASTERS: [&str; 3] = ["master-1", "master-2", "master-3"];
pub const AGENTS: [&str; 2] = ["agent-1", "agent-2"];
pub const SCHEDULERS: [&str; 2] = ["service-1", "cron-1"];
pub const STANDBYS: [&str; 2] = ["service-2", "cron-2"];
/// The hosts of a secure cluster. Each runs the components that its `node.toml` lists.
pub const HOSTS: [&str; 2] = ["host-1", "host-2"];
/// The hosts of a secure cluster with three masters. They include [`HOSTS`].
pub const MASTER_HOSTS: [&str; 3] = ["host-1", "host-2", "host-3"];

/// The name prefixes of the environment variables that the `tepui` binary reads.
pub const PREFIXES: [&str; 4] = ["TEPUI_", "MESOS_", "MARATHON_", "CHRONOS_"];

/// What a node logs when it cannot read a message or a file.
const COMPLAINTS: [&str; 4] = [
    "ignored a message",
    "this build lacks",
    "damaged",
    "ignores the history of usage",
];

pub struct Nodes {
    /// The binary that runs client commands.
    pub client: PathBuf,
    /// The masters that the cluster consists of.
    pub masters: &'static [&'static str],
    /// The user and group of all processes, if they are not those of the test.
    pub user: Option<u32>,
    /// Named values for the test's probes: the address of each node, and the values that earlier
    /// probes have captured.
    pub variables: BTreeMap<String, String>,
    /// The CA and the token for the HTTP requests of probes, in a secure cluster.
    pub identity: Identity,
    /// The connections of streaming responses, which are kept open.
    pub streams: Vec<Connection>,
    running: BTreeMap<&'static str, Child>,
    directory: TempDir,
}

impl Nodes {
    /// Chooses a directory and ports, and starts nothing.
    pub fn new(client: &Path) -> Nodes {
        let names = [&MASTERS[..], &AGENTS, &SCHEDULERS, &STANDBYS, &["closed"]].concat();
        let ports = tepui_testkit::ports::free_ports(names.len()).unwrap();
        let addresses = ports.iter().map(|port| format!("127.0.0.1:{port}"));
        Nodes {
            client: client.to_owned(),
            masters: &MASTERS,
            user: None,
            variables: names.into_iter().map(Into::into).zip(addresses).collect(),
            identity: Identity::default(),
            streams: Vec::new(),
            running: BTreeMap::new(),
            // Use `/tmp` instead of TMPDIR, because the path ends up in the files of a frozen
            // release.
            directory: tempfile::tempdir_in("/tmp").unwrap(),
        }
    }

    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Builds a command that runs in the cluster's directory, isolated from the user's settings and
    /// from other clusters.
    pub fn command(&self, binary: &Path) -> Command {
        let mut command = Command::new(binary);
        for (name, _) in std::env::vars_os() {
            let starts = |prefix: &&str| name.to_string_lossy().starts_with(prefix);
            if PREFIXES.iter().any(starts) {
                command.env_remove(name);
            }
        }
        let masters = self.masters.iter().map(|name| &*self.variables[*name]);
        command
            .env("TEPUI_MASTER", Vec::from_iter(masters).join(","))
            .env("TEPUI_HELP_FOR_TESTS", "1")
            .env("XDG_CONFIG_HOME", self.directory().join("config"))
            .current_dir(self.directory())
            .stdin(Stdio::null());
        if let Some(user) = self.user {
            command.uid(user).gid(user);
        }
        command
    }

    pub fn start(&mut self, names: &[&'static str], binary: &Path) {
        for name in names {
            let log = self.directory().join(format!("{name}.log"));
            let log = File::options().create(true).append(true).open(log);
            let mut command = self.command(binary);
            if MASTER_HOSTS.contains(name) {
                command.args(["start", "--work_dir", name]);
                command.env("TEPUI_STATE_DIR", self.directory().join("state"));
                command.env("TEPUI_RUNTIME_DIR", self.directory().join("run"));
                command.env("TEPUI_GC_DISK_HEADROOM", "0");
            } else {
                command.args(self.arguments(name).split(' '));
                // Keep volumes for a century. Set this through the environment, because earlier
                // releases would reject the flag.
                command.env("TEPUI_KEEP_VOLUMES", "36500days");
            }
            let child = command.stdout(Stdio::null()).stderr(log.unwrap()).spawn();
            assert!(self.running.insert(name, child.unwrap()).is_none());
        }
    }

    /// Starts the masters, the agents and one instance of each scheduler.
    pub fn start_all(&mut self, binary: &Path) {
        self.start(&[self.masters, &AGENTS, &SCHEDULERS].concat(), binary);
    }

    fn arguments(&self, name: &str) -> String {
        let (role, number) = name.split_once('-').unwrap();
        let (_, port) = self.variables[name].split_once(':').unwrap();
        let directory = self.directory().display();
        let node = format!("--port={port} --work_dir={directory}/{name}");
        let flags = match role {
            "master" => {
                let member = |name: &&str| {
                    let id = name.trim_start_matches("master-");
                    format!("{id}={}", self.variables[*name])
                };
                let masters = Vec::from_iter(self.masters.iter().map(member)).join(",");
                // Use long timeouts, so that a busy host does not cause an election.
                format!(
                    "{node} --id={number} --masters={masters} --state_dir={directory}/state \
                     --log_lease_timeout=2secs --log_election_timeout=2400ms"
                )
            }
            "agent" => format!(
                "{node} --runtime_dir={directory}/run --task_users=root \
                 --attributes=rack:r{number} \
                 --resources=cpus:4;mem:2048;disk:1024;ports:[31000-31099] --gc_disk_headroom=0"
            ),
            "service" => format!(
                "--http_port={port} --mesos_role=services --cron={}",
                self.variables["cron-1"]
            ),
            _ => format!("--http_port={port}"),
        };
        format!("{role} {flags} --end_with_parent")
    }

    /// Stops nodes as an operator does for an upgrade: their tasks keep running.
    pub fn stop(&mut self, names: &[&str]) {
        for name in names {
            assert!(self.end(name, Signal::SIGTERM), "{name} does not end");
        }
    }

    /// Sends `signal` to a node, and waits for it to exit. Returns whether the signal was enough to
    /// stop it.
    fn end(&mut self, name: &str, signal: Signal) -> bool {
        let Some(mut child) = self.running.remove(name) else {
            return true;
        };
        // Signal only a process that is still running. Once it has been reaped, its pid may belong
        // to another process.
        if child.try_wait().unwrap().is_none() {
            kill(Pid::from_raw(child.id() as i32), signal).unwrap();
        }
        let has_ended = comes_true(|| child.try_wait().unwrap().is_some());
        child.kill().unwrap();
        child.wait().unwrap();
        has_ended
    }

    /// Fails if a node has exited unexpectedly, or has logged that it cannot read something.
    pub fn assert_sound(&mut self) {
        for (name, child) in &mut self.running {
            assert_eq!(child.try_wait().unwrap(), None, "{name} has ended");
        }
        for name in self.running.keys() {
            let log = self.log(name);
            for complaint in COMPLAINTS {
                let line = log.lines().find(|line| line.contains(complaint));
                assert_eq!(line, None, "in the log of {name}");
            }
        }
    }

    fn log(&self, name: &str) -> String {
        let mut files = vec![self.directory().join(format!("{name}.log"))];
        // A host has a log for each of its components.
        let parts = fs::read_dir(self.directory().join(name).join("logs"));
        files.extend(parts.into_iter().flatten().flatten().map(|one| one.path()));
        files.iter().flat_map(fs::read_to_string).collect()
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for name in self.running.keys() {
                let log = self.log(name);
                let lines = Vec::from_iter(log.lines());
                let last = lines[lines.len().saturating_sub(15)..].join("\n");
                eprintln!("--- {name} ---\n{last}");
            }
        }
        // Stop the schedulers first, or they would replace the tasks that stop with the agents.
        for name in [&SCHEDULERS[..], &STANDBYS, &AGENTS, &MASTERS].concat() {
            match AGENTS.contains(&name) {
                true => self.end(name, Signal::SIGUSR1),
                false => self.end(name, Signal::SIGKILL),
            };
        }
        for name in MASTER_HOSTS {
            self.end(name, Signal::SIGTERM);
        }
        // Stopping a host leaves its tasks running, so kill them here.
        if self.directory().join(HOSTS[0]).exists() {
            kill_processes_with(self.directory());
        }
    }
}

/// Waits until `holds` returns true, and returns false on a timeout. It must not panic, because
/// `drop` uses it.
pub fn comes_true(mut holds: impl FnMut() -> bool) -> bool {
    let start = Instant::now();
    while !holds() {
        if start.elapsed() > WAIT_TIMEOUT {
            return false;
        }
        std::thread::sleep(POLL);
    }
    true
}
