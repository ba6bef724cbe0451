//! Starts a randomly generated cluster as real processes, and runs commands on it.

use super::program;
use crate::apps::{ROLE, SECRET};
use crate::cluster::Cluster;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;
use tepui_apps::Reclaim;
use tepui_core::model::AgentInfo;
use tepui_core::model::OperatorState;
use tepui_core::resources::Resource;
use tepui_export::Export;
use tepui_harness::client::Client;
use tepui_harness::http::{Connection, request_head};
use tepui_harness::node::Running;
use tepui_harness::ports::free_ports;

/// The flags for every agent. They turn off cgroups for tasks, because many test clusters share
/// this host.
const AGENT_FLAGS: [&str; 5] = [
    "--containerizers=mesos",
    "--cgroups_favordynmods=false",
    "--task_users=root",
    "--kill_on_exit",
    "--no_isolation=memory,cpu,processes,devices,pid_namespace,ipc_namespace,seccomp,disk,\
     user_namespace,private_files",
];

/// The port of each load balancer, on its host's own address.
const HTTP_PORT: u16 = 8000;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// The processes of a cluster. Dropping this value stops them all.
pub struct Nodes {
    tepui: PathBuf,
    pub directory: PathBuf,
    /// The addresses of all masters.
    addresses: Vec<String>,
    /// The master process of each host that has one.
    masters: BTreeMap<String, Running>,
    balancers: Vec<String>,
    /// The agent process of each host.
    agents: BTreeMap<String, Running>,
    others: Vec<Running>,
}

fn domain(region: &str) -> String {
    let domain = json!({ "region": { "name": region }, "zone": { "name": "a" } });
    format!("--domain={}", json!({ "fault_domain": domain }))
}

/// Converts a resource to the JSON format of the agent's `--resources` flag. A disk of the kind
/// `MOUNT` uses the directory `mount`.
fn resource(item: &Resource, mount: &Path) -> Value {
    let mut json = match item.value.scalar() {
        Some(amount) => json!({ "type": "SCALAR", "scalar": { "value": amount.to_f64() } }),
        None => {
            let (begin, end) = Cluster::PORTS;
            json!({ "type": "RANGES", "ranges": { "range": [{ "begin": begin, "end": end }] } })
        }
    };
    json["name"] = item.name().into();
    if let Some(role) = item.kind.reserved_role() {
        json["role"] = role.as_str().into();
    }
    if item.kind.disk.is_some() {
        json["disk"] = json!({ "source": { "type": "MOUNT", "mount": { "root": mount } } });
    }
    json
}

impl Nodes {
    /// Starts the master, the agents and the scheduler, without any app.
    pub fn start(tepui: &Path, directory: &Path, cluster: &Cluster) -> io::Result<Nodes> {
        std::fs::create_dir_all(directory.join("tasks"))?;
        let ports = free_ports(2)?;
        let mut hosts = cluster.site.masters.clone();
        if hosts.is_empty() {
            hosts.push("127.0.0.1".into());
        }
        let mut nodes = Nodes {
            tepui: tepui.into(),
            directory: directory.into(),
            addresses: hosts
                .iter()
                .map(|host| format!("{host}:{}", ports[0]))
                .collect(),
            masters: BTreeMap::new(),
            balancers: cluster.site.balancers.clone(),
            agents: BTreeMap::new(),
            others: Vec::new(),
        };
        for host in &hosts {
            nodes.start_master(host, ports[0], cluster);
        }
        for agent in cluster.empty.agents.values() {
            nodes.start_agent(&agent.info)?;
        }
        let apps = cluster.empty.frameworks[0].apps();
        let config = &apps.expect("the generated cluster is valid").config;
        let mut service = nodes.command(&["service", "--http_address=127.0.0.1"]);
        service.args([
            format!("--http_port={}", ports[1]),
            format!("--mesos_role={ROLE}"),
            format!("--keep_volumes={}secs", config.keep_volumes.as_secs()),
            format!("--reclaim_volumes={}", config.reclaim == Reclaim::Always),
            "--mesos_user=root".into(),
        ]);
        nodes.spawn(&mut service, "service");
        tepui_harness::until("the cluster is complete", || {
            let export = nodes.export().ok()?;
            let has_scheduler = export.frameworks.iter().any(|one| one.apps().is_some());
            let is_complete = has_scheduler && export.agents.len() == cluster.hosts.len();
            (is_complete && nodes.run(&["apps"]).ok()?.status.success()).then_some(())
        });
        std::fs::write(directory.join("secret"), "value")?;
        let mut secret = nodes.command(&["secret", "set", SECRET, "--yes"]);
        secret
            .stdin(std::fs::File::open(directory.join("secret"))?)
            .output()?;
        nodes.set_roles(&cluster.empty.operator)?;
        for host in &nodes.balancers {
            let line = format!(
                "balancer add {host} --ip={host} --http-port={HTTP_PORT} --https-port=8443 --yes"
            );
            let output = nodes.run(&Vec::from_iter(line.split(' ')))?;
            if !output.status.success() {
                return Err(io::Error::other(String::from_utf8_lossy(&output.stderr)));
            }
        }
        Ok(nodes)
    }

