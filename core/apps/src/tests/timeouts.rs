//! Tests what happens when rolling updates or tasks take too long.

use super::*;

#[test]
fn a_deployment_that_is_stuck_is_never_undone_without_a_request() {
    let mut bench = Bench::new();
    bench.deploy(&app("/web", 2));
    let apps = [resident("/db", 1), with_cmd(&app("/web", 2), "two")];
    let apps = apps.map(|app| (app.id.clone(), AppChange::Replace(Arc::new(app))));
    bench.change(Change::Apps {
        apps: apps.into(),
        mode: Mode::Put,
    });
    bench.wait(3_600 * SECOND);
    assert_eq!(bench.services.deployments().len(), 1);
    assert!(bench.services.app(&path("/db")).is_some());
}

#[test]
fn a_new_leader_gives_up_no_task_before_it_has_received_its_state() {
    let mut bench = Bench::new();
    bench.deploy(&App {
        unreachable: UnreachableStrategy::Enabled {
            inactive_after: 5 * SECOND,
            expunge_after: 5 * SECOND,
        },
        ..app("/web", 1)
    });
    let tasks = bench.task_ids("/web");
    bench.report(&tasks[0], TaskState::Unreachable);
    bench.wait(4 * SECOND);
    bench.elect();
    bench.wait(3 * SECOND);
    bench.report(&tasks[0], TaskState::Running);
    bench.wait(20 * SECOND);
    bench.settle();
    assert_eq!(bench.task_ids("/web"), tasks);
}
