//! Teardowns, restores, and agents that are broken or closed.

use super::*;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::{ClaimState, Reason};

fn ending(world: &World, id: SubmissionId, index: u32) -> Option<Ending> {
    Some(world.queue.member(id, index)?.end?.how)
}

fn tasks_on(world: &World, agent: &str) -> Vec<TaskId> {
    let tasks = world.tasks.values();
    let own = tasks.filter(|task| task.agent_id.as_str() == agent);
    own.map(|task| task.task_id.clone()).collect()
}

/// Lets every task on `S0` fail, until that agent gets no more. Returns how many have failed.
fn fail_on_first_agent(world: &mut World) -> u32 {
    let mut failed = 0;
    while let Some(task_id) = tasks_on(world, "S0").first() {
        world.end(task_id, TaskState::Failed);
        failed += 1;
    }
    failed
}

#[test]
fn a_started_task_that_the_masters_have_forgotten_is_lost() {
    for rank in [0, 1] {
        let mut world = World::new(&[1, 1]);
        let id = world.submit(gang("ann", 2, None));
        world.fail_over();
        world.end(&world.tasks_of(id)[rank], TaskState::Gone);
        world.obey_kills();
        assert_eq!(ending(&world, id, 0), Some(Ending::Lost));
        assert_eq!(world.counts(id).failed, 1);
    }
}

#[test]
fn a_gang_runs_again_if_one_task_never_arrived() {
    let mut world = World::new(&[1, 1]);
    world.starts_tasks = false;
    let id = world.submit(gang("ann", 2, None));
    let tasks = world.tasks_of(id);
    world.report(&tasks[0], TaskState::Running, None);
    world.end(&tasks[1], TaskState::Gone);
    world.obey_kills();
    let member = world.queue.member(id, 0).unwrap();
    assert_eq!((member.attempts, member.failures), (2, 0));
}

#[test]
fn a_teardown_loses_even_the_members_that_were_not_reported_as_running() {
    let mut world = World::new(&[1]);
    world.starts_tasks = false;
    let id = world.submit(array("ann", "1-2"));
    world.framework = "G";
    world.fail_over();
    world.end(&world.tasks_of(id)[0], TaskState::Gone);
    assert_eq!(ending(&world, id, 1), Some(Ending::Lost));
    assert_eq!(world.indices(id, MemberState::Running), "2");
}

#[test]
fn ids_from_after_a_backup_are_not_used_again() {
    let mut world = World::new(&[1]);
    let id = world.submit(array("ann", "1-2"));
    for unknown in ["ct:q1:2:work:2", "ct:q7:1:work:0"] {
        let task_id = TaskId::new(unknown).unwrap();
        assert!(!world.report(&task_id, TaskState::Running, None));
    }
    world.finish(id);
    assert_eq!(world.tasks_of(id)[0].as_str(), "ct:q1:3:work:2");
    world.fail_over();
    assert_eq!(world.submit(work("ann", 1, None)), 8);
}

#[test]
fn a_started_member_is_not_repeated_for_a_task_with_its_id_on_another_agent() {
    let mut world = World::new(&[1, 1]);
    let id = world.submit(work("ann", 1, None));
    let task_id = world.tasks_of(id)[0].clone();
    let task = world.tasks.get_mut(&task_id).unwrap();
    let other = if task.agent_id.as_str() == "S0" {
        "S1"
    } else {
        "S0"
    };
    Arc::make_mut(task).agent_id = AgentId::new(other).unwrap();
    world.report(&task_id, TaskState::Finished, None);
    assert_eq!(ending(&world, id, 0), Some(Ending::Lost));
    assert_eq!(world.counts(id).failed, 1);
}

#[test]
fn a_launch_with_a_used_id_costs_no_retry() {
    let mut world = World::new(&[1]);
    let id = world.submit(work("ann", 1, None));
    world.end(&world.tasks_of(id)[0], TaskState::Error);
    let member = world.queue.member(id, 0).unwrap();
    assert_eq!((member.attempts, member.failures), (2, 0));
}

#[test]
fn a_drain_costs_no_retry() {
    let mut world = World::new(&[1]);
    let id = world.submit(work("ann", 1, None));
    let reason = Some(Reason::AgentDraining);
    world.report(&world.tasks_of(id)[0], TaskState::Killed, reason);
    assert_eq!(ending(&world, id, 0), Some(Ending::Preempted));
    assert_eq!(world.counts(id).waiting, 1);
}

