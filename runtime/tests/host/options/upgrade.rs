//! Upgrades a running cluster of release 0.4.0 that has `--defaults 0.3`:
//!
//! ```sh
//! TEPUI_FORMER=/usr/local/bin/tepui cargo test -p tepui --test host -- --ignored upgrade::
//! ```

use super::*;
use crate::support::cluster::{Cluster, free_address};
use crate::support::{binary, tepui};
use nix::sys::signal::Signal;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

/// The same command with another program, and without the arguments `dropped`.
fn with_program(command: &Command, program: &Path, dropped: &[&str]) -> Command {
    let mut other = Command::new(program);
    let arguments = command.get_args();
    other.args(arguments.filter(|own| dropped.iter().all(|one| own != one)));
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => other.env(name, value),
            None => other.env_remove(name),
        };
    }
    other
}

fn upgrade(node: &mut Node) {
    node.signal(Signal::SIGTERM);
    node.wait();
    node.command = with_program(&node.command, &binary(), &["--defaults=0.3"]);
    node.start();
}

/// Writes its directory, its data and its variables to a new file at each start.
const REPORT: &str = "mkdir -p $DATA; test -e $DATA/rows || echo $MESOS_TASK_ID > $DATA/rows; \
    (echo cwd=$(pwd) rows=$(cat $DATA/rows); env) > /out/.new; mv /out/.new /out/$MESOS_TASK_ID; \
    exec sleep 900";

/// What a task has reported. Of the values that differ between any two tasks, only the names count.
fn report(out: &Path, task_id: &str) -> BTreeMap<String, String> {
    let text = until("the task has reported", || {
        fs::read_to_string(out.join(task_id)).ok()
    });
    let port = text.lines().find_map(|line| line.strip_prefix("PORT0="));
    let text = text.replace(port.unwrap(), "PORT");
    let lines = text.lines().filter_map(|line| line.split_once('='));
    let varies = |name: &str| {
        name.starts_with("MESOS_") || ["MARATHON_APP_VERSION", "TEPUI_CONTAINER_ID"].contains(&name)
    };
    let value = |name, value: &str| if varies(name) { "" } else { value }.to_owned();
    lines
        .map(|(name, own)| (name.to_owned(), value(name, own)))
        .collect()
}

fn until_served(cluster: &Cluster) {
    until("an upgraded scheduler leads", || {
        cluster.run(0, &["apps"]).status.success().then_some(())
    });
}

/// Starts an upgraded scheduler instance, as the master asks. The old leader keeps running.
fn take_over(cluster: &Cluster) -> Node {
    until("the master asks for an upgraded scheduler", || {
        let errors = String::from_utf8(cluster.run(0, &["apps"]).stderr).unwrap();
        errors.contains("Upgrade an instance of").then_some(())
    });
    let status = cluster.says(0, &["status"]);
    assert!(status.contains("runs an earlier release"), "{status}");
    let address = free_address();
    let mut standby = tepui();
    standby.args(["service", "--mesos_role=services", "--task_min_uptime=0"]);
    let (_, port) = address.split_once(':').unwrap();
    standby.args([&cluster.master_flag(), &format!("--http_port={port}")]);
    let mut standby = Node::new(standby, &address, &cluster.path("standby"));
    standby.start();
    until_served(cluster);
    standby
}

#[test]
#[ignore = "needs the binary of release 0.4.0"]
fn apps_keep_running_and_restart_with_their_data_and_environment() {
    let name = "apps_keep_running_and_restart_with_their_data_and_environment";
    if !is_apart(module_path!(), name) {
        return;
    }
    let former = PathBuf::from(std::env::var_os("TEPUI_FORMER").expect("TEPUI_FORMER is set"));
    let of_former = |command: Command| with_program(&command, &former, &[]);
    let registry = Registry::start();
    let image = server_image(&registry);
    let out = tempfile::tempdir().unwrap();
    fs::set_permissions(out.path(), fs::Permissions::from_mode(0o777)).unwrap();

    let mut cluster = Cluster::new(1, None);
    let mut master = tepui();
    master.arg("master");
    let work_dir = cluster.work_dir("master", 0);
    cluster.masters[0] = Node::daemon(of_former(master), cluster.master(), &work_dir);
    cluster.masters[0].start();
    let allowed = format!("--host_path_volumes={}", out.path().display());
    cluster.add_agent_with(of_former, &[&allowed]);
    let address = free_address();
    let mut service = tepui();
    service.args(["service", "--defaults=0.3", "--mesos_role=services"]);
    service.args(["--task_min_uptime=0", &cluster.master_flag()]);
    service.arg(format!(
        "--http_port={}",
        address.split_once(':').unwrap().1
    ));
    let mut service = Node::new(of_former(service), &address, &cluster.path("service"));
    service.start();

    let host_path = out.path().to_str().unwrap();
    let nested = json!({
        "id": "/nested", "image": image, "cpus": 0.1, "mem": 32, "cmd": REPORT,
        "env": { "DATA": "/data/db" },
        "volumes": [
            { "path": "/data/db", "size": 8 },
            { "path": "/data", "size": 8 },
            format!("{host_path}:/out"),
        ],
    });
    let of_marathon = json!({
        "id": "/marathon", "cpus": 0.1, "mem": 32, "cmd": REPORT, "env": { "DATA": "data" },
        "networks": [{ "mode": "container/bridge" }],
        "container": {
            "type": "DOCKER",
            "docker": { "image": image },
            "portMappings": [{ "containerPort": 3000, "hostPort": 0 }],
            "volumes": [
                { "containerPath": "data", "mode": "RW", "persistent": { "size": 8 } },
                { "containerPath": "/out", "hostPath": host_path, "mode": "RW" },
            ],
        },
    });
    let task_of = |service: &Node, app: &Value| {
        let path = format!("/v2/apps{}", app["id"].as_str().unwrap());
        let shown = service.api.until(&path, "the app runs", |shown| {
            shown["app"]["tasksRunning"] == 1 && shown["app"]["deployments"] == json!([])
        });
        shown["app"]["tasks"][0]["id"].as_str().unwrap().to_owned()
    };
    service.api.until("/v2/apps", "it leads", |_| true);
    let apps = [nested, of_marathon];
    let mut before = Vec::new();
    for app in &apps {
        service.api.post("/v2/apps", app).expect(201);
        let task_id = task_of(&service, app);
        before.push((report(out.path(), &task_id), task_id));
    }

    upgrade(&mut cluster.masters[0]);
    cluster.until_agents();
    let _standby = take_over(&cluster);
    upgrade(&mut cluster.agents[0]);
    cluster.until_agents();
    upgrade(&mut service);
    until_served(&cluster);
    for (app, (reported, task_id)) in apps.iter().zip(&before) {
        assert_eq!(task_of(&service, app), *task_id);
        let file = cluster.path("app.json");
        fs::write(&file, app.to_string()).unwrap();
        let printed = cluster.says(0, &["run", "--yes", file.to_str().unwrap()]);
        assert_eq!(task_of(&service, app), *task_id, "{printed}");
        cluster.says(0, &["restart", app["id"].as_str().unwrap(), "--yes"]);
        let restarted = task_of(&service, app);
        assert_ne!(restarted, *task_id);
        assert_eq!(report(out.path(), &restarted), *reported);
    }
}
