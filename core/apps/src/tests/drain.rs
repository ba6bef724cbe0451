//! Tests that the scheduler waits for load balancers to remove a task before it kills the task.

use super::*;
use tepui_core::ids::TaskId;

fn report(bench: &mut Bench, name: &str, removed: &[TaskId]) -> Answer {
    bench.request(Request::Balancer {
        name: name.into(),
        removed: removed.to_vec(),
    })
}

/// Registers load balancers, and scales an app to zero so that its only task is to be killed.
fn draining(names: &[&str]) -> (Bench, Vec<TaskId>) {
    let mut bench = Bench::new();
    bench.deploy(&app("/web", 1));
    let ids = bench.task_ids("/web");
    for name in names {
        // This only registers the load balancer. Its confirmation of the task does not count,
        // because the scheduler has not decided to kill the task yet.
        report(&mut bench, name, &ids).expect("accepted");
    }
    bench.change(put(&app("/web", 0)));
    (bench, ids)
}

#[test]
fn the_drain_begins_with_the_last_confirmation_also_under_a_new_leader() {
    let (mut bench, ids) = draining(&["a", "b"]);
    report(&mut bench, "a", &ids).expect("accepted");
    bench.wait(5 * SECOND);
    let waiting: Vec<usize> = bench.services.balancers().into_values().collect();
    assert_eq!(waiting, [0, 1]);
    assert!(bench.why("/web").ends_with("the load balancer b."));
    bench.fail_over();
    bench.wait(5 * SECOND);
    report(&mut bench, "b", &ids).expect("accepted");
    bench.wait(5 * SECOND);
    report(&mut bench, "a", &ids).expect("accepted");
    bench.wait(SECOND / 2);
    assert!(bench.signalled.is_empty());
    bench.wait(SECOND / 2);
    assert_eq!(bench.signalled.len(), 1);
}

#[test]
fn a_balancer_that_never_confirms_delays_a_kill_for_a_limited_time() {
    let (mut bench, _) = draining(&["stuck"]);
    for _ in 0..30 {
        bench.wait(SECOND);
        report(&mut bench, "stuck", &[]).expect("accepted");
    }
    assert!(bench.signalled.is_empty());
    assert_eq!(bench.reap(), 1);
    assert_eq!(bench.services.balancers()["stuck"], 0);
}

#[test]
fn a_silent_balancer_is_removed() {
    let mut bench = Bench::new();
    bench.deploy(&app("/web", 1));
    report(&mut bench, "silent", &[]).expect("accepted");
    assert!(report(&mut bench, "", &[]).is_err());
    bench.wait(28 * SECOND);
    bench.change(put(&app("/web", 0)));
    assert_eq!([bench.reap(), bench.reap(), bench.reap()], [0, 0, 1]);
    bench.fail_over();
    assert!(bench.services.balancers().is_empty());
}

#[test]
fn the_tasks_of_a_removed_app_do_not_wait() {
    let mut bench = Bench::new();
    bench.deploy(&app("/web", 1));
    report(&mut bench, "a", &[]).expect("accepted");
    bench.change(Change::DeleteApp(path("/web")));
    assert_eq!(bench.reap(), 1);
}

#[test]
fn a_kill_stops_waiting_when_its_app_is_removed() {
    let (mut bench, _) = draining(&["a"]);
    let removal = Change::DeleteApp(path("/web"));
    bench.try_change(removal, true).expect("accepted");
    assert_eq!(bench.reap(), 1);
}

#[test]
fn an_export_has_the_moves_of_the_current_leader_only() {
    let mut bench = Bench::new();
    bench.deploy(&app("/web", 2));
    let task = bench.task_ids("/web").remove(0);
    let exported = |bench: &Bench| {
        let entry = |key: &str| bench.entries.get(key).map(|value| &value[..]);
        Vec::from_iter(export::stored_moves(entry, bench.term))
    };
    let order = Request::Move(vec![(task.clone(), None)]);
    bench.request(order).expect("accepted");
    bench.request(Request::StoreMoves).expect("accepted");
    assert_eq!(exported(&bench), [task]);
    bench.fail_over();
    assert_eq!(exported(&bench), []);
}
