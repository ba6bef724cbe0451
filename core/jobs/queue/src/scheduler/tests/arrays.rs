//! Arrays, retries and results.

use super::*;
use tepui_core::model::Reason;

#[test]
fn indices_are_sorted_and_merged() {
    let indices: Indices = "7, 1-3,4,10-12,11".parse().unwrap();
    assert_eq!(indices.to_string(), "1-4,7,10-12");
    assert_eq!(indices.len(), 8);
    assert_eq!(indices.iter_from(4).collect::<Vec<_>>(), [4, 7, 10, 11, 12]);
    assert!(indices.contains(7) && !indices.contains(8));
    for text in ["", "3-1", "a", "1,,2", "-1", "1-2-3", "1000000000"] {
        assert!(text.parse::<Indices>().is_err(), "{text}");
    }
}

#[test]
fn a_member_costs_the_same_in_a_large_array() {
    let cost = |indices: &str| {
        let mut world = World::new(&[4]);
        let id = world.submit(array("ann", indices));
        for _ in 0..50 {
            world.finish(id);
        }
        assert_eq!(world.counts(id).succeeded, 200);
        assert_eq!(world.indices(id, MemberState::Succeeded), "1-200");
        assert_eq!(world.indices(id, MemberState::Running), "201-204");
        world.fail_over();
        let first = world.queue.member(id, 1).unwrap();
        assert_eq!(first.task_ids[0].as_str(), "ct:q1:1:work:1");
        // The id, the submission, its progress, the user, and two entries for each running member.
        assert_eq!(world.entries.len(), 12);
        (world.written_bytes, world.steps)
    };
    let (small_bytes, small_steps) = cost("1-1000");
    let (large_bytes, large_steps) = cost("1-250000");
    assert!(large_bytes <= small_bytes + 8 && small_bytes < 200 * 600);
    assert_eq!(small_steps, large_steps);
}

#[test]
fn members_get_their_index_and_respect_the_limit_on_running_ones() {
    let mut world = World::new(&[8]);
    let mut submission = array("ann", "5,9-10");
    submission.running_max = Some(2);
    let id = world.submit(submission);
    assert_eq!(world.why(id), Some(Wait::RunningMax(2)));
    let task = &world.tasks[&world.tasks_of(id)[1]];
    let variable = ("TEPUI_ARRAY_INDEX".to_string(), "9".to_string());
    assert!(
        task.command
            .as_ref()
            .unwrap()
            .environment
            .contains(&variable)
    );
    world.end(&world.tasks_of(id)[0], TaskState::Finished);
    assert_eq!(world.indices(id, MemberState::Running), "9-10");
}

#[test]
fn only_failures_use_retries() {
    let mut world = World::new(&[1]);
    let mut submission = work("ann", 1, None);
    submission.retries = 1;
    let id = world.submit(submission);
    let preempted = Some(Reason::ContainerPreempted);
    for (state, reason, failures) in [
        (TaskState::Killed, preempted, 0),
        (TaskState::Dropped, Some(Reason::MasterDisconnected), 0),
        (TaskState::Unreachable, None, 1),
        (TaskState::Killed, preempted, 1),
    ] {
        let is_handled = world.report(&world.tasks_of(id)[0], state, reason);
        assert_eq!(is_handled, state != TaskState::Unreachable);
        world.fail_over();
        let member = world.queue.member(id, 0).unwrap();
        assert_eq!(member.state, MemberState::Running);
        assert_eq!(member.failures, failures);
    }
    let last = world.tasks_of(id).remove(0);
    world.end(&last, TaskState::Failed);
    // A repeated update changes nothing.
    assert!(!world.report(&last, TaskState::Finished, None));
    let member = world.queue.member(id, 0).unwrap();
    assert_eq!((member.state, member.attempts), (MemberState::Failed, 5));
    assert_eq!(member.end.unwrap().exit, Some(3));
}

#[test]
fn failed_and_cancelled_members_run_again() {
    let mut world = World::new(&[3]);
    let id = world.submit(array("ann", "1-9"));
    let tasks = world.tasks_of(id);
    world.end(&tasks[0], TaskState::Finished);
    world.end(&tasks[1], TaskState::Failed);
    let cancelled = world.request(Request::Cancel(id));
    assert_eq!(cancelled, Ok(Done::Cancelled { members: 7 }));
    assert_eq!(
        world.request(Request::Retry(id)),
        Err(Error::Cancelling(id))
    );
    world.killed.clear();
    world.fail_over();
    // This member finishes before the kill reaches it.
    world.end(&tasks[2], TaskState::Finished);
    world.obey_kills();
    assert_eq!(world.indices(id, MemberState::Succeeded), "1,3");
    assert_eq!(world.indices(id, MemberState::Failed), "2");
    assert_eq!(world.indices(id, MemberState::Cancelled), "4-9");

    let retried = world.request(Request::Retry(id));
    assert_eq!(retried, Ok(Done::Retried { members: 7 }));
    assert_eq!(world.indices(id, MemberState::Running), "2,4-5");
    world.fail_over();
    (0..3).for_each(|_| world.finish(id));
    assert_eq!(world.counts(id).state(), MemberState::Succeeded);
}

#[test]
fn a_retried_member_gets_its_retries_back() {
    let mut world = World::new(&[1]);
    let id = world.submit(work("ann", 1, None));
    let other = world.submit(work("ann", 1, None));
    world.end(&world.tasks_of(id)[0], TaskState::Failed);
    world.request(Request::Retry(id)).unwrap();
    let member = world.queue.member(id, 0).unwrap();
    assert_eq!((member.state, member.failures), (MemberState::Waiting, 0));
    world.finish(other);
    let member = world.queue.member(id, 0).unwrap();
    assert_eq!((member.attempts, member.failures), (2, 0));
}

#[test]
fn a_member_is_killed_if_its_agent_ignores_the_time_limit() {
    let mut world = World::new(&[1]);
    let id = world.submit(work("ann", 1, Some(100)));
    world.wait(seconds(60));
    world.fail_over();
    world.wait(seconds(45));
    assert!(world.killed.is_empty());
    world.wait(seconds(10));
    world.obey_kills();
    let end = world.queue.member(id, 0).unwrap().end.unwrap();
    assert_eq!(end.how, Ending::TimedOut);
}
