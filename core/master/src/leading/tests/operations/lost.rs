//! Tasks that were launched on the result of an operation that never reached the agent.

use super::*;

/// Reports that the agent on connection 4 does not have the task `t`.
fn drop_task(harness: &mut Harness, agent: &AgentId, framework: &FrameworkId) {
    harness.update(4, framework, status("t", agent, TaskState::Dropped, None));
}

fn come_back(harness: &mut Harness, from: u64, report: Reregistration) {
    harness.take();
    harness.agent(from, ToMaster::Reregister(Arc::new(report)));
}

#[test]
fn a_reservation_whose_release_was_lost_is_offered_once_its_task_is_dropped() {
    let (mut harness, agent, framework, offer) = begun();
    let own = reserved("cpus:4", "web");
    let unreserve = ResourceOperation::Unreserve {
        resources: own.clone(),
    };
    let operations = [
        unnamed(reserve(&own)),
        unnamed(unreserve.clone()),
        launch(&[using("t", &agent, &resources("cpus:4;mem:128"))]),
    ];
    accept(&mut harness, 2, &offer, operations.into());
    harness.call(2, Call::Revive { roles: Vec::new() });
    come_back(&mut harness, 4, returned(&agent, &own, 2));
    assert!(harness.offers().is_empty());
    let refused = harness.operate(&agent, &unreserve, None);
    assert!(
        matches!(refused, Err(OperateError::Conflict(_))),
        "{refused:?}"
    );
    drop_task(&mut harness, &agent, &framework);
    assert_eq!(harness.offers()[0].resources, total(&harness, &agent));
}

#[test]
fn resources_whose_reservation_was_lost_are_offered_once_their_task_is_dropped() {
    let (mut harness, agent, framework, offer) = begun();
    let own = reserved("cpus:4;mem:128", "web");
    let operations = [unnamed(reserve(&own)), launch(&[using("t", &agent, &own)])];
    accept(&mut harness, 2, &offer, operations.into());
    come_back(&mut harness, 4, returned(&agent, &Resources::EMPTY, 2));
    assert!(harness.offers().is_empty());
    drop_task(&mut harness, &agent, &framework);
    assert_eq!(harness.offers()[0].resources, resources(HAS));
}

#[test]
fn a_task_that_an_outdated_report_lacks_keeps_its_resources() {
    let (mut harness, agent, framework, offer) = begun();
    let own = volume(40, "v", false);
    let used = own.checked_add(&resources("cpus:3;mem:128")).unwrap();
    let task = using("t", &agent, &used);
    let operations = [
        unnamed(reserve(&reserved("disk:40", "web"))),
        unnamed(create(&own)),
        launch(core::slice::from_ref(&task)),
    ];
    accept(&mut harness, 2, &offer, operations.into());
    let started = status("t", &agent, TaskState::Running, Some(1));
    harness.update(1, &framework, started);
    harness.acknowledge(2, &agent, "t", 1);
    harness.call(2, Call::Revive { roles: Vec::new() });
    come_back(&mut harness, 4, returned(&agent, &Resources::EMPTY, 1));
    assert!(harness.offers().is_empty());
    let mut current = returned(&agent, &own, 1);
    let running = report(framework.as_str(), &task, TaskState::Running, None);
    current.tasks.push(running);
    come_back(&mut harness, 5, current);
    let left = resources("cpus:1;mem:3968;disk:960");
    assert_eq!(harness.offers()[0].resources, left);
}
