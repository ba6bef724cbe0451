//! Only its owner controls an insecure cluster, unless `--open_to` names others.

use crate::support::cluster::{Cluster, free_address, local};
use crate::support::framework::Framework;
use crate::support::needs::{available, is_root};
use crate::support::puppet::{self, Puppet, command_task, executor_task, operator_call};
use crate::support::{
    Directory, Running, binary, free_ports, free_stretch, http_get, nothing_left, tepui, until,
};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use tepui_needs::skip;
use tepui_testkit::client::Api;
use tepui_testkit::network::Network;

const NOBODY: u32 = 65_534;

/// Runs curl as the user `uid`, and returns the response's body, a space and the status.
fn curl_as(uid: u32, arguments: &[&str]) -> String {
    let mut curl = Command::new("curl");
    curl.args(["-qs", "--noproxy", "*", "-m", "30", "-w", " %{http_code}"]);
    let output = curl.args(arguments).uid(uid).gid(uid).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

#[track_caller]
fn assert_refused(answer: &str, remedy: &str) {
    assert!(answer.ends_with(" 403"), "{answer}");
    assert!(answer.contains(remedy), "{answer}");
}

/// A command that runs the binary as the user `uid`, from a `directory` that all users may write.
fn tepui_as(uid: u32, directory: &Path) -> Command {
    fs::set_permissions(directory, fs::Permissions::from_mode(0o777)).unwrap();
    // Another user may be unable to enter the checkout.
    let program = directory.join("tepui");
    if !program.exists() && fs::hard_link(binary(), &program).is_err() {
        fs::copy(binary(), &program).unwrap();
    }
    let mut command = Command::new(program);
    command.env_clear().env("PATH", "/usr/bin:/bin");
    command.env("TMPDIR", directory).current_dir(directory);
    command.uid(uid).gid(uid).stdin(Stdio::null());
    command
}

#[test]
fn another_user_is_refused_by_each_component_and_in_each_protocol() {
    if !is_root() || !available(&["curl"]) {
        return;
    }
    let cluster = Cluster::pair(&["--libprocess"], &[]);
    let service = cluster.service(&[]);
    let cron = cluster.cron(&[]);
    let remedy = "--open_to=user:65534";
    for (address, path) in [
        (cluster.master(), "/state"),
        (cluster.master(), "/ui/"),
        (cluster.master(), "/tepui/v1/tasks"),
        (cluster.agent(), "/state"),
        (service.api.0.as_str(), "/v2/apps"),
        (cron.api.0.as_str(), "/scheduler/jobs"),
    ] {
        let url = format!("{address}{path}");
        assert_refused(&curl_as(NOBODY, &[&url]), remedy);
        assert!(curl_as(0, &[&url]).ends_with(" 200"), "{url}");
    }
    for (address, path) in [
        (cluster.master(), "/api/v1/scheduler"),
        (cluster.master(), "/master/mesos.scheduler.Call"),
        (cluster.master(), "/security/enable"),
        (cluster.agent(), "/api/v1"),
        (cluster.agent(), "/api/v1/executor"),
        (service.api.0.as_str(), "/v2/apps"),
    ] {
        let url = format!("{address}{path}");
        assert_refused(&curl_as(NOBODY, &["--json", "{}", &url]), remedy);
    }
    let health = curl_as(NOBODY, &[&format!("{}/health", cluster.master())]);
    assert!(health.ends_with(" 200"), "{health}");

    let directory = Directory::new();
    let mut status = tepui_as(NOBODY, directory.path());
    let status = status.args(["status", &cluster.master_flag()]);
    let output = status.output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains(remedy), "{said}");

    // A scheduler connects with the native protocol.
    let mut command = tepui_as(NOBODY, directory.path());
    command.args(["cron", "--framework_name=other", &cluster.master_flag()]);
    command.arg(format!("--http_port={}", free_ports(1)[0]));
    let stranger = Running::start(&mut command, &directory.path().join("cron.log"));
    until("the scheduler logs the remedy", || {
        stranger.log_text().contains(remedy).then_some(())
    });
    let frameworks = cluster.ask_masters("/frameworks").unwrap();
    assert_eq!(frameworks["frameworks"].as_array().unwrap().len(), 2);
}

