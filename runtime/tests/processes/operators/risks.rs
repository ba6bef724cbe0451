//! What the tools say about the loss of a host, and about files that move a domain.

use super::trouble::{define, shows};
use crate::support::cluster::Cluster;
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
        (&["drain", "data", "--dry-run"], 0),
    ] {
        let (code, text) = printed(&cluster, words);
        let text = Vec::from_iter(text.split_whitespace()).join(" ");
        assert!(
            text.contains(stops) && (wanted == 0 || code == wanted),
            "{words:?}: {text}"
        );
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
    let lose = format!("--lose={}", cluster.hosts[0].ip);
    let (code, text) = printed(&cluster, &["rehearse", &lose, "--runs=1", "--at-least=0"]);
    assert!(code == 1 && text.contains("no leader"), "{text}");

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
