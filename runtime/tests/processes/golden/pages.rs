//! Tests that Mesos' classic endpoints report what is running. These tests need no captures.

use super::masters::run_commands;
use crate::support::client::Exchange;
use crate::support::cluster::Cluster;
use crate::support::framework::amount;
use crate::support::http_json;
use serde_json::{Value, json};

/// Each row is a page, a JSON pointer into it, and the value there.
fn assert_shown(address: &str, rows: &[(&str, &str, Value)]) {
    for (page, pointer, expected) in rows {
        let shown = http_json(address, page).unwrap_or_else(|| panic!("{page} fails"));
        assert_eq!(
            shown.pointer(pointer),
            Some(expected),
            "{page}{pointer}: {shown}"
        );
    }
}

#[test]
fn masters_and_agents_show_a_running_task_and_ended_frameworks() {
    let cluster = super::start(&[]);
    let framework = run_commands(&cluster);
    let agent = json!(cluster.agent_id());
    let ports = json!("[31500-31501]");
    let leader = json!(format!("master@{}", cluster.master()));
    assert_shown(
        cluster.master(),
        &[
            ("/state", "/leader", leader),
            ("/state", "/frameworks/0/tasks/0/slave_id", agent.clone()),
            (
                "/state",
                "/frameworks/0/tasks/0/resources/ports",
                ports.clone(),
            ),
            ("/master/state-summary", "/cluster", json!("peer")),
            ("/state-summary", "/frameworks/0/TASK_RUNNING", json!(1)),
            ("/frameworks", "/frameworks/0/id", json!(framework.id)),
            (
                "/frameworks",
                "/completed_frameworks/1/active",
                json!(false),
            ),
            ("/slaves", "/slaves/0/attributes/rack", json!("r1")),
            ("/slaves", "/slaves/0/used_resources/cpus", json!(0.5)),
            (
                "/tasks?task_id=runner",
                "/tasks/0/state",
                json!("TASK_RUNNING"),
            ),
            ("/roles", "/roles/0/name", json!("*")),
            ("/flags", "/flags/cluster", json!("peer")),
            ("/metrics/snapshot", "/master~1tasks_running", json!(1.0)),
            ("/stats.json", "/master~1tasks_running", json!(1.0)),
            ("/master/stats.json", "/master~1tasks_running", json!(1.0)),
        ],
    );
    assert_shown(
        cluster.agent(),
        &[
            ("/slave(1)/state", "/id", agent),
            (
                "/state",
                "/frameworks/0/executors/0/tasks/0/resources/ports",
                ports,
            ),
            ("/containers", "/0/executor_id", json!("runner")),
            (
                "/monitor/statistics",
                "/0/framework_id",
                json!(framework.id),
            ),
            ("/metrics/snapshot", "/slave~1tasks_running", json!(1.0)),
            ("/stats.json", "/slave~1tasks_running", json!(1.0)),
            ("/slave(1)/stats.json", "/slave~1tasks_running", json!(1.0)),
        ],
    );
}

#[test]
fn a_form_reserves_resources_on_the_master_and_on_its_agent() {
    let cluster = Cluster::start(1, 1);
    let mut cpus = amount("cpus", 2.0);
    cpus["reservations"] = json!([{ "type": "DYNAMIC", "role": "shop" }]);
    let form = format!("slaveId={}&resources=[{cpus}]", cluster.agent_id());
    let headers = [("Content-Type", "application/x-www-form-urlencoded")];
    for (path, reserved) in [("/reserve", json!(2.0)), ("/unreserve", Value::Null)] {
        let sent = Exchange::begin(cluster.master(), "POST", path, &headers, form.as_bytes());
        sent.finish().expect(202);
        let has = |agent: &Value| agent["reserved_resources"]["shop"]["cpus"] == reserved;
        cluster.agents[0]
            .api
            .until("/state", "the agent shows it", has);
        let master = &cluster.masters[0].api;
        master.until("/slaves", "the master shows it", |all| {
            has(&all["slaves"][0])
        });
    }
}
