use super::agents::reregister;
use super::harness::{
    Harness, agent_info, framework_info, report, reregistration, resources, task,
};
use super::operator::{offered, quota, update};
use crate::leading::Config;
use alloc::sync::Arc;
use tepui_core::message::agent::ToMaster;
use tepui_core::message::scheduler::Call;
use tepui_core::model::TaskState;
use tepui_core::resources::Resources;
use tepui_core::time::Wall;

fn revocable(text: &str) -> Resources {
    let items = resources(text);
    let items = items.iter().cloned().map(|mut item| {
        item.kind.revocable = true;
        item
    });
    Resources::new(items).unwrap()
}

#[test]
fn estimates_are_offered_to_frameworks_that_accept_them() {
    let mut harness = Harness::new(&Config::of_mesos());
    harness.register(1);
    let own = agent_info(None).resources;
    let estimate = |harness: &mut Harness, revocable: Resources| {
        let left = true;
        harness.agent(
            1,
            ToMaster::Room {
                left,
                revocable,
                used_at: Wall(0),
            },
        );
    };
    estimate(&mut harness, revocable("cpus:2"));
    harness.subscribe(2, framework_info(None));
    assert_eq!(harness.offers()[0].resources, own);
    harness.call(2, Call::Teardown);
    let mut info = framework_info(None);
    info.capabilities.revocable_resources = true;
    harness.subscribe(3, info);
    let both = own.checked_add(&revocable("cpus:2")).unwrap();
    assert_eq!(harness.offers()[0].resources, both);
    // The new estimate is smaller than the revocable resources in the offer, so the offer is
    // rescinded and replaced.
    estimate(&mut harness, revocable("cpus:1"));
    let less = own.checked_add(&revocable("cpus:1")).unwrap();
    assert_eq!(harness.offers()[0].resources, less);
    estimate(&mut harness, Resources::EMPTY);
    assert_eq!(harness.offers()[0].resources, own);
}

#[test]
fn revocable_resources_do_not_count_towards_a_limit() {
    let mut harness = Harness::new(&Config::of_mesos());
    harness.operator(update(&[quota("web", "", "cpus:3")], false));
    harness.register(1);
    let room = ToMaster::Room {
        left: true,
        revocable: revocable("cpus:2"),
        used_at: Wall(0),
    };
    harness.agent(1, room);
    let mut info = framework_info(None);
    info.capabilities.revocable_resources = true;
    harness.subscribe(2, info);
    let own = resources("cpus:3;mem:4096;disk:1000");
    let both = own.checked_add(&revocable("cpus:2")).unwrap();
    assert_eq!(harness.offers()[0].resources, both);
}

#[test]
fn a_new_leader_counts_the_memory_of_a_task_with_revocable_cpus() {
    let mut harness = Harness::new(&Config::of_mesos());
    let agent = harness.register(1);
    let mut harness = harness.fail_over();
    let mut borrower = task("t", &agent);
    let memory = resources("mem:96");
    borrower.resources = memory.checked_add(&revocable("cpus:1")).unwrap();
    let running = report("old", &borrower, TaskState::Running, None);
    let returning = reregistration(agent.as_str(), 1, [running].into());
    harness.agent(1, ToMaster::Reregister(Arc::new(returning)));
    harness.subscribe(2, framework_info(None));
    assert_eq!(offered(&mut harness), ["cpus:4;disk:1000;mem:4000"]);
}

fn room(left: bool) -> ToMaster {
    let revocable = Resources::EMPTY;
    ToMaster::Room {
        left,
        revocable,
        used_at: Wall(0),
    }
}

#[test]
fn nothing_of_a_full_agent_is_offered() {
    let (mut harness, _) = Harness::with_offer();
    let id = harness.leading.snapshot().agents[0].id.clone();
    harness.agent(1, room(false));
    assert!(offered(&mut harness).is_empty());
    harness.agent(1, room(true));
    assert!(!offered(&mut harness).is_empty());
    harness.agent(1, room(false));
    // Registering again clears the full-disk state, so offers resume. An agent whose disk is still
    // full would report that again after the registration.
    harness.agent(3, reregister(&id, 2));
    assert!(!offered(&mut harness).is_empty());
}
