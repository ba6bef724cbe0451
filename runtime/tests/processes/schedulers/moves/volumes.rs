//! Moves and restores of volumes that are refused or interrupted, or whose host is dead.

use crate::schedulers::pages::file;
use crate::support::cluster::{Cluster, leader_of};
use crate::support::needs::is_root;
use crate::support::{Running, tepui, until};
use flate2::Compression;
use flate2::write::GzEncoder;
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::fs;
use std::io::Write;
use tepui_testkit::node::Node;

const SERVICE_FLAGS: [&str; 2] = ["--mesos_role=services", "--task_min_uptime=0"];

/// The app `/db` on the first of two agents. Each agent has space for only one copy of its volume.
struct Site {
    service: Node,
    cluster: Cluster,
}

impl Site {
    fn start(master_flags: &[&str]) -> Site {
        let mut cluster = Cluster::with_masters(1, master_flags);
        let resources = "--resources=cpus:2;mem:256;disk:200";
        cluster.add_agent(&[resources, "--attributes=kind:db"]);
        let service = cluster.service(&SERVICE_FLAGS);
        (cluster.masters[0].api).until("/tepui/v1/apps", "the scheduler is found", |_| true);
        // The task does not end while the file `hold` exists. It counts its starts in the volume.
        let directory = cluster.directory().display();
        let cmd = format!(
            "trap 'while [ -e {directory}/hold ]; do sleep 0.05; done; exit' TERM; \
             echo >> data/starts; wc -l < data/starts > {directory}/starts; \
             while :; do sleep 0.1; done"
        );
        let volume =
            json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 120 } });
        let app = json!({
            "id": "db", "cmd": cmd, "cpus": 1, "mem": 32, "portDefinitions": [],
            "taskKillGracePeriodSeconds": 100, "constraints": [["kind", "IS", "db"]],
            "container": { "type": "MESOS", "volumes": [volume] },
        });
        cluster.says(0, &["run", &file(&cluster, &app)]);
        cluster.add_agent(&[resources, "--attributes=kind:db"]);
        let site = Site { service, cluster };
        site.until_starts(1);
        site
    }

    fn app(&self) -> Value {
        self.service.api.get("/v2/apps/db").json()["app"].take()
    }

    /// The states of all volumes, sorted.
    fn states(&self) -> Vec<String> {
        let listed = self.service.api.get("/v2/volumes").json();
        let volumes = listed["volumes"].as_array().unwrap().iter();
        let mut states = Vec::from_iter(volumes.map(|one| one["state"].as_str().unwrap().into()));
        states.sort();
        states
    }

    /// Waits until the app is running, and its volume records `count` task starts.
    fn until_starts(&self, count: usize) {
        until("the app runs with its data", || {
            let starts = fs::read_to_string(self.cluster.path("starts")).ok()?;
            let app = self.app();
            let is_settled = app["tasksRunning"] == 1 && app["deployments"] == json!([]);
            (starts.trim() == count.to_string() && is_settled).then_some(())
        });
    }

    fn agent(&self, index: usize) -> &str {
        &self.cluster.agents[index].api.0
    }

    /// Checks that `tepui volumes ..` fails with this message, and leaves the app as it is.
    #[track_caller]
    fn assert_refused(&self, arguments: &[&str], message: &str) {
        let version = self.app()["version"].take();
        let states = self.states();
        let arguments = [&["volumes"], arguments, &["--yes", "--timeout=10s"]].concat();
        let output = self.cluster.run(0, &arguments);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(errors.contains(message), "{errors}");
        assert_eq!(output.status.code(), Some(1), "{errors}");
        assert_eq!(self.app()["version"], version);
        assert_eq!(self.states(), states);
    }

    fn operations(&self) -> Vec<Value> {
        let listed = self.service.api.get("/v2/operations").json();
        listed["operations"].as_array().cloned().unwrap_or_default()
    }

    fn start_command(&self, log: &str) -> Running {
        let mut command = tepui();
        command.env("XDG_CONFIG_HOME", self.cluster.directory());
        command.args(["volumes", &self.cluster.master_flag(), "move", "db"]);
        command.args(["--to", self.agent(1), "--yes"]);
        Running::start(&mut command, &self.cluster.path(log))
    }

    /// Starts a move to the second agent, and pauses that agent so that the copy cannot end.
    fn begin_move(&self) -> Running {
        let hold = self.cluster.path("hold");
        fs::write(&hold, "").unwrap();
        let moving = self.start_command("move.log");
        until("the task is being stopped", || {
            self.operations().iter().any(is_stopping).then_some(())
        });
        self.cluster.agents[1].signal(Signal::SIGSTOP);
        fs::remove_file(hold).unwrap();
        until("the copy begins", || {
            moving.log_text().contains("Copying").then_some(())
        });
        moving
    }

    fn end_move(&self, mut moving: Running, signal: Signal) {
        moving.signal(signal);
        let status = moving.child.wait().unwrap();
        assert_eq!(status.code(), Some(128 + signal as i32));
        fs::remove_file(self.cluster.path("move.log")).unwrap();
        self.cluster.agents[1].signal(Signal::SIGCONT);
    }
}

