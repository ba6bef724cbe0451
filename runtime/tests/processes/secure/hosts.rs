//! Hosts that come and go: promotion, `--no_agent`, removal, replacement and a change of address.

use super::init::{contains, refusal, run_app, tasks};
use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::{Value, json};
use std::fs;
use tepui_security::directory::Directory;

/// The rows of a list.
fn rows(cluster: &SecureCluster, list: &str) -> Vec<Value> {
    let output = cluster.run(&[list, "--json"]);
    let lines = String::from_utf8(output.stdout).unwrap();
    let parsed = lines.lines().map(serde_json::from_str);
    parsed.collect::<Result<_, _>>().unwrap()
}

/// Waits until exactly one agent that is not gone has this name, and is in use.
fn agent(cluster: &SecureCluster, name: &str) -> Value {
    until("the agent is in use under its name", || {
        let mut agents = rows(cluster, "agents");
        agents.retain(|agent| agent["name"] == name && agent["state"] != "gone");
        (agents.len() == 1 && agents[0]["state"] == "in_use").then(|| agents.remove(0))
    })
}

/// Runs a command that must fail with this exit code, and returns its message.
#[track_caller]
fn fails(cluster: &SecureCluster, code: i32, arguments: &[&str]) -> String {
    let output = cluster.run(arguments);
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

/// The flags for the ports of a host's master and schedulers.
fn master_ports(cluster: &SecureCluster, host: usize) -> [String; 3] {
    let host = &cluster.hosts[host];
    let port = |flag: &str, at: &str| format!("--{flag}={}", at.rsplit_once(':').unwrap().1);
    [
        port("port", &host.master),
        port("service_port", &host.service),
        port("cron_port", &host.cron),
    ]
}

/// Runs `tepui join` for a master, with the host's address and ports, and waits until it is ready.
fn join_master(cluster: &mut SecureCluster, host: usize, words: &[&str]) {
    let mut line = Vec::from_iter(words.iter().map(|word| (*word).to_owned()));
    line.push(format!("--ip={}", cluster.hosts[host].ip));
    line.extend(master_ports(cluster, host));
    cluster.launch(host, &line);
    cluster.hosts[host].until_ready();
}

fn certified(cluster: &SecureCluster, host: usize) -> Vec<String> {
    let directory = Directory::new(cluster.hosts[host].path("security"));
    directory.identity().unwrap().unwrap().hosts().unwrap()
}

fn app_on(id: &str, ip: &str) -> Value {
    json!({
        "id": id, "cpus": 0.1, "mem": 32, "cmd": "exec sleep 600",
        "constraints": [["hostname", "IS", ip]],
    })
}

#[test]
fn an_agent_becomes_a_master_and_masters_are_replaced_and_removed_by_name() {
    let mut cluster = SecureCluster::start(&["--name=one"]);
    let first = cluster.master().to_owned();
    let two = cluster.join("agent", &["--name=two"]);
    let before = agent(&cluster, "two");
    run_app(&cluster, &app_on("/web", &cluster.hosts[two].ip));
    let task = tasks(&cluster, 0, "/web", 1).remove(0);
    let remove_one = ["hosts", "remove", "one", "--yes"];
    contains(&fails(&cluster, 1, &remove_one), "the only master");

    cluster.hosts[two].stop();
    let token = cluster.new_token(&json!({ "purpose": "master" }));
    let stored = fs::read(cluster.hosts[two].path("node.toml")).unwrap();
    let mut line = vec!["join".into(), first.clone(), token.clone()];
    line.extend(master_ports(&cluster, two));
    line.push("--no_start".into());
    cluster.launch(two, &line);
    assert_eq!(cluster.hosts[two].node.wait(), 0);
    // Repeat the promotion as if it had been interrupted, although its token is used up.
    fs::write(cluster.hosts[two].path("node.toml"), stored).unwrap();
    join_master(&mut cluster, two, &["join", &first, &token]);
    let after = agent(&cluster, "two");
    assert_eq!(after["agent_id"], before["agent_id"]);
    assert_eq!(after["host_id"], before["host_id"]);
    let id = task["id"].as_str().unwrap();
    assert_eq!(cluster.says(&["exec", id, "--", "echo", "ok"]), "ok\n");

    let three = cluster.add_host();
    let token = cluster.new_token(&json!({ "purpose": "master" }));
    let words = ["join", &first, &token, "--no_agent", "--name=three"];
    join_master(&mut cluster, three, &words);
    assert_eq!(rows(&cluster, "agents").len(), 2);
    let listed = cluster.says(&["masters", "list"]);
    assert!(listed.contains("three\n") && !listed.contains("--masters"));

    cluster.hosts[three].stop();
    until("the loss is shown by name", || {
        let status = cluster.says(&["status"]);
        status.contains("elected (three)").then_some(())
    });
    contains(&fails(&cluster, 1, &remove_one), "only 1 of the 2 other");
    let line = cluster.says(&["hosts", "replace", "three", "--yes"]);
    let words = Vec::from_iter(line.split_whitespace().skip(1));
    assert_eq!(words[3..], ["--name", "three", "--no_agent"]);
    // The successor has the lost master's address.
    let successor = cluster.add_host();
    cluster.hosts[successor].ip = cluster.hosts[three].ip.clone();
    cluster.hosts[successor].master = cluster.hosts[three].master.clone();
    join_master(&mut cluster, successor, &words);

    // The leader's host is running, so it is drained and hands the leadership over.
    let only_first = format!("--master={first}");
    let token = cluster.path("token");
    fs::write(&token, &cluster.token).unwrap();
    let token = format!("--token_file={}", token.display());
    cluster.says(&[&remove_one[..], &[&only_first, &token]].concat());
    until("two masters and one agent are left", || {
        let masters = rows(&cluster, "masters");
        let names = Vec::from_iter(masters.iter().map(|master| master["name"].as_str()));
        let mut agents = rows(&cluster, "agents");
        agents.retain(|agent| agent["state"] != "gone");
        (names == [Some("two"), Some("three")] && agents.len() == 1).then_some(())
    });
    // The removed master starts again, and never gets a leader. It is the first in the context.
    cluster.hosts[0].stop();
    cluster.launch(0, &["start", "master"]);
    until("the removed master serves", || {
        let answer = cluster.anonymous().get(&first, "/tepui/v1/ready");
        (answer.status == 503).then_some(())
    });
    contains(&cluster.says(&remove_one), "one is already removed");
}

#[test]
fn a_running_host_is_removed_only_if_its_tasks_and_volumes_can_go() {
    let mut cluster = SecureCluster::start(&[]);
    let two = cluster.join("agent", &["--name=two"]);
    let ip = cluster.hosts[two].ip.clone();
    agent(&cluster, "two");
    run_app(&cluster, &app_on("/web", &ip));
    let remove = ["hosts", "remove", "two", "--yes"];
    contains(&fails(&cluster, 1, &remove), "no other agent has capacity");
    let mut database = app_on("/db", &ip);
    database["container"] = json!({ "type": "MESOS", "volumes": [
        { "containerPath": "data", "mode": "RW", "persistent": { "size": 10 } },
    ] });
    database["cmd"] = json!("echo row >data/rows; exec sleep 600");
    run_app(&cluster, &database);
    contains(&fails(&cluster, 1, &remove), "this host has 1 volume");
    let viewer = cluster.path("viewer");
    let token = cluster.principal("viewer", &json!({ "may": ["view"] }));
    fs::write(&viewer, token).unwrap();
    let viewer = format!("--token_file={}", viewer.display());
    let as_viewer = [&remove[..], &["--force", &viewer]].concat();
    contains(&fails(&cluster, 5, &as_viewer), "not an administrator");
    let preview = cluster.says(&["hosts", "remove", &ip, "--force", "--dry-run"]);
    contains(&preview, "the host keeps 1 volume");
    assert_eq!(agent(&cluster, "two")["tasks"], 2, "nothing has stopped");

    // An interrupted removal has only deactivated the agent.
    cluster.says(&["deactivate", "two", "--yes"]);
    let line = cluster.says(&["hosts", "replace", "two", "--yes", "--force"]);
    cluster.hosts[two].stop();
    let find = std::process::Command::new("find")
        .arg(cluster.hosts[two].path("agent/volumes"))
        .args(["-name", "rows"])
        .output();
    assert!(!find.unwrap().stdout.is_empty(), "the data is kept");

    let successor = cluster.add_host();
    cluster.hosts[successor].ip.clone_from(&ip);
    cluster.hosts[successor].agent = cluster.hosts[two].agent.clone();
    let words = Vec::from_iter(line.split_whitespace().skip(1));
    let line = cluster.arguments(successor, &words, &[]);
    cluster.launch(successor, &line);
    cluster.hosts[successor].until_ready();
    agent(&cluster, "two");
    for name in ["two", &ip] {
        let preview = cluster.run(&["drain", name, "--dry-run"]).stdout;
        contains(&String::from_utf8_lossy(&preview), "Would drain");
        contains(&cluster.says(&["agents", name]), "two: ");
    }
    tasks(&cluster, 0, "/web", 1);
    contains(&cluster.says(&["why", "/db"]), "waiting");

    // A task that may run anywhere is moved.
    cluster.says(&["destroy", "/web", "--yes"]);
    cluster.says(&["deactivate", &cluster.hosts[0].ip, "--yes"]);
    let anywhere = json!({ "id": "/any", "cpus": 0.1, "mem": 32, "cmd": "exec sleep 600" });
    run_app(&cluster, &anywhere);
    cluster.says(&["reactivate", &cluster.hosts[0].ip, "--yes"]);
    contains(&cluster.says(&remove), "Removed two");
    assert_eq!(tasks(&cluster, 0, "/any", 1)[0]["host"], "127.0.0.1");
    until(
        "the audit log has the start, the revocation and the result",
        || {
            let lines = cluster.says(&["audit", "remove-host-"]);
            let texts = ["Remove the host two", "Revoked host", "succeeded"];
            texts.iter().all(|text| lines.contains(text)).then_some(())
        },
    );
}

#[test]
fn a_team_moves_only_its_own_apps_and_a_drain_names_no_others() {
    let mut cluster = SecureCluster::start(&["--name=one"]);
    agent(&cluster, "one");
    for id in ["/shop/web", "/bank/web"] {
        let app = json!({
            "id": id, "cpus": 0.1, "mem": 32, "cmd": "exec sleep 600", "instances": 2,
            "portDefinitions": [{ "port": 0 }],
            "publish": [{ "domain": format!("{}.example", &id[1..5]), "tls": "none" }],
        });
        run_app(&cluster, &app);
    }
    cluster.join("agent", &["--name=two"]);
    agent(&cluster, "two");
    let login = |name: &str, permissions: Value| {
        fs::write(cluster.path(name), cluster.principal(name, &permissions)).unwrap();
        format!("--token_file={}", cluster.path(name).display())
    };
    let rules = json!([{ "action": "drain_agents", "allows": true }]);
    let acls = json!({ "rules": rules, "permissive": false });
    let viewer = login(
        "viewer",
        json!({ "may": ["view"], "apps": ["/shop/%"], "acls": acls }),
    );
    let team = login("team", json!({ "may": ["operate"], "apps": ["/shop/%"] }));

    let preview = cluster.says(&["rebalance", "--dry-run", &viewer]);
    assert!(
        preview.contains("/shop/web") && !preview.contains("bank"),
        "{preview}"
    );
    contains(
        &fails(&cluster, 5, &["rebalance", "--yes", &viewer]),
        "/shop/web",
    );
    fails(&cluster, 5, &["drain", "one", "--yes", &team]);
    fails(
        &cluster,
        5,
        &["drain", "one", "--yes", "--start-first", &viewer],
    );
    contains(&cluster.says(&["rebalance", "--yes", &team]), "Moved");

    let drained = cluster.run(&["drain", "one", "--yes", &viewer]);
    assert!(
        drained.status.success() && !format!("{drained:?}").contains("bank"),
        "{drained:?}"
    );
    let all = rows(&cluster, "operations");
    assert!(
        all[0]["author"] == "viewer" && all[1]["author"] == "team",
        "{all:?}"
    );
    contains(&all[0]["notes"].to_string(), "Replaced bank_web.");
}

#[test]
fn hosts_change_their_addresses_and_names_and_keep_their_agents() {
    let mut cluster = SecureCluster::start(&["--name=one"]);
    let two = cluster.join("agent", &["--name=two"]);
    let ids = ["one", "two"].map(|name| agent(&cluster, name)["agent_id"].clone());
    for host in [two, 0] {
        cluster.hosts[host].stop();
    }
    let moved = cluster.master().replace("127.0.0.1", "127.0.0.11");
    cluster.launch(0, &["init", "--ip=127.0.0.11", "--names=tepui.example"]);
    cluster.hosts[0].until_ready();
    cluster.hosts[0].master.clone_from(&moved);
    let names = certified(&cluster, 0);
    assert_eq!(names[..2], ["127.0.0.11", "one"]);
    assert!(names.contains(&"tepui.example".into()) && !names.contains(&"127.0.0.1".into()));

    // The agent's host has only the previous address of the master, and needs no token.
    cluster.launch(two, &["join", &moved, "--ip=127.0.0.12"]);
    cluster.hosts[two].until_ready();
    assert_eq!(certified(&cluster, two), ["127.0.0.12", "two"]);
    for (name, id) in ["one", "two"].into_iter().zip(&ids) {
        assert_eq!(agent(&cluster, name)["agent_id"], *id);
    }
    assert_eq!(rows(&cluster, "agents").len(), 2);

    run_app(&cluster, &app_on("/web", "127.0.0.12"));
    let key = Directory::new(cluster.hosts[two].path("security")).key();
    let key = tepui_security::directory::public_key(&key.unwrap());
    let request = json!({ "public_key": key, "ip": "127.0.0.13" });
    let host = cluster.as_host(two);
    let answer = host.post(&moved, "/security/hosts/update", &request);
    contains(&answer.expect(409).text(), "tepui drain 127.0.0.12");

    cluster.hosts[two].stop();
    for (flag, why) in [
        ("--name=second.invalid", "tepui token create --join agent"),
        ("--name=one", "belongs to a master's host"),
        ("--no_agent", "applies only to a new host"),
        ("--ip=192.0.2.1", "not an address of this host"),
    ] {
        contains(&refusal(&cluster, two, &["join", flag]), why);
    }
    let token = cluster.new_token(&json!({ "purpose": "agent" }));
    cluster.launch(two, &["join", &moved, &token, "--name=second.invalid"]);
    cluster.hosts[two].until_ready();
    assert_eq!(agent(&cluster, "second.invalid")["agent_id"], ids[1]);
}