#[test]
fn open_to_and_sudo_admit_the_named_user_and_no_other() {
    if !is_root() || !available(&["curl"]) {
        return;
    }
    for (name, value, remedy) in [
        (
            "TEPUI_OPEN_TO",
            "user:nobody",
            "user:4711 added to the list",
        ),
        ("SUDO_UID", "65534", "--open_to=user:4711"),
    ] {
        let mut cluster = Cluster::with_masters(1, &[]);
        cluster.masters[0].command.env(name, value);
        cluster.masters[0].start();
        let url = format!("{}/state", cluster.leading());
        assert!(curl_as(NOBODY, &[&url]).ends_with(" 200"), "{name}");
        assert_refused(&curl_as(4_711, &[&url]), remedy);
    }
}

/// Starts a task and two custom executors that run as the user of this test.
fn puppets(cluster: &Cluster) -> (Framework, [Puppet; 3]) {
    let user = tepui_process::cli::process::user_name().unwrap();
    let mut framework =
        Framework::subscribe(cluster.master(), &json!({ "user": user, "name": "f" }));
    let names = ["task", "own", "other"];
    framework.launch(&[
        command_task(names[0]),
        executor_task(names[1]),
        executor_task(names[2]),
    ]);
    let state = || cluster.agents[0].api.get("/state").json();
    (framework, names.map(|name| Puppet::find(name, state)))
}

#[test]
fn a_task_of_the_owner_is_refused_and_an_executor_keeps_its_api() {
    if !available(&["curl"]) {
        return;
    }
    let cluster = Cluster::pair(&[], &[]);
    let (_framework, [task, own, other]) = puppets(&cluster);
    for address in [cluster.master(), cluster.agent()] {
        // The task is recognized without its environment and its session.
        let curl = format!("env -i setsid -w curl -s -w ' %{{http_code}}' {address}/state");
        assert_refused(&task.run(&curl), "the caller runs in a task");
    }
    assert_eq!(task.post("/api/v1/executor", &own.message(), ""), 403);
    puppet::speaks_only_for_itself(&own, &other);
    let flags = operator_call("GET_FLAGS", Value::Null);
    assert_eq!(own.post("/api/v1", &flags, ""), 403);
    let nested = json!({ "container_id": own.nested("inner"), "command": { "value": "true" } });
    let launch = operator_call("LAUNCH_NESTED_CONTAINER", nested);
    assert_eq!(own.post("/api/v1", &launch, ""), 200);
}

#[test]
fn open_to_admits_the_tasks_of_a_user() {
    if !available(&["curl"]) {
        return;
    }
    let grant = format!("--open_to=user:{}", nix::unistd::geteuid());
    let cluster = Cluster::pair(&[&grant], &[]);
    let (_framework, [task, ..]) = puppets(&cluster);
    assert_eq!(task.status(&format!("{}/state", cluster.master())), 200);
    assert_eq!(task.status(&format!("{}/state", cluster.agent())), 403);
}

#[test]
fn a_local_cluster_without_root_admits_its_owner_but_not_its_tasks() {
    const OWNER: u32 = NOBODY;
    if !is_root() || !available(&["curl"]) {
        return;
    }
    let directory = Directory::new();
    let port = free_stretch(4);
    let mut command = tepui_as(OWNER, directory.path());
    command.args(["local", "--masters=1", "--agents=1", "--no-schedulers"]);
    command.arg(format!("--port={port}")).stdout(Stdio::null());
    let mut local = Running::start(&mut command, &directory.path().join("local.log"));
    let url = format!("127.0.0.1:{port}/state");
    until("the owner is admitted", || {
        curl_as(OWNER, &[&url]).ends_with(" 200").then_some(())
    });
    assert_refused(&curl_as(4_711, &[&url]), "--open_to=user:4711");

    let mut execute = tepui_as(OWNER, directory.path());
    execute.args(["execute", &format!("--master=127.0.0.1:{port}")]);
    execute.arg(format!(
        "--command=exec env -i curl -s -w ' %{{http_code}}' {url}"
    ));
    let output = execute.output().unwrap();
    let answer = String::from_utf8_lossy(&output.stdout);
    assert_refused(answer.trim_end(), "the caller runs in a task");
    local.signal(Signal::SIGTERM);
    assert_eq!(local.wait(), 0);
}

