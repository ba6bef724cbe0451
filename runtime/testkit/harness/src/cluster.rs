//! A cluster of real processes on this host, each of which can be killed, paused, cut off from
//! others and started again.

mod wait;

use crate::client::Client;
use crate::network::Network;
use crate::ports::free_ports;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// The pause between two checks, while waiting for a node.
const LOOK_PAUSE: Duration = Duration::from_millis(2);

/// How long a node may take to end after SIGTERM before it is killed.
const END_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a scheduler may take to end after the teardown of its framework.
const TEARDOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// What a cluster consists of.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The binary.
    pub binary: PathBuf,
    /// The folder that contains all nodes' work directories and logs, and the schedulers' ledgers.
    pub folder: PathBuf,
    /// How many masters.
    pub masters: usize,
    /// How many agents.
    pub agents: usize,
    /// The resources of each agent, as in `--resources`.
    pub resources: String,
    /// More flags for the masters.
    pub master_flags: Vec<String>,
    /// More flags for the agents.
    pub agent_flags: Vec<String>,
}

/// One process.
#[derive(Debug)]
struct Node {
    name: String,
    arguments: Vec<String>,
    address: String,
    child: Option<Child>,
}

/// A cluster. Its nodes are numbered: masters first, then agents, then schedulers. When this value
/// is dropped, all nodes are stopped.
#[derive(Debug)]
pub struct Cluster {
    plan: Plan,
    nodes: Vec<Node>,
    network: Option<Network>,
    client: Client,
}

impl Cluster {
    /// Starts all masters and agents of the plan on free ports of the loopback interface.
    ///
    /// # Errors
    /// When a process cannot be started.
    pub fn start(plan: Plan) -> io::Result<Cluster> {
        let ports = free_ports(plan.masters + plan.agents)?;
        let addresses = ports.iter().map(|port| format!("127.0.0.1:{port}"));
        Cluster::start_at(plan, &addresses.collect::<Vec<_>>(), None)
    }

    /// Starts all masters and agents of the plan, each in its own network namespace, so that
    /// [`Cluster::cut`] works.
    ///
    /// # Errors
    /// When the host does not allow it, for example because this process is not root.
    pub fn start_apart(plan: Plan) -> io::Result<Cluster> {
        let mut network = Network::new()?;
        let mut addresses = Vec::new();
        for index in 0..plan.masters + plan.agents {
            let port = if index < plan.masters { 5050 } else { 5051 };
            addresses.push(format!("{}:{port}", network.add()?));
        }
        Cluster::start_at(plan, &addresses, Some(network))
    }

