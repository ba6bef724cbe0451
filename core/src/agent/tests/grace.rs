//! How long the agent waits for an executor that it shuts down.

use super::bench::*;
use crate::agent::{Effect, Input};
use crate::ids::{ContainerId, Peer};
use crate::message::agent::{ToAgent, ToMaster};
use crate::model::{CommandInfo, DrainConfig, TaskInfo};
use alloc::sync::Arc;
use alloc::vec;
use core::time::Duration;

fn with_grace(mut task: Arc<TaskInfo>, seconds: u64) -> Arc<TaskInfo> {
    Arc::make_mut(&mut task).kill_grace = Some(Duration::from_secs(seconds));
    task
}

/// An agent with one command task, whose grace period is a minute.
fn patient() -> (Bench, Peer, ContainerId) {
    let (mut bench, peer) = Bench::registered();
    bench.run(peer, &[with_grace(command_task("t"), 60)]);
    bench.subscribe("t");
    let container = bench.container("t");
    (bench, peer, container)
}

fn tear_down(bench: &mut Bench, peer: Peer) {
    let framework_id = framework_id();
    bench.master(peer, ToAgent::ShutdownFramework { framework_id });
}

#[track_caller]
fn assert_destroyed_after(bench: &mut Bench, container: ContainerId, seconds: u64) {
    let said = bench.advance(Duration::from_secs(seconds - 1));
    assert_eq!(destroyed(&said), []);
    let said = bench.advance(Duration::from_secs(1));
    assert_eq!(destroyed(&said), [container]);
}

#[test]
fn a_teardown_waits_for_the_grace_period() {
    let (mut bench, peer, container) = patient();
    tear_down(&mut bench, peer);
    assert_destroyed_after(&mut bench, container, 60 + 5);
}

#[test]
fn a_shutdown_stops_offers_and_waits_for_the_grace_period() {
    let (mut bench, _, container) = patient();
    let said = bench.input(Input::Shutdown);
    let stops_offers = |effect: &Effect| {
        matches!(
            effect,
            Effect::ToMaster {
                message: ToMaster::Room { left: false, .. },
                ..
            }
        )
    };
    assert!(said.iter().any(stops_offers), "{said:?}");
    assert_destroyed_after(&mut bench, container, 60 + 5);
}

#[test]
fn only_the_built_in_executor_of_a_group_gets_the_longest_grace_period() {
    for (command, seconds) in [
        (CommandInfo::default(), 40 + 5),
        (CommandInfo::shell("own"), 5),
    ] {
        let mut executor = executor_info("e");
        Arc::make_mut(&mut executor).command = command;
        let member = |name, seconds| {
            let mut task = with_grace(command_task(name), seconds);
            Arc::make_mut(&mut task).executor = Some(Arc::clone(&executor));
            task
        };
        let (mut bench, peer) = Bench::registered();
        let run = ToAgent::Run {
            framework: framework(true),
            tasks: vec![member("a", 40), member("b", 20)],
            group: true,
        };
        bench.master(peer, run);
        bench.subscribe("e");
        let container = bench.container("e");
        tear_down(&mut bench, peer);
        assert_destroyed_after(&mut bench, container, seconds);
    }
}

#[test]
fn a_drain_limits_the_grace_period_of_a_teardown() {
    let (mut bench, peer, container) = patient();
    tear_down(&mut bench, peer);
    let config = DrainConfig {
        max_grace_period: Some(Duration::from_secs(2)),
        mark_gone: false,
    };
    bench.master(peer, ToAgent::Drain { config });
    assert_destroyed_after(&mut bench, container, 2 + 5);
}
