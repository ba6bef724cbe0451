//! A cluster that exists for one sample, and the measurement of work on it.

use super::cost::{Phase, Process, Sample};
use super::{Row, Subject};
use crate::commands::{Error, at};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tepui_core::message::agent::ToAgent;
use tepui_measure::agents::Agent;
use tepui_measure::simulated_agent;
use tepui_testkit::cluster::{Cluster, Plan};
use tepui_testkit::framework::Framework;
use tepui_testkit::http::{Connection, IN_JSON};
use tepui_testkit::identity::Identity;
use tepui_testkit::node::Node;
use tepui_testkit::ports::free_ports;
use tokio::runtime::Runtime;

/// How long any one step of the work may take.
pub(super) const TIMEOUT: Duration = Duration::from_secs(180);

const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(86_400);

/// The pause between two checks that cost the cluster nothing.
const CHECK_PAUSE: Duration = Duration::from_millis(5);

/// The pause between two requests for the same state. They are rare, because they cost the server
/// CPU time.
const POLL_PAUSE: Duration = Duration::from_millis(200);

/// A daemon besides the master and the agents.
#[derive(Clone, Copy)]
pub(super) enum Daemon {
    Service,
    Cron,
    /// `tepui haproxy`, which writes the configuration but starts no HAProxy.
    Balancer,
}

impl Daemon {
    fn name(self) -> &'static str {
        match self {
            Daemon::Service => "service",
            Daemon::Cron => "cron",
            Daemon::Balancer => "haproxy",
        }
    }
}

/// The processes of a cluster, besides its one master.
#[derive(Clone, Copy, Default)]
pub(super) struct Layout {
    pub real_agents: usize,
    pub simulated_agents: usize,
    pub daemons: &'static [Daemon],
    pub is_secure: bool,
    /// Whether `tepui service` keeps all versions of an app, instead of the latest ones.
    pub keeps_all_versions: bool,
    /// A process whose work is the same at all sizes. It is not judged, because only noise would
    /// remain after the subtraction.
    pub bystander: Option<&'static str>,
}

/// Things to add to a cluster.
#[derive(Clone, Copy)]
pub(super) struct Batch {
    /// A word that no other batch has, for the names of its things.
    pub name: &'static str,
    pub count: usize,
}

/// A cluster, and the work that is measured on it.
pub(super) struct Workload {
    pub layout: Layout,
    /// Does the work for a batch, and fails unless the cluster shows its result.
    pub work: fn(&mut Site, Batch) -> Result<(), Error>,
}

impl Workload {
    pub(super) fn row(self, name: &'static str, usual_size: usize, description: &str) -> Row {
        Row {
            name,
            usual_size,
            description: description.to_owned(),
            subject: Subject::Cluster(self),
        }
    }

    /// Starts a cluster, and does the work three times. The first batch pays for all that happens
    /// only once. The second, of one thing, shows what any batch costs. The third has `size` more.
    pub(super) fn sample(
        &self,
        binary: &Path,
        size: usize,
        settle: Duration,
    ) -> Result<Sample, Error> {
        let mut site = Site::start(binary, self.layout)?;
        let processes = site.processes();
        let mut phase = |name, count, settle| {
            let batch = Batch { name, count };
            Phase::observe(&processes, settle, || (self.work)(&mut site, batch))
        };
        phase("first", 1, settle / 8)?;
        let base = phase("base", 1, settle)?;
        let main = phase("main", size + 1, settle)?;
        let mut costs = Vec::new();
        for (index, process) in processes.iter().enumerate() {
            costs.push((process.name, main[index].beyond(base[index])));
        }
        Ok(Sample { costs, whole: None })
    }
}

/// A running cluster. Its fields are dropped in this order.
pub(super) struct Site {
    /// The frameworks that stay subscribed until the end.
    pub frameworks: Vec<Framework>,
    pub layout: Layout,
    daemons: Vec<(&'static str, Node)>,
    /// Runs the simulated agents.
    runtime: Runtime,
    simulated_agents: usize,
    /// How many status updates of simulated agents were acknowledged, and not yet waited for.
    acknowledged: Arc<AtomicUsize>,
    cluster: Cluster,
    binary: PathBuf,
    directory: TempDir,
}

impl Site {
    fn start(binary: &Path, layout: Layout) -> Result<Site, Error> {
        let directory = tempfile::tempdir()?;
        let flags = vec![String::from("--end_with_parent")];
        let cluster = Cluster::start(Plan {
            binary: binary.to_owned(),
            directory: directory.path().to_owned(),
            masters: 1,
            agents: layout.real_agents,
            resources: String::from("cpus:1000;mem:1000000;disk:1000000"),
            master_flags: flags.clone(),
            agent_flags: flags,
            secure: layout.is_secure.then_some(CERTIFICATE_LIFETIME),
        })?;
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build()?;
        let ready = runtime.block_on(cluster.wait_for_all_agents(TIMEOUT));
        ready.map_err(Error)?;
        let mut site = Site {
            frameworks: Vec::new(),
            layout,
            daemons: Vec::new(),
            runtime,
            simulated_agents: 0,
            acknowledged: Arc::default(),
            cluster,
            binary: binary.to_owned(),
            directory,
        };
        site.add_simulated_agents(layout.simulated_agents)?;
        for daemon in layout.daemons {
            site.start_daemon(*daemon)?;
        }
        Ok(site)
    }

