//! Tests how the job scheduler handles retries, lost launches, unreachable agents and time limits.

use super::*;
use TaskState::{Dropped, Failed, Finished, Gone, Killed, Running, Starting, Unknown, Unreachable};

fn once(change: impl FnOnce(&mut Job)) -> Bench {
    let mut job = scheduled("a", "R1//PT24H");
    change(&mut job);
    let mut bench = Bench::new();
    bench.post(job);
    bench
}

fn endings(bench: &Bench) -> Vec<(Ending, Option<i32>)> {
    let attempts = &bench.status("a").history().next().unwrap().attempts;
    let ends = attempts.iter().map(|attempt| attempt.end.as_ref().unwrap());
    ends.map(|end| (end.how, end.exit)).collect()
}

#[test]
fn a_failing_run_gets_its_retries_and_counts_once() {
    let mut bench = once(|job| job.retry_delay = Some(seconds(100)));
    for number in 0..3 {
        let task_id = bench.complete(Failed);
        assert_eq!(task_id, id(0, number, "a"));
        bench.update(&task_id, Failed);
        bench.fail_over(99);
        assert_eq!(bench.offer(), []);
        bench.wait(1);
    }
    assert_eq!(bench.offer(), []);
    assert_eq!(endings(&bench), [(Ending::Failed, Some(3)); 3]);
    assert_eq!(bench.status("a").counters().error_count, 1);
    assert_eq!(bench.status("a").runs_left(), Some(0));
}

#[test]
fn a_launch_that_was_lost_is_repeated_under_a_new_id() {
    let mut bench = once(|job| job.retries = 0);
    let lost = bench.offer().remove(0);
    bench.fail_over(1);
    assert_eq!(bench.jobs.tasks()[0].0, lost);
    assert_eq!(bench.offer(), []);
    bench.update(&lost, Gone);
    assert_eq!(bench.offer(), [id(0, 1, "a")]);
    // The master may send the same update twice.
    bench.update(&lost, Gone);
    assert_eq!(bench.offer(), []);
    bench.wait(70);
    bench.update(&id(0, 1, "a"), Gone);
    let missed = Outcome::Missed(Missed::LaunchLost);
    assert_eq!(bench.results("a"), [(missed, 1)]);
}

#[test]
fn a_launch_that_its_agent_has_dropped_is_no_attempt() {
    let mut bench = once(|job| job.retries = 0);
    let dropped = bench.offer().remove(0);
    bench.update(&dropped, Starting);
    let status = Arc::new(TaskStatus {
        reason: Some(Reason::MasterDisconnected),
        ..bench.task_status(&dropped, Dropped)
    });
    bench.event(&Event::Update { status });
    assert_eq!(bench.complete(Finished), id(0, 1, "a"));
    assert_eq!(endings(&bench), [(Ending::Succeeded, Some(0))]);
}

#[test]
fn a_task_that_may_have_run_counts_as_an_attempt() {
    for states in [&[Running, Gone][..], &[Starting, Dropped], &[Unknown]] {
        let mut bench = once(|job| job.retries = 0);
        let task_id = bench.offer().remove(0);
        states.iter().for_each(|one| bench.update(&task_id, *one));
        assert_eq!(endings(&bench), [(Ending::Lost, None)]);
    }
}

#[test]
fn a_job_waits_for_its_unreachable_agent() {
    let mut bench = Bench::new();
    bench.post(scheduled("a", "R//PT100S"));
    let task_id = bench.complete(Unreachable);
    bench.wait(290);
    assert_eq!(bench.offer(), []);
    let waiting = bench.jobs.why_waiting("a");
    assert!(matches!(waiting[0], Waiting::Agent { .. }));
    bench.update(&task_id, Finished);
    let skipped = (Outcome::Skipped(Skipped::Unreachable), 2);
    assert_eq!(bench.results("a"), [skipped, (Outcome::Succeeded, 1)]);
}

#[test]
fn on_lost_retry_starts_again_at_once_and_kills_the_task_that_returns() {
    let mut bench = once(|job| job.on_lost = OnLost::Retry);
    let first = bench.complete(Unreachable);
    assert_eq!(bench.start(), id(0, 1, "a"));
    bench.fail_over(1);
    bench.update(&first, Running);
    assert_eq!(bench.killed, [first]);
}

#[test]
fn the_time_limit_ends_the_wait_for_an_unreachable_agent() {
    let mut bench = once(|job| (job.time_limit, job.retries) = (Some(seconds(100)), 0));
    bench.complete(Unreachable);
    bench.wait(109);
    assert_eq!(bench.results("a"), []);
    bench.wait(1);
    assert_eq!(endings(&bench), [(Ending::TimedOut, None)]);
}

#[test]
fn a_task_that_outlives_its_time_limit_is_killed() {
    let mut bench = once(|job| (job.time_limit, job.retries) = (Some(seconds(10)), 0));
    let task_id = bench.start();
    bench.wait(11);
    assert_eq!(bench.killed, []);
    bench.wait(1);
    assert_eq!(bench.killed, [id(0, 0, "a")]);
    bench.update(&task_id, Killed);
    assert_eq!(endings(&bench), [(Ending::TimedOut, None)]);
}

