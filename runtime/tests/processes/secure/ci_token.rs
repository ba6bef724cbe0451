//! Tests a token for CI, and what commands tell a principal about things that it may not use.

use super::commands::{ends, holder, says};
use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::{Value, json};
use std::fmt::Display;
use std::fs;

/// Saves `text` in the cluster's directory, and returns the path.
fn file(cluster: &SecureCluster, name: &str, text: impl Display) -> String {
    let path = cluster.path(name);
    fs::write(&path, text.to_string()).unwrap();
    path.display().to_string()
}

fn with_secret(id: &str, secret: &str) -> Value {
    json!({
        "id": id, "cmd": "sleep 600", "cpus": 0.1, "mem": 32, "portDefinitions": [],
        "env": { "KEY": { "secret": "key" } }, "secrets": { "key": { "source": secret } },
    })
}

fn database() -> Value {
    let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 8 } });
    json!({
        "id": "/shop/db", "cmd": "echo row >>data/rows; sleep 600", "cpus": 0.1, "mem": 32,
        "portDefinitions": [], "container": { "type": "MESOS", "volumes": [volume] },
    })
}

fn start() -> SecureCluster {
    let cluster = SecureCluster::start(&["--set=service.task_min_uptime=0"]);
    until("the scheduler is found", || {
        cluster.run(&["apps"]).status.success().then_some(())
    });
    let value = file(&cluster, "value", "open");
    for name in ["shop/key", "bank/key"] {
        cluster.says(&["secret", "set", name, "--file", &value]);
    }
    cluster
}

fn add_ci(cluster: &SecureCluster) -> String {
    let add = "principal add ci --may deploy --apps /shop/% --secrets shop/%";
    says(cluster.command(), add)
}

#[test]
fn a_token_for_ci_deploys_but_destroys_no_data_and_sets_no_secret() {
    let cluster = start();
    let token = add_ci(&cluster);
    let ci = || holder(&cluster, &token);
    let mut web = with_secret("/shop/web", "shop/key");
    says(ci(), &format!("run {}", file(&cluster, "web.json", &web)));
    web["cmd"] = json!("sleep 601");
    let second = file(&cluster, "web.json", &web);
    says(ci(), &format!("run {second} --yes"));
    says(ci(), "rollback /shop/web --yes");
    says(ci(), "scale /shop/web 2 --yes");
    for label in ["one", "two"] {
        web["labels"] = json!({ "release": label });
        let path = file(&cluster, "web.json", &web);
        says(ci(), &format!("run {path} --yes --project /shop"));
    }
    says(ci(), "rollback /shop --yes");
    assert!(says(ci(), "releases /shop").contains("Rollback to"));
    says(ci(), "destroy /shop/web --yes");
    let db = file(&cluster, "db.json", database());
    says(ci(), &format!("run {db}"));
    let volumes = || -> Value { serde_json::from_str(&says(ci(), "volumes --json")).unwrap() };
    let volume = volumes()["id"].as_str().unwrap().to_owned();
    let saved = cluster.path("db.tar").display().to_string();
    cluster.says(&["volumes", "save", "/shop/db", &saved, "--live"]);
    says(ci(), "scale /shop/db 0 --yes");

    let value = file(&cluster, "value", "other");
    let group = file(&cluster, "group.json", json!({ "id": "/shop", "apps": [] }));
    for line in [
        String::from("destroy /shop/db --yes"),
        String::from("destroy /shop/db --wipe --yes"),
        format!("run {group} --yes"),
        format!("volumes wipe {volume} --yes"),
        format!("volumes set-aside {volume} --yes"),
        format!("volumes restore /shop/db {saved} --yes"),
        String::from("mark-gone 127.0.0.1 --yes"),
        format!("secret set shop/key --file {value}"),
        String::from("secret delete shop/key --yes"),
    ] {
        let (_, errors) = ends(ci(), &line, 5);
        assert!(errors.contains("ci may not"), "{line}: {errors}");
    }
    let mut smaller = database();
    smaller["container"]["volumes"][0]["persistent"]["size"] = json!(4);
    let smaller = file(&cluster, "db.json", smaller);
    let (_, errors) = ends(ci(), &format!("run {smaller} --yes"), 1);
    assert!(errors.contains("can only grow"), "{errors}");
    says(ci(), "scale /shop/db 1 --yes");
    // `exec` reports its own failures with 125, to tell them from those of the command.
    let (_, errors) = ends(ci(), "exec /shop/db -- rm data/rows", 125);
    assert!(errors.contains("ci may not"), "{errors}");
    let after = volumes();
    assert_eq!(after["id"], *volume);
    assert_eq!(after["state"], "used");

    let add = "principal add rotator --may set_secrets --secrets shop/%";
    let token = says(cluster.command(), add);
    let rotator = || holder(&cluster, &token);
    says(rotator(), &format!("secret set shop/key --file {value}"));
    ends(rotator(), &format!("secret set bank/key --file {value}"), 5);
    ends(rotator(), &format!("run {second}"), 5);
}

#[test]
fn a_token_for_ci_removes_no_backup() {
    let mut cluster = start();
    cluster.join("agent", &[]);
    let token = add_ci(&cluster);
    let deploy = |keep: u32, code| {
        let mut db = database();
        db["backup"] = json!({ "every": "2s", "keep": keep });
        let line = format!("run {} --yes", file(&cluster, "db.json", db));
        ends(holder(&cluster, &token), &line, code).1
    };
    deploy(100, 0);
    let ci = cluster.bearer(&token);
    let id = until("a backup exists", || {
        let listed = ci.get(cluster.service(), "/v2/backups").expect(200).json();
        listed["backups"][0]["id"].as_str().map(String::from)
    });
    let errors = deploy(1, 5);
    assert!(errors.contains("backups of /shop/db"), "{errors}");
    let path = format!("/v2/backups/{id}");
    (ci.send(cluster.service(), "DELETE", &path, &[], b"")).expect(403);
    deploy(101, 0);
}

