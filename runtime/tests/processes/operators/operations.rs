//! Lists and cancels an operation of the leading master, as users with different permissions.

use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::json;

const PATH: &str = "/tepui/v1/operations/mine";

#[test]
fn a_drain_is_shown_and_cancelled_according_to_permissions() {
    let cluster = SecureCluster::start(&[]);
    let master = cluster.master();
    let admin = cluster.operator();
    let app = json!({ "id": "/payroll", "cmd": "exec sleep 600", "cpus": 0.1, "mem": 32 });
    until("the app runs", || {
        let change = json!({ "do": "put-app", "definition": app });
        admin.post(master, "/tepui/v1/change", &change);
        let tasks = admin.get(master, "/tepui/v1/tasks?q=state:running").json();
        (tasks["total"] == 1).then_some(())
    });
    let agent = || admin.get(master, "/tepui/v1/agents").json()["items"][0].clone();
    // The only agent is drained, so the replacement never starts.
    let act = json!({
        "do": "start-drain", "agents": [agent()["agent_id"]], "start_first": true, "id": "mine",
    });
    admin.post(master, "/tepui/v1/act", &act).expect(200);
    until("the drain waits for the app", || {
        let row = admin.get(master, PATH).expect(200).json();
        row["waits_for"]
            .as_str()?
            .contains("/payroll")
            .then_some(())
    });
    assert!(cluster.says(&["status"]).contains("is running (replacing)"));

    let rights = json!({ "may": ["run"], "apps": ["/other"] });
    let stranger = cluster.bearer(&cluster.principal("stranger", &rights));
    let seen = stranger.get(master, PATH).expect(200).text();
    assert!(
        seen.contains("replacing") && !seen.contains("payroll"),
        "{seen}"
    );
    let cancel = format!("{PATH}/cancel");
    stranger.post(master, &cancel, &json!({})).expect(403);
    let watched = cluster.run(&["operations", "watch", "mi", "--timeout", "1s"]);
    assert_eq!(watched.status.code(), Some(124), "{watched:?}");

    let said = cluster.says(&["operations", "cancel", "mine", "--yes"]);
    assert!(said.contains("The agents are in use again."), "{said}");
    assert_eq!(
        cluster.run(&["operations", "watch", "mine"]).status.code(),
        Some(1)
    );
    let metrics = admin.get(master, "/metrics").text();
    assert!(
        metrics.contains(r#"tepui_operations{state="cancelled"} 1"#),
        "{metrics}"
    );
    let timeline = admin.get(master, "/tepui/v1/timeline").text();
    assert!(timeline.contains("Cancelled operation mine."), "{timeline}");
    let audit = admin.get(master, "/security/audit").text();
    assert!(audit.contains("operation mine: cancel"), "{audit}");
}
