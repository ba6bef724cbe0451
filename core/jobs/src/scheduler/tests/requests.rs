//! Tests the requests that post a job, delete a job, or start a run manually.

use super::*;
use TaskState::{Finished, Killed};

fn delete(job: &str) -> Intent {
    let name = name(job);
    let orphans = Orphans::Refuse;
    Intent::Delete { name, orphans }
}

#[test]
fn posting_a_shown_schedule_changes_nothing() {
    let mut bench = Bench::new();
    bench.post(scheduled("a", "R5//PT10S"));
    bench.complete(Finished);
    let stale = bench.status("a").schedule_text().unwrap();
    bench.wait(10);
    bench.complete(Finished);
    let shown = bench.status("a").schedule_text().unwrap();
    assert_eq!(shown, "R3/2026-01-01T00:00:20.000Z/PT10S");
    let writes = bench.steps_with_writes;
    for text in ["R5//PT10S", &stale, &shown] {
        bench.post(scheduled("a", text));
    }
    assert_eq!(bench.steps_with_writes, writes);

    bench.post(scheduled("a", "R9/2026-01-01T00:00:20.000Z/PT10S"));
    assert_eq!(bench.status("a").runs_left(), Some(9));
    assert_eq!(bench.status("a").counters().success_count, 2);
}

#[test]
fn a_new_schedule_does_not_repeat_a_due_time() {
    let mut bench = Bench::new();
    bench.post(scheduled("a", "R/2026-01-01T00:00:00Z/PT1H"));
    bench.complete(Finished);
    bench.wait(1);
    bench.post(scheduled("a", "R/2026-01-01T00:00:00Z/PT2H"));
    assert_eq!(bench.offer(), []);
}

#[test]
fn an_edit_starts_nothing() {
    let moved = "R/2026-01-01T00:00:10Z/PT1H";
    for first in [scheduled("a", "R/2026-01-01T00:00:00Z/PT1H"), manual("a")] {
        for catch_up in [CatchUp::Never, CatchUp::One, CatchUp::All] {
            let mut bench = Bench::new();
            bench.post(first.clone());
            for task_id in bench.offer() {
                bench.update(&task_id, Finished);
            }
            bench.wait(20);
            bench.post(Job {
                catch_up,
                ..scheduled("a", moved)
            });
            assert_eq!(bench.offer(), []);
            // A job that is new with the same schedule does run, because the window of its first
            // scheduled time is still open.
            bench.post(scheduled("b", moved));
            assert_eq!(bench.complete(Finished), id(10, 0, "b"));
            bench.wait(3590);
            assert!(bench.offer().contains(&id(3610, 0, "a")));
        }
    }
}

#[test]
fn each_post_of_a_job_without_a_schedule_runs() {
    let mut bench = Bench::new();
    for second in [0, 1, 2] {
        let once = Trigger::Schedule(Schedule::once(bench.now.wall).unwrap());
        // The request takes time to reach the scheduler.
        bench.wait(1);
        bench.post(Job::new(name("a"), once, "true"));
        assert_eq!(bench.complete(Finished), id(second, 0, "a"));
    }
}

#[test]
fn a_batch_with_one_bad_job_changes_nothing() {
    let mut bench = Bench::with(Config {
        jobs_max: 5,
        ..Config::default()
    });
    bench.post(manual("a"));
    bench.post(child("b", &["a"]));
    let mut empty = manual("c");
    empty.command.clear();
    let cases = [
        (vec![child("a", &["b"])], "its own ancestor (a -> b -> a)"),
        (vec![child("c", &["c"])], "its own ancestor (c -> c)"),
        (vec![child("c", &["d"]), child("d", &["c"])], "own ancestor"),
        (vec![child("c", &["x"])], "does not exist"),
        (vec![child("c", &[])], "list of parents"),
        (vec![manual("good")], "twice"),
        (vec![empty], "invalid command"),
        (vec![manual("c"), manual("d"), manual("e")], "limit of 5"),
    ];
    for (jobs, message) in cases {
        let posts = [manual("good")].into_iter().chain(jobs).map(Post::from);
        let error = bench.request(Intent::Post(posts.collect())).unwrap_err();
        assert!(error.to_string().contains(message), "{error}");
        assert_eq!(bench.jobs.jobs().len(), 2);
    }
    for text in ["", " ", "..", "a/b", "a:b", &"x".repeat(161)] {
        assert!(JobName::new(text).is_err(), "{text}");
    }
}

