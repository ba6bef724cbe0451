//! Three masters and one agent, to be steered by operators.

use super::{Folder, Running, free_ports, http_json, tepui, until};
use serde_json::Value;
use std::process::{Command, Output};

pub struct Cluster {
    /// The addresses of the masters.
    pub masters: Vec<String>,
    /// The processes of the masters.
    pub running: Vec<Option<Running>>,
    agent: Option<Running>,
    /// Dropped last: it ends the tasks, too.
    pub folder: Folder,
}

impl Cluster {
    /// Waits until the agent is in use, and the leader shows that all masters answer.
    pub fn start() -> Cluster {
        let ports = free_ports(4);
        let addresses = ports[..3].iter().map(|port| format!("127.0.0.1:{port}"));
        let mut cluster = Cluster {
            masters: addresses.collect(),
            running: (0..3).map(|_| None).collect(),
            agent: None,
            folder: Folder::new(),
        };
        for master in 0..3 {
            cluster.start_master(master);
        }
        let mut agent = tepui();
        agent.arg("agent").arg(format!("--port={}", ports[3]));
        agent.arg(format!("--master={}", cluster.masters.join(",")));
        agent.arg("--resources=cpus:4;mem:1024;disk:1024");
        cluster.agent = Some(cluster.run_as("agent", &mut agent));
        until("the agent is in use", || {
            let agents = cluster.get(0, "/tepui/v1/agents")?;
            (agents["items"][0]["state"] == "in_use").then_some(())
        });
        // Two masters are enough to admit the agent. The third may not have started yet.
        until("all masters answer", || {
            (cluster.get(0, "/tepui/v1/masters")?["may_fail"] == 1).then_some(())
        });
        cluster
    }

    /// Starts a master, also one that was killed.
    pub fn start_master(&mut self, master: usize) {
        let numbered = self.masters.iter().enumerate();
        let members: Vec<String> = numbered
            .map(|(at, address)| format!("{}={address}", at + 1))
            .collect();
        let (_, port) = self.masters[master].rsplit_once(':').unwrap();
        let mut command = tepui();
        command.arg("master").arg(format!("--id={}", master + 1));
        command.arg(format!("--port={port}"));
        command.arg(format!("--masters={}", members.join(",")));
        // A busy host must not cause an election. A killed leader is still replaced at once.
        command.args(["--log_lease_timeout=5secs", "--log_election_timeout=6secs"]);
        let running = self.run_as(&format!("master-{}", master + 1), &mut command);
        self.running[master] = Some(running);
    }

    fn run_as(&self, name: &str, command: &mut Command) -> Running {
        let folder = self.folder.path();
        command.arg(format!("--work_dir={}", folder.join(name).display()));
        Running::start(command, &folder.join(format!("{name}.log")))
    }

    /// The JSON at a path of a master. `None` if the master was killed.
    pub fn get(&self, master: usize, path: &str) -> Option<Value> {
        self.running[master].as_ref()?;
        http_json(&self.masters[master], path)
    }

    /// Waits until a master leads.
    pub fn leader(&self) -> usize {
        until("a master leads", || {
            let leads = |address: &String| {
                let metrics = http_json(address, "/metrics/snapshot");
                metrics.is_some_and(|metrics| metrics["master/elected"] == 1.0)
            };
            self.masters.iter().position(leads)
        })
    }

    /// Runs a command of operators against one of the masters.
    pub fn run(&self, master: usize, arguments: &[&str]) -> Output {
        let mut command = tepui();
        command.args(arguments);
        command.env("TEPUI_MASTER", &self.masters[master]);
        command.env("USER", "ana").env_remove("SUDO_USER");
        command.env("XDG_CONFIG_HOME", self.folder.path());
        command.output().unwrap()
    }

    /// What a command writes. It must succeed.
    pub fn says(&self, master: usize, arguments: &[&str]) -> String {
        let output = self.run(master, arguments);
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        text
    }
}
