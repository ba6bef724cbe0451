//! The web UI, its JSON API and the everyday commands, on real masters and agents.

mod advice;
mod alerts;
mod finding;
mod lost_hosts;
mod notify;
mod operations;
mod risks;
mod sharing;
mod trouble;
mod watching;
mod whitelist;

use crate::support::client::Exchange;
use crate::support::cluster::Cluster;
use crate::support::framework::{Framework, little, task};
use crate::support::until;
use serde_json::{Value, json};

fn subscribe(cluster: &Cluster) -> Framework {
    let info = json!({
        "user": "root",
        "name": "shop",
        "failover_timeout": 600.0,
        "capabilities": [{ "type": "PARTITION_AWARE" }],
    });
    Framework::subscribe(cluster.leading(), &info)
}

/// With these, a busy host does not cause an election. A killed leader is still replaced at once.
const LONG_TIMEOUTS: [&str; 2] = ["--log_lease_timeout=5secs", "--log_election_timeout=6secs"];

/// Three masters and an agent. The agent is in use, and the leader shows that all masters answer.
pub fn start() -> Cluster {
    // The frameworks of these tests leave their offers unanswered.
    let flags = [&LONG_TIMEOUTS[..], &["--offer_timeout=none"]].concat();
    let mut cluster = Cluster::with_masters(3, &flags);
    cluster.add_agent(&["--resources=cpus:4;mem:1024;disk:1024"]);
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

#[test]
fn any_master_shows_the_cluster_and_steers_it() {
    let mut cluster = start();
    let leader = cluster.leader();
    let other = (leader + 1) % 3;
    let mut shop = subscribe(&cluster);
    let line = "echo first; echo second >&2; sleep 1000";
    shop.launch(&[
        task("cart.1", line, &little()),
        task("bad.1", "exit 3", &little()),
    ]);
    shop.until("cart.1", "TASK_RUNNING");
    shop.until("bad.1", "TASK_FAILED");

    // A command that runs right after a change must show that change, even through a master that is
    // not the leader.
    let tasks = cluster.says(other, &["tasks"]);
    assert!(tasks.contains("running  cart.1"), "{tasks}");
    assert!(tasks.contains("Command exited with status 3"), "{tasks}");
    let logs = until("the task has written", || {
        let logs = cluster.says(other, &["logs", "cart.1"]);
        logs.contains("first").then_some(logs)
    });
    assert!(!logs.contains("second"), "{logs}");
    until("the task has written to standard error", || {
        let errors = cluster.says(other, &["logs", "cart.1", "--stderr"]);
        errors.contains("second").then_some(())
    });
    let why = cluster.says(other, &["why", "bad"]);
    assert!(
        why.contains("Task bad.1 failed") && why.contains("tepui logs bad.1 --stderr"),
        "{why}"
    );
    let why = cluster.says(other, &["why", "--shape", "cpus=64"]);
    assert!(why.contains("larger than"), "{why}");
    // The only agent's free resources are offered to the framework all the time, so the answer may
    // also be that they are in an unanswered offer.
    let why = cluster.says(other, &["why", "--shape", "cpus=1"]);
    let starts = why.contains("It would start now");
    assert!(
        starts || why.contains("have not answered their offers"),
        "{why}"
    );
    // Repeat the check until it passes, because a master on a loaded host can miss a heartbeat.
    until("the check passes", || {
        let check = cluster.run(other, &["check"]);
        (check.status.success() && check.stdout.starts_with(b"TEPUI OK")).then_some(())
    });

    // Without a terminal, nothing is changed unless `--yes` is given.
    assert_eq!(
        cluster.run(other, &["kill", "cart.1"]).status.code(),
        Some(5)
    );
    cluster.says(other, &["kill", "cart.1", "--yes"]);
    shop.until("cart.1", "TASK_KILLED");
    cluster.says(
        other,
        &["quota", "set", "web", "--limit", "cpus=2", "--yes"],
    );
    assert!(cluster.says(other, &["roles"]).contains("web"));
    history_survives(&mut cluster);
}

#[test]
fn the_lists_show_the_release_of_every_node() {
    let cluster = start();
    let version = env!("CARGO_PKG_VERSION");
    let commit = env!("TEPUI_COMMIT");
    let own = crate::support::tepui().arg("--version").output().unwrap();
    let own = String::from_utf8(own.stdout).unwrap();
    assert!(own.starts_with(&format!("tepui {version}")) && own.contains(commit));
    let page = cluster.get(0, "/version").unwrap();
    assert_eq!(page["git_branch"], format!("tepui-{version}"));
    assert_eq!(page["git_sha"], commit);
    assert_ne!(page["version"], version);
    let release = json!({ "version": version, "commit": commit });
    for (list, count) in [("masters", 3), ("agents", 1)] {
        until(&format!("all {list} have answered"), || {
            let rows = cluster.says(0, &[list, "--json"]);
            let rows = rows.lines().map(|row| serde_json::from_str(row).unwrap());
            let known = rows.filter(|row: &Value| row["release"] == release);
            (known.count() == count).then_some(())
        });
        let table = cluster.says(0, &[list]);
        let short = format!("{commit:.8}");
        let is_shown = |row: &&str| row.contains(version) && row.contains(&short);
        assert_eq!(table.lines().filter(is_shown).count(), count, "{table}");
    }
}

/// The web UI and its history survive a leader failure, because all masters copy the history.
fn history_survives(cluster: &mut Cluster) {
    let leader = cluster.leader();
    let other = (leader + 1) % 3;
    // Wait until all masters have copied the history, because either follower may become the next
    // leader.
    for master in 0..3 {
        until("the master has copied it", || {
            let history = cluster.get(master, "/tepui/v1/history")?.to_string();
            history.contains("quota of role web").then_some(())
        });
    }
    cluster.masters[leader].kill();
    let events = until("the next leader shows what happened", || {
        let events = cluster.get(other, "/tepui/v1/timeline")?;
        let text = events["items"].to_string();
        (text.contains("quota of role web") && text.contains("leads")).then_some(text)
    });
    assert!(events.contains("bad.1"), "{events}");
    let masters = cluster.says(other, &["masters"]);
    assert_eq!(masters.lines().count(), 5, "{masters}");
    assert!(masters.ends_with("0 of 3 may fail\n"), "{masters}");
}

#[test]
fn the_timeline_names_who_changed_what() {
    let cluster = start();
    let leader = cluster.leader();
    cluster.says((leader + 1) % 3, &["weights", "set", "web", "2", "--yes"]);
    let weights = br#"[{"role":"db","weight":3}]"#;
    let sent = Exchange::begin(cluster.address(leader), "PUT", "/weights", &[], weights);
    assert_eq!(sent.status, 200);
    until("both changes are shown", || {
        let events = cluster.says(leader, &["events", "--kind", "operator"]);
        let by_command = events.contains("role web to 2. (by ana@127.0.0.1)");
        (by_command && events.contains("role db to 3. (by 127.0.0.1)")).then_some(())
    });
}

#[test]
fn other_sites_can_neither_read_nor_act() {
    let cluster = start();
    let master = cluster.leading();
    let act = br#"{"do":"weight","role":"web","weight":3}"#;
    let json = ("Content-Type", "application/json");
    let ask = |headers: &[(&str, &str)]| {
        Exchange::begin(master, "POST", "/tepui/v1/act", headers, act).status
    };
    assert_eq!(ask(&[json, ("Origin", "http://evil.example")]), 403);
    assert_eq!(ask(&[json, ("Sec-Fetch-Site", "cross-site")]), 403);
    let form = ("Content-Type", "application/x-www-form-urlencoded");
    let origin = ("Origin", "http://evil.example");
    let body = b"do=weight&role=web&weight=3";
    let sent = Exchange::begin(master, "POST", "/ui/act", &[form, origin], body);
    assert_eq!(sent.status, 403);
    assert!(!cluster.says(0, &["roles"]).contains("web"));
    let page = Exchange::begin(master, "GET", "/ui/", &[], b"");
    let policy = page.header("content-security-policy").unwrap();
    assert!(policy.contains("default-src 'none'") && policy.contains("frame-ancestors 'none'"));
    assert_eq!(page.header("access-control-allow-origin"), None);
}

#[test]
fn pages_hear_of_changes() {
    let cluster = start();
    let follower = (cluster.leader() + 1) % 3;
    let master = cluster.address(follower);
    let mut stream = Exchange::begin(master, "GET", "/tepui/v1/events", &[], b"");
    assert_eq!(stream.header("content-type"), Some("text/event-stream"));
    let first = stream.chunk().unwrap();
    assert!(String::from_utf8_lossy(&first).contains("id: "));
    let mut shop = subscribe(&cluster);
    shop.launch(&[task("t", "sleep 1000", &little())]);
    shop.until("t", "TASK_RUNNING");
    until("a change of tasks is told", || {
        let chunk = String::from_utf8(stream.chunk().unwrap()).unwrap();
        (chunk.contains("\"tasks\":") && !chunk.contains("\"tasks\":0")).then_some(())
    });
}
