//! Members with several hosts.

use super::*;
use tepui_core::model::{Label, Reason};
use tepui_core::placement::GROUP_LABEL;

#[test]
fn gangs_start_whole_and_one_at_a_time() {
    let mut world = World::new(&[1, 1, 1]);
    let first = world.submit(gang("ann", 2, Some(100)));
    let second = world.submit(gang("ann", 3, Some(100)));
    let third = world.submit(gang("ann", 2, Some(100)));
    assert_eq!(world.tasks.len(), 2);
    assert_eq!(world.claims[0].name, "submission 2");
    assert!(world.claims[0].together && world.claims[0].count == 3);
    world.finish(first);
    assert_eq!((world.running(), world.tasks.len()), (vec![second], 3));
    world.finish(second);
    assert_eq!(world.running(), [third]);
    assert!(world.claims.is_empty());
}

#[test]
fn one_loss_ends_all_tasks_before_the_next_attempt() {
    let mut world = World::new(&[2, 2, 2]);
    let id = world.submit(gang("ann", 3, None));
    let tasks = world.tasks_of(id);
    let preempted = Some(Reason::ContainerPreempted);
    world.report(&tasks[1], TaskState::Killed, preempted);
    assert_eq!(world.killed.len(), 2);
    world.killed.clear();
    world.fail_over();
    assert_eq!((world.killed.len(), world.tasks.len()), (2, 2));
    world.end(&tasks[0], TaskState::Failed);
    world.obey_kills();
    let member = world.queue.member(id, 0).unwrap();
    assert_eq!((member.attempts, member.failures), (2, 0));
    assert_eq!(member.task_ids, world.tasks_of(id));
}

#[test]
fn the_first_task_decides_the_result() {
    let mut world = World::new(&[1, 1, 1]);
    let id = world.submit(gang("ann", 3, None));
    let tasks = world.tasks_of(id);
    world.end(&tasks[2], TaskState::Finished);
    world.fail_over();
    assert!(world.killed.is_empty());
    world.end(&tasks[0], TaskState::Finished);
    assert_eq!(world.counts(id).running, 1);
    world.wait(seconds(3));
    world.obey_kills();
    assert_eq!(world.counts(id).succeeded, 1);
}

#[test]
fn a_script_that_exits_with_zero_after_a_loss_has_not_succeeded() {
    let mut world = World::new(&[1, 1]);
    let id = world.submit(gang("ann", 2, None));
    let tasks = world.tasks_of(id);
    let preempted = Some(Reason::ContainerPreempted);
    world.report(&tasks[1], TaskState::Killed, preempted);
    world.end(&tasks[0], TaskState::Finished);
    let member = world.queue.member(id, 0).unwrap();
    assert_eq!((member.state, member.attempts), (MemberState::Running, 2));
}

#[test]
fn only_the_tasks_of_one_gang_share_a_group() {
    let mut world = World::new(&[3, 3]);
    let mut single = work("bob", 1, None);
    single.template.spec.labels.push(Label {
        key: GROUP_LABEL.into(),
        value: Some("ct:q1:1:work:1".into()),
    });
    world.submit(Submission {
        hosts: 2,
        ..array("ann", "1-2")
    });
    world.submit(single);
    let labels = world.tasks.values().flat_map(|task| &task.labels);
    let groups: Vec<_> = labels
        .filter(|label| label.key == GROUP_LABEL)
        .filter_map(|label| label.value.as_deref())
        .collect();
    let [one, two] = ["ct:q1:1:work:1", "ct:q1:1:work:2"];
    assert_eq!((world.tasks.len(), groups), (5, vec![one, one, two, two]));
}

#[test]
fn a_gang_asks_again_soon_if_its_offers_arrive_separately() {
    let mut world = World::new(&[1, 1]);
    let running = world.submit(work("ann", 1, Some(100)));
    let first = world.submit(gang("ann", 2, Some(100)));
    world.wait(seconds(10));
    world.splits_offers = true;
    world.finish(running);
    assert!(world.running().is_empty());
    world.splits_offers = false;
    world.wait(Duration::from_millis(200));
    assert_eq!(world.running(), [first]);
}
