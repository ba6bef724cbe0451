//! Masters, agents and instances of the schedulers, each a process that a test can kill.
#![allow(dead_code)]

use crate::schedulers::api::Api;
use crate::support::{Folder, Running, free_ports, http_json, tepui, until};
use nix::sys::signal::Signal;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU16, Ordering};

/// How many ports each agent offers.
const AGENT_PORTS: u16 = 50;

/// One process of `tepui`. It is killed when it is dropped.
pub struct Node {
    /// Its HTTP port. For an instance this is Marathon's or Chronos' API.
    pub api: Api,
    arguments: Vec<String>,
    log: PathBuf,
    running: Option<Running>,
}

impl Node {
    /// Starts the process, also after [`Node::kill`].
    pub fn start(&mut self) {
        let mut command = tepui();
        self.running = Some(Running::start(command.args(&self.arguments), &self.log));
    }

    /// `kill -9`.
    pub fn kill(&mut self) {
        self.running = None;
    }

    pub fn signal(&self, signal: Signal) {
        self.running.as_ref().unwrap().signal(signal);
    }

    /// Waits until the process ends, and returns its exit code.
    pub fn wait(&mut self) -> i32 {
        self.running.take().unwrap().wait()
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// For an instance: the leader that it names, if it runs and there is one.
    pub fn leader(&self) -> Option<Api> {
        self.running.as_ref()?;
        let is_cron = self.arguments[0] == "cron";
        let reply = self.api.get(if is_cron { "/leader" } else { "/v2/leader" });
        Some(Api(reply.json()["leader"].as_str()?.to_owned()))
    }
}

/// Waits until one of `instances` leads, and returns its index.
pub fn leader_of(instances: &[Node]) -> usize {
    let leads = |node: &Node| node.leader().as_ref() == Some(&node.api);
    until("an instance leads", || instances.iter().position(leads))
}

/// A cluster. Declare instances after it, so that they are dropped first.
pub struct Site {
    pub masters: Vec<Node>,
    pub agents: Vec<Node>,
    /// Dropped last: it ends the tasks, too.
    folder: Folder,
}

impl Site {
    /// Waits until all agents are registered. Each has 8 CPUs, 8 GB and 50 ports.
    pub fn start(masters: usize, agents: usize) -> Site {
        let mut site = Site {
            masters: Vec::new(),
            agents: Vec::new(),
            folder: Folder::new(),
        };
        let ports = free_ports(masters);
        let numbered = (1..).zip(&ports);
        let members = numbered.map(|(id, port)| format!("{id}=127.0.0.1:{port}"));
        let members = format!("--masters={}", members.collect::<Vec<_>>().join(","));
        for (id, port) in (1..).zip(ports) {
            let node = site.node("master", port, &[&members, &format!("--id={id}")]);
            site.masters.push(node);
        }
        for _ in 0..agents {
            site.add_agent(&[]);
        }
        site
    }

    /// Starts an agent with further flags, such as `--attributes=rack:1`, and waits until it is
    /// registered. Without `--resources` it has the usual ones.
    pub fn add_agent(&mut self, flags: &[&str]) {
        static AGENTS: AtomicU16 = AtomicU16::new(0);
        // All agents of all tests share this host's ports. These are below the kernel's own range.
        let place = (std::process::id() % 4) as u16 * 50 + AGENTS.fetch_add(1, Ordering::Relaxed);
        let first = 20_000 + place % 200 * AGENT_PORTS;
        let last = first + AGENT_PORTS - 1;
        let resources = format!("--resources=cpus:8;mem:8192;disk:8192;ports:[{first}-{last}]");
        let master = self.master_flag();
        let mut all = vec![master.as_str(), "--host_path_volumes=/"];
        if !flags.iter().any(|flag| flag.starts_with("--resources")) {
            all.push(&resources);
        }
        all.extend(flags);
        let agent = self.node("agent", free_ports(1)[0], &all);
        until("the agent is registered", || {
            let metrics = http_json(&agent.api.0, "/metrics/snapshot")?;
            (metrics["slave/registered"] == 1.0).then_some(())
        });
        self.agents.push(agent);
    }

    /// Starts `tepui service` with further flags, and waits until it names a leader.
    pub fn service(&self, flags: &[&str]) -> Node {
        self.instance("service", flags)
    }

    /// Starts `tepui cron` with further flags, and waits until it names a leader.
    pub fn cron(&self, flags: &[&str]) -> Node {
        self.instance("cron", flags)
    }

    fn instance(&self, command: &str, flags: &[&str]) -> Node {
        let master = self.master_flag();
        let flags = [&[master.as_str()], flags].concat();
        let mut node = self.node(command, free_ports(1)[0], &flags);
        until("the instance names a leader", || {
            let ended = node.running.as_mut().unwrap().child.try_wait().unwrap();
            assert_eq!(ended, None, "the instance ended");
            (node.leader().is_some() || node.api.get("/ping").status == 401).then_some(())
        });
        node
    }

    fn node(&self, command: &str, port: u16, flags: &[&str]) -> Node {
        let own = self.path().join(format!("{command}-{port}"));
        let mut arguments = vec![command.to_owned()];
        match command {
            "master" | "agent" => {
                arguments.push(format!("--port={port}"));
                arguments.push(format!("--work_dir={}", own.display()));
            }
            _ => arguments.push(format!("--http_port={port}")),
        }
        arguments.extend(flags.iter().map(|flag| (*flag).to_owned()));
        let mut node = Node {
            api: Api(format!("127.0.0.1:{port}")),
            arguments,
            log: own.with_extension("log"),
            running: None,
        };
        node.start();
        node
    }

    /// `--master=` and all masters.
    pub fn master_flag(&self) -> String {
        let addresses: Vec<&str> = self.masters.iter().map(|node| &*node.api.0).collect();
        format!("--master={}", addresses.join(","))
    }

    /// Waits until a master leads, and returns its index.
    pub fn leading_master(&self) -> usize {
        let leads = |node: &Node| node.api.get("/metrics/snapshot").json()["master/elected"] == 1.0;
        until("a master leads", || self.masters.iter().position(leads))
    }

    /// A folder for the test's own files. It also contains the work directories.
    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    /// A file in the sandbox of a task, such as `stdout`. Empty if there is none yet.
    pub fn sandbox_file(&self, task: &str, file: &str) -> String {
        let children = |folder: PathBuf| {
            let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
            entries.map(|entry| entry.path())
        };
        let frameworks = children(self.path().to_owned())
            .flat_map(|work_dir| children(work_dir.join("slaves")))
            .flat_map(|agent| children(agent.join("frameworks")));
        let mut files = frameworks.map(|framework| {
            let executor = framework.join("executors").join(task);
            executor.join("runs/latest").join(file)
        });
        let text = files.find_map(|file| std::fs::read_to_string(file).ok());
        text.unwrap_or_default()
    }
}
