//! The cluster of a test: masters, agents and schedulers, each a process that the test can kill.

use super::{Directory, Running, free_ports, free_stretch, http_json, tepui, until};
use crate::network::{Namespace, Network};
use crate::node::Node;
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use tepui_harness::builder::{self, Builder, Host};

/// How many ports an agent offers, unless the test names its resources.
const AGENT_PORTS: u16 = 50;

/// A cluster in a directory of its own. The work directories in it are `master`, `master-2`, ..,
/// `agent`, `agent-2`, .., each with a log beside it. Declare other processes after the cluster, so
/// that they are dropped first.
#[derive(Debug)]
pub struct Cluster {
    /// The agents, in the order in which they were added.
    pub agents: Vec<Node>,
    /// The masters, starting with id 1.
    pub masters: Vec<Node>,
    /// Extra flags for the masters that [`Cluster::start_master`] starts from now on.
    pub master_flags: Vec<String>,
    /// If it has a network, the test must run in that network's hub namespace.
    pub builder: Builder,
    /// Dropped last, because dropping it also kills the tasks.
    directory: Directory,
}

impl Cluster {
    /// Starts masters, and agents as [`Cluster::add_agent`] does.
    pub fn start(masters: usize, agents: usize) -> Cluster {
        let mut cluster = Cluster::new(masters, None);
        cluster.start_masters(&[]);
        (0..agents).for_each(|_| cluster.add_agent(&[]));
        cluster
    }

    /// Starts masters with these flags, and waits until one leads.
    pub fn with_masters(count: usize, flags: &[&str]) -> Cluster {
        let mut cluster = Cluster::new(count, None);
        cluster.start_masters(flags);
        cluster.leader();
        cluster
    }

    /// Starts a master and an agent with these flags, and waits until the agent is registered.
    pub fn pair(master_flags: &[&str], agent_flags: &[&str]) -> Cluster {
        let mut cluster = Cluster::with_masters(1, master_flags);
        cluster.add_agent(agent_flags);
        cluster
    }

    /// Chooses the addresses of this many masters, and starts nothing.
    pub fn new(masters: usize, network: Option<Network>) -> Cluster {
        let mut cluster = Cluster {
            agents: Vec::new(),
            masters: Vec::new(),
            master_flags: Vec::new(),
            builder: Builder::new(network),
            directory: Directory::new(),
        };
        for index in 0..masters {
            let host = cluster.builder.add_host().unwrap();
            let node = host.node(tepui(), &cluster.work_dir("master", index));
            cluster.masters.push(node);
        }
        cluster
    }

    /// The usual work directory of the `master` or `agent` with this index.
    pub fn work_dir(&self, role: &str, index: usize) -> PathBuf {
        match index {
            0 => self.path(role),
            _ => self.path(format!("{role}-{}", index + 1)),
        }
    }

    /// Starts all masters with these flags.
    pub fn start_masters(&mut self, flags: &[&str]) {
        self.master_flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let count = self.masters.len();
        // Start a single master without a list of masters, as users do.
        let ids: Vec<usize> = (1..=count).filter(|_| count > 1).collect();
        for index in 0..count {
            self.start_master(index, &ids, &self.work_dir("master", index));
        }
    }

    /// Starts the master `index` in `work_dir`. Its `--masters` flag lists the masters whose ids
    /// are in `ids`, and is omitted if `ids` is empty.
    pub fn start_master(&mut self, index: usize, ids: &[usize], work_dir: &Path) {
        let mut command = tepui();
        // A test that shortens the pings wants to lose an agent, which may be its only one.
        let sets_pings = |flag: &String| flag.starts_with("--agent_ping_timeout");
        if self.master_flags.iter().any(sets_pings) {
            command.env("TEPUI_MASS_FAILURE_TIMEOUT", "none");
        }
        let members = self.members(ids);
        let member = (!ids.is_empty()).then_some((index + 1, &*members));
        let node = &mut self.masters[index];
        let master = Host::at(&node.api.0).master(command, &self.master_flags, member, work_dir);
        node.command = master.command;
        node.start();
    }

    /// The masters of these ids, as `--masters` names them.
    pub fn members(&self, ids: &[usize]) -> String {
        builder::members(ids.iter().map(|id| (*id, self.address(id - 1))))
    }

    /// Starts an agent, and waits until it is registered. Without `--resources` it has 8 CPUs,
    /// 8 GB, and ports that no other test uses.
    pub fn add_agent(&mut self, flags: &[&str]) {
        self.add_agent_with(|agent| agent, flags);
    }