#[test]
fn beyond_loopback_a_range_is_required_and_other_addresses_are_refused() {
    let mut network = match Network::new() {
        Ok(network) => network,
        Err(error) => return skip(format!("needs root and the program ip: {error}")),
    };
    let [server, friend, stranger] = [(); 3].map(|()| network.add().unwrap());
    let directory = Directory::new();
    let start = |line: &str| {
        let mut command = tepui();
        command.args(line.split(' ')).arg(format!("--ip={server}"));
        let name = line.split(' ').next().unwrap();
        let work_dir = directory.path().join(name);
        command.arg("--work_dir").arg(&work_dir);
        let start = || {
            Ok(Running::start(
                &mut command,
                &work_dir.with_extension("log"),
            ))
        };
        network.node(0).enter(start).unwrap()
    };
    let agent = format!("agent --master={server}:5050");
    for line in ["master", &agent, "service", "cron", "local"] {
        let mut refused = start(line);
        assert_eq!(refused.wait(), 2, "{line}");
        assert!(refused.log_text().contains("--open_to=10.0.0.0/24"));
    }
    assert_eq!(start("master --open_to=user:root").wait(), 2);

    let _master = start(&format!("master --open_to={friend}"));
    let address = format!("{server}:5050");
    let ask = |node: usize| {
        let get = || Ok(Api(address.clone()).get("/state"));
        network.node(node).enter(get).unwrap()
    };
    until("the listed host is admitted", || {
        (ask(1).status == 200).then_some(())
    });
    assert_eq!(ask(0).status, 200, "the owner needs no range");
    let refused = ask(2).expect(403).text();
    assert!(refused.contains(&format!("{stranger} added to the list")));
    assert!(!refused.contains(&friend.to_string()), "{refused}");
}

#[test]
fn a_temporary_cluster_keeps_a_volume_with_files_and_says_how_to_resume() {
    let directory = Directory::new();
    let service = free_address();
    let port = format!("--service_port={}", service.rsplit_once(':').unwrap().1);
    let resources = "--resources=cpus:2;mem:512;disk:512";
    let flags = ["--agents=1", &port, "--cron_port=0", resources];
    let (mut first, masters) = local(directory.path(), 1, &flags);
    let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 10 } });
    let app = json!({
        "id": "db", "cmd": "echo row >> data/rows; exec sleep 1000", "cpus": 0.1, "mem": 32,
        "container": { "type": "MESOS", "volumes": [volume] },
    });
    Api(service).post("/v2/apps", &app).expect(201);
    let rows = || {
        let mut cat = Command::new("sh");
        cat.args(["-c", "cat tepui-local-*/agent-1/volumes/roles/*/*/rows"]);
        let output = cat.current_dir(directory.path()).output().unwrap();
        String::from_utf8_lossy(&output.stdout).lines().count()
    };
    until("the app has written", || (rows() == 1).then_some(()));
    first.signal(Signal::SIGINT);
    assert_eq!(first.wait(), 0);
    assert_eq!(rows(), 1);

    let said = first.log_text();
    let (_, resume) = said.split_once("To resume:  ").unwrap();
    let resume = resume.lines().next().unwrap().trim_prefix("sudo ");
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("exec {resume}")]);
    shell.env("TEPUI_STATE_DIR", directory.path().join("state"));
    shell.env("TEPUI_GC_DISK_HEADROOM", "0");
    shell.stdin(Stdio::null()).stdout(Stdio::null());
    let mut second = Running::start(&mut shell, &directory.path().join("second.log"));
    until("the app has its volume again", || {
        (rows() == 2).then_some(())
    });
    assert!(http_get(&masters[0], "/state").is_some());
    second.signal(Signal::SIGINT);
    assert_eq!(second.wait(), 0);
    nothing_left(directory.path());
}
