//! Tests how the scheduler hosts the queue of submitted work.

use super::*;
use tepui_queue::{MemberState, Submission};

pub(super) fn submit(bench: &mut Bench, job: &Job) {
    let submission = Submission::new(job.name.as_str(), "ann", job.template());
    let request = tepui_queue::Request::Submit(Arc::new(submission));
    bench.request(Intent::Queue(request)).unwrap();
}

#[test]
fn submissions_get_the_offers_that_jobs_leave() {
    let mut bench = Bench::new();
    submit(&mut bench, &manual("work"));
    bench.post(manual("job"));
    bench.run_now("job");
    let room_for_one = ["cpus:0.1;mem:128;disk:256"];
    assert_eq!(bench.offer_agents(&room_for_one), [id(0, 0, "job")]);
    assert!(bench.jobs.why_submission_waits(1).is_some());

    let task_id = bench.start();
    assert_eq!(task_id.as_str(), "ct:q1:1:work:0");
    bench.fail_over(0);
    assert_eq!(bench.jobs.tasks().len(), 2);
    bench.update(&task_id, TaskState::Running);
    bench.update(&task_id, TaskState::Finished);
    let member = bench.jobs.queue().member(1, 0).unwrap();
    assert_eq!(member.state, MemberState::Succeeded);
    assert!(bench.killed.is_empty());
}

#[test]
fn a_lost_member_is_killed_when_it_returns_and_blocks_no_job() {
    let mut bench = Bench::new();
    submit(&mut bench, &manual("same"));
    let task_id = bench.start();
    bench.update(&task_id, TaskState::Unreachable);
    bench.fail_over(0);
    assert_eq!(bench.jobs.tasks().len(), 1);
    bench.update(&task_id, TaskState::Running);
    assert_eq!(bench.killed, [task_id]);
    assert_eq!(bench.jobs.queue().summary(1).unwrap().counts.failed, 1);

    bench.post(manual("same"));
    bench.run_now("same");
    assert_eq!(bench.start(), id(0, 0, "same"));
}

#[test]
fn a_member_does_not_get_the_id_of_a_task_that_is_being_killed() {
    let mut bench = Bench::new();
    submit(&mut bench, &manual("work"));
    let from_after_the_backup = TaskId::new("ct:q1:1:work:0").unwrap();
    bench.update(&from_after_the_backup, TaskState::Running);
    assert_eq!(bench.killed, [from_after_the_backup]);
    bench.fail_over(0);
    assert_eq!(bench.start().as_str(), "ct:q1:2:work:0");
}
