//! Tests that an agent does no harm to its host, with real masters, agents and tasks, including
//! what they leave behind.

#[path = "../support/mod.rs"]
mod support;

#[path = "../../agent/images/tests/pulls/server.rs"]
#[allow(dead_code, reason = "other tests need the rest")]
mod server;

mod checks;
mod cluster_network;
mod descriptions;
mod disk;
mod docker;
mod ends;
mod environment;
mod exec;
mod fetches;
mod gangs;
mod gpus;
mod grace;
mod hostile;
mod identity;
mod image_copies;
mod images;
mod isolation;
mod kills;
mod lacking;
mod landlock;
mod launcher;
mod launches;
mod libmesos;
mod mapped_ports;
mod mesos_cli;
mod metadata;
mod names;
mod nested;
mod networks;
mod options;
mod output;
mod package;
mod programs;
mod pulls;
mod pushes;
mod restarts;
mod revocable;
mod samples;
mod second_starts;
mod secrets;
mod secure;
mod segments;
mod shutdowns;
mod statistics;
mod systemd;
mod terminals;
mod trial_cluster;
mod volume_data;
mod volumes;

use crate::support::client::Exchange;
use crate::support::cluster::Cluster;
use crate::support::framework::Framework;
use crate::support::{http_json, nothing_left, processes_with};
use serde_json::{Value, json};
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tepui_testkit::http::Response;
use tepui_testkit::registry as installed;

/// A master and an agent.
struct Host(Cluster);

impl Deref for Host {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.0
    }
}

impl DerefMut for Host {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.0
    }
}

const RESOURCES: &str = "--resources=cpus:8;mem:4096;disk:4096";

impl Host {
    fn start(agent_flags: &[&str]) -> Host {
        Host::start_with(|agent| agent, agent_flags)
    }

    fn with_resources(resources: &str, agent_flags: &[&str]) -> Host {
        let resources = format!("--resources={resources}");
        Host(Cluster::pair(
            &[],
            &[&[resources.as_str()], agent_flags].concat(),
        ))
    }

    /// As [`Host::start`]. `adapt` changes the command that starts the agent.
    fn start_with(adapt: impl FnOnce(Command) -> Command, agent_flags: &[&str]) -> Host {
        let mut cluster = Cluster::start(1, 0);
        cluster.add_agent_with(adapt, &[&[RESOURCES], agent_flags].concat());
        Host(cluster)
    }

    /// Like [`Host::start`], but hides the cgroups from the agent, so that it has to track
    /// processes without them.
    fn without_groups() -> Host {
        Host::start_with(without_groups, &[])
    }

    fn framework(&self, checkpoint: bool) -> Framework {
        let info = json!({
            "user": "root",
            "name": "host",
            "checkpoint": checkpoint,
            "failover_timeout": 600.0,
            "capabilities": [{ "type": "PARTITION_AWARE" }],
        });
        Framework::subscribe(self.master(), &info)
    }

    /// Sends a call to the agent's operator API, and returns the response.
    fn call_agent(&self, call: &Value) -> Response {
        Exchange::call(self.agent(), "/api/v1", call).finish()
    }

    /// The processes of tasks and their executors, which have the sandbox's path in their
    /// environment.
    fn processes(&self) -> Vec<(u32, String)> {
        processes_with(self.path("agent/slaves").to_str().unwrap())
    }

    fn nothing_runs(&self) {
        nothing_left(&self.path("agent/slaves"));
    }

    fn metric(&self, name: &str) -> f64 {
        let metrics = http_json(self.agent(), "/metrics/snapshot").unwrap();
        metrics[name].as_f64().unwrap()
    }
}

/// Hides the host's cgroups from an agent. An agent that is not root cannot use them anyway.
fn without_groups(agent: Command) -> Command {
    if !nix::unistd::geteuid().is_root() {
        return agent;
    }
    let hide = "grep -F ' - cgroup2 ' /proc/self/mountinfo | cut -d ' ' -f 5 | \
         xargs -r -n 1 umount -l && exec \"$@\"";
    through(&["unshare", "--mount", "sh", "-c", hide, "sh"], &agent)
}

/// Wraps `inner` in the program `outer`, which takes the command to run as its last arguments.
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

/// The sandboxes below an agent's work directory, including those of previous agents.
fn sandboxes(work_dir: &Path) -> Vec<PathBuf> {
    let mut directories = vec![work_dir.join("slaves")];
    for below in ["", "frameworks", "", "executors", "", "runs", ""] {
        directories = match below {
            "" => directories
                .iter()
                .flat_map(|directory| directories_in(directory))
                .collect(),
            name => directories
                .iter()
                .map(|directory| directory.join(name))
                .collect(),
        };
    }
    directories
}

fn directories_in(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    // Skip `latest` by name instead of skipping all symlinks, because the directories of some
    // executors are symlinks too.
    let directories =
        entries.filter(|entry| entry.path().is_dir() && entry.file_name() != "latest");
    directories.map(|entry| entry.path()).collect()
}
