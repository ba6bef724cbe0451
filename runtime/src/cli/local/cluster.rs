//! The processes of a local cluster: starts, watches and stops them.

use super::ports::Ports;
use super::{Flags, folder};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};
use tepui_base::cli::{Failure, report};
use tepui_base::http::client;
use tepui_schedulers::cli::CRON;
use tokio::process::{Child, Command};

/// The pause between two checks whether the cluster has started.
const READY_PAUSE: Duration = Duration::from_millis(20);

/// How long a node may take to end after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

/// If a node ends sooner than this after its start, it will probably do so again.
const LIFE_LEAST: Duration = Duration::from_secs(5);

/// If a node ends within [`LIFE_LEAST`] of its start, it is started again at most this many times
/// in a row.
const DEATHS_MAX: u32 = 3;

/// Makes an agent report the end of its former tasks, leave the cluster, and exit. An agent with
/// records of tasks rejects other resources.
const CLEAN_UP: &str = "--recover=cleanup";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Group {
    Masters,
    Agents,
    Schedulers,
}

#[derive(Debug)]
struct Node {
    name: String,
    group: Group,
    child: Child,
    log: PathBuf,
    ended: bool,
    arguments: Vec<String>,
    started_at: Instant,
}

impl Node {
    fn cleans_up(&self) -> bool {
        self.arguments.last().is_some_and(|last| last == CLEAN_UP)
    }

    async fn kill(&mut self) {
        report(format_args!("{} does not end; killed", self.name));
        // An error means that the process has ended already.
        let _ = self.child.kill().await;
        self.ended = true;
    }
}

#[derive(Debug)]
pub(super) struct Cluster {
    nodes: Vec<Node>,
    host: String,
    /// How often in a row each node ended soon after its start, by the node's name.
    deaths: BTreeMap<String, u32>,
}

impl Cluster {
    pub(super) fn new(host: String) -> Cluster {
        Cluster {
            nodes: Vec::new(),
            host,
            deaths: BTreeMap::new(),
        }
    }

    pub(super) fn start(
        &mut self,
        flags: &Flags,
        ports: &Ports,
        folder: &Path,
    ) -> Result<(), Failure> {
        let host = &self.host;
        let list = |with_ids: bool| {
            let one = |(n, port): (usize, &u16)| match with_ids {
                true => format!("{}={host}:{port}", n + 1),
                false => format!("{host}:{port}"),
            };
            let all: Vec<String> = ports.masters.iter().enumerate().map(one).collect();
            all.join(",")
        };
        let (members, masters) = (list(true), list(false));
        for (n, port) in ports.masters.iter().enumerate() {
            let mut arguments = vec![
                String::from("master"),
                format!("--id={}", n + 1),
                format!("--masters={members}"),
                format!("--port={port}"),
            ];
            arguments.extend(flags.zk());
            if flags.work_dir.is_none() {
                // The masters' state goes into the temporary folder too, so that it is deleted at
                // the end.
                let state = folder.join("state");
                arguments.push(format!("--state_dir={}", state.display()));
            }
            if let Some(order) = flags.agent_order {
                arguments.push(format!("--agent_order={order}"));
            }
            if let Some(folder) = &flags.webui_dir {
                arguments.push(format!("--webui_dir={}", folder.display()));
            }
            let name = format!("master-{}", n + 1);
            self.spawn(flags, ports, folder, name, &arguments)?;
        }
        for (n, port) in ports.agents.iter().enumerate() {
            let name = format!("agent-{}", n + 1);
            let mut arguments = vec![
                String::from("agent"),
                format!("--master={masters}"),
                format!("--port={port}"),
            ];
            arguments.extend(agent_flags(folder, &name, &flags.resources(n as u16)));
            self.spawn(flags, ports, folder, name, &arguments)?;
        }
        for api in &ports.apis {
            let command = api.kind.command;
            let mut arguments = vec![String::from(command), format!("--master={masters}")];
            if api.kind != CRON && std::env::var_os("TEPUI_MESOS_ROLE").is_none() {
                // Persistent volumes need a role.
                arguments.push(String::from("--mesos_role=services"));
            }
            let cron = ports.apis.iter().find(|other| other.kind == CRON);
            if let Some(cron) = cron.filter(|_| api.kind != CRON) {
                arguments.push(format!("--cron={}:{}", self.host, cron.port));
            }
            self.spawn(flags, ports, folder, command.into(), &arguments)?;
        }
        Ok(())
    }

