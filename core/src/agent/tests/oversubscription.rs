use super::bench::*;
use crate::agent::{Effect, Input};
use crate::message::agent::{ToAgent, ToMaster};
use crate::model::{Reason, TaskState, Termination};
use crate::resources::Resources;
use alloc::sync::Arc;
use alloc::vec::Vec;

fn revocable(text: &str) -> Resources {
    let items = resources(text);
    let items = items.iter().cloned().map(|mut item| {
        item.kind.revocable = true;
        item
    });
    Resources::new(items).unwrap()
}

/// The revocable resources that the agent reported to the leader.
fn told(said: &[Effect]) -> Vec<Resources> {
    let told = said.iter().filter_map(|effect| match effect {
        Effect::ToMaster {
            message: ToMaster::Room { revocable, .. },
            ..
        } => Some(revocable.clone()),
        _ => None,
    });
    told.collect()
}

#[test]
fn the_leader_is_told_each_new_estimate() {
    let (mut bench, peer) = Bench::registered();
    let estimate = |bench: &mut Bench, text: &str| {
        let estimate = revocable(text);
        told(&bench.input(Input::Oversubscribed { estimate }))
    };
    assert_eq!(
        estimate(&mut bench, "cpus:4;mem:100"),
        [revocable("cpus:4;mem:100")]
    );
    assert_eq!(estimate(&mut bench, "cpus:4;mem:100"), []);
    // Revocable resources that a task uses are still reported while the task runs, even if the
    // estimate falls below them.
    let mut borrower = command_task("t");
    Arc::make_mut(&mut borrower).resources = revocable("cpus:3");
    assert_eq!(launches(&bench.run(peer, &[borrower])), 1);
    assert_eq!(estimate(&mut bench, "cpus:1"), [revocable("cpus:3")]);
    assert_eq!(estimate(&mut bench, "cpus:3"), []);
    // After reconnecting, the agent reports its revocable resources to the next leader too.
    bench.input(Input::Disconnected { peer });
    let (peer, _) = bench.connect();
    let said = bench.master(peer, reregistered(9, Vec::new()));
    assert_eq!(told(&said), [revocable("cpus:3")]);
    // An estimate with non-revocable resources is not passed on: only revocable resources can be
    // oversubscribed.
    let plain = resources("cpus:9");
    let said = bench.input(Input::Oversubscribed { estimate: plain });
    assert_eq!(told(&said), []);
}

#[test]
fn a_preempted_task_is_gone_not_failed() {
    let (mut bench, peer) = Bench::registered();
    let (_, container) = bench.running(peer, "t");
    let container_id = container.clone();
    let why = Termination::new(Reason::ContainerPreempted, "others need it");
    let preempt = Input::End { container_id, why };
    let said = bench.input(preempt.clone());
    assert_eq!(destroyed(&said), core::slice::from_ref(&container));
    assert_eq!(bench.input(preempt), []);
    let said = bench.exited(&container, Some(137));
    let [update] = &updates(&said)[..] else {
        panic!("{said:?}");
    };
    assert_eq!(update.status.state, TaskState::Gone);
    assert_eq!(update.status.reason, Some(Reason::ContainerPreempted));
}

#[test]
fn a_task_that_a_leader_preempts_says_so_when_it_is_killed() {
    let (mut bench, peer) = Bench::registered();
    let (executor, _) = bench.running(peer, "t");
    let preempt = |name| ToAgent::Preempt {
        framework_id: framework_id(),
        task_id: task_id(name),
        message: "for /shop".into(),
    };
    bench.master(peer, preempt("t"));
    bench.master(peer, preempt("unknown"));
    bench.kill(peer, "t");
    let said = bench.update(executor, "t", status("t", TaskState::Killed, 9));
    let [update] = &updates(&said)[..] else {
        panic!("{said:?}");
    };
    assert_eq!(update.status.state, TaskState::Killed);
    assert_eq!(update.status.reason, Some(Reason::ContainerPreempted));
    assert_eq!(update.status.message, "for /shop");
    assert!(bench.node.preempted.is_empty());
}

#[test]
fn a_preemption_survives_a_restart_of_the_agent() {
    let (mut bench, peer) = Bench::registered();
    bench.running(peer, "t");
    let preempt = ToAgent::Preempt {
        framework_id: framework_id(),
        task_id: task_id("t"),
        message: "for /shop".into(),
    };
    bench.master(peer, preempt);
    bench.kill(peer, "t");
    let bench = bench.restarted(&[]);
    let record = bench.node.checkpoint.task(&framework_id(), &task_id("t"));
    assert_eq!(record.unwrap().preemption.as_deref(), Some("for /shop"));
}
