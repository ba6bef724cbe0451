//! `tepui init`, `tepui join` and `tepui start`.

use crate::support::secure::SecureCluster;
use crate::support::{processes_with, until};
use serde_json::{Value, json};
use std::fs;
use tepui_needs::skip;
use tepui_testkit::identity::saved_token;
use tepui_testkit::network::Network;
use tepui_testkit::node::Node;

/// The arguments of the `tepui join` command that `tepui init` printed.
fn join_line(cluster: &SecureCluster) -> Vec<String> {
    let printed = cluster.hosts[0].printed();
    let line = printed
        .lines()
        .find_map(|line| line.strip_prefix("  tepui "));
    line.expect(&printed)
        .split(' ')
        .map(str::to_owned)
        .collect()
}

/// Waits until an app has this many running tasks, and returns them.
pub(super) fn tasks(cluster: &SecureCluster, host: usize, app: &str, count: usize) -> Vec<Value> {
    let operator = cluster.operator();
    let path = format!("/v2/apps{app}/tasks");
    until("the tasks run", || {
        let answer = operator.get(&cluster.hosts[host].service, &path).json();
        let mut tasks = answer["tasks"].as_array()?.clone();
        tasks.retain(|task| task["state"] == "TASK_RUNNING");
        (tasks.len() == count).then_some(tasks)
    })
}

pub(super) fn run_app(cluster: &SecureCluster, app: &Value) {
    let file = cluster.path("app.json");
    fs::write(&file, app.to_string()).unwrap();
    cluster.says(&["run", file.to_str().unwrap()]);
}

