//! Resources that tasks do not use are lent to other tasks, and revoked when the host needs them.

use super::Host;
use crate::support::framework::{Framework, amount, little, task};
use crate::support::needs::is_root;
use crate::support::until;
use serde_json::json;

/// Launches a task on revocable resources, and waits until it is preempted. Returns whether it
/// reached the running state first.
fn runs_until_preempted(borrower: &mut Framework, id: &str) -> bool {
    let mut resources = little();
    for item in &mut resources {
        item["revocable"] = json!({});
    }
    borrower.launch(&[task(id, "sleep 1000", &resources)]);
    let mut has_run = false;
    loop {
        let status = borrower.until_any(id);
        if status["state"] == "TASK_RUNNING" {
            has_run = true;
        } else if status["state"] != "TASK_STARTING" {
            assert_eq!(status["state"], "TASK_GONE", "{status}");
            assert_eq!(status["reason"], "REASON_CONTAINER_PREEMPTED");
            return has_run;
        }
    }
}

#[test]
fn unused_resources_are_lent_and_taken_back() {
    // This test needs root, because the agent reads memory usage from cgroups.
    if !is_root() {
        return;
    }
    let flags = [
        "--resource_estimator=usage",
        "--oversubscribed_resources_interval=200ms",
        "--qos_controller=pressure",
        // The host never has this much memory available, so it is always under pressure.
        "--min_available_memory=1.0",
    ];
    let host = Host::with_resources("cpus:80;mem:4096;disk:4096", &flags);
    let mut owner = host.framework(false);
    // Request so many CPUs that the task's usage during startup is negligible.
    let large = [amount("cpus", 40.0), amount("mem", 1024.0)];
    owner.launch(&[task("idle", "sleep 1000", &large)]);
    owner.until("idle", "TASK_RUNNING");
    until("its CPUs are lent", || {
        (host.metric("slave/cpus_revocable_total") >= 30.0).then_some(())
    });
    let info = json!({
        "user": "root",
        "name": "borrower",
        "capabilities": [{ "type": "PARTITION_AWARE" }, { "type": "REVOCABLE_RESOURCES" }],
    });
    let mut borrower = Framework::subscribe(host.master(), &info);
    let offer = borrower.offer();
    let offered = offer["resources"].as_array().unwrap();
    assert!(
        offered.iter().any(|item| !item["revocable"].is_null()),
        "{offer}"
    );
    borrower.accept(&offer, &json!([]));
    // The agent may preempt a task before it starts running. It then pauses preemption, so the next
    // task usually runs.
    let preempted =
        (1..=10).find(|count| runs_until_preempted(&mut borrower, &format!("borrower-{count}")));
    let preempted = f64::from(preempted.expect("one of the tasks runs"));
    assert_eq!(host.metric("slave/executors_preempted"), preempted);
    // Disconnect the borrowing framework, because it may hold the offer that the owning framework
    // needs.
    drop(borrower);
    // Preemption must not have affected the owning framework: its first task still runs, and it can
    // launch another one.
    owner.launch(&[task("other", "true", &little())]);
    owner.until("other", "TASK_FINISHED");
    assert_eq!(host.metric("slave/tasks_running"), 1.0);
}
