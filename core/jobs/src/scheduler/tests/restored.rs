//! Tests that a restore of the masters from a backup repeats no work.

use super::submissions::submit;
use super::*;
use tepui_core::scheduler::replicated::RESCUED;
use tepui_core::wire;
use tepui_queue::{Request as ToQueue, Wait};

impl Bench {
    /// Continues from `backup`, after an outage of that many seconds.
    fn rescue(&mut self, backup: &Entries, outage: u64) {
        self.move_clock(self.now.mono + seconds(outage));
        self.entries.clone_from(backup);
        let marker = wire::encode(&self.now.wall);
        self.entries.insert(RESCUED.into(), marker.into());
        self.move_clock(self.now.mono + seconds(1));
        self.jobs = restore(&self.config, self.now, &self.entries);
        self.subscribe("F");
    }

    fn release(&mut self, job: &str) -> Answer {
        self.request(Intent::Release { name: name(job) })
    }

    fn held_submissions(&self) -> Vec<u64> {
        self.jobs.queue().held().collect()
    }
}

#[test]
fn a_waiting_run_is_held_until_it_is_released_or_killed() {
    let mut bench = Bench::new();
    for job in ["released", "killed"] {
        bench.post(manual(job));
        bench.run_now(job);
    }
    let backup = bench.entries.clone();
    bench.rescue(&backup, 60);
    bench.fail_over(3600);
    assert_eq!(bench.offer(), []);
    assert_eq!(bench.jobs.why_waiting("released"), [Waiting::Held]);

    let kill = Intent::Kill {
        name: name("killed"),
    };
    bench.request(kill).unwrap();
    assert_eq!(bench.release("killed"), Err(Error::NotHeld(name("killed"))));
    bench.release("released").unwrap();
    let after_release = bench.entries.clone();
    bench.fail_over(0);
    assert_eq!(bench.complete(TaskState::Finished), id(0, 0, "released"));

    // A new run needs no release, but a release does not cover the next restore.
    bench.run_now("killed");
    bench.complete(TaskState::Finished);
    bench.rescue(&after_release, 60);
    assert_eq!(bench.offer(), []);
}

#[test]
fn a_waiting_one_off_command_ends_as_lost() {
    let mut bench = Bench::new();
    bench.post(Job {
        retries: 0,
        on_preempted: OnPreempted::Fail,
        ..manual("once")
    });
    bench.run_now("once");
    let backup = bench.entries.clone();
    bench.complete(TaskState::Finished);
    bench.rescue(&backup, 60);
    assert_eq!(bench.offer(), []);
    assert_eq!(bench.status("once").runs(), []);
    let [(outcome, 1)] = &bench.results("once")[..] else {
        panic!("{:?}", bench.results("once"));
    };
    assert!(outcome.to_string().contains("lost in a restore"));
}

#[test]
fn scheduled_times_between_the_backup_and_the_restore_are_not_caught_up() {
    let mut bench = Bench::new();
    for (job, catch_up) in [("all", CatchUp::All), ("never", CatchUp::Never)] {
        bench.post(Job {
            catch_up,
            epsilon: seconds(30),
            ..scheduled(job, "R/2026-01-01T00:01:40Z/PT100S")
        });
    }
    let backup = bench.entries.clone();
    bench.rescue(&backup, 310);
    assert_eq!(bench.offer(), []);
    assert!(bench.status("all").is_held() && bench.status("never").is_held());

    // One kill drops all three times. The other job's held run expires with its window.
    let kill = Intent::Kill { name: name("all") };
    bench.request(kill).unwrap();
    assert!(!bench.status("all").is_held());
    assert_eq!(bench.status("all").totals().skipped, 3);
    bench.wait(90);
    assert_eq!(bench.offer(), [id(400, 0, "all"), id(400, 0, "never")]);
}

#[test]
fn a_run_whose_result_was_lost_starts_neither_a_retry_nor_a_child() {
    let mut bench = Bench::new();
    for (job, retries) in [("parent", 0), ("retried", 1)] {
        bench.post(Job {
            retries,
            retry_delay: Some(seconds(1)),
            ..manual(job)
        });
        bench.run_now(job);
        bench.start();
    }
    bench.post(Job {
        after: After::Any,
        ..child("child", &["parent"])
    });
    let backup = bench.entries.clone();
    bench.rescue(&backup, 60);
    for job in ["parent", "retried"] {
        bench.update(&id(0, 0, job), TaskState::Gone);
    }
    bench.wait(10);
    assert_eq!(bench.results("parent"), [(Outcome::Failed, 1)]);
    assert_eq!(bench.offer(), []);
    assert!(bench.status("retried").is_held());
}

#[test]
fn waiting_submissions_are_held() {
    let mut bench = Bench::new();
    submit(&mut bench, &manual("released"));
    submit(&mut bench, &manual("cancelled"));
    let backup = bench.entries.clone();
    bench.rescue(&backup, 60);
    bench.fail_over(0);
    assert_eq!(bench.offer(), []);
    assert_eq!(bench.held_submissions(), [1, 2]);
    assert_eq!(bench.jobs.why_submission_waits(1), Some(Wait::Held(1)));

    bench.request(Intent::Queue(ToQueue::Release(1))).unwrap();
    bench.request(Intent::Queue(ToQueue::Cancel(2))).unwrap();
    bench.fail_over(0);
    let task_id = bench.complete(TaskState::Finished);
    assert_eq!(task_id.as_str(), "ct:q1:1:released:0");
    let refused = bench.request(Intent::Queue(ToQueue::Release(2)));
    assert_eq!(refused, Err(tepui_queue::Error::NotHeld(2).into()));

    // A retry is the user's decision, and needs no release.
    bench.request(Intent::Queue(ToQueue::Retry(2))).unwrap();
    bench.fail_over(0);
    assert_eq!(bench.start().as_str(), "ct:q2:1:cancelled:0");
}

#[test]
fn no_id_of_a_submission_is_given_out_again() {
    let mut bench = Bench::new();
    let next_id = |bench: &mut Bench| {
        submit(bench, &manual("work"));
        bench.jobs.queue().summaries().next_back().unwrap().id
    };
    let backup = bench.entries.clone();
    let lost = next_id(&mut bench);
    bench.rescue(&backup, 60);
    let first = next_id(&mut bench);
    assert!(first > lost);
    bench.fail_over(0);
    assert_eq!(next_id(&mut bench), first + 1);
    assert!(bench.held_submissions().is_empty());
    bench.rescue(&backup, 60);
    assert!(next_id(&mut bench) > first + 1);
}
