//! What the tools say about the loss of a host, and about files that move a domain.

use super::trouble::{define, shows};
use crate::support::cluster::Cluster;
use crate::support::needs::{apart, available};
use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::{Value, json};
use std::fs;

fn printed(cluster: &SecureCluster, words: &[&str]) -> (i32, String) {
    let ran = cluster.run(words);
    let text = String::from_utf8([ran.stdout, ran.stderr].concat()).unwrap();
    (ran.status.code().unwrap(), text)
}

#[test]
fn all_tools_name_what_depends_on_a_host() {
    let mut cluster = SecureCluster::start(&[]);
    cluster.join("agent", &["--names=data"]);
    let data_ip = cluster.hosts[1].ip.clone();
    let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 20 } });
    let on = |ip: &str| json!([["hostname", "IS", ip]]);
    let db = json!({
        "id": "/shop/db", "cmd": "sleep 600", "cpus": 0.1, "mem": 32, "constraints": on(&data_ip),
        "container": { "type": "MESOS", "volumes": [volume] },
    });
    let web = json!({
        "id": "/shop/web", "cmd": "sleep 600", "cpus": 0.1, "mem": 32, "dependencies": ["/shop/db"],
        "publish": ["shop.test"], "constraints": on(&cluster.hosts[0].ip),
    });
    let file = cluster.path("shop.json").display().to_string();
    fs::write(&file, json!([db, web]).to_string()).unwrap();
    until("the apps run", || {
        (printed(&cluster, &["run", &file, "--yes"]).0 == 0).then_some(())
    });

    let stops = "shop.test stops answering until the host returns or the data is restored: \
                 /shop/db has no instance left. /shop/web depends on it.";
    let loses = "/shop/db loses all its data, up to 20 MiB";
    let (code, risks) = printed(&cluster, &["risks", "data"]);
    assert!(
        code == 0 && risks.contains(stops) && risks.contains(loses),
        "{risks}"
    );
    let (_, status) = printed(&cluster, &["status"]);
    assert!(status.contains("is a single point of failure"), "{status}");
    let page = cluster.operator().get(cluster.master(), "/ui/risks").text();
    assert!(
        page.contains("If host data dies") && page.contains(stops),
        "{page}"
    );
    for (words, wanted) in [
        (&["rehearse", "--lose=data", "--runs=1"][..], 1),
        (&["plan", "what-if", "--from", "--lose=host=data"], 2),
        (&["drain", "data", "--dry-run", "--must-fit"], 8),
    ] {
        let (code, text) = printed(&cluster, words);
        let text = Vec::from_iter(text.split_whitespace()).join(" ");
        assert!(text.contains(stops) && code == wanted, "{words:?}: {text}");
    }
    for words in [
        &["destroy", "/shop/db", "--dry-run"][..],
        &["scale", "/shop/db", "0", "--dry-run"],
    ] {
        let (_, text) = printed(&cluster, words);
        assert!(
            text.contains("/shop/web, shop.test depend on /shop/db"),
            "{text}"
        );
    }

    cluster.says(&["volumes", "backup", "/shop/db", "--yes"]);
    let (_, risks) = printed(&cluster, &["risks"]);
    assert!(
        risks.contains("/shop/db loses the writes of the last"),
        "{risks}"
    );
    assert!(
        risks.contains("The only backups of /shop/db are lost"),
        "{risks}"
    );
    assert!(risks.contains("its only master is lost"), "{risks}");
    let (_, text) = printed(&cluster, &["rehearse", "--lose=data", "--runs=1"]);
    let text = Vec::from_iter(text.split_whitespace()).join(" ");
    assert!(
        text.contains("`tepui volumes restore /shop/db` starts it"),
        "{text}"
    );
    let metrics = cluster.operator().get(cluster.master(), "/metrics").text();
    assert!(metrics.contains("\ntepui_backup_age_seconds "), "{metrics}");
    let lose = format!("--lose={}", cluster.hosts[0].ip);
    let (code, text) = printed(&cluster, &["rehearse", &lose, "--runs=1", "--at-least=0"]);
    assert!(code == 1 && text.contains("no leader"), "{text}");
    assert_another_team_sees_no_risk_of_the_shop(&cluster);
}

fn assert_another_team_sees_no_risk_of_the_shop(cluster: &SecureCluster) {
    let token = cluster.says(&[
        "principal",
        "add",
        "bank",
        "--may",
        "deploy",
        "--apps",
        "/bank",
    ]);
    let mut command = cluster.command();
    let ran = command
        .arg("risks")
        .env("TEPUI_TOKEN", token.trim())
        .output()
        .unwrap();
    assert!(
        ran.status.success() && !format!("{ran:?}").contains("shop"),
        "{ran:?}"
    );
}