    fn start_master(&mut self, host: &str, port: u16, cluster: &Cluster) {
        let settings = &cluster.empty.settings;
        let timeout = settings.agent_ping_timeout.as_secs();
        let mut master = self.command(&["master"]);
        master.args([
            format!("--ip={host}"),
            format!("--port={port}"),
            format!("--masters={}", self.addresses.join(",")),
            format!("--agent_ping_timeout={timeout}secs"),
            format!("--work_dir=master-{host}"),
            format!("--state_dir=state-{host}"),
            domain("home"),
        ]);
        for (name, time) in [
            ("hold", settings.hold_timeout),
            ("offer", settings.offer_timeout),
            ("agent_failover", settings.agent_failover_timeout),
            ("mass_failure", settings.mass_failure_timeout),
        ] {
            let value =
                time.map_or_else(|| "none".into(), |time| format!("{}secs", time.as_secs()));
            master.arg(format!("--{name}_timeout={value}"));
        }
        let log = self.directory.join(format!("master-{host}.log"));
        let process = Running::start(master.stdout(Stdio::null()), &log);
        self.masters.insert(host.into(), process);
    }

    fn set_roles(&self, operator: &OperatorState) -> io::Result<()> {
        for role in &operator.preemptible {
            self.run(&["quota", "preemptible", role.as_str(), "--yes"])?;
        }
        for (role, quota) in &operator.quotas {
            let guarantee = format!("--guarantee=cpus={}", quota.guarantees.milli("cpus") / 1000);
            self.run(&["quota", "set", role.as_str(), &guarantee, "--yes"])?;
        }
        Ok(())
    }

    fn start_agent(&mut self, info: &AgentInfo) -> io::Result<()> {
        let host = &info.hostname;
        let directory = self.directory.join(host);
        let mount = self.directory.join(format!("{host}-disk"));
        std::fs::create_dir_all(&mount)?;
        let resources = Value::from_iter(info.resources.iter().map(|one| resource(one, &mount)));
        let mut agent = self.command(&["agent"]);
        agent.args(AGENT_FLAGS).args([
            format!("--ip={host}"),
            format!("--hostname={host}"),
            format!("--port={}", info.port),
            format!("--work_dir={}", directory.join("work").display()),
            format!("--runtime_dir={}", directory.join("run").display()),
            format!("--resources={resources}"),
            format!("--attributes={}", info.attributes),
        ]);
        agent.args(info.domain.as_ref().map(|own| domain(&own.region)));
        let log = self.directory.join(format!("{host}.log"));
        (self.agents).insert(host.clone(), Running::start(&mut agent, &log));
        Ok(())
    }

    /// A `tepui` command that is configured with this cluster's master.
    pub fn command(&self, words: &[impl AsRef<std::ffi::OsStr>]) -> Command {
        let mut command = Command::new(&self.tepui);
        command.args(words).current_dir(&self.directory);
        command
            .env("TEPUI_MASTER", self.addresses.join(","))
            .stdin(Stdio::null());
        command
    }

    pub fn run(&self, words: &[impl AsRef<std::ffi::OsStr>]) -> io::Result<Output> {
        self.command(words).output()
    }

    /// Starts a command that runs until the end of the case, or until it is done.
    pub fn spawn(&mut self, command: &mut Command, name: &str) {
        let log = self.directory.join(format!("{name}.log"));
        (self.others).push(Running::start(command.stdout(Stdio::null()), &log));
    }

    pub fn export(&self) -> io::Result<Export> {
        let ask = |address: &String| {
            Client::default()
                .ask(address, tepui_export::PATH, None)
                .ok()
        };
        let mut responses = self.addresses.iter().filter_map(ask);
        let response = responses.find(|response| response.status == 200);
        let response = response.ok_or_else(|| io::Error::other("no master leads"))?;
        let document = serde_json::from_str(&response.text())?;
        tepui_export::file::read(&document).map_err(io::Error::other)
    }

    /// Whether a request for `domain` succeeds through one of the load balancers.
    pub fn answers(&self, domain: &str) -> bool {
        let request = |host: &String| {
            let mut connection = Connection::open(&format!("{host}:{HTTP_PORT}"), REQUEST_TIMEOUT)?;
            let head = request_head(domain, "GET", program::PAGE, &[], Some(0));
            connection.write_all(head.as_bytes())?;
            connection.response()
        };
        let mut responses = self.balancers.iter().filter_map(|host| request(host).ok());
        responses.any(|response| response.status == 200)
    }

    /// Kills the master, the agent and the load balancer of a host, and the programs of its tasks.
    pub fn cut_power(&mut self, host: &str) {
        self.masters.remove(host);
        self.agents.remove(host);
        self.kill_balancer(host);
        for process in program::processes(&self.directory) {
            if process.host == host {
                // The process may already have exited.
                let _ = kill(Pid::from_raw(process.pid), Signal::SIGKILL);
            }
        }
    }
}

impl Nodes {
    /// HAProxy outlives its agent. Its arguments name its files, which are below the agent's.
    fn kill_balancer(&self, host: &str) {
        let own = format!("{}/", self.directory.join(host).display());
        for entry in std::fs::read_dir("/proc").into_iter().flatten().flatten() {
            let words = std::fs::read_to_string(entry.path().join("cmdline")).unwrap_or_default();
            if words.contains("haproxy")
                && words.contains(&own)
                && let Some(Ok(pid)) = entry.file_name().to_str().map(str::parse)
            {
                // The process may already have exited.
                let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
            }
        }
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        // Stopping an agent also stops its tasks.
        for agent in self.agents.values() {
            agent.signal(Signal::SIGTERM);
        }
        for agent in self.agents.values_mut() {
            agent.wait();
        }
        for host in &self.balancers {
            self.kill_balancer(host);
        }
    }
}