    fn start_daemon(&mut self, daemon: Daemon) -> Result<(), Error> {
        let port = free_ports(1)?[0];
        let address = format!("127.0.0.1:{port}");
        let mut command = self.daemon_command(daemon);
        command.arg(format!("--http_port={port}"));
        if let Some(hosts) = self.cluster.hosts() {
            command.arg("--security_dir").arg(hosts.security_dir(0));
        }
        let name = daemon.name();
        let mut node = Node::new(command, &address, &self.directory.path().join(name));
        node.try_start()?;
        let identity = self.identity();
        until(&format!("the start of {name}"), CHECK_PAUSE, || {
            let running = node.running.as_mut().expect("it was started");
            if running.child.try_wait()?.is_some() {
                let log = running.log_text();
                let why = log.lines().next().unwrap_or_default();
                return Err(Error(format!("tepui {name} has exited: {why}")));
            }
            Ok(match daemon {
                Daemon::Service => identity.get(&address, "/v2/leader").status == 200,
                Daemon::Cron => identity.get(&address, "/leader").status == 200,
                Daemon::Balancer => self.balancer_file().exists(),
            })
        })?;
        self.daemons.push((name, node));
        Ok(())
    }

    fn daemon_command(&self, daemon: Daemon) -> Command {
        let mut command = self.tepui();
        command.arg(daemon.name()).stdout(Stdio::null());
        let master = format!("--master={}", self.address("master"));
        match daemon {
            Daemon::Service => {
                command.args([&master, "--end_with_parent", "--mesos_role=apps"]);
                // As variables, because a release without one of these settings ignores them.
                command.envs([
                    ("TEPUI_TASK_MIN_UPTIME", "0"),
                    ("TEPUI_TASK_DRAIN_TIME", "0"),
                ]);
                if self.layout.keeps_all_versions {
                    command.arg("--max_versions=10000");
                }
            }
            Daemon::Cron => {
                command.args([&master, "--end_with_parent"]);
            }
            Daemon::Balancer => {
                command.args(["--marathon", self.address("service")]);
                command.arg("--output").arg(self.balancer_file());
                command.args(["--group=*", "--haproxy=true", "--reload_command=true"]);
            }
        }
        command
    }

    /// Connects more simulated agents, without waiting until they are registered.
    pub(super) fn add_simulated_agents(&mut self, count: usize) -> Result<(), Error> {
        let first = self.simulated_agents;
        self.simulated_agents += count;
        for index in first..self.simulated_agents {
            let acknowledged = Arc::clone(&self.acknowledged);
            let observe = move |message: &ToAgent| {
                if matches!(message, ToAgent::Acknowledge { .. }) {
                    acknowledged.fetch_add(1, Ordering::Relaxed);
                }
            };
            let started = simulated_agent::start(Agent { index }, self.address("master"), observe);
            at("a simulated agent", self.runtime.block_on(started))?;
        }
        Ok(())
    }

    /// Waits until schedulers have acknowledged `count` more status updates of simulated agents.
    /// Unlike polling, this costs the cluster nothing.
    pub(super) fn wait_for_updates(&self, count: usize) -> Result<(), Error> {
        wait_for(&format!("{count} status updates"), || {
            self.acknowledged.load(Ordering::Relaxed) >= count
        })?;
        self.acknowledged.fetch_sub(count, Ordering::Relaxed);
        Ok(())
    }

    fn processes(&self) -> Vec<Process> {
        let mut processes = vec![Process {
            name: "master",
            pids: Vec::from_iter(self.cluster.pid(0)),
        }];
        let agents = self.cluster.agents();
        if !agents.is_empty() {
            processes.push(Process {
                name: "agent",
                pids: agents.filter_map(|agent| self.cluster.pid(agent)).collect(),
            });
        }
        for (name, node) in &self.daemons {
            let pids = Vec::from_iter(node.pid());
            processes.push(Process { name, pids });
        }
        processes.retain(|process| Some(process.name) != self.layout.bystander);
        processes
    }