#[test]
fn a_long_chain_of_parents_needs_no_stack() {
    let link = |number: u32| child(&number.to_string(), &[&(number + 1).to_string()]);
    let mut posts: Vec<Post> = (0..10_000).map(link).map(Post::from).collect();
    posts.push(child("10000", &["0"]).into());
    assert!(matches!(Jobs::check_posts(&posts), Err(Error::Cycle(_))));
}

#[test]
fn a_manual_run_waits_its_turn_and_leaves_the_schedule_alone() {
    let mut bench = Bench::new();
    bench.post(scheduled("a", "R2//PT1H"));
    let first = bench.start();
    bench.run_now("a");
    assert_eq!(bench.offer(), []);
    bench.update(&first, Finished);
    assert_ne!(bench.complete(Finished), first);
    assert_eq!(bench.status("a").runs_left(), Some(1));
}

#[test]
fn a_deleted_job_leaves_nothing_behind() {
    let mut bench = Bench::new();
    bench.post(scheduled("a", "R//PT10S"));
    bench.complete(Finished);
    bench.wait(10);
    let task_id = bench.start();
    bench.post(scheduled("queued", "R//PT10S"));
    bench.request(delete("a")).unwrap();
    bench.request(delete("queued")).unwrap();
    assert_eq!(bench.offer(), []);
    bench.fail_over(1);
    assert_eq!(bench.killed, [task_id.clone(), task_id.clone()]);
    bench.update(&task_id, Killed);
    bench.wait(600);
    assert_eq!(bench.entries, Entries::new());
    assert_eq!(bench.jobs.deadline(), None);
}

#[test]
fn a_job_that_is_created_again_waits_for_the_old_task_and_uses_new_ids() {
    let mut bench = Bench::new();
    let job = scheduled("a", "R1/2026-01-01T00:00:00Z/P1D");
    bench.post(job.clone());
    let old = bench.start();
    bench.request(delete("a")).unwrap();
    bench.post(job);
    assert_eq!(bench.offer(), []);
    bench.update(&old, Killed);
    assert_eq!(bench.offer(), [id(0, 1, "a")]);
}

#[test]
fn a_password_in_a_url_stays_out_of_the_tasks_id() {
    let mut bench = Bench::new();
    bench.post(manual("dump"));
    let arguments = String::from("--from postgres://ann:s3/cr@t@db/shop --to s3://a@b");
    let name = name("dump");
    bench.request(Intent::Run { name, arguments }).unwrap();
    let tasks = bench.offer_agents(&["cpus:4;mem:4096;disk:4096"]);
    let expected = format!("{}--from postgresdbshop --to s3a@b", id(0, 0, "dump"));
    assert_eq!(tasks[0].as_str(), expected);
}

#[test]
fn a_trial_cluster_starts_nothing_and_records_nothing() {
    let mut bench = Bench::new();
    bench.post(scheduled("report", "R/2026-01-01T00:01:00Z/PT1M"));
    bench.post(manual("waiting"));
    bench.run_now("waiting");
    let saved = bench.entries.clone();
    bench.config.is_trial = true;
    bench.claims.clear();
    bench.fail_over(3600);
    for _ in 0..3 {
        bench.wait(60);
        assert_eq!(bench.offer(), []);
    }
    assert_eq!(
        bench.request(Request::post(manual("new"))),
        Err(Error::Trial)
    );
    assert_eq!(bench.jobs.why_waiting("report"), [Waiting::Trial]);
    assert!(bench.entries == saved && bench.claims.is_empty());
}
