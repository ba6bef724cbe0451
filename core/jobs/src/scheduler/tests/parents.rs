//! Tests how child jobs are started when their parent jobs finish.

use super::*;
use TaskState::{Failed, Finished};

/// `top` starts `left` and `right`, and both start `end`. Nothing is retried.
fn diamond() -> Bench {
    let jobs = [
        child("end", &["left", "right"]),
        child("left", &["top"]),
        child("right", &["top"]),
        manual("top"),
    ];
    let posts = jobs.map(|job| Post::from(Job { retries: 0, ..job }));
    let mut bench = Bench::new();
    bench.request(Intent::Post(posts.to_vec())).unwrap();
    bench
}

/// Runs `top`, and returns the tasks of `left` and `right`.
fn round(bench: &mut Bench) -> (TaskId, TaskId) {
    bench.wait(1);
    bench.run_now("top");
    bench.complete(Finished);
    let tasks = bench.offer();
    (tasks[0].clone(), tasks[1].clone())
}

#[test]
fn marks_survive_a_failover_and_start_the_child_once() {
    let mut bench = diamond();
    let (left, right) = round(&mut bench);
    bench.update(&left, Finished);
    bench.fail_over(1);
    let missing = Waiting::Parents(vec![name("right")]);
    assert_eq!(bench.jobs.why_waiting("end"), [missing]);
    bench.update(&right, Finished);
    bench.fail_over(1);
    bench.update(&right, Finished);
    bench.complete(Finished);
    assert_eq!(bench.offer(), []);
    assert_eq!(bench.results("end"), [(Outcome::Succeeded, 1)]);
}

/// Regression test for Chronos issue 543.
#[test]
fn after_a_failure_the_child_still_waits_for_the_slow_parent() {
    let mut bench = diamond();
    let (left, right) = round(&mut bench);
    bench.update(&left, Finished);
    bench.update(&right, Failed);
    let (left, right) = round(&mut bench);
    bench.update(&right, Finished);
    assert_eq!(bench.offer(), []);
    bench.update(&left, Finished);
    assert_eq!(bench.status("end").activity(), Activity::Queued);
}

#[test]
fn a_manual_run_of_the_failed_parent_completes_the_round() {
    let mut bench = diamond();
    let (left, right) = round(&mut bench);
    bench.update(&left, Finished);
    bench.update(&right, Failed);
    bench.run_now("right");
    bench.complete(Finished);
    assert_eq!(bench.status("end").activity(), Activity::Queued);
}

#[test]
fn rounds_wait_for_a_running_child_and_do_not_pile_up() {
    let mut bench = Bench::new();
    bench.post(manual("a"));
    bench.post(child("b", &["a"]));
    let succeed = |bench: &mut Bench| bench.request(Intent::MarkSuccess { name: name("a") });
    succeed(&mut bench).unwrap();
    let first = bench.start();
    succeed(&mut bench).unwrap();
    succeed(&mut bench).unwrap();
    assert_eq!(bench.offer(), []);
    bench.update(&first, Finished);
    assert_ne!(bench.complete(Finished), first);
    assert_eq!(bench.offer(), []);
}

#[test]
fn a_parent_whose_runs_end_out_of_order_does_not_wait_for_itself() {
    let mut bench = Bench::new();
    let mut parent = manual("a");
    parent.concurrent = true;
    bench.post(parent);
    bench.post(child("b", &["a"]));
    (0..3).for_each(|_| bench.run_now("a"));
    let tasks = bench.offer();
    tasks
        .iter()
        .rev()
        .for_each(|one| bench.update(one, Finished));
    bench.complete(Finished);
    assert_eq!(bench.status("b").activity(), Activity::Queued);
}

#[test]
fn children_choose_the_result_that_they_wait_for() {
    let cases = [
        (After::Success, false, Failed, 0),
        (After::Success, true, Failed, 1),
        (After::Failure, false, Failed, 1),
        (After::Failure, false, Finished, 0),
        (After::Any, false, Failed, 1),
    ];
    for (after, soft_error, state, started) in cases {
        let mut bench = Bench::new();
        let mut parent = scheduled("a", "R1//P1D");
        let mut job = child("b", &["a"]);
        parent.retries = 0;
        parent.soft_error = soft_error;
        job.after = after;
        bench.post(parent);
        bench.post(job);
        bench.complete(state);
        assert_eq!(bench.offer().len(), started, "{after:?} {state}");
    }
}

#[test]
fn a_child_is_orphaned_only_on_request_and_then_inherits() {
    let mut bench = Bench::new();
    bench.post(scheduled("a", "R3//PT1H"));
    bench.complete(Finished);
    bench.post(manual("other"));
    bench.post(child("only", &["a"]));
    bench.post(child("both", &["a", "other"]));
    let delete = |orphans| {
        let name = name("a");
        Intent::Delete { name, orphans }
    };
    let refused = bench.request(delete(Orphans::Refuse));
    assert!(matches!(refused, Err(Error::HasChildren { .. })));
    bench.request(delete(Orphans::Inherit)).unwrap();
    bench.fail_over(0);
    assert_eq!(**bench.status("both").job(), child("both", &["other"]));
    let shown = bench.status("only").schedule_text();
    assert_eq!(shown.unwrap(), "R2/2026-01-01T01:00:00.000Z/PT1H");
}

#[test]
fn a_success_does_not_start_a_child_that_now_waits_for_failures() {
    let mut bench = Bench::new();
    for parent in ["a", "b"] {
        bench.post(Job {
            retries: 0,
            ..manual(parent)
        });
    }
    let job = child("alarm", &["a", "b"]);
    bench.post(job.clone());
    bench.run_now("a");
    bench.complete(Finished);
    let after = After::Failure;
    bench.post(Job { after, ..job });
    bench.run_now("b");
    bench.complete(Failed);
    assert_eq!(bench.offer(), []);
    let missing = Waiting::Parents(vec![name("a")]);
    assert_eq!(bench.jobs.why_waiting("alarm"), [missing]);
}
