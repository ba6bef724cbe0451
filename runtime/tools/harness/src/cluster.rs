//! A cluster of real processes on this host, each of which can be killed, paused, cut off from
//! others and started again.

mod secure;
mod wait;

use crate::builder::{Builder, master_flag, members};
use crate::client::Client;
use crate::hosts::Hosts;
use crate::network::Network;
use crate::node::Node;
use crate::node::Running;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::ffi::OsStr;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// The pause between two checks, while waiting for a node.
const LOOK_PAUSE: Duration = Duration::from_millis(2);

/// How long a node may take to exit after SIGTERM before it is killed.
const END_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a scheduler may take to exit after the teardown of its framework.
const TEARDOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// The size and the settings of a cluster.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The path of the `tepui` binary that the nodes run.
    pub binary: PathBuf,
    /// The directory that contains all nodes' work directories and logs, and the schedulers'
    /// ledgers.
    pub directory: PathBuf,
    /// The number of masters in the cluster.
    pub masters: usize,
    /// How many agents.
    pub agents: usize,
    /// The resources of each agent, as in `--resources`.
    pub resources: String,
    /// More flags for the masters.
    pub master_flags: Vec<String>,
    /// More flags for the agents.
    pub agent_flags: Vec<String>,
    /// How long the certificates of a secure cluster last; `None` for an insecure cluster.
    pub secure: Option<Duration>,
}

/// A cluster. Its nodes are numbered: masters first, then agents, then schedulers. When this value
/// is dropped, all nodes are stopped.
#[derive(Debug)]
pub struct Cluster {
    plan: Plan,
    nodes: Vec<Node>,
    builder: Builder,
    client: Client,
    hosts: Option<Hosts>,
}

impl Cluster {
    /// Starts all masters and agents of the plan on free ports of the loopback interface.
    ///
    /// # Errors
    /// When a process cannot be started.
    pub fn start(plan: Plan) -> io::Result<Cluster> {
        Cluster::start_in(plan, None)
    }

    /// Starts all masters and agents of the plan, each in its own network namespace, so that
    /// [`Network::cut`] works.
    ///
    /// # Errors
    /// When the host does not allow it, for example because this process is not root.
    pub fn start_apart(plan: Plan) -> io::Result<Cluster> {
        Cluster::start_in(plan, Some(Network::new()?))
    }

    fn start_in(plan: Plan, network: Option<Network>) -> io::Result<Cluster> {
        let client = Client {
            from: network.as_ref().map(|network| network.hub().clone()),
            ..Client::default()
        };
        let mut builder = match plan.secure {
            Some(_) => Builder::new(network).secure(),
            None => Builder::new(network),
        };
        let mut cluster = Cluster {
            nodes: nodes(&plan, &mut builder)?,
            plan,
            builder,
            client,
            hosts: None,
        };
        match cluster.plan.secure {
            Some(certificates_last) => cluster.start_secure(certificates_last)?,
            None => (0..cluster.nodes.len()).try_for_each(|index| cluster.restart(index))?,
        }
        Ok(cluster)
    }

    /// Starts a scheduler, and returns its index. It launches tasks when [`Cluster::launch`]
    /// requests them, and records what it does and receives in its [`ledger`](crate::ledger). Each
    /// task finds its id in the environment variable `MESOS_TASK_ID`.
    ///
    /// # Errors
    /// When the scheduler cannot be started.
    pub fn add_scheduler(&mut self, resources: &str, command: &str) -> io::Result<usize> {
        let index = self.nodes.len();
        let name = format!("scheduler-{}", index + 1 - self.agents().end);
        let host = self.builder.add_host()?;
        let ledger = self.plan.directory.join(name);
        let mut process = tepui(&self.plan);
        process.args(["measure", "scheduler"]).args([
            master_flag(&self.masters()),
            format!("--ledger={}", ledger.display()),
            format!("--resources={resources}"),
            format!("--command={command}"),
        ]);
        if let Some(hosts) = &self.hosts {
            process.arg("--token_file").arg(hosts.token_file());
            process.arg("--ca_file").arg(hosts.authority_file());
        }
        // A scheduler reads its commands from standard input.
        process.stdin(Stdio::piped());
        self.nodes.push(host.node(process, &ledger));
        self.restart(index)?;
        Ok(index)
    }