/// Runs a command as a host, which must fail, and returns its message.
#[track_caller]
pub(super) fn refusal(
    cluster: &SecureCluster,
    host: usize,
    arguments: &[impl AsRef<str>],
) -> String {
    let directory = format!("--work_dir={}", cluster.hosts[host].node.work_dir.display());
    let words = arguments
        .iter()
        .map(AsRef::as_ref)
        .chain([directory.as_str()]);
    let output = cluster.run(&words.collect::<Vec<_>>());
    assert!(!output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[track_caller]
pub(super) fn contains(text: &str, part: &str) {
    assert!(text.contains(part), "{text}");
}

#[test]
fn three_hosts_become_a_cluster_with_three_commands_and_run_an_app_with_a_secret() {
    let network = match Network::new() {
        Ok(network) => network,
        Err(error) => return skip(format!("needs root and the program ip: {error}")),
    };
    let hub = network.hub().clone();
    let test = || {
        three_hosts(&mut SecureCluster::new(Some(network)));
        Ok(())
    };
    hub.enter(test).unwrap();
}

fn three_hosts(cluster: &mut SecureCluster) {
    for index in [0, 1, 2].map(|_| cluster.add_host()) {
        let words = match index {
            0 => vec!["init".into(), "--ip".into(), cluster.hosts[0].ip.clone()],
            _ => join_line(cluster),
        };
        cluster.launch(index, &words);
        cluster.hosts[index].until_ready();
    }
    cluster.token = saved_token(cluster.directory()).unwrap();
    let token = join_line(cluster).pop().unwrap();
    assert_eq!(
        processes_with(&token),
        [],
        "no command line keeps the token"
    );
    let value = cluster.path("value");
    fs::write(&value, "sesame").unwrap();
    cluster.says(&["secret", "set", "db", "--file", value.to_str().unwrap()]);
    let app = json!({
        "id": "/web", "instances": 3, "cpus": 0.1, "mem": 32,
        "cmd": "echo $(id -un) has $PASSWORD; exec sleep 600",
        "constraints": [["hostname", "UNIQUE"]],
        "secrets": { "db": { "source": "db" } }, "env": { "PASSWORD": { "secret": "db" } },
    });
    run_app(cluster, &app);
    for task in tasks(cluster, 0, "/web", 3) {
        let logs = || cluster.says(&["logs", task["id"].as_str().unwrap()]);
        until("the task prints", || {
            logs().contains("nobody has sesame").then_some(())
        });
    }
    let metrics = cluster
        .operator()
        .get(cluster.master(), "/metrics/snapshot");
    assert_eq!(
        metrics.json()["master/tasks_failed"],
        0.0,
        "the first attempt"
    );
    contains(&cluster.says(&["status"]), "3 agents");
}

#[test]
fn a_cluster_grows_to_three_masters_and_survives_the_loss_of_the_first() {
    let mut cluster = SecureCluster::start(&[]);
    let agent = cluster.join("agent", &[]);
    contains(&cluster.says(&["masters"]), "0 of 1 may fail");
    let token = saved_token(cluster.directory()).unwrap();
    fs::write(cluster.path("token"), token).unwrap();
    let laptop = |cluster: &SecureCluster, arguments: &[&str]| {
        let mut command = cluster.command();
        command.env("XDG_CONFIG_HOME", cluster.path("laptop"));
        let output = command
            .current_dir(cluster.directory())
            .args(arguments)
            .output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    laptop(&cluster, &["login", cluster.master(), "--token_file=token"]);
    let [second, third] = [(); 2].map(|()| cluster.join("master", &[]));
    contains(&cluster.hosts[second].node.log_text(), "has two masters");
    assert!(
        !cluster.hosts[third]
            .node
            .log_text()
            .contains("has two masters")
    );
    for host in [0, agent, second] {
        until("the agent has the list of all masters", || {
            let list = fs::read_to_string(cluster.hosts[host].path("masters")).ok()?;
            list.contains("3=").then_some(())
        });
    }
    until("the new majority is shown", || {
        cluster
            .says(&["masters"])
            .contains("1 of 3 may fail")
            .then_some(())
    });
    until("a command has stored all masters", || {
        laptop(&cluster, &["whoami"]);
        let files = fs::read_dir(cluster.path("laptop/tepui")).unwrap();
        let mut texts = files.filter_map(|file| fs::read_to_string(file.ok()?.path()).ok());
        texts.find(|text| text.contains(",3="))
    });
    // The agent's host was only ever given the address of the first master.
    for host in [agent, 0, second] {
        cluster.hosts[host].stop();
    }
    cluster.start_host(second);
    cluster.start_host(agent);
    cluster.hosts[agent].restart_part("agent");
    let app = json!({
        "id": "/web", "instances": 3, "cpus": 0.1, "mem": 32, "cmd": "exec sleep 600",
        "constraints": [["hostname", "UNIQUE"]],
    });
    until("the app is stored", || {
        let put =
            cluster
                .operator()
                .call(&cluster.hosts[second].service, "PUT", "/v2/apps/web", &app);
        (200..300).contains(&put.status).then_some(())
    });
    tasks(&cluster, second, "/web", 3);
    // Commands must still reach the cluster, although the contexts that `tepui init` and `tepui
    // login` saved list only the first master.
    contains(&cluster.says(&["apps"]), "/web");
    contains(&laptop(&cluster, &["apps"]), "/web");
    rescue(&mut cluster, second, third);
}

/// Rescues the cluster after the loss of two masters, with the steps of the guide. `left` is the
/// host of the surviving master.
fn rescue(cluster: &mut SecureCluster, left: usize, lost: usize) {
    for host in [lost, left] {
        cluster.hosts[host].stop();
    }
    let [old, new] = ["old", "master"].map(|name| cluster.hosts[left].path(name));
    fs::rename(&new, &old).unwrap();
    let rescue = |id: u32| {
        let mut command = cluster.command();
        command.args(["masters", "rescue", "--from"]).arg(&old);
        command.arg(format!("--master={id}={}", cluster.hosts[left].master));
        command.arg("--work_dir").arg(&new).output().unwrap()
    };
    contains(
        &String::from_utf8_lossy(&rescue(1).stderr),
        "use --master=2=",
    );
    contains(&String::from_utf8_lossy(&rescue(2).stdout), "tepui start");
    cluster.start_host(left);
    tasks(cluster, left, "/web", 3);
}

#[test]
fn a_host_that_joins_as_a_master_gets_the_settings_of_the_cluster() {
    let own = [
        "--set=master.max_agent_ping_timeouts=7",
        "--set=service.keep_volumes=2days",
    ];
    let mut cluster = SecureCluster::start(&own);
    let second = cluster.join("master", &["--set=master.mass_failure_timeout=1mins"]);
    let file = |host: usize| fs::read_to_string(cluster.hosts[host].path("node.toml")).unwrap();
    assert!(!file(0).contains("mass_failure_timeout"));
    for line in [
        "mesos_role = \"batch\"",
        "max_agent_ping_timeouts = 7",
        "mass_failure_timeout = \"1mins\"",
        "keep_volumes = \"2days\"",
    ] {
        contains(&file(second), line);
    }
    let flags = cluster.operator().get(&cluster.leader(), "/flags").json();
    assert_eq!(flags["flags"]["agent_ping_timeout"], "3secs");
}

#[test]
fn masters_join_at_the_same_time() {
    let mut cluster = SecureCluster::start(&[]);
    let token = cluster.new_token(&json!({ "purpose": "master", "uses": 6 }));
    let hosts = [(); 6].map(|()| cluster.add_host());
    let words = ["join", cluster.master(), &token];
    let lines = hosts.map(|host| cluster.arguments(host, &words, &["--no_start"]));
    for (host, line) in hosts.iter().zip(&lines) {
        cluster.launch(*host, line);
    }
    for host in hosts {
        let node = &mut cluster.hosts[host].node;
        assert_eq!(node.wait(), 0, "{}", node.log_text());
    }
}

#[test]
fn an_agent_and_a_master_that_are_started_with_flags_join_with_a_token() {
    let mut cluster = SecureCluster::start(&[]);
    let first = cluster.master().to_owned();
    for part in ["agent", "master"] {
        let token = cluster.new_token(&json!({ "purpose": part, "uses": 1 }));
        let index = cluster.add_host();
        let mut command = cluster.command();
        let host = &mut cluster.hosts[index];
        command.args([part, "--join_token", &token]);
        let address = if part == "agent" {
            command.args(["--master", &first]);
            &host.agent
        } else {
            command.args(["--id=2", &format!("--masters=1={first},2={}", host.master)]);
            &host.master
        };
        host.node = Node::daemon(command, address, &host.node.work_dir);
        host.node.start();
    }
    let operator = cluster.operator();
    let second = cluster.hosts[2].master.clone();
    for address in [&cluster.hosts[1].agent, &second] {
        until("it shows that it authenticates", || {
            let flags = operator.get(address, "/flags").json();
            (flags["flags"]["authenticate_http_readwrite"] == "true").then_some(())
        });
    }
    cluster.says(&["masters", "add", &format!("2={second}")]);
    until("both have joined", || {
        let metrics = operator.get(&cluster.leader(), "/metrics/snapshot").json();
        (metrics["master/slaves_active"] == 2.0).then_some(())
    });
    contains(&cluster.says(&["hosts"]), "master 2");
}

#[test]
fn a_host_starts_again_without_arguments_and_keeps_its_tasks() {
    // The test cluster already sets this flag. The last value wins.
    let mut cluster = SecureCluster::start(&["--set=agent.resources=cpus:1;mem:512"]);
    let app = json!({ "id": "/web", "cpus": 0.1, "mem": 32, "cmd": "exec sleep 600" });
    run_app(&cluster, &app);
    let id = tasks(&cluster, 0, "/web", 1)[0]["id"].clone();
    for (command, prints_token) in [("start", false), ("init", true)] {
        cluster.hosts[0].stop();
        assert_eq!(cluster.hosts[0].pid("agent"), None);
        cluster.launch(0, &[command]);
        cluster.hosts[0].until_ready();
        assert_eq!(cluster.hosts[0].printed().contains("tepui_"), prints_token);
        assert_eq!(tasks(&cluster, 0, "/web", 1)[0]["id"], id);
        // Query the container itself, because the scheduler could list the task from its stored
        // state even if it were not running.
        let echoed = cluster.says(&["exec", id.as_str().unwrap(), "--", "echo", "alive"]);
        assert_eq!(echoed, "alive\n");
    }
    let log = fs::File::options()
        .write(true)
        .open(cluster.hosts[0].path("logs/cron.log"))
        .unwrap();
    log.set_len(16 << 20).unwrap();
    until("the log is rotated", || {
        (log.metadata().unwrap().len() < 1 << 20).then_some(())
    });
    assert!(
        cluster.hosts[0]
            .path("logs/cron.log.1")
            .metadata()
            .unwrap()
            .len()
            >= 16 << 20
    );
    // Now start each component separately, as a service manager would.
    cluster.hosts[0].stop();
    cluster.launch(0, &["start", "master"]);
    cluster.leader();
    assert_eq!(cluster.hosts[0].pid("master"), cluster.hosts[0].node.pid());
    assert_eq!(cluster.hosts[0].pid("agent"), None);
}

#[test]
fn a_wrong_directory_or_token_is_refused_with_a_fix() {
    let mut cluster = SecureCluster::start(&[]);
    let line = join_line(&cluster);
    let new = cluster.add_host();
    let master = cluster.master().to_owned();
    let token = line[2].as_str();
    let join = |cluster: &SecureCluster, token: &str| {
        cluster.arguments(new, &["join", &master, token], &["--no_start"])
    };
    contains(
        &refusal(&cluster, 0, &["start"]),
        "in use by another process",
    );
    contains(&refusal(&cluster, new, &["start"]), "with 'tepui init'");
    contains(&refusal(&cluster, new, &["init"]), "add --ip=ADDRESS");
    let words = ["init", "--ip=127.0.0.1", "--set=agent.resources=cpus:x"];
    contains(&refusal(&cluster, new, &words), "--set: resources: ");
    let swapped = refusal(&cluster, new, &["join", token, &master]);
    assert!(swapped.contains("comes first") && !swapped.contains(token));
    let of_user = join(&cluster, &cluster.token);
    contains(&refusal(&cluster, new, &of_user), "this is a user's token");
    let wrong = format!("{}{:032}", &token[..token.len() - 32], 0);
    let wrong = join(&cluster, &wrong);
    contains(&refusal(&cluster, new, &wrong), "cannot join");

    let (kind, rest) = token.split_at("tepui_agent_".len());
    let foreign = format!("{kind}{:032}{}", 0, &rest[32..]);
    let mistyped = join(&cluster, &foreign);
    contains(&refusal(&cluster, new, &mistyped), "typo");

    // A join that was interrupted before its last step can be completed, even if its token allows
    // only one use.
    let once = join(
        &cluster,
        &cluster.new_token(&json!({ "purpose": "agent", "uses": 1 })),
    );
    let file = cluster.hosts[new].path("node.toml");
    for lost in ["security/identity.json", "node.toml", "lock"] {
        cluster.launch(new, &once);
        assert_eq!(cluster.hosts[new].node.wait(), 0);
        fs::remove_file(cluster.hosts[new].path(lost)).unwrap();
        if lost.starts_with("security") {
            // Without a certificate, no component may start, because it would run insecurely.
            contains(&refusal(&cluster, new, &["start"]), "has no identity");
            fs::remove_file(&file).unwrap();
        }
    }
    contains(&refusal(&cluster, new, &["init"]), "has joined a cluster");
    let moved = refusal(&cluster, new, &["join", "--agent_port=1"]);
    contains(&moved, "a different port in [agent]: change it in");
    let strange = refusal(&cluster, new, &["join", &master, &foreign]);
    contains(&strange, "a host of another cluster");
    a_revoked_host_is_refused(&cluster, new, token);
    let text = fs::read_to_string(&file).unwrap();
    for (key, why) in [("atributes", "the agent"), ("attributes", "--attributes")] {
        fs::write(&file, format!("{text}{key} = 'rack'\n")).unwrap();
        let why = format!("node.toml:8: {why}");
        contains(&refusal(&cluster, new, &["start"]), &why);
    }
    fs::remove_file(&file).unwrap();
    // The starts above created these directories.
    for name in ["agent", "logs"] {
        fs::remove_dir_all(cluster.hosts[new].path(name)).unwrap();
    }
    fs::create_dir(cluster.hosts[new].path("meta")).unwrap();
    contains(
        &refusal(&cluster, new, &once),
        "has other files, such as meta",
    );
}

fn a_revoked_host_is_refused(cluster: &SecureCluster, host: usize, token: &str) {
    cluster.says(&["hosts", "revoke", &cluster.hosts[host].ip, "--yes"]);
    let why = refusal(
        cluster,
        host,
        &["join", cluster.master(), token, "--no_start"],
    );
    contains(&why, "was revoked");
    contains(&why, "an empty work directory");
    let why = refusal(cluster, host, &["start"]);
    contains(&why, "was revoked. To bring it back, stop the host");
}

#[test]
fn the_command_that_starts_a_host_can_be_pasted() {
    let mut cluster = SecureCluster::new(None);
    cluster.add_host();
    let work_dir = format!("--work_dir={}", cluster.path("my $host").display());
    let mut init = cluster.command();
    init.args(cluster.arguments(0, &["init"], &["--no_start", &work_dir]));
    let output = init.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let said = String::from_utf8_lossy(&output.stdout);
    let start = said.split('`').nth(1).expect(&said);
    assert_eq!(shlex::split(start).unwrap(), ["tepui", "start", &work_dir]);
}