#[test]
fn a_file_with_only_jobs_gets_a_project_that_its_author_may_change() {
    let cluster = start();
    let add = "principal add ci --may deploy --apps /shop/% --jobs shop-%";
    let token = says(cluster.command(), add);
    let ci = || holder(&cluster, &token);
    let job = |name: &str, command: &str| {
        let schedule = "R/2099-01-01T00:00:00Z/P1D";
        let job = json!({ "name": name, "command": command, "schedule": schedule });
        file(&cluster, "job.json", job)
    };
    until("the job scheduler is found", || {
        cluster.run(&["jobs"]).status.success().then_some(())
    });
    cluster.says(&["run", &job("Night_Job", "true")]);
    assert!(cluster.says(&["releases"]).contains("/night-job"));
    for command in ["true", "false"] {
        says(ci(), &format!("run {} --yes", job("shop-report", command)));
    }
    says(ci(), "rollback shop-report --yes");
    assert!(says(ci(), "releases shop-report").contains("Rollback to"));
    let other = job("shop-other", "true");
    says(ci(), &format!("run {other} --project /shop"));
    let release = says(ci(), "releases /shop 1");
    assert!(release.contains("shop-other"), "{release}");
}

#[test]
fn another_teams_secret_is_neither_missing_nor_usable() {
    let cluster = start();
    let token = add_ci(&cluster);
    let ci = || holder(&cluster, &token);
    let foreign = file(&cluster, "a.json", with_secret("/shop/web", "bank/key"));
    ends(ci(), &format!("run {foreign}"), 5);
    cluster.says(&["run", &foreign]);
    let absent = file(&cluster, "b.json", with_secret("/shop/new", "shop/absent"));
    says(ci(), &format!("run {absent} --no-wait"));
    let list = says(ci(), "secret list");
    let row = |name| list.lines().find(|line| line.starts_with(name)).unwrap();
    assert!(row("bank/key").contains("not visible"), "{list}");
    assert!(row("shop/absent").contains("missing"), "{list}");

    let own = file(&cluster, "c.json", with_secret("/shop/web", "shop/key"));
    says(ci(), &format!("run {own} --yes"));
    let (_, errors) = ends(ci(), "rollback /shop/web --yes", 5);
    assert!(errors.contains("bank/key"), "{errors}");

    let report = json!({ "name": "edge", "removed": [] });
    for (may, status) in [("view", 403), ("deploy", 403), ("balance", 204)] {
        let token = says(
            cluster.command(),
            &format!("principal add {may} --may {may}"),
        );
        for _ in 0..2 {
            let client = cluster.bearer(&token);
            (client.post(cluster.service(), "/v2/balancers", &report)).expect(status);
        }
    }
    let audit = || says(cluster.command(), "audit --principal balance");
    let audit = until("the report is audited", || {
        Some(audit()).filter(|text| text.contains("report_traffic"))
    });
    assert_eq!(audit.matches("report_traffic").count(), 1, "{audit}");

    for (name, length, code) in [("longest", 1_024, 0), ("longer", 1_025, 2)] {
        let password = file(&cluster, "password", "p".repeat(length) + "\r\n");
        let add = format!("principal add {name} --may view --password_file {password}");
        ends(cluster.command(), &add, code);
    }
}

#[test]
fn sealed_variables_need_only_deploy_and_open_only_for_their_app() {
    let cluster = start();
    let principal = |line: &str| says(cluster.command(), &format!("principal add {line}"));
    let (shop, bank) = (
        principal("shop --may deploy --apps /shop/%"),
        principal("bank --may deploy --apps /bank/%"),
    );
    let check = json!({
        "id": "/shop/check", "step": true, "cmd": "test ${#KEY} = 7", "cpus": 0.1, "mem": 32,
        "sealedEnv": { "KEY": "hunter2" },
    });
    let path = file(&cluster, "check.json", &check);
    says(holder(&cluster, &shop), &format!("run {path} --dry-run"));
    says(holder(&cluster, &shop), &format!("run {path}"));
    let audit = until("the deployment is audited", || {
        let audit = says(cluster.command(), "audit --principal shop");
        Some(audit).filter(|text| text.contains("update_apps"))
    });
    assert_eq!(audit.matches("update_apps").count(), 1, "{audit}");
    assert!(says(holder(&cluster, &shop), "apps /shop").contains("completed"));
    ends(holder(&cluster, &bank), &format!("run {path}"), 5);
    let shown = cluster.says(&["apps", "/shop/check", "--json"]);
    assert!(!shown.contains("hunter2"), "{shown}");

    let mut copy = serde_json::from_str::<Value>(&shown).unwrap()["definition"].take();
    copy["id"] = json!("/bank/check");
    ends(
        holder(&cluster, &bank),
        &format!("run {}", file(&cluster, "copy.json", &copy)),
        5,
    );
    copy["sealed"]["app"] = json!("/bank/check");
    let path = file(&cluster, "copy.json", &copy);
    let (_, errors) = ends(holder(&cluster, &bank), &format!("run {path}"), 1);
    assert!(errors.contains("sealed for another app"), "{errors}");
    let (_, errors) = ends(
        cluster.command(),
        "secret delete tepui-sealed/_key --yes",
        1,
    );
    assert!(errors.contains("cannot be changed"), "{errors}");
}