    /// Asks a scheduler to launch this many more tasks. If the scheduler is killed, it forgets the
    /// requested tasks that it has not launched yet.
    ///
    /// # Errors
    /// When the scheduler does not run.
    pub fn launch(&mut self, scheduler: usize, more: usize) -> io::Result<()> {
        let stdin = self.running(scheduler)?.child.stdin.as_mut();
        writeln!(stdin.ok_or(io::ErrorKind::NotFound)?, "{more}")
    }

    /// Tears down a scheduler's framework with all its tasks, and waits for the scheduler to exit.
    ///
    /// # Errors
    /// When the scheduler does not exit in time.
    pub async fn teardown(&mut self, scheduler: usize) -> Result<(), String> {
        let name = self.name(scheduler).to_owned();
        let running = self
            .running(scheduler)
            .map_err(|_| format!("{name} does not run"))?;
        if let Some(stdin) = &mut running.child.stdin {
            writeln!(stdin, "teardown").map_err(|error| format!("{name}: {error}"))?;
        }
        let start = Instant::now();
        while self
            .ended(scheduler)
            .map_err(|error| error.to_string())?
            .is_none()
        {
            if start.elapsed() > TEARDOWN_TIMEOUT {
                let seconds = TEARDOWN_TIMEOUT.as_secs();
                return Err(format!(
                    "{name} has not ended {seconds} s after its teardown"
                ));
            }
            tokio::time::sleep(LOOK_PAUSE).await;
        }
        Ok(())
    }

    /// The file in which a scheduler records what it does and receives.
    #[must_use]
    pub fn ledger(&self, scheduler: usize) -> PathBuf {
        self.work_dir(scheduler)
    }

