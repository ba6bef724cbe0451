//! `tepui service` and `tepui cron` on clusters of real processes.

mod access;
mod balancer;
mod chronos;
mod compose;
mod definitions;
mod discovery;
mod failover;
mod grammar;
mod intents;
mod jepsen;
mod marathon;
mod masters;
mod moves;
mod outcomes;
mod pages;
mod queue;
mod rehearse;
mod volume_faults;
mod volumes;

use crate::support::cluster::Cluster;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use tepui_testkit::client::Api;
use tepui_testkit::http::Response;

/// A file in the sandbox of a task, such as `stdout`. Empty if there is none yet.
fn sandbox_file(cluster: &Cluster, task: &str, file: &str) -> String {
    let children = |directory: PathBuf| {
        let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
        entries.map(|entry| entry.path())
    };
    let frameworks = children(cluster.directory().to_owned())
        .flat_map(|work_dir| children(work_dir.join("slaves")))
        .flat_map(|agent| children(agent.join("frameworks")));
    let mut files = frameworks.map(|framework| {
        let executor = framework.join("executors").join(task);
        executor.join("runs/latest").join(file)
    });
    let text = files.find_map(|file| std::fs::read_to_string(file).ok());
    text.unwrap_or_default()
}

/// Runs `curl ARGUMENTS host:port/PATH`.
fn curl(api: &Api, arguments: &[&str], path: &str) -> Response {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--include", "--raw", "--noproxy", "*"]);
    curl.args(arguments).arg(format!("{}{path}", api.0));
    let output = curl.stdin(Stdio::null()).output().unwrap();
    Response::read(&mut &output.stdout[..]).unwrap()
}