    /// The address of `master`, `service` or `cron`.
    pub(super) fn address(&self, name: &str) -> &str {
        if name == "master" {
            return self.cluster.address(0);
        }
        let daemon = self.daemons.iter().find(|(other, _)| *other == name);
        &daemon.expect("the row's layout has the daemon").1.api.0
    }

    fn identity(&self) -> Identity {
        self.cluster.client().identity.clone()
    }

    /// Connects to `master`, `service` or `cron` as the operator.
    pub(super) fn connect(&self, name: &str) -> Result<Api, Error> {
        let connection = Connection::open_as(&self.identity(), self.address(name), TIMEOUT);
        Ok(Api(at(name, connection)?))
    }

    pub(super) fn balancer_file(&self) -> PathBuf {
        self.directory.path().join("haproxy.cfg")
    }

    fn tepui(&self) -> Command {
        let mut command = Command::new(&self.binary);
        command.env("XDG_CONFIG_HOME", self.directory.path());
        command.stdin(Stdio::null());
        command
    }

    /// Runs a `tepui` command against this cluster, and returns its output. `command` has the words
    /// that precede `--master`, and `rest` those that follow it.
    pub(super) fn run(&self, command: &str, rest: &str) -> Result<Vec<u8>, Error> {
        let mut tepui = self.tepui();
        tepui.args(command.split(' '));
        tepui.arg(format!("--master={}", self.address("master")));
        let output = tepui.args(rest.split(' ')).output()?;
        if output.status.success() {
            return Ok(output.stdout);
        }
        let errors = String::from_utf8_lossy(&output.stderr);
        let why = errors.lines().next().unwrap_or_default();
        Err(Error(format!("tepui {command}: {}: {why}", output.status)))
    }
}

/// One connection to a server, for requests in JSON.
pub(super) struct Api(pub Connection);

impl Api {
    /// Sends a request, and returns the JSON of the response. Fails unless the request succeeds.
    pub(super) fn call(&mut self, method: &str, path: &str, body: &Value) -> Result<Value, Error> {
        let body = match body {
            Value::Null => String::new(),
            body => body.to_string(),
        };
        let response = at(path, self.0.ask(method, path, IN_JSON, body.as_bytes()))?;
        if (200..300).contains(&response.status) {
            return Ok(response.json());
        }
        let why: String = response.text().chars().take(200).collect();
        let status = response.status;
        Err(Error(format!("{method} {path} returned {status}: {why}")))
    }

    pub(super) fn get(&mut self, path: &str) -> Result<Value, Error> {
        self.call("GET", path, &Value::Null)
    }

    pub(super) fn post(&mut self, path: &str, body: &Value) -> Result<Value, Error> {
        self.call("POST", path, body)
    }

    /// Polls `path` until its JSON satisfies `holds`.
    pub(super) fn until(
        &mut self,
        path: &str,
        holds: impl Fn(&Value) -> bool,
    ) -> Result<(), Error> {
        until(path, POLL_PAUSE, || Ok(holds(&self.get(path)?)))
    }
}

/// Waits for a condition whose check costs the cluster nothing.
pub(super) fn wait_for(what: &str, holds: impl Fn() -> bool) -> Result<(), Error> {
    until(what, CHECK_PAUSE, || Ok(holds()))
}

fn until(
    what: &str,
    pause: Duration,
    mut holds: impl FnMut() -> Result<bool, Error>,
) -> Result<(), Error> {
    let start = Instant::now();
    while !holds()? {
        if start.elapsed() > TIMEOUT {
            return Err(Error(format!("timed out waiting for {what}")));
        }
        std::thread::sleep(pause);
    }
    Ok(())
}

impl Batch {
    /// The names of the batch's things.
    pub(super) fn names(self) -> impl Iterator<Item = String> {
        (0..self.count).map(move |number| format!("{}-{number}", self.name))
    }

    /// Fails unless the array `list` has one entry for each of the batch's things. An entry's field
    /// `key` contains the thing's name.
    pub(super) fn expect_in(self, list: &Value, key: &str) -> Result<(), Error> {
        let prefix = format!("{}-", self.name);
        let entries = list.as_array().into_iter().flatten();
        let names = entries.filter_map(|entry| entry[key].as_str());
        let found = names.filter(|name| name.contains(&prefix)).count();
        expect("entries in the list", found, self.count)
    }
}

pub(super) fn expect(what: &str, found: usize, expected: usize) -> Result<(), Error> {
    if found == expected {
        return Ok(());
    }
    Err(Error(format!("{found} {what} instead of {expected}")))
}

/// Lets this process and its children open as many connections as the host allows.
pub(super) fn raise_file_limit() -> Result<(), Error> {
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    Ok(setrlimit(Resource::RLIMIT_NOFILE, most, most)?)
}
