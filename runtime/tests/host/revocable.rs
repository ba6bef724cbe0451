//! What tasks do not use is lent to others, and taken back when the host needs it.

use super::support::framework::{Framework, amount, task};
use super::support::until;
use super::{Host, little};
use serde_json::json;

#[test]
fn unused_resources_are_lent_and_taken_back() {
    let host = Host::start(&[
        "--resource_estimator=usage",
        "--oversubscribed_resources_interval=200ms",
        "--qos_controller=pressure",
        // The host never has so much, so it is always under pressure.
        "--min_available_memory=1.0",
    ]);
    let mut owner = host.framework(false);
    let large = [amount("cpus", 4.0), amount("mem", 1024.0)];
    owner.launch(&[task("idle", "sleep 1000", &large)]);
    owner.until("idle", "TASK_RUNNING");
    until("its CPUs are lent", || {
        (host.metric("slave/cpus_revocable_total") >= 3.0).then_some(())
    });
    let info = json!({
        "user": "root",
        "name": "borrower",
        "capabilities": [{ "type": "PARTITION_AWARE" }, { "type": "REVOCABLE_RESOURCES" }],
    });
    let mut borrower = Framework::subscribe(&host.pair.master, &info);
    let offer = borrower.offer();
    let offered = offer["resources"].as_array().unwrap();
    assert!(
        offered.iter().any(|item| !item["revocable"].is_null()),
        "{offer}"
    );
    borrower.accept(&offer, &json!([]));
    let mut resources = little();
    for item in &mut resources {
        item["revocable"] = json!({});
    }
    borrower.launch(&[task("t", "sleep 1000", &resources)]);
    borrower.until("t", "TASK_RUNNING");
    let gone = borrower.until("t", "TASK_GONE");
    assert_eq!(gone["reason"], "REASON_CONTAINER_PREEMPTED");
    assert_eq!(host.metric("slave/executors_preempted"), 1.0);
    // It may hold the offer that the owner needs.
    drop(borrower);
    // The owner's task is not touched.
    owner.launch(&[task("other", "true", &little())]);
    owner.until("other", "TASK_FINISHED");
    assert_eq!(host.metric("slave/tasks_running"), 1.0);
}