    /// As [`Cluster::add_agent`]. `adapt` changes the command that starts the agent.
    pub fn add_agent_with(&mut self, adapt: impl FnOnce(Command) -> Command, flags: &[&str]) {
        let Host { address, namespace } = self.builder.add_host().unwrap();
        let mut node = self.agent_node(&address, self.agents.len(), flags);
        if !flags.iter().any(|flag| flag.starts_with("--resources")) {
            let first = free_stretch(AGENT_PORTS);
            let ports = format!("ports:[{first}-{}]", first + AGENT_PORTS - 1);
            let resources = format!("--resources=cpus:8;mem:8192;disk:8192;{ports}");
            node.command.arg(resources);
        }
        node.command = adapt(node.command);
        node.namespace = namespace;
        node.start();
        self.agents.push(node);
        let pid = format!("slave(1)@{address}");
        until("the agent is registered", || {
            let metrics = http_json(&address, "/metrics/snapshot")?;
            let agents = self.ask_masters("/slaves")?;
            let mut agents = agents["slaves"].as_array()?.iter();
            let is_active = agents.any(|agent| agent["pid"] == pid && agent["active"] == true);
            (is_active && metrics["slave/registered"] == 1.0).then_some(())
        });
    }

    /// Starts the agent at `index`. An existing agent is replaced by a process with the same
    /// address and work directory. The agent gets only these flags, and this does not wait for it,
    /// since it may fail to start.
    pub fn start_agent(&mut self, index: usize, flags: &[&str]) {
        if index == self.agents.len() {
            self.agents
                .push(self.agent_node(&free_address(), index, flags));
        } else {
            let node = self.agent_node(&self.agents[index].api.0, index, flags);
            self.agents[index].command = node.command;
        }
        self.agents[index].start();
    }

    /// An agent that is not started. Unless the flags say otherwise, it has the cluster's masters,
    /// and the work directory of this index.
    pub fn agent_node(&self, address: &str, index: usize, flags: &[&str]) -> Node {
        let mut flags = flags.to_vec();
        let has = |name: &str| flags.iter().any(|flag| flag.starts_with(name));
        // A test that names an engine wants its tasks to run there.
        if has("--docker_socket=") && !has("--containerizers=") {
            flags.push("--containerizers=docker,mesos");
        }
        let work_dir = self.work_dir("agent", index);
        Host::at(address).agent(tepui(), &flags, &self.addresses(), &work_dir)
    }

    /// Starts `tepui service` with extra flags, and waits until it reports a leader.
    pub fn service(&self, flags: &[&str]) -> Node {
        self.instance("service", &free_address(), None, flags)
    }

    /// Starts `tepui cron` with extra flags, and waits until it reports a leader.
    pub fn cron(&self, flags: &[&str]) -> Node {
        self.instance("cron", &free_address(), None, flags)
    }

    /// As [`Cluster::cron`], for a scheduler of any `kind` at any address.
    pub fn instance(
        &self,
        kind: &str,
        address: &str,
        namespace: Option<Namespace>,
        flags: &[&str],
    ) -> Node {
        let (_, port) = address.split_once(':').unwrap();
        let work_dir = self.path(format!("{kind}-{port}"));
        let address = address.to_owned();
        let host = Host { address, namespace };
        let mut node = host.scheduler(tepui(), (kind, flags), &self.addresses(), &work_dir);
        node.start();
        until("the instance names a leader", || {
            let ended = node.running.as_mut()?.child.try_wait().unwrap();
            assert_eq!(ended, None, "the instance ended");
            (named_leader(&node).is_some() || node.api.get("/ping").status == 401).then_some(())
        });
        node
    }

    /// The address of the master with this index.
    pub fn address(&self, master: usize) -> &str {
        &self.masters[master].api.0
    }

    /// The address of the first master.
    pub fn master(&self) -> &str {
        self.address(0)
    }

    /// The address of the first agent.
    pub fn agent(&self) -> &str {
        &self.agents[0].api.0
    }

    /// The id of the first agent that the leader lists.
    pub fn agent_id(&self) -> String {
        let agents = self.ask_masters("/slaves").expect("a master leads");
        agents["slaves"][0]["id"].as_str().unwrap().to_owned()
    }

    /// The `--master` flag with the addresses of all masters.
    pub fn master_flag(&self) -> String {
        builder::master_flag(&self.addresses())
    }

    fn addresses(&self) -> Vec<String> {
        self.masters.iter().map(|node| node.api.0.clone()).collect()
    }

