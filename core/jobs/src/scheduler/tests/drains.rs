//! Tests runs whose agents are drained.

use super::*;
use tepui_core::model::EndCause;

fn running(retries: u32) -> Bench {
    let mut bench = Bench::new();
    bench.post(Job {
        retries,
        ..scheduled("a", "R1//PT1H")
    });
    bench
}

fn drain(bench: &mut Bench, task_id: &TaskId, cause: EndCause) {
    let status = Arc::new(TaskStatus {
        reason: Some(Reason::AgentDraining),
        end_cause: Some(cause),
        ..bench.task_status(task_id, TaskState::Killed)
    });
    bench.event(&Event::Update { status });
}

fn last_end(bench: &Bench) -> &AttemptEnd {
    let record = bench.status("a").history().next().unwrap();
    record.attempts.last().unwrap().end.as_ref().unwrap()
}

#[test]
fn a_drain_costs_no_retry_even_in_the_last_attempt() {
    let mut bench = running(1);
    bench.complete(TaskState::Failed);
    bench.wait(60);
    let task_id = bench.start();
    drain(&mut bench, &task_id, EndCause::Signal(15));
    bench.fail_over(600);
    bench.complete(TaskState::Finished);
    assert_eq!(bench.results("a"), [(Outcome::Succeeded, 1)]);
}

#[test]
fn a_started_run_without_retries_is_not_repeated_and_says_why() {
    let mut bench = running(0);
    let task_id = bench.start();
    drain(&mut bench, &task_id, EndCause::Signal(15));
    assert_eq!(bench.results("a"), [(Outcome::Failed, 1)]);
    let end = last_end(&bench);
    assert_eq!((end.how, end.exit), (Ending::Killed, Some(143)));
    assert!(end.message.contains("was drained"), "{end:?}");
}

#[test]
fn a_run_without_retries_starts_elsewhere_only_if_it_has_certainly_not_started() {
    let mut bench = running(0);
    let task_id = bench.offer().remove(0);
    drain(&mut bench, &task_id, EndCause::NeverStarted);
    // The agent has sent no status, but does not say that the command never ran.
    let task_id = bench.offer().remove(0);
    drain(&mut bench, &task_id, EndCause::Other);
    assert_eq!(bench.results("a"), [(Outcome::Failed, 1)]);
}

#[test]
fn a_run_that_is_always_drained_fails_in_the_end() {
    let mut bench = running(1);
    for _ in 0..22 {
        assert_eq!(bench.results("a"), []);
        let task_id = bench.start();
        drain(&mut bench, &task_id, EndCause::Signal(15));
        bench.wait(60);
    }
    assert_eq!(bench.results("a"), [(Outcome::Failed, 1)]);
    assert!(last_end(&bench).message.contains("was drained"));
}