    fn spawn(
        &mut self,
        flags: &Flags,
        ports: &Ports,
        folder: &Path,
        name: String,
        arguments: &[String],
    ) -> Result<(), Failure> {
        let failed = |error: std::io::Error| {
            Failure::run(format!(
                "cannot start {name} in {}: {error}",
                folder.display()
            ))
        };
        let logs = folder.join("logs");
        std::fs::create_dir_all(&logs).map_err(failed)?;
        let log = logs.join(format!("{name}.log"));
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&log)
            .map_err(failed)?;
        let mut command = Command::new("/proc/self/exe");
        command.arg0("tepui").args(arguments).stdin(Stdio::null());
        let group = match ports.apis.iter().find(|api| api.kind.command == name) {
            Some(api) => {
                let socket = OwnedFd::from(api.listener.try_clone().map_err(failed)?);
                command.arg("--listen_on_stdin").stdin(socket);
                Group::Schedulers
            }
            None => {
                command.arg(format!("--work_dir={}", folder.join(&name).display()));
                if name.starts_with("agent") {
                    Group::Agents
                } else {
                    Group::Masters
                }
            }
        };
        let child = command
            .arg(format!("--ip={}", flags.ip))
            .arg(format!("--logging_level={}", flags.logging.logging_level))
            .arg(format!("--logging_format={}", flags.logging.logging_format))
            .arg("--end_with_parent")
            .stdout(Stdio::null())
            .stderr(file)
            // Ctrl-C at the terminal must reach only this process, which then stops the nodes in
            // the right order.
            .process_group(0)
            .spawn()
            .map_err(failed)?;
        self.nodes.push(Node {
            group,
            name,
            child,
            log,
            ended: false,
            arguments: arguments.to_vec(),
            started_at: Instant::now(),
        });
        Ok(())
    }

    /// Returns once tasks can be launched: there is a leader, every agent is registered, and the
    /// schedulers lead.
    pub(super) async fn ready(
        &mut self,
        flags: &Flags,
        ports: &Ports,
        folder: &Path,
    ) -> Result<(), Failure> {
        loop {
            if let Some(node) = self.ended_node() {
                if node.cleans_up() {
                    let (name, mut arguments) = (node.name.clone(), node.arguments.clone());
                    arguments.pop();
                    self.nodes.retain(|node| node.name != name);
                    self.spawn(flags, ports, folder, name, &arguments)?;
                    continue;
                }
                return Err(Failure::run(format!(
                    "{} ended: {}",
                    node.name,
                    folder::why_ended(&node.log)
                )));
            }
            if !self.nodes.iter().any(Node::cleans_up) && self.answers(ports).await {
                let mut agents = 0..flags.agents;
                return agents.try_for_each(|n| {
                    let name = format!("agent-{}", n + 1);
                    folder::note_resources(folder, &name, &flags.resources(n))
                });
            }
            tokio::time::sleep(READY_PAUSE).await;
        }
    }

    async fn answers(&self, ports: &Ports) -> bool {
        const METRICS: &str = "/metrics/snapshot";
        let leads = |address: String| async move {
            let answer = client::get(&address, "/state").await;
            answer.is_ok_and(|answer| answer.status.is_success())
        };
        if !leads(format!("{}:{}", self.host, ports.masters[0])).await {
            return false;
        }
        for port in &ports.agents {
            let Ok(answer) = client::get(&format!("{}:{port}", self.host), METRICS).await else {
                return false;
            };
            let metrics = serde_json::from_slice::<serde_json::Value>(&answer.body);
            if metrics.is_ok_and(|metrics| metrics["slave/registered"] != 1.0) {
                return false;
            }
        }
        for api in &ports.apis {
            let answer = client::get(&format!("{}:{}", self.host, api.port), api.kind.leader).await;
            // With TEPUI_HTTP_CREDENTIALS in the environment, the scheduler requires them.
            if !answer.is_ok_and(|answer| matches!(answer.status.as_u16(), 200 | 401)) {
                return false;
            }
        }
        true
    }

    fn ended_node(&mut self) -> Option<&Node> {
        for node in &mut self.nodes {
            if !node.ended && !matches!(node.child.try_wait(), Ok(None)) {
                node.ended = true;
                return Some(node);
            }
        }
        None
    }

    /// Reports nodes that end by themselves, and starts them again. Returns when no master is left.
    pub(super) async fn watch(&mut self, flags: &Flags, ports: &Ports, folder: &Path) -> Failure {
        loop {
            if let Some(node) = self.ended_node() {
                let why = folder::why_ended(&node.log);
                report(format_args!("{} ended by itself: {why}", node.name));
                let (name, arguments) = (node.name.clone(), node.arguments.clone());
                let soon = node.started_at.elapsed() < LIFE_LEAST;
                let deaths = self.deaths.entry(name.clone()).or_default();
                *deaths = if soon { *deaths + 1 } else { 1 };
                if *deaths > DEATHS_MAX {
                    report(format_args!(
                        "{name} ends again and again: it is not started any more"
                    ));
                } else {
                    self.nodes.retain(|node| node.name != name);
                    report(format_args!("{name} is started again"));
                    if let Err(failure) = self.spawn(flags, ports, folder, name, &arguments) {
                        return failure;
                    }
                }
            }
            if self
                .nodes
                .iter()
                .all(|node| node.ended || node.group != Group::Masters)
            {
                return Failure::run("all masters ended by themselves");
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    /// Stops all nodes: first the schedulers, which would replace the tasks that end; then the
    /// agents with their tasks, while there are masters to which they can report; then the masters.
    pub(super) async fn stop(&mut self) {
        for next in [Group::Schedulers, Group::Agents, Group::Masters] {
            let group = self.nodes.iter_mut().filter(|node| node.group == next);
            let mut group: Vec<&mut Node> = group.filter(|node| !node.ended).collect();
            for node in &group {
                if let Some(pid) = node.child.id().and_then(|id| Pid::from_raw(id as i32)) {
                    // An error does not matter: the process may have just ended.
                    let _ = kill_process(pid, Signal::TERM);
                }
            }
            // The time limit is for all nodes together, so that one that hangs does not delay the
            // others.
            let until = tokio::time::Instant::now() + STOP_TIMEOUT;
            for node in &mut group {
                if tokio::time::timeout_at(until, node.child.wait())
                    .await
                    .is_err()
                {
                    node.kill().await;
                }
                node.ended = true;
            }
        }
    }

    /// Kills all remaining nodes at once.
    pub(super) async fn kill(&mut self) {
        for node in self.nodes.iter_mut().filter(|node| !node.ended) {
            node.kill().await;
        }
    }
}

/// The last flags of the agent `name`.
fn agent_flags(folder: &Path, name: &str, resources: &str) -> Vec<String> {
    let mut arguments = vec![
        format!("--resources={resources}"),
        String::from("--kill_on_exit"),
        // The user who runs a cluster for a try may run anything on this host anyway.
        String::from("--task_users=root"),
        String::from("--host_path_volumes=/"),
        // If an agent ends and is not started again, its tasks must end soon too.
        String::from("--recovery_timeout=30secs"),
    ];
    if folder::has_other_resources(folder, name, resources) {
        report(format_args!(
            "{name} has other resources now: it becomes a new agent"
        ));
        arguments.push(String::from(CLEAN_UP));
    }
    arguments
}
