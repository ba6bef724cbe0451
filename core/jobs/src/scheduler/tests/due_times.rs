//! Scheduled times: on time, late, skipped and caught up.

use super::*;
use TaskState::Finished;

#[test]
fn every_run_of_a_short_finite_job_starts() {
    for (count, period) in [(5, 24), (3, 10), (100, 2)] {
        let mut bench = Bench::new();
        bench.post(scheduled("a", &format!("R{count}//PT{period}S")));
        for index in 0..count {
            assert!(!bench.status("a").is_used_up());
            assert_eq!(bench.complete(Finished), id(index * period, 0, "a"));
            bench.wait(period.unsigned_abs() - 1);
            assert_eq!(bench.offer(), []);
            bench.wait(1);
        }
        assert_eq!(bench.offer(), []);
        assert!(bench.status("a").is_used_up());
        let successes = bench.status("a").counters().success_count;
        assert_eq!(successes, count.unsigned_abs());
    }
}

#[test]
fn a_due_time_waits_for_the_earlier_run_until_its_window_ends() {
    let mut bench = Bench::new();
    bench.post(scheduled("a", "R//PT100S"));
    let first = bench.start();
    bench.wait(330);
    assert_eq!(bench.offer(), []);
    bench.update(&first, Finished);
    assert_eq!(bench.offer(), [id(300, 0, "a")]);
    let skipped = (Outcome::Skipped(Skipped::StillRunning), 2);
    assert_eq!(bench.results("a"), [skipped, (Outcome::Succeeded, 1)]);
}

#[test]
fn concurrent_runs_overlap_up_to_the_limit() {
    let mut bench = Bench::with(Config {
        open_runs_max: 3,
        ..Config::default()
    });
    let mut job = scheduled("a", "R//PT1S");
    job.concurrent = true;
    bench.post(job);
    bench.wait(10);
    assert_eq!(bench.offer().len(), 3);
    assert_eq!(bench.status("a").activity(), Activity::Running(3));
}

#[test]
fn an_outage_is_recorded_or_caught_up() {
    let cases = [
        (CatchUp::Never, 3, &[][..]),
        (CatchUp::One, 2, &[900]),
        (CatchUp::All, 0, &[300, 600, 900]),
    ];
    for (catch_up, missed, late) in cases {
        let mut bench = Bench::new();
        let job = scheduled("a", "R/2026-01-01T00:05:00Z/PT5M");
        bench.post(Job { catch_up, ..job });
        bench.fail_over(1000);
        for due in late {
            assert_eq!(bench.complete(Finished), id(*due, 0, "a"));
        }
        assert_eq!(bench.offer(), []);
        assert_eq!(bench.status("a").totals().missed, missed);
        if missed > 0 {
            let first = (Outcome::Missed(Missed::NoLeader), missed);
            assert_eq!(bench.results("a")[0], first);
        }
    }
}

#[test]
fn after_a_shortage_of_offers_only_the_latest_missed_time_is_caught_up() {
    for concurrent in [false, true] {
        let mut bench = Bench::new();
        let mut job = scheduled("a", "R//PT5M");
        job.catch_up = CatchUp::One;
        job.concurrent = concurrent;
        bench.post(job);
        bench.wait(1000);
        assert_eq!(bench.complete(Finished), id(900, 0, "a"));
        assert_eq!(bench.offer(), []);
        assert_eq!(bench.status("a").totals().missed, 3);
    }
}

#[test]
fn a_start_in_the_past_runs_only_within_epsilon() {
    let mut bench = Bench::new();
    bench.post(scheduled("recent", "R1/2025-12-31T23:59:01Z/PT24H"));
    bench.post(scheduled("old", "R1/2025-12-31T23:58:59Z/PT24H"));
    assert_eq!(bench.offer(), [id(-59, 0, "recent")]);
    assert_eq!(bench.results("old"), [(Outcome::Skipped(Skipped::Past), 1)]);
    let shown = bench.status("old").schedule_text();
    assert_eq!(shown.unwrap(), "R0/2026-01-01T23:58:59.000Z/PT24H");
}