    /// The JSON at a path of a master. `None` if the master was killed.
    pub fn get(&self, master: usize, path: &str) -> Option<Value> {
        self.masters[master].running.as_ref()?;
        http_json(self.address(master), path)
    }

    /// Requests `path` from each master in turn, and returns the JSON response of the first one
    /// that answers.
    pub fn ask_masters(&self, path: &str) -> Option<Value> {
        (0..self.masters.len()).find_map(|master| self.get(master, path))
    }

    /// Waits until a master leads, and returns its index.
    pub fn leader(&self) -> usize {
        until("a master leads", || {
            self.masters.iter().position(|node| leads(&node.api.0))
        })
    }

    /// Waits until a master leads, and returns its address.
    pub fn leading(&self) -> &str {
        self.address(self.leader())
    }

    /// Waits until the leader has all agents, and returns its index.
    pub fn until_agents(&self) -> usize {
        until("the leader has all agents", || {
            let leader = self.leader();
            let metrics = self.get(leader, "/metrics/snapshot")?;
            (metrics["master/slaves_active"] == self.agents.len() as f64).then_some(leader)
        })
    }

    /// Waits until every master votes, and all have applied the same number of log entries.
    pub fn until_replicated(&self) {
        let applied = |master: usize| {
            let metrics = self.get(master, "/metrics/snapshot")?;
            (metrics["registrar/log/recovered"] == 1.0).then(|| metrics["log/applied"].clone())
        };
        until("all replicas are the same", || {
            let first = Some(applied(0)?);
            (1..self.masters.len())
                .all(|master| applied(master) == first)
                .then_some(())
        });
    }

    /// The logs of all masters and agents.
    pub fn logs(&self) -> String {
        let nodes = self.masters.iter().chain(&self.agents);
        nodes.map(Node::log_text).collect()
    }

    /// Runs a `tepui` command against the master with this index.
    pub fn run(&self, master: usize, arguments: &[&str]) -> Output {
        let mut command = tepui();
        command.env("TEPUI_MASTER", self.address(master));
        command.env("USER", "ana").env_remove("SUDO_USER");
        command.env("XDG_CONFIG_HOME", self.directory());
        command.args(arguments).output().unwrap()
    }

    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    pub fn says(&self, master: usize, arguments: &[&str]) -> String {
        let output = self.run(master, arguments);
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// The directory with the work directories. A test can keep its own files there too.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// A path in [`Cluster::directory`].
    pub fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.directory().join(name)
    }
}

/// `host:port` with a free port of the loopback interface.
pub fn free_address() -> String {
    format!("127.0.0.1:{}", free_ports(1)[0])
}

/// Whether the master at this address reports that it leads.
pub fn leads(address: &str) -> bool {
    http_json(address, "/metrics/snapshot").is_some_and(|all| all["master/elected"] == 1.0)
}

/// The leader's address according to this scheduler instance. `None` if the instance is not running
/// or reports no leader.
pub fn named_leader(instance: &Node) -> Option<String> {
    instance.running.as_ref()?;
    let is_cron = instance.command.get_args().next()? == "cron";
    let path = if is_cron { "/leader" } else { "/v2/leader" };
    Some(instance.api.get(path).json()["leader"].as_str()?.to_owned())
}

/// Waits until one of `instances` leads, and returns its index.
pub fn leader_of(instances: &[Node]) -> usize {
    let leads = |node: &Node| named_leader(node).as_ref() == Some(&node.api.0);
    until("an instance leads", || instances.iter().position(leads))
}

/// Starts `tepui local` with its temporary directory in `directory`, and waits until it is ready.
/// Also returns the addresses of its masters.
pub fn local(directory: &Path, masters: u16, flags: &[&str]) -> (Running, Vec<String>) {
    // The agents take the ports that follow those of the masters.
    let first = free_stretch(masters + 8);
    let mut command = tepui();
    command.arg("local").args(flags).env("TMPDIR", directory);
    command.args([format!("--masters={masters}"), format!("--port={first}")]);
    let mut running = Running::start(command.stdout(Stdio::piped()), &directory.join("local.log"));
    let mut lines = BufReader::new(running.child.stdout.take().unwrap()).lines();
    let ready = lines.next().expect("it becomes ready").unwrap();
    assert_eq!(ready, format!("ready http://127.0.0.1:{first}"));
    let addresses = (first..first + masters).map(|port| format!("127.0.0.1:{port}"));
    (running, addresses.collect())
}