    /// Restarts a stopped node with the same flags as before.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn restart(&mut self, index: usize) -> io::Result<()> {
        assert!(self.pid(index).is_none(), "{} runs", self.name(index));
        self.nodes[index].try_start()
    }

    fn running(&mut self, index: usize) -> io::Result<&mut Running> {
        Ok(self.nodes[index]
            .running
            .as_mut()
            .ok_or(io::ErrorKind::NotFound)?)
    }

    /// Sends SIGKILL. Returns the time at which it was sent.
    ///
    /// # Errors
    /// When the node does not run.
    pub fn kill(&mut self, index: usize) -> io::Result<Instant> {
        self.running(index)?;
        let at = Instant::now();
        self.nodes[index].kill();
        Ok(at)
    }

    /// Sends a signal: SIGSTOP pauses a node, and SIGCONT resumes it.
    ///
    /// # Errors
    /// When the node is not running.
    pub fn signal(&self, index: usize, signal: Signal) -> io::Result<Instant> {
        let pid = self.pid(index).ok_or(io::ErrorKind::NotFound)?;
        let at = Instant::now();
        kill(Pid::from_raw(pid.cast_signed()), signal)?;
        Ok(at)
    }

    /// Sends SIGTERM, and waits for the node to exit. A node that does not exit in time is killed.
    ///
    /// # Errors
    /// When the node is not running, or had to be killed.
    pub fn stop(&mut self, index: usize) -> io::Result<()> {
        // A paused process only receives the signal once it is continued.
        self.signal(index, Signal::SIGTERM)?;
        self.signal(index, Signal::SIGCONT)?;

        let start = Instant::now();
        while self.ended(index)?.is_none() {
            if start.elapsed() > END_TIMEOUT {
                self.nodes[index].kill();
                let seconds = END_TIMEOUT.as_secs();
                let why = format!("{} did not end {seconds} s after SIGTERM", self.name(index));
                return Err(io::Error::new(io::ErrorKind::TimedOut, why));
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }

    /// The exit status of a node's process, or `None` unless it has exited on its own.
    ///
    /// # Errors
    /// When the status cannot be queried.
    pub fn ended(&mut self, index: usize) -> io::Result<Option<ExitStatus>> {
        let Ok(running) = self.running(index) else {
            return Ok(None);
        };
        let status = running.child.try_wait()?;
        if status.is_some() {
            self.nodes[index].running = None;
        }
        Ok(status)
    }

    /// All pairs of `node` and another node, in both directions. To isolate the node, pass them to
    /// [`Network::cut`], and later to [`Network::heal`].
    #[must_use]
    pub fn around(&self, node: usize) -> Vec<(usize, usize)> {
        let others = (0..self.nodes.len()).filter(|other| *other != node);
        others
            .flat_map(|other| [(node, other), (other, node)])
            .collect()
    }

    /// The namespaces in which the nodes run.
    ///
    /// # Errors
    /// When the cluster was not started with [`Cluster::start_apart`].
    pub fn network(&mut self) -> io::Result<&mut Network> {
        self.builder.apart()
    }

    /// The client with which requests are sent to the nodes.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// A node's process id, while it runs.
    #[must_use]
    pub fn pid(&self, index: usize) -> Option<u32> {
        self.nodes[index].pid()
    }

    /// A node's name, such as `master-1`. Its directory and its log have this name too.
    #[must_use]
    pub fn name(&self, index: usize) -> &str {
        let name = self.nodes[index].work_dir.file_name();
        name.and_then(OsStr::to_str).unwrap_or_default()
    }

    /// A node's `--work_dir`.
    #[must_use]
    pub fn work_dir(&self, index: usize) -> PathBuf {
        self.nodes[index].work_dir.clone()
    }

    /// The masters' addresses.
    #[must_use]
    pub fn masters(&self) -> Vec<String> {
        let masters = &self.nodes[..self.plan.masters];
        masters.iter().map(|node| node.api.0.clone()).collect()
    }

    /// The agents' indices.
    #[must_use]
    pub fn agents(&self) -> std::ops::Range<usize> {
        self.plan.masters..self.plan.masters + self.plan.agents
    }

    /// How many nodes there are.
    #[must_use]
    pub fn nodes(&self) -> usize {
        self.nodes.len()
    }

    /// A node's address.
    #[must_use]
    pub fn address(&self, index: usize) -> &str {
        &self.nodes[index].api.0
    }

    /// The node's metrics, if it runs and answers.
    pub async fn metrics(&self, index: usize) -> Option<Value> {
        self.ask(index, "/metrics/snapshot").await
    }

    /// The node's response as JSON, if the node is running and returns 200.
    pub async fn ask(&self, index: usize, path: &str) -> Option<Value> {
        self.pid(index)?;
        let response = self.client.get(self.address(index), path).await.ok()?;
        if response.status != 200 {
            return None;
        }
        serde_json::from_slice(&response.body).ok()
    }

    /// The logs of all nodes, for error messages.
    #[must_use]
    pub fn logs(&self) -> String {
        let log = |(index, node): (usize, &Node)| {
            format!("--- {} ---\n{}", self.name(index), node.log_text())
        };
        self.nodes.iter().enumerate().map(log).collect()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Stop the agents before the masters, so that the agents stop their tasks.
        for index in (0..self.nodes.len()).rev() {
            if self.pid(index).is_some() {
                // Errors do not matter here: the node may have exited already, and if it hangs, it
                // was killed.
                let _ = self.stop(index);
            }
        }
    }
}

/// Builds a command that runs the binary in its own process group, so that Ctrl-C reaches only this
/// program.
fn tepui(plan: &Plan) -> Command {
    let mut command = Command::new(&plan.binary);
    command.arg0("tepui").process_group(0);
    command.stdin(Stdio::null()).stdout(Stdio::null());
    command
}

/// Describes the processes of all masters and agents.
fn nodes(plan: &Plan, builder: &mut Builder) -> io::Result<Vec<Node>> {
    let mut hosts = Vec::new();
    for index in 0..plan.masters + plan.agents {
        let port = if index < plan.masters { 5050 } else { 5051 };
        hosts.push(builder.add_host_with(port)?);
    }
    let (masters, agents) = hosts.split_at(plan.masters);
    let addresses = Vec::from_iter(masters.iter().map(|host| host.address.clone()));
    let members = members((1..).zip(addresses.iter().map(String::as_str)));
    let mut nodes = Vec::new();

    let mut flags = plan.master_flags.clone();
    let state_dir = plan.directory.join("state");
    flags.push(format!("--state_dir={}", state_dir.display()));
    for (id, host) in (1..).zip(masters) {
        let work_dir = plan.directory.join(format!("master-{id}"));
        nodes.push(host.master(tepui(plan), &flags, Some((id, &members)), &work_dir));
    }

    let mut flags = vec![format!("--resources={}", plan.resources)];
    // Allow tasks to run as root, because framework tests run their tasks as the user who runs the
    // test, and that may be root.
    flags.extend(["--kill_on_exit", "--task_users=root"].map(String::from));
    flags.extend_from_slice(&plan.agent_flags);
    for (id, host) in (1..).zip(agents) {
        let work_dir = plan.directory.join(format!("agent-{id}"));
        nodes.push(host.agent(tepui(plan), &flags, &addresses, &work_dir));
    }
    Ok(nodes)
}

/// The binary of this process.
#[must_use]
pub fn own_binary() -> &'static Path {
    Path::new("/proc/self/exe")
}
