use super::agents::reregister;
use super::harness::Harness;
use super::operator::{DONE, offered};
use crate::leading::{Config, Input};
use alloc::sync::Arc;
use tepui_core::message::operator::Request;
use tepui_core::model::TaskState;

fn list(harness: &mut Harness, host: &str) {
    harness.handle(Input::Whitelist(Arc::new([host.into()].into())));
}

#[test]
fn an_unlisted_agent_is_not_offered_and_keeps_its_tasks() {
    let (mut harness, _, framework) = Harness::with_running_task(&Config::of_mesos());
    harness.wait(core::time::Duration::from_secs(10));
    assert!(!offered(&mut harness).is_empty());
    list(&mut harness, "host2");
    assert!(offered(&mut harness).is_empty());
    assert_eq!(
        harness.task(&framework, "t").unwrap().state,
        TaskState::Running
    );
    list(&mut harness, "host");
    assert!(!offered(&mut harness).is_empty());
}

#[test]
fn the_whitelist_and_other_causes_do_not_undo_each_other() {
    let (mut harness, _) = Harness::with_offer();
    let id = harness.leading.snapshot().agents[0].id.clone();
    let deactivate = || Request::DeactivateAgent {
        agent_id: id.clone(),
    };
    let reactivate = || Request::ReactivateAgent {
        agent_id: id.clone(),
    };
    list(&mut harness, "host2");
    assert_eq!(harness.operator(deactivate()), DONE);
    list(&mut harness, "host");
    assert!(offered(&mut harness).is_empty(), "it is deactivated");
    list(&mut harness, "host2");
    assert_eq!(harness.operator(reactivate()), DONE);
    assert!(
        offered(&mut harness).is_empty(),
        "it is reactivated, but unlisted"
    );
    harness.agent(3, reregister(&id, 2));
    assert!(offered(&mut harness).is_empty(), "it is back, but unlisted");
    harness.disconnect(3);
    list(&mut harness, "host");
    assert!(offered(&mut harness).is_empty(), "it is disconnected");
    harness.agent(4, reregister(&id, 3));
    assert!(!offered(&mut harness).is_empty());
}
