//! An app's graphs and log, and a task's terminal, in a real browser.

use crate::browser::{has_browser, scripts};
use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::process::Command;

const PROGRAM: &str = "echo '<img src=x onerror=window.hit=1>'; echo starting >&2; n=0; \
    until test -e crash; do n=$((n + 1)); echo \"request $n\"; sleep 0.5; done; \
    sleep 1; echo 'panic: out of cheese' >&2; exit 3";

/// The lines of the agent's audit log about `principal`, without their times.
fn audited(cluster: &SecureCluster, principal: &str) -> Vec<String> {
    let path = format!("/security/audit?principal={principal}");
    let lines = cluster.operator().get(cluster.agent(), &path).json();
    let brief = |line: &Value| json!([line["action"], line["object"], line["status"]]).to_string();
    lines.as_array().unwrap().iter().map(brief).collect()
}

#[test]
fn a_browser_shows_graphs_and_a_crash_and_opens_a_terminal() {
    if !has_browser() {
        return;
    }
    let cluster = SecureCluster::start(&["--set=agent.task_users=root"]);
    let app = json!({ "id": "/shop/web", "cmd": PROGRAM, "cpus": 0.1, "mem": 32, "instances": 2 });
    let operator = cluster.operator();
    operator
        .post(cluster.service(), "/v2/apps", &app)
        .expect(201);
    let token = |name: &str, verb: &str, apps: &str| {
        let permissions = json!({ "may": [verb], "apps": [apps], "users": ["%", "root"] });
        cluster.principal(name, &permissions)
    };
    let task = until("both instances run", || {
        let path = "/tepui/v1/tasks?q=state:running";
        let running = operator.get(cluster.master(), path).json();
        Some(running["items"][1]["task_id"].as_str()?.to_owned())
    });
    let mut exec = cluster.command();
    exec.env("TEPUI_TOKEN", token("typist", "run", "/shop/%"));
    let exec = exec
        .args(["exec", "-t", &task, "--", "sleep", "0.5"])
        .output();
    assert!(exec.as_ref().unwrap().status.success(), "{exec:?}");

    let about = json!({
        "master": format!("https://{}", cluster.master()),
        "shop": token("shop", "run", "/shop/%"),
        "viewer": token("viewer", "view", "/shop/%"),
        "bank": token("bank", "run", "/bank/%"),
    });
    let script = Command::new("node")
        .arg(scripts().join("app.mjs"))
        .arg(about.to_string())
        .output()
        .unwrap();
    assert!(script.status.success(), "{script:?}");

    // Only one of the requests for a shell was allowed, and it is audited like `tepui exec`.
    let launches = |principal| {
        let mut lines = audited(&cluster, principal);
        lines.retain(|line| line.contains("launch_nested_container_sessions_as_user"));
        lines
    };
    assert_eq!(launches("shop").len(), 1);
    assert_eq!(launches("shop"), launches("typist"));
    let refused = operator.get(cluster.master(), "/security/audit?principal=viewer");
    let refused = refused.json();
    let lines = refused.as_array().unwrap().iter();
    let actions: BTreeSet<_> = lines.filter_map(|line| line["action"].as_str()).collect();
    assert!(
        actions.contains("launch_nested_container_sessions_as_user"),
        "{actions:?}"
    );
}
