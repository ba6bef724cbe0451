//! Tests that the planner finds a placement whenever one exists. Tasks that already run must count
//! as placeable. After a loss, the answer must distinguish tasks that fit nowhere from tasks that
//! wait only because of the order of offers.

use crate::clusters::{machine, shape, task};
use crate::pages::ask;
use std::sync::Arc;
use tepui_core::placement::Policy;
use tepui_plan::cluster::{Machine, Running, Snapshot, Task, Workload};
use tepui_plan::compact::drain::{Drained, drain};
use tepui_plan::compact::moves::{CostBy, Exempt};

fn says(name: &str, cluster: &str, command: &str, status: u8, texts: &[&str]) -> String {
    let (found, page) = ask(name, &[("c.yaml", cluster)], command);
    for text in texts {
        assert!(page.contains(text), "{command}: no '{text}' in {page}");
    }
    assert_eq!(found, status, "{command}: {page}");
    page
}

/// The description of a test cluster whose machines are all full. Hardly any other placement would
/// fit all of its tasks.
const FULL: &str = "
machines: [ { name: m, count: 5, resources: 'cpus:10;mem:8192' } ]
running:
  - { name: a6, shape: 'cpus=6,mem=512', on: [m-1] }
  - { name: a4, shape: 'cpus=4,mem=512', on: [m-1] }
  - { name: a5, instances: 2, shape: 'cpus=5,mem=512', on: [m-2] }
  - { name: a7, shape: 'cpus=7,mem=512', on: [m-3] }
  - { name: a3, shape: 'cpus=3,mem=512', on: [m-3] }
  - { name: a8, shape: 'cpus=8,mem=512', on: [m-4] }
  - { name: a2, shape: 'cpus=2,mem=512', on: [m-4] }
  - { name: a1, instances: 10, shape: 'cpus=1,mem=512', on: [m-5] }";

#[test]
fn tasks_that_run_have_a_place() {
    let none = "No machine can be switched off now.";
    for (name, command) in [
        ("full", "compact --cluster c.yaml"),
        ("full-drain", "compact --cluster c.yaml --drain"),
    ] {
        let page = says(name, FULL, command, 0, &[none]);
        assert!(!page.contains("have no place"), "{page}");
    }
    let random = "compact --cluster c.yaml --seeds 1..9";
    says(
        "full-seeds",
        FULL,
        random,
        0,
        &["All 5 machines are needed"],
    );
}

/// If rack r2 is lost, all its tasks fit on r1, but only if the large tasks are placed first, or
/// the small ones leave capacity for them. Only rack r3 has GPUs.
const THREE_RACKS: &str = "
machines:
  - { name: m, count: 8, resources: 'cpus:4;mem:8192', attributes: { rack: r1 } }
  - { name: lost, resources: 'cpus:32;mem:16384', attributes: { rack: r2 } }
  - { name: g, resources: 'cpus:3;mem:8192;gpus:3', attributes: { rack: r3 } }
running:
  - { name: large, instances: 6, shape: 'cpus=3,mem=512', on: [lost] }
  - { name: small, instances: 10, shape: 'cpus=1,mem=512', on: [lost] }
  - { name: other, instances: 2, shape: 'cpus=2,mem=512', on: [lost] }
  - { name: infer, instances: 3, shape: 'cpus=1,mem=512,gpus=1', on: [g] }";

#[test]
fn an_unlucky_order_is_no_lack_of_machines() {
    let lose = "what-if --cluster c.yaml --lose rack=r2";
    let texts = [
        "does not survive the loss of rack=r2: all tasks fit if they are placed well, but the \
         order of the offers leaves up to ",
        "places.csv",
    ];
    let page = says("order-of-places", THREE_RACKS, lose, 2, &texts);
    assert!(!page.contains("--add"), "{page}");
    let lose = "what-if --cluster c.yaml --lose-any rack --seeds 1..3";
    let texts = [
        "The cluster survives 1 of 3 losses. 3 tasks have no place after the loss of rack=r3, \
         whatever is done.",
        "After the loss of rack=r2 all tasks fit if they are placed well",
        "After the loss of rack=r3, 3 more tasks wait with each of 3 seeds.",
    ];
    says("racks", THREE_RACKS, lose, 2, &texts);
}

/// After the loss of m-3, the large task fits on m-1 only if the task that runs on m-1 moves to
/// m-2.
#[test]
fn a_place_that_needs_moves_is_named_as_such() {
    let cluster = "
machines: [ { name: m, count: 3, resources: 'cpus:8;mem:8192' } ]
running:
  - { name: small, shape: 'cpus=3,mem=512', on: [m-1] }
  - { name: middle, shape: 'cpus=4,mem=512', on: [m-2] }
  - { name: large, shape: 'cpus=6,mem=512', on: [m-3] }";
    let lose = "what-if --cluster c.yaml --lose host=m-3";
    let why = "all tasks fit, but only if 1 running task is moved.";
    says("moved", cluster, lose, 2, &[why]);
}

/// Machines with 8 cpus and 8 MiB, and their tasks: the machine, the cpus, the MiB, and whether the
/// task is pinned. Tasks with 2 cpus may not share a host.
fn drained(tasks: &[(usize, i64, i64, bool)], exempt: &[&str]) -> Drained {
    let machines: Vec<Machine> = (0..3).map(|number| machine(number, 8000, 8, 0)).collect();
    let running = tasks
        .iter()
        .enumerate()
        .map(|(number, (machine, cpus, mib, pinned))| Running {
            task: Task {
                application: Arc::from(if *cpus == 2 { "alone" } else { "" }),
                ..task(number, shape(1000 * cpus, *mib, 0, 0))
            },
            machine: *machine,
            pinned: *pinned,
            ..Running::default()
        });
    let snapshot = Snapshot {
        running: running.collect(),
        machines,
        constraints: [("alone".into(), vec!["hostname:UNIQUE".parse().unwrap()])].into(),
        ..Snapshot::default()
    };
    let exempt = Exempt {
        machines: exempt.iter().map(|name| (*name).to_owned()).collect(),
        ..Exempt::default()
    };
    let terms = exempt.terms(&snapshot, CostBy::Tasks).unwrap();
    let measure = Workload::of(&snapshot).measure();
    drain(&snapshot, &terms, &measure, Policy::FirstFit, 1)
}

/// The two tasks of the first machine fit on the other machines, but not if the larger task takes
/// the first machine on which it fits.
#[test]
fn a_machine_may_fail_if_there_is_any_place_for_its_tasks() {
    let tasks = [
        (0, 3, 1, false),
        (0, 1, 3, false),
        (1, 5, 5, false),
        (2, 5, 7, false),
    ];
    let drained = drained(&tasks, &["m0000"]);
    assert_eq!((drained.freed.machines, drained.spare), (0, 1..=1));
}

/// The first machine can be switched off only if the constrained task (2 cpus, one per host) moves
/// away, which frees capacity for the first machine's task. The other two machines have pinned
/// tasks, and stay on.
#[test]
fn constrained_tasks_make_room_too() {
    let tasks = [
        (0, 4, 1, false),
        (1, 2, 1, false),
        (1, 4, 1, true),
        (2, 6, 1, true),
    ];
    let drained = drained(&tasks, &[]);
    assert_eq!((drained.freed.machines, drained.moves.len()), (1, 2));
}