#[test]
fn an_aborted_run_does_not_time_out_while_its_end_is_unreported() {
    let mut bench = once(|job| job.time_limit = Some(seconds(10)));
    let task_id = bench.start();
    bench.request(Intent::Kill { name: name("a") }).unwrap();
    bench.wait(20);
    // Like the answer to a reconciliation, this status does not say when the task ended.
    bench.update(&task_id, Killed);
    assert_eq!(endings(&bench), [(Ending::Killed, None)]);
}

#[test]
fn a_task_that_was_stopped_within_its_time_limit_does_not_time_out_if_the_status_is_late() {
    for (reason, ran_for, expected) in [
        (None, 9, Ending::Killed),
        (Some(Reason::AgentDraining), 9, Ending::Preempted),
        (Some(Reason::ContainerPreempted), 9, Ending::Preempted),
        (Some(Reason::AgentDraining), 10, Ending::TimedOut),
    ] {
        let mut bench = once(|job| job.time_limit = Some(seconds(10)));
        let task_id = bench.start();
        bench.wait(ran_for);
        let status = Arc::new(TaskStatus {
            reason,
            ..bench.task_status(&task_id, Killed)
        });
        bench.wait(20);
        bench.event(&Event::Update { status });
        let end = bench.status("a").runs()[0].attempts[0].end.as_ref();
        assert_eq!(end.unwrap().how, expected, "{reason:?}");
    }
}

#[test]
fn a_longer_time_limit_does_not_hide_that_a_task_was_killed_for_the_previous_one() {
    let mut bench = once(|job| (job.time_limit, job.retries) = (Some(seconds(10)), 0));
    let task_id = bench.start();
    bench.wait(12);
    bench.post(Job {
        time_limit: Some(seconds(100)),
        ..Job::clone(bench.status("a").job())
    });
    bench.update(&task_id, Killed);
    assert_eq!(endings(&bench), [(Ending::TimedOut, None)]);
}

#[test]
fn a_kill_survives_a_failover_and_prevents_retries() {
    let mut bench = once(|_| ());
    let task_id = bench.start();
    let answer = bench.request(Intent::Kill { name: name("a") });
    assert_eq!(answer, Ok(Done::Killed { runs: 1 }));
    bench.fail_over(1);
    assert_eq!(bench.killed.len(), 2);
    bench.update(&task_id, Killed);
    assert_eq!(bench.results("a"), [(Outcome::Failed, 1)]);
}

#[test]
fn an_asynchronous_run_needs_both_its_report_and_the_end_of_its_task() {
    for is_report_first in [false, true] {
        let mut bench = once(|job| (job.is_async, job.retries) = (true, 0));
        let task_id = bench.start();
        for is_report in [is_report_first, !is_report_first] {
            assert_eq!(bench.results("a"), []);
            let task_id = task_id.clone();
            let status = 7;
            if is_report {
                drop(bench.request(Intent::Complete { task_id, status }));
            } else {
                bench.update(&task_id, Finished);
            }
            bench.fail_over(1);
        }
        assert_eq!(endings(&bench), [(Ending::Failed, Some(7))]);
    }
}

#[test]
fn failures_in_a_row_disable_a_job() {
    let mut bench = Bench::with(Config {
        disable_after_failures: 2,
        ..Config::default()
    });
    let job = scheduled("a", "R//PT10S");
    bench.post(Job { retries: 0, ..job });
    for state in [Failed, Finished, Failed, Failed] {
        bench.complete(state);
        bench.wait(10);
    }
    bench.fail_over(0);
    assert_eq!(bench.jobs.why_waiting("a"), [Waiting::Disabled]);
}

#[test]
fn a_run_between_two_attempts_shows_why_the_first_one_failed() {
    let mut bench = Bench::new();
    bench.post(scheduled("a", "R1//P1D"));
    bench.complete(Failed);
    assert_eq!(
        bench.jobs.why_waiting("a")[0].to_string(),
        "the next attempt is due at 2026-01-01T00:01:00.000Z; the last one failed: Command exited \
         with status 3"
    );
}

#[test]
fn a_run_of_a_removed_framework_is_not_started_again() {
    for was_reported in [false, true] {
        let mut bench = once(|job| job.retry_delay = Some(Duration::ZERO));
        let task_id = bench.offer().remove(0);
        if was_reported {
            bench.update(&task_id, Running);
        }
        bench.fail_over(1);
        bench.subscribe("G");
        bench.update(&task_id, Gone);
        assert_eq!(bench.offer(), []);
        assert_eq!(bench.results("a"), [(Outcome::Failed, 1)]);
    }
}

#[test]
fn the_status_of_a_dead_executor_is_not_taken_for_that_of_the_command() {
    let mut bench = once(|job| job.retries = 0);
    let task_id = bench.start();
    let status = Arc::new(TaskStatus {
        reason: Some(Reason::ExecutorTerminated),
        message: String::from("the executor ended with status 137"),
        ..bench.task_status(&task_id, Failed)
    });
    bench.event(&Event::Update { status });
    assert_eq!(endings(&bench), [(Ending::Failed, None)]);
}
