//! An agent does no harm to its host: real masters, agents and tasks, and what they leave behind.

#[path = "../support/mod.rs"]
mod support;

#[path = "../../agent/images/tests/pulls/server.rs"]
#[allow(dead_code, reason = "other tests need the rest")]
mod server;

mod checks;
mod descriptions;
mod disk;
mod docker;
mod ends;
mod environment;
mod exec;
mod fetches;
mod gpus;
mod hostile;
mod images;
mod isolation;
mod kills;
mod launches;
mod mesos_cli;
mod nested;
mod networks;
mod restarts;
mod revocable;
mod secrets;
mod seeds;
mod statistics;
mod terminals;
mod volumes;

use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use support::client::{Answer, Request, ask};
use support::framework::{Framework, amount};
use support::pair::Pair;
use support::{http_json, processes_with, until};
use tepui_testkit::registry as installed;

/// A master and an agent with everything they keep in one folder.
struct Host {
    pair: Pair,
    folder: tempfile::TempDir,
}

impl Host {
    fn start(agent_flags: &[&str]) -> Host {
        Host::with_resources("cpus:8;mem:4096;disk:4096", agent_flags)
    }

    fn with_resources(resources: &str, agent_flags: &[&str]) -> Host {
        let folder = tempfile::tempdir().unwrap();
        let resources = format!("--resources={resources}");
        let flags = [&[resources.as_str()], agent_flags].concat();
        let pair = Pair::start(folder.path(), &[], &flags);
        Host { pair, folder }
    }

    /// As [`Host::start`], but the agent finds no control groups: it must search for processes.
    fn without_groups() -> Host {
        let folder = tempfile::tempdir().unwrap();
        let resources = ["--resources=cpus:8;mem:4096;disk:4096"];
        let pair = Pair::start_with(without_groups, folder.path(), &[], &resources);
        Host { pair, folder }
    }

    fn framework(&self, checkpoint: bool) -> Framework {
        let info = json!({
            "user": "root",
            "name": "host",
            "checkpoint": checkpoint,
            "failover_timeout": 600.0,
            "capabilities": [{ "type": "PARTITION_AWARE" }],
        });
        Framework::subscribe(&self.pair.master, &info)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// One call of the agent's operator API.
    fn call_agent(&self, call: &Value) -> Answer {
        Host::call(&self.pair.agent, call)
    }

    /// One call of the operator API of a master or an agent.
    fn call(node: &str, call: &Value) -> Answer {
        let json = String::from("application/json");
        let headers = ["Content-Type", "Accept"].map(|name| (name.to_owned(), json.clone()));
        let request = Request {
            method: String::from("POST"),
            path: String::from("/api/v1"),
            headers: headers.to_vec(),
            body: call.to_string().into_bytes(),
        };
        ask(node, &request)
    }

    /// The processes of tasks and their executors, which have the sandbox's path in their
    /// environment.
    fn processes(&self) -> Vec<(u32, String)> {
        processes_with(self.path("agent/slaves").to_str().unwrap())
    }

    fn nothing_runs(&self) {
        until("no process of a task is left", || {
            self.processes().is_empty().then_some(())
        });
    }

    fn metric(&self, name: &str) -> f64 {
        let metrics = http_json(&self.pair.agent, "/metrics/snapshot").unwrap();
        metrics[name].as_f64().unwrap()
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        // Kill everything that a failed test leaves running.
        self.pair.agent_runs.kill();
        for (pid, _) in self.processes() {
            let pid = nix::unistd::Pid::from_raw(pid as i32);
            let _ = nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL);
        }
    }
}

/// Hides the host's control groups from an agent. An agent that is not root cannot use them anyway.
fn without_groups(agent: Command) -> Command {
    if !nix::unistd::geteuid().is_root() {
        return agent;
    }
    let hide = "grep -F ' - cgroup2 ' /proc/self/mountinfo | cut -d ' ' -f 5 | \
         xargs -r -n 1 umount -l && exec \"$@\"";
    through(&["unshare", "--mount", "sh", "-c", hide, "sh"], &agent)
}

/// Runs `inner` through a program that takes a command as its last arguments.
fn through(outer: &[&str], inner: &Command) -> Command {
    let mut command = Command::new(outer[0]);
    command.args(&outer[1..]).stdin(Stdio::null());
    command.arg(inner.get_program()).args(inner.get_args());
    for (name, value) in inner.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command
}

/// False, with a printed reason, if the host cannot isolate containers.
fn is_root() -> bool {
    let is_root = nix::unistd::geteuid().is_root();
    if !is_root {
        println!("skipped: only root can isolate containers");
    }
    is_root
}

/// The resources of a small task.
fn little() -> Vec<Value> {
    vec![amount("cpus", 0.1), amount("mem", 32.0)]
}

/// The sandboxes below an agent's work directory, those of former agents included.
fn sandboxes(work_dir: &Path) -> Vec<PathBuf> {
    let mut folders = vec![work_dir.join("slaves")];
    for below in ["", "frameworks", "", "executors", "", "runs", ""] {
        folders = match below {
            "" => folders
                .iter()
                .flat_map(|folder| folders_in(folder))
                .collect(),
            name => folders.iter().map(|folder| folder.join(name)).collect(),
        };
    }
    folders
}

fn folders_in(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    folders.map(|entry| entry.path()).collect()
}