    fn start_at(plan: Plan, addresses: &[String], network: Option<Network>) -> io::Result<Cluster> {
        let client = Client {
            from: network.as_ref().map(|network| network.hub().clone()),
            ..Client::default()
        };
        let mut cluster = Cluster {
            nodes: nodes(&plan, addresses),
            plan,
            network,
            client,
        };
        for index in 0..cluster.nodes.len() {
            cluster.restart(index)?;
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
        let address = self.network.as_mut().map(Network::add).transpose()?;
        let arguments = vec![
            String::from("measure"),
            String::from("scheduler"),
            format!("--master={}", self.masters().join(",")),
            format!("--ledger={}", self.plan.folder.join(&name).display()),
            format!("--resources={resources}"),
            format!("--command={command}"),
        ];
        self.nodes.push(Node {
            name,
            arguments,
            address: address.unwrap_or_default(),
            child: None,
        });
        self.restart(index)?;
        Ok(index)
    }

    /// Asks a scheduler to launch this many more tasks. If the scheduler is killed, it forgets the
    /// requested tasks that it has not launched yet.
    ///
    /// # Errors
    /// When the scheduler does not run.
    pub fn launch(&mut self, scheduler: usize, more: usize) -> io::Result<()> {
        let child = self.nodes[scheduler].child.as_mut();
        let stdin = child.and_then(|child| child.stdin.as_mut());
        writeln!(stdin.ok_or(io::ErrorKind::NotFound)?, "{more}")
    }

    /// Ends a scheduler's framework with all its tasks, and waits for the scheduler's end.
    ///
    /// # Errors
    /// When it does not end in time.
    pub async fn teardown(&mut self, scheduler: usize) -> Result<(), String> {
        let name = self.name(scheduler).to_owned();
        let child = self.nodes[scheduler].child.as_mut();
        let child = child.ok_or_else(|| format!("{name} does not run"))?;
        if let Some(stdin) = &mut child.stdin {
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
        self.plan.folder.join(&self.nodes[scheduler].name)
    }

    /// Starts a node that does not run, with the same flags as before.
    ///
    /// # Errors
    /// When the host refuses.
    pub fn restart(&mut self, index: usize) -> io::Result<()> {
        let node = &mut self.nodes[index];
        assert!(node.child.is_none(), "{} runs", node.name);
        let log = self.plan.folder.join(format!("{}.log", node.name));
        let log = OpenOptions::new().create(true).append(true).open(log)?;
        let mut command = Command::new(&self.plan.binary);
        command
            .arg0("tepui")
            .args(&node.arguments)
            .stdin(if index < self.plan.masters + self.plan.agents {
                Stdio::null()
            } else {
                // A scheduler reads its commands from standard input.
                Stdio::piped()
            })
            .stdout(Stdio::null())
            .stderr(log)
            .process_group(0);
        node.child = Some(match &self.network {
            Some(network) => network.node(index).enter(|| command.spawn())?,
            None => command.spawn()?,
        });
        Ok(())
    }

    /// Sends SIGKILL. Returns the time at which it was sent.
    ///
    /// # Errors
    /// When the node does not run.
    pub fn kill(&mut self, index: usize) -> io::Result<Instant> {
        let mut child = self.nodes[index]
            .child
            .take()
            .ok_or(io::ErrorKind::NotFound)?;
        let at = Instant::now();
        child.kill()?;
        child.wait()?;
        Ok(at)
    }

    /// Sends a signal: SIGSTOP pauses a node, SIGCONT lets it run on.
    ///
    /// # Errors
    /// When the node does not run.
    pub fn signal(&self, index: usize, signal: Signal) -> io::Result<Instant> {
        let child = self.nodes[index].child.as_ref();
        let child = child.ok_or(io::ErrorKind::NotFound)?;
        let at = Instant::now();
        kill(Pid::from_raw(child.id().cast_signed()), signal)?;
        Ok(at)
    }

    /// Sends SIGTERM, and waits for the node to end. A node that does not end in time is killed.
    ///
    /// # Errors
    /// When the node does not run, or had to be killed.
    pub fn stop(&mut self, index: usize) -> io::Result<()> {
        // A paused process only receives the signal once it is continued.
        self.signal(index, Signal::SIGTERM)?;
        self.signal(index, Signal::SIGCONT)?;
        let node = &mut self.nodes[index];
        let mut child = node.child.take().ok_or(io::ErrorKind::NotFound)?;
        let start = Instant::now();
        while child.try_wait()?.is_none() {
            if start.elapsed() > END_TIMEOUT {
                child.kill()?;
                child.wait()?;
                let seconds = END_TIMEOUT.as_secs();
                let why = format!("{} did not end {seconds} s after SIGTERM", node.name);
                return Err(io::Error::new(io::ErrorKind::TimedOut, why));
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }

    /// How a node's process ended; `None` if it has not ended by itself.
    ///
    /// # Errors
    /// When the host does not report it.
    pub fn ended(&mut self, index: usize) -> io::Result<Option<ExitStatus>> {
        let Some(child) = &mut self.nodes[index].child else {
            return Ok(None);
        };
        let status = child.try_wait()?;
        if status.is_some() {
            self.nodes[index].child = None;
        }
        Ok(status)
    }

    /// Drops all packets from one node to another. Neither node is notified: their connections stay
    /// open.
    ///
    /// # Errors
    /// When the cluster was not started with [`Cluster::start_apart`].
    pub fn cut(&mut self, from: usize, to: usize) -> io::Result<()> {
        self.network()?.cut(&[(from, to)])
    }

    /// Lets packets pass again after [`Cluster::cut`].
    ///
    /// # Errors
    /// When the packets were not dropped.
    pub fn heal(&mut self, from: usize, to: usize) -> io::Result<()> {
        self.network()?.heal(&[(from, to)])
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
        let why = "the nodes share one network: start them with Cluster::start_apart";
        self.network.as_mut().ok_or_else(|| io::Error::other(why))
    }

    /// The client with which requests are sent to the nodes.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// A node's process id, while it runs.
    #[must_use]
    pub fn pid(&self, index: usize) -> Option<u32> {
        self.nodes[index].child.as_ref().map(Child::id)
    }

    /// A node's name, such as `master-1`. Its folder and its log have this name too.
    #[must_use]
    pub fn name(&self, index: usize) -> &str {
        &self.nodes[index].name
    }

    /// A node's `--work_dir`.
    #[must_use]
    pub fn work_dir(&self, index: usize) -> PathBuf {
        self.plan.folder.join(&self.nodes[index].name)
    }

    /// The masters' addresses.
    #[must_use]
    pub fn masters(&self) -> Vec<String> {
        let masters = &self.nodes[..self.plan.masters];
        masters.iter().map(|node| node.address.clone()).collect()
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
        &self.nodes[index].address
    }

    /// The node's metrics, if it runs and answers.
    pub async fn metrics(&self, index: usize) -> Option<Value> {
        self.ask(index, "/metrics/snapshot").await
    }

    /// The node's response as JSON, if it runs and answers with 200.
    pub async fn ask(&self, index: usize, path: &str) -> Option<Value> {
        let node = &self.nodes[index];
        node.child.as_ref()?;
        let response = self.client.get(&node.address, path).await.ok()?;
        if response.status != 200 {
            return None;
        }
        serde_json::from_slice(&response.body).ok()
    }

    /// The logs of all nodes, for error messages.
    #[must_use]
    pub fn logs(&self) -> String {
        let mut text = String::new();
        for node in &self.nodes {
            let path = self.plan.folder.join(format!("{}.log", node.name));
            let log = std::fs::read_to_string(path).unwrap_or_default();
            text.push_str(&format!("--- {} ---\n{log}", node.name));
        }
        text
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Stop the agents before the masters, so that they end their tasks.
        for index in (0..self.nodes.len()).rev() {
            if self.nodes[index].child.is_some() {
                // Errors do not matter here: the node may have ended already, and if it hangs, it
                // was killed.
                let _ = self.stop(index);
            }
        }
    }
}

/// Describes the processes of all masters and agents, with the flags by which they find each other.
fn nodes(plan: &Plan, addresses: &[String]) -> Vec<Node> {
    let (masters, agents) = addresses.split_at(plan.masters);
    let members = (1..).zip(masters).map(|(id, at)| format!("{id}={at}"));
    let members: Vec<String> = members.collect();
    let node = |name: String, address: &String, role: Vec<String>| {
        let (ip, port) = address.rsplit_once(':').expect("an address has a port");
        let mut arguments = role;
        arguments.push(format!("--ip={ip}"));
        arguments.push(format!("--port={port}"));
        let folder = plan.folder.join(&name);
        arguments.push(format!("--work_dir={}", folder.display()));
        Node {
            name,
            arguments,
            address: address.clone(),
            child: None,
        }
    };
    let mut nodes = Vec::new();
    for (id, address) in (1..).zip(masters) {
        let mut arguments = vec![
            String::from("master"),
            format!("--id={id}"),
            format!("--masters={}", members.join(",")),
        ];
        let state = plan.folder.join("state");
        arguments.push(format!("--state_dir={}", state.display()));
        arguments.extend(plan.master_flags.iter().cloned());
        nodes.push(node(format!("master-{id}"), address, arguments));
    }
    for (id, address) in (1..).zip(agents) {
        let mut arguments = vec![
            String::from("agent"),
            format!("--master={}", masters.join(",")),
            format!("--resources={}", plan.resources),
            String::from("--kill_on_exit"),
            // Tests of frameworks run their tasks as the user of the test, who may be root.
            String::from("--task_users=root"),
        ];
        arguments.extend(plan.agent_flags.iter().cloned());
        nodes.push(node(format!("agent-{id}"), address, arguments));
    }
    nodes
}

/// The binary of this process.
#[must_use]
pub fn own_binary() -> &'static Path {
    Path::new("/proc/self/exe")
}
