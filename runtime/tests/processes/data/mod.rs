//! Tests that no command loses the data in volumes when the hosts and masters of a secure cluster
//! fail.

mod backups;
mod held;
mod lost;
mod named_story;
mod operations;
mod place;
mod soak;

use crate::support::secure::SecureCluster;
use crate::support::{kill_processes_with, processes_with, until};
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;

/// A script that appends the task's id to a file in the volume, to record each start.
const RECORD_START: &str = "echo $MESOS_TASK_ID >> data/starts";

/// One host with the master and the schedulers, and further hosts with only an agent.
struct Site {
    cluster: SecureCluster,
}

fn volume(size: u32) -> Value {
    json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": size } })
}

impl Site {
    fn start(agents: usize, settings: &[&str]) -> Site {
        let mut flags = vec![
            "--set=master.agent_ping_timeout=1secs",
            "--set=service.task_drain_time=0",
            "--set=service.task_min_uptime=500",
        ];
        flags.extend(settings);
        let mut cluster = SecureCluster::start(&flags);
        for _ in 0..agents {
            cluster.join("agent", &[]);
        }
        let site = Site { cluster };
        site.until_scheduler_leads();
        site
    }

    fn until_scheduler_leads(&self) {
        until("the scheduler is found", || {
            (self.cluster.run(&["volumes"]).status.success()).then_some(())
        });
    }

    /// What a command prints to both streams, whatever its exit code is.
    fn output(&self, words: &[&str]) -> String {
        let output = self.cluster.run(words);
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    }

    fn until_output(&self, words: &[&str], part: &str) -> String {
        until(&format!("{words:?} prints {part:?}"), || {
            Some(self.output(words)).filter(|text| text.contains(part))
        })
    }

    /// The ID of a framework that `tepui status` suggests to tear down.
    fn replaced_framework(&self) -> Option<String> {
        let status = self.output(&["status", "--json"]);
        let (_, rest) = status.split_once("`tepui teardown ")?;
        Some(rest.split_once('`')?.0.to_owned())
    }

    /// Writes a definition to a file, and returns its path.
    fn file(&self, definition: &Value) -> String {
        let path = self.cluster.path("definition.json");
        fs::write(&path, definition.to_string()).unwrap();
        path.display().to_string()
    }

    /// The rows of `GET /v2/volumes`.
    fn volumes(&self) -> Vec<Value> {
        let operator = self.cluster.operator();
        until("the scheduler lists its volumes", || {
            let answer = operator.get(self.cluster.service(), "/v2/volumes");
            (answer.status == 200).then(|| answer.json()["volumes"].as_array().unwrap().clone())
        })
    }

    fn volumes_directory(&self, host: usize) -> PathBuf {
        self.cluster.hosts[host].path("agent/volumes")
    }

    fn directory(&self, host: usize, volume: &str) -> PathBuf {
        (self.volumes_directory(host)).join(format!("roles/services/{volume}.0"))
    }

    /// The ids of the tasks that have started on this volume, including those that started before
    /// it was copied from another volume.
    fn starts(&self, host: usize, volume: &str) -> Vec<String> {
        let text = fs::read_to_string(self.directory(host, volume).join("starts"));
        text.unwrap_or_default().lines().map(String::from).collect()
    }

    /// Kills all processes of a host. The agent is killed before its tasks, so it reports nothing.
    fn power_off(&mut self, host: usize) {
        let host = &mut self.cluster.hosts[host];
        host.node.kill();
        let security = host.path("security");
        for path in [&security, &host.node.work_dir] {
            until("the host's processes have ended", || {
                kill_processes_with(path);
                processes_with(path.to_str().unwrap())
                    .is_empty()
                    .then_some(())
            });
        }
    }

    fn is_running(&self, host: usize) -> bool {
        self.cluster.hosts[host].pid("agent").is_some()
    }

    fn power_on(&mut self, host: usize) {
        self.power_off(host);
        self.cluster.launch(host, &["start"]);
    }

    fn save_masters(&self) {
        let file = self.cluster.path("backup.tepui");
        (self.cluster).says(&["masters", "save", file.to_str().unwrap()]);
    }

    /// Destroys the master, and follows the guide to restore it from the saved file.
    fn rescue(&mut self) {
        self.cluster.hosts[0].stop();
        let work_dir = self.cluster.hosts[0].path("master");
        fs::remove_dir_all(&work_dir).unwrap();
        self.cluster.says(&[
            "masters",
            "rescue",
            &format!("--from={}", self.cluster.path("backup.tepui").display()),
            &format!("--work_dir={}", work_dir.display()),
            &format!("--master=1={}", self.cluster.master()),
        ]);
        self.cluster.start_host(0);
        self.until_scheduler_leads();
    }
}