#[test]
fn a_period_of_a_millisecond_since_1970_causes_few_writes() {
    for catch_up in [CatchUp::Never, CatchUp::One, CatchUp::All] {
        let mut bench = Bench::new();
        let job = scheduled("a", "R/1970-01-01T00:00:00Z/PT0.001S");
        bench.post(Job { catch_up, ..job });
        bench.wait(20);
        let task_id = bench.start();
        bench.wait(20);
        bench.update(&task_id, Finished);
        assert!(bench.steps_with_writes < 60, "{}", bench.steps_with_writes);
        bench.fail_over(5);
    }
}

#[test]
fn a_clock_that_steps_back_neither_repeats_a_run_nor_starts_one_early() {
    let mut bench = Bench::new();
    bench.post(scheduled("a", "R//PT10S"));
    bench.complete(Finished);
    bench.wait(10);
    bench.now.wall.0 -= 15_000;
    for _ in 0..15 {
        assert_eq!(bench.offer(), []);
        bench.wait(1);
    }
    assert_eq!(bench.offer(), [id(10, 0, "a")]);
}

#[test]
fn a_clock_that_jumps_forward_is_noticed_within_a_second() {
    let mut bench = Bench::new();
    bench.post(scheduled("a", "R/2026-01-01T01:00:00Z/PT1H"));
    bench.now.wall.0 += 3 * 3_600_000;
    bench.wait(1);
    assert_eq!(bench.offer(), [id(3 * 3600, 0, "a")]);
    assert_eq!(bench.results("a"), [(Outcome::Missed(Missed::NoLeader), 2)]);
}

#[test]
fn a_job_that_is_disabled_while_it_runs_stays_disabled() {
    let mut bench = Bench::new();
    let job = scheduled("a", "R//PT10S");
    bench.post(job.clone());
    let task_id = bench.start();
    let disabled = true;
    bench.post(Job {
        disabled,
        ..job.clone()
    });
    bench.update(&task_id, TaskState::Failed);
    bench.wait(35);
    assert!(bench.status("a").job().disabled);
    bench.post(job);
    assert_eq!(bench.offer(), []);
    let skipped = (Outcome::Skipped(Skipped::Disabled), 3);
    assert_eq!(bench.results("a"), [(Outcome::Failed, 1), skipped]);
}

#[test]
fn the_history_is_bounded_in_memory_and_in_the_store() {
    let mut bench = Bench::with(Config {
        history: 4,
        ..Config::default()
    });
    bench.post(scheduled("a", "R//PT10S"));
    for duration in (1..=4).cycle().take(12) {
        let task_id = bench.start();
        bench.wait(duration);
        bench.update(&task_id, Finished);
        bench.wait(10 - duration);
    }
    bench.fail_over(0);
    assert_eq!(bench.entries.len(), 2 + 4);
    let statistics = bench.status("a").statistics();
    assert_eq!((statistics.count, statistics.median), (12, seconds(2)));
    assert_eq!(statistics.p99, seconds(4));
}

#[test]
fn large_results_do_not_fill_the_store() {
    let mut bench = Bench::with(Config {
        history_bytes_max: 1_000,
        ..Config::default()
    });
    bench.post(scheduled("a", "R//PT10S"));
    for _ in 0..30 {
        bench.complete(Finished);
        bench.wait(10);
        assert!(bench.entries.len() < 10, "{:?}", bench.entries.keys());
    }
    bench.fail_over(0);
}

#[test]
fn a_next_run_beyond_the_calendar_is_not_shown_as_a_time() {
    let mut bench = Bench::new();
    bench.post(scheduled("a", "R//P9999Y"));
    bench.complete(Finished);
    assert_eq!(bench.status("a").schedule_text().unwrap(), "R//P9999Y");
}

#[test]
fn a_concurrent_job_catches_up_beside_its_other_runs() {
    let mut bench = Bench::new();
    let mut job = scheduled("a", "R/2026-01-01T00:05:00Z/PT5M");
    job.catch_up = CatchUp::All;
    job.concurrent = true;
    bench.post(job);
    bench.run_now("a");
    bench.start();
    bench.fail_over(900);
    for due in [300, 600] {
        let late = bench.offer();
        assert_eq!(late[0], id(due, 0, "a"));
        // If the late run for 600 s was the last one, the on-time run for 900 s starts together
        // with it.
        assert_eq!(late[1..], [id(900, 0, "a")][..usize::from(due == 600)]);
        bench.update(&late[0], Finished);
    }
}
