//! The forms `tepui NOUN VERB`, and the flags that all lists share.

use super::pages::{file, run, says};
use crate::support::cluster::Cluster;
use crate::support::secure::SecureCluster;
use serde_json::{Value, json};

fn app(id: &str) -> Value {
    json!({ "id": id, "cmd": "sleep 600", "cpus": 0.1, "mem": 32 })
}

fn start() -> (Cluster, impl Sized) {
    let site = Cluster::start(1, 1);
    let flags = [
        "--task_min_uptime=0",
        "--mesos_role=apps",
        "--keep_volumes=0secs",
    ];
    let service = site.service(&flags);
    (site.masters[0].api).until("/tepui/v1/apps", "the scheduler is found", |_| true);
    (site, service)
}

#[test]
fn a_verb_is_a_verb_even_if_something_has_its_name() {
    let (site, _service) = start();
    let mut web = app("web");
    web["labels"] = json!({ "team": "shop" });
    says(&site, &["app", "create", &file(&site, &web)]);
    let labelled = ["deployments", "list", "-l", "team=shop", "-o", "name"];
    assert_eq!(says(&site, &labelled), "/web\n");
    assert_eq!(says(&site, &["apps", "list", "-o", "name"]), "/web\n");
    assert!(says(&site, &["app", "show", "/web"]).starts_with("/web  running"));

    says(&site, &["run", &file(&site, &app("list"))]);
    let listed = says(&site, &["apps", "list", "-o", "name"]);
    assert_eq!(listed, "/list\n/web\n");
    assert_eq!(
        says(&site, &["apps", "-o", "name", "--", "list"]),
        "/list\n"
    );
    assert!(says(&site, &["apps", "--", "list"]).starts_with("/list  running"));
    assert!(says(&site, &["apps", "show", "list"]).starts_with("/list  running"));
}

#[test]
fn create_replaces_nothing_and_delete_takes_no_volume_along() {
    let (site, _service) = start();
    let mut db = app("shop/db");
    db["volumes"] = json!([{ "path": "data", "size": 16 }]);
    says(&site, &["app", "create", &file(&site, &db)]);
    db["mem"] = json!(64);
    let (code, _, errors) = run(&site, &["app", "create", &file(&site, &db), "--yes"]);
    assert!(code == 1 && errors.contains("exists already"), "{errors}");
    for (noun, name) in [("app", "/shop/db"), ("group", "/shop")] {
        let (code, _, errors) = run(&site, &[noun, "delete", name, "--yes"]);
        assert!(code == 5 && errors.contains("tepui destroy"), "{errors}");
    }
    assert_eq!(
        says(&site, &["volume", "ls", "-o", "name"]).lines().count(),
        1
    );
    says(&site, &["app", "rm", "/shop/db", "--wipe", "--yes"]);
    assert_eq!(says(&site, &["apps", "-o", "name"]), "");

    let create = ["secret", "create", "key", "--file", &file(&site, &db)];
    says(&site, &create);
    assert!(run(&site, &create).2.contains("exists already"));
    assert!(says(&site, &["secrets", "show", "key"]).contains("key"));
    assert_eq!(run(&site, &["secrets", "show", "ke"]).0, 3);
    says(&site, &["secret", "rm", "key", "--yes"]);

    for create in [
        ["quota", "create", "a", "--limit=cpus=1", "--yes"],
        ["weight", "create", "a", "2", "--yes"],
    ] {
        says(&site, &create);
        assert!(run(&site, &create).2.contains("exists already"));
    }

    says(&site, &["run", &file(&site, &app("app"))]);
    let both = file(&site, &json!([app("first"), app("app")]));
    assert_eq!(run(&site, &["app", "create", &both]).0, 1);
    says(&site, &["destroy", "app", "--yes"]);
    assert_eq!(says(&site, &["apps", "-o", "name"]), "");
}

#[test]
fn every_list_has_the_shared_flags() {
    let site = SecureCluster::start(&[]);
    for noun in [
        "apps",
        "jobs",
        "queue",
        "tasks",
        "volumes",
        "backups",
        "images",
        "secrets",
        "domains",
        "balancers",
        "hosts",
        "agents",
        "roles",
        "operations",
        "users",
        "tokens",
        "notifications",
    ] {
        site.says(&[noun, "list", "--wide"]);
        let rows = site.says(&[noun, "list", "-o", "json"]);
        let names = site.says(&[noun, "list", "-o", "name"]);
        assert!(!names.lines().any(str::is_empty), "{noun}: {names}");
        if noun != "notifications" {
            assert_eq!(names.lines().count(), rows.lines().count(), "{noun}");
        }
    }
    let watched = site.run(&["users", "list", "-o", "name", "--watch", "--timeout=1s"]);
    assert_eq!(watched.status.code(), Some(124));
    assert_eq!(
        watched.stdout,
        site.says(&["users", "-o", "name"]).as_bytes()
    );
}

#[test]
fn every_flag_reads_resources_in_every_form() {
    let (site, _service) = start();
    for form in [
        "cpus=0.5,mem=1Gi",
        "cpus:0.5;mem:1024",
        "cpu=500m,memory=1024Mi",
    ] {
        assert!(says(&site, &["why", "--shape", form]).contains("would start now"));
        says(&site, &["quota", "create", "a", "--limit", form, "--yes"]);
        let role: Value = says(&site, &["quota", "show", "a", "--json"])
            .parse()
            .unwrap();
        let limit = &role["limit"];
        assert_eq!(
            (&limit["cpus"], &limit["mem"]),
            (&json!(0.5), &json!(1024.0)),
            "{role}"
        );
        says(&site, &["quota", "delete", "a", "--yes"]);
        says(
            &site,
            &["execute", "--resources", form, "--command", "true"],
        );
    }
}

#[test]
fn an_unexpected_argument_gets_advice() {
    for (line, advice) in [
        ("run -d nginx", "`tepui run FILE`"),
        ("run --array 1-3 -- true", "`tepui queue submit`"),
        ("queues create --gres=gpu:1 a.sh", "`--gpus`"),
        ("create secret generic key", "standard input"),
        ("scale web=2", "`tepui scale /web 3`"),
        ("stack deploy -c compose.yaml shop", "--project shop"),
        ("create cronjob a --schedule=@daily", "`schedule`"),
        ("status web", "`tepui why NAME`"),
        ("drain --quickly a", "flags are --grace, "),
        ("drain --wiat a", "'--wait'"),
    ] {
        let mut tepui = std::process::Command::new(env!("CARGO_BIN_EXE_tepui"));
        let output = tepui.args(line.split(' ')).output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{line}: {errors}");
        assert!(errors.contains(advice), "{line}: {errors}");
        assert!(!errors.contains("as a value"), "{line}: {errors}");
    }
}
