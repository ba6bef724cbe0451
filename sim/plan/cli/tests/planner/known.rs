//! Small inputs whose results can be computed without the planner. They cover what `openb` and the
//! pages of a real master cover with files from outside of the repository.

use crate::clusters::{machine, shape, task};
use crate::input::{file, fit_more, pages};
use serde_json::{Value, json};
use tepui_core::placement::Policy;
use tepui_plan::cluster::{Order, Workload};
use tepui_plan::compact::Compaction;
use tepui_plan::fit::headroom;
use tepui_plan::input::read_order;
use tepui_plan::replay::replay;

/// Machines with 4 cpus and one GPU, and tasks with these cpus and 100 thousandths of a GPU.
fn workload(machines: usize, cpus: &[i64]) -> Workload {
    let machines = (0..machines).map(|number| machine(number, 4000, 1024, 1));
    let tasks = cpus
        .iter()
        .enumerate()
        .map(|(number, cpus)| task(number, shape(1000 * cpus, 0, 1, 100)));
    Workload::new(machines.collect(), tasks.collect(), Vec::new())
}

#[test]
fn tasks_arrive_in_the_order_of_a_file() {
    let workload = workload(2, &[1, 1, 3, 3]);
    let failed = |text: &str| {
        let order = read_order(&file("order.json", text), &workload).unwrap();
        replay(&workload, &order, &workload.measure(), Policy::FirstFit, 1).failed
    };
    // If the two small tasks share a machine, one large task cannot be placed.
    assert_eq!(
        failed(r#"{ "arrivals": [0, 1, 2, 3], "nodes": [1, 0] }"#),
        1
    );
    assert_eq!(failed(r#"{ "arrivals": [2, 3, 0, 1] }"#), 0);
    let other = file("order.json", r#"{ "arrivals": [0], "nodes": [0, 1, 2] }"#);
    assert!(read_order(&other, &workload).is_err());
}

#[test]
fn each_shape_has_its_headroom_and_the_most_common_is_first() {
    let workload = workload(4, &[3, 3, 3, 2]);
    let order = Order::by_name(&workload);
    let measure = workload.measure();
    let (filled, _) = workload.filled(&order, &measure, Policy::FirstFit, (u32::MAX, 1));
    let found: Vec<_> = headroom(&filled, &workload)
        .iter()
        .map(|room| (room.count, room.fit_more, room.by_totals))
        .collect();
    // The machines have 1, 1, 1 and 2 free cpus.
    assert_eq!(found, [(3, 0, 1), (1, 1, 2)]);
}

#[test]
fn a_compaction_finds_the_machines_that_are_needed() {
    let workload = workload(9, &[3, 3, 3, 3, 1, 1]);
    let order = Order::by_name(&workload);
    let measure = workload.measure();
    let compaction = Compaction::new(&workload, &order, &measure, Policy::FirstFit, u32::MAX);
    assert_eq!(compaction.tasks(), 6);
    // No two large tasks share a machine, and the small ones fit beside them.
    for seed in 1..=5 {
        assert_eq!(compaction.machines(seed), Some(4), "seed {seed}");
    }
}

fn scalar(name: &str, value: f64) -> Value {
    json!({ "name": name, "type": "SCALAR", "scalar": { "value": value } })
}

#[test]
fn a_volume_is_not_free_disk() {
    let mut reserved = scalar("disk", 300.0);
    reserved["reservations"] = json!([{ "role": "db" }]);
    let mut volume = reserved.clone();
    volume["disk"] = json!({ "persistence": { "id": "data" } });
    let slaves = json!({ "slaves": [{
        "id": "a", "hostname": "h", "active": true,
        "unreserved_resources_full": [scalar("disk", 1000.0)],
        "reserved_resources_full": { "db": [reserved, volume] },
        "used_resources_full": [],
    }] });
    let given = pages(&[&slaves.to_string()]);
    assert_eq!(fit_more(&given, "db", "disk=100"), 13);
    assert_eq!(fit_more(&given, "*", "disk=100"), 10);
}

#[test]
fn an_agent_that_is_drained_has_tasks_but_no_room() {
    let state = |deactivated: bool| {
        let task = json!({ "id": "t", "name": "t", "slave_id": "a", "state": "TASK_RUNNING",
                           "resources": { "cpus": 1.0 } });
        let agent = json!({ "id": "a", "hostname": "h", "active": true, "deactivated": deactivated,
                            "resources": { "cpus": 3.0 }, "used_resources": { "cpus": 1.0 } });
        let state = json!({ "slaves": [agent], "frameworks": [{ "name": "f", "tasks": [task] }] });
        pages(&[&state.to_string()])
    };
    assert_eq!(fit_more(&state(false), "*", "cpus=1"), 2);
    assert_eq!(fit_more(&state(true), "*", "cpus=1"), 0);
    assert_eq!(state(true).snapshot.running.len(), 1);
}

#[test]
fn a_master_may_have_no_agents() {
    let given = pages(&[r#"{ "slaves": [], "frameworks": [] }"#]);
    assert!(given.snapshot.machines.is_empty());
}