#[test]
fn all_tools_know_the_only_load_balancer() {
    let name = "all_tools_know_the_only_load_balancer";
    if !available(&["haproxy"]) || !apart(module_path!(), name, "") {
        return;
    }
    let mut cluster = SecureCluster::start(&["--network=none"]);
    cluster.join("agent", &["--names=edge"]);
    let web = json!({
        "id": "/web", "cmd": "sleep 600", "cpus": 0.1, "mem": 32,
        "publish": [{ "domain": "shop.test", "tls": "none" }],
        "constraints": [["hostname", "IS", cluster.hosts[0].ip]],
    });
    let file = cluster.path("web.json").display().to_string();
    fs::write(&file, web.to_string()).unwrap();
    let exits = |words: &[&str], wanted: i32| {
        until(&format!("{words:?} exits with {wanted}"), || {
            let (code, text) = printed(&cluster, words);
            (code == wanted).then(|| Vec::from_iter(text.split_whitespace()).join(" "))
        })
    };
    exits(&["run", &file, "--yes"], 0);
    exits(&["check", "route_not_served"], 2);
    let domains = exits(&["domains"], 0);
    assert!(!domains.contains("conflict"), "{domains}");

    // The registration of a removed load balancer lasts a while longer.
    let first = cluster.hosts[0].ip.clone();
    exits(&["balancer", "create", &first, "--yes"], 0);
    exits(&["balancer", "create", &first, "--yes"], 1);
    exits(&["check", "route_not_served"], 0);
    exits(&["balancer", "remove", &first, "--yes"], 0);
    exits(&["balancer", "add", "edge", "--yes"], 0);
    exits(&["check", "route_not_served"], 0);
    for (words, code) in [
        (&["risks", "edge"][..], 0),
        (&["rehearse", "--lose=edge", "--runs=1"], 1),
        (&["plan", "what-if", "--from", "--lose=edge"], 2),
        (&["hosts", "remove", "edge", "--dry-run"], 0),
    ] {
        let text = exits(words, code);
        let stops = "shop.test stops answering until a load balancer runs again";
        assert!(text.contains(stops), "{words:?}: {text}");
    }
    let revoked = exits(&["hosts", "revoke", "edge", "--yes"], 0);
    assert!(revoked.contains("tepui balancer add"), "{revoked}");
    exits(&["check", "route_not_served"], 2);
}

#[test]
fn a_preview_says_that_an_app_leaves_the_cluster_network() {
    // Without an agent, the network changes nothing on this machine.
    let cluster = Cluster::with_masters(1, &[]);
    let _service = cluster.service(&[]);
    until("the network is enabled", || {
        let words = ["network", "enable", "--tunnel=vxlan", "--no-wait", "--yes"];
        cluster.run(0, &words).status.success().then_some(())
    });
    let mut app = json!({ "id": "/web", "cmd": "sleep 600", "instances": 0 });
    let file = cluster.path("web.json").display().to_string();
    fs::write(&file, app.to_string()).unwrap();
    app["networks"] = json!([{ "mode": "container" }]);
    define(&cluster, &app);
    let preview = cluster.says(0, &["run", &file, "--dry-run"]);
    assert!(preview.contains("Leaves the cluster network"), "{preview}");
}

#[test]
fn previews_and_rehearsals_name_the_jobs_that_a_change_harms() {
    let cluster = Cluster::start(1, 1);
    let _schedulers = (cluster.service(&[]), cluster.cron(&[]));
    let export = json!({
        "name": "export", "command": "sleep 600", "cpus": 1, "retries": 0, "schedule": "R1//PT1H",
    });
    let report = json!({ "name": "report", "command": "true", "cpus": 2, "parents": ["export"] });
    define(&cluster, &export);
    define(&cluster, &report);
    shows(&cluster, 0, &["tasks"], "export");
    let web = json!({ "id": "/web", "cmd": "sleep 600", "cpus": 6, "mem": 32 });
    let file = cluster.path("web.json").display().to_string();
    fs::write(&file, web.to_string()).unwrap();
    let agent = cluster.agent_id();
    let crowded = "no capacity for runs of report";
    let fails = "current run of export fails";
    shows(&cluster, 0, &["run", &file, "--dry-run"], crowded);
    shows(&cluster, 0, &["rehearse", &file, "--runs=1"], crowded);
    shows(&cluster, 0, &["drain", &agent, "--dry-run"], fails);
    shows(
        &cluster,
        0,
        &["rehearse", "--drain", &agent, "--runs=1"],
        fails,
    );
}

#[test]
fn one_file_moves_a_domain_in_either_order() {
    let cluster = Cluster::start(1, 1);
    let service = cluster.service(&["--task_min_uptime=0"]);
    let app = |id: &str, domains: &[&str]| -> Value {
        json!({ "id": id, "cmd": "sleep 600", "cpus": 0.1, "mem": 32, "publish": domains })
    };
    define(&cluster, &app("/shop/old", &["shop.test", "www.shop.test"]));
    shows(&cluster, 0, &["apps"], "running  1 of 1");
    let file = cluster.path("move.json").display().to_string();
    let taker_first = [
        app("/shop/new", &["www.shop.test"]),
        app("/shop/old", &["shop.test"]),
    ];
    let giver_first = [
        app("/shop/new", &[]),
        app("/shop/old", &["shop.test", "www.shop.test"]),
    ];
    for (definitions, owner) in [(taker_first, "/shop/new"), (giver_first, "/shop/old")] {
        fs::write(&file, json!(definitions).to_string()).unwrap();
        cluster.says(0, &["run", &file, "--dry-run"]);
        cluster.says(0, &["run", &file, "--yes"]);
        let listed = service.api.get("/v2/domains").json();
        let mut domains = listed["domains"].as_array().unwrap().iter();
        let moved = domains.find(|one| one["address"] == "www.shop.test");
        assert_eq!(moved.unwrap()["app"], owner);
    }
}