#[test]
fn a_member_that_ended_within_its_time_limit_does_not_time_out_if_the_status_is_late() {
    use Reason::{AgentDraining, ContainerPreempted};
    use TaskState::{Failed, Killed};
    for (state, reason, ran_for, expected) in [
        (Killed, Some(AgentDraining), 90, Ending::Preempted),
        (Killed, Some(ContainerPreempted), 90, Ending::Preempted),
        (Killed, None, 90, Ending::Killed),
        (Failed, None, 90, Ending::Failed),
        (Killed, Some(AgentDraining), 105, Ending::TimedOut),
    ] {
        let mut world = World::new(&[1]);
        let id = world.submit(work("ann", 1, Some(100)));
        world.wait(seconds(120));
        world.status_age_ms = (120 - ran_for) * 1000;
        world.report(&world.tasks_of(id)[0], state, reason);
        assert_eq!(ending(&world, id, 0), Some(expected), "{reason:?}");
    }
}

#[test]
fn retries_go_to_other_agents() {
    let mut world = World::new(&[2, 1]);
    let mut submission = array("ann", "1-12");
    submission.retries = 1;
    let id = world.submit(submission);
    for _ in 0..12 {
        fail_on_first_agent(&mut world);
        world.wait(seconds(2));
        world.end(&tasks_on(&world, "S1")[0], TaskState::Finished);
    }
    assert_eq!(world.counts(id).succeeded, 12);
}

#[test]
fn an_agent_with_many_quick_failures_is_paused() {
    let mut world = World::new(&[1, 1]);
    let id = world.submit(array("ann", "1-100"));
    assert_eq!(fail_on_first_agent(&mut world), 5);
    assert_eq!(world.claims[0].avoid, [AgentId::new("S0").unwrap()]);
    world.wait(seconds(61));
    assert_eq!(fail_on_first_agent(&mut world), 1);
    world.wait(seconds(61));
    assert!(tasks_on(&world, "S0").is_empty(), "the pause has doubled");

    world.wait(seconds(60));
    world.finish(id);
    assert_eq!(fail_on_first_agent(&mut world), 5);
}

#[test]
fn the_only_suitable_agent_is_not_avoided() {
    let mut world = World::new(&[2, 1]);
    let mut submission = array("ann", "1-10");
    submission.template.needs.cpus = Scalar::from_units(2);
    submission.retries = 1;
    world.submit(submission);
    assert_eq!(fail_on_first_agent(&mut world), 20);
}

#[test]
fn an_agent_is_not_avoided_once_the_master_holds_capacity_there() {
    let mut world = World::new(&[1, 2]);
    let mut submission = gang("ann", 2, None);
    submission.retries = 1;
    let id = world.submit(submission);
    world.wait(seconds(10));
    let other = world.submit(work("bob", 2, None));
    world.end(&tasks_on(&world, "S0")[0], TaskState::Failed);
    world.obey_kills();
    world.wait(seconds(2));
    assert_eq!(world.running(), [other]);
    assert!(world.claims[0].avoid.is_empty());

    // With a third agent, the gang could wait for `S1` instead.
    world.verdict = Some(ClaimState::Ready);
    world.answer_claims();
    world.add_agent(1);
    world.wait(seconds(2));
    assert_eq!(world.counts(id).running, 1);
}

/// Lets a member fill a gap, whose eviction would let the first submission start.
fn with_gap_filler(prepare: impl FnOnce(&mut World)) -> World {
    let mut world = World::new(&[2]);
    let running = world.submit(work("ann", 1, None));
    prepare(&mut world);
    world.submit(work("ann", 2, None));
    let filler = world.submit(work("ann", 1, None));
    world.finish(running);
    world.wait(seconds(10));
    assert_eq!(world.running(), [filler]);
    world
}

#[test]
fn nothing_is_evicted_on_a_closed_agent() {
    let agent_id = AgentId::new("S0").unwrap();
    let mut world = with_gap_filler(|world| world.closed.push(agent_id));
    assert!(world.killed.is_empty());
    assert_eq!(world.queue.first().unwrap().start, None);
    world.closed.clear();
    world.answer_claims();
    world.wait(seconds(1));
    assert_eq!(world.killed.len(), 1);
}

#[test]
fn nothing_is_evicted_before_the_master_has_examined_the_claim() {
    let mut world = with_gap_filler(|world| world.verdict = Some(ClaimState::Pending));
    assert!(world.killed.is_empty());
    world.verdict = None;
    world.answer_claims();
    world.wait(seconds(2));
    assert_eq!(world.killed.len(), 1);

    // The eviction does not keep the submission first if it turns out never to fit.
    world.verdict = Some(ClaimState::Impossible);
    world.answer_claims();
    world.wait(seconds(3));
    assert!(world.queue.summary(2).unwrap().never_fits);
}