fn is_stopping(operation: &Value) -> bool {
    operation["phase"] == "stopping" && operation["result"].is_null()
}

#[test]
fn a_move_continues_without_its_client_and_under_a_new_leader() {
    if !is_root() {
        return;
    }
    let mut site = Site::start(&[]);
    site.end_move(site.begin_move(), Signal::SIGINT);
    site.until_starts(2);
    assert_eq!(site.states(), ["used"]);

    let mut successor = site.cluster.service(&SERVICE_FLAGS);
    let mut moving = site.begin_move();
    moving.signal(Signal::SIGKILL);
    moving.child.wait().unwrap();
    std::mem::swap(&mut site.service, &mut successor);
    successor.kill();
    leader_of(std::slice::from_ref(&site.service));
    (site.cluster.masters[0].api).until("/tepui/v1/apps", "the new leader is found", |_| true);
    let mut repeated = site.start_command("repeated.log");
    until("the repeated command finds the operation", || {
        repeated
            .log_text()
            .contains("already running")
            .then_some(())
    });
    site.cluster.agents[1].signal(Signal::SIGCONT);
    let status = repeated.child.wait().unwrap();
    assert!(status.success(), "{}", repeated.log_text());
    site.until_starts(3);
    assert_eq!(site.states(), ["replaced", "used"]);
    assert_eq!(site.operations().len(), 2);
}

#[test]
fn what_cannot_be_done_is_refused_before_the_app_is_stopped() {
    if !is_root() {
        return;
    }
    let mut site = Site::start(&[]);
    (site.cluster).add_agent(&["--attributes=kind:web"]);
    site.assert_refused(&["move", "db", "--to", site.agent(2)], "kind:IS:db");
    (site.cluster).says(0, &["deactivate", site.agent(1), "--yes"]);
    site.assert_refused(&["move", "db", "--to", site.agent(1)], "is deactivated");

    let saved = site.cluster.path("db.tar").display().to_string();
    (site.cluster).says(0, &["volumes", "save", "db", &saved, "--live"]);
    site.assert_refused(&["restore", "db", &saved], "lacks free disk space");
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(&fs::read(&saved).unwrap()).unwrap();
    fs::write(&saved, packed.finish().unwrap()).unwrap();
    site.assert_refused(&["restore", "db", &saved], "unpack it with gunzip");
}

#[test]
fn a_volume_of_a_dead_host_is_restored_on_another() {
    if !is_root() {
        return;
    }
    let mut site = Site::start(&["--agent_ping_timeout=3secs", "--max_agent_ping_timeouts=3"]);
    let saved = site.cluster.path("db.tar").display().to_string();
    let save = ["volumes", "save", "db", &saved, "--live", "--force"];
    site.cluster.says(0, &save);
    let good = fs::read(&saved).unwrap();
    site.cluster.agents[0].kill();
    assert!(!site.cluster.run(0, &save).status.success());
    assert_eq!(fs::read(&saved).unwrap(), good);

    let plan = ["restore", "db", &saved, "--dry-run"];
    site.assert_refused(&plan, "choose another agent with --agent");
    site.assert_refused(&["move", "db", "--to", site.agent(1)], "bring it back");
    let restore = ["volumes", "restore", "db", &saved, "--agent", site.agent(1)];
    (site.cluster).says(0, &[&restore[..], &["--yes", "--timeout=30s"]].concat());
    until("the app runs on the restored data", || {
        let starts = fs::read_to_string(site.cluster.path("starts")).ok()?;
        (starts.trim() == "2").then_some(())
    });
    assert_eq!(site.states(), ["lost", "used"]);
}
