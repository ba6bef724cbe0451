//! Tests how long the leader waits before it marks agents unreachable.

use super::harness::*;
use crate::leading::{AgentWait, Config, Effect, WaitReason};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::message::agent::ToMaster;
use tepui_core::message::scheduler::Call;
use tepui_core::model::TaskState;
use tepui_core::time::Wall;

fn quick() -> Config {
    Config {
        agent_ping_timeout: Duration::from_secs(3),
        agent_failover_timeout: Some(Duration::from_secs(15)),
        mass_failure_timeout: Some(Duration::from_secs(600)),
        ..Config::of_mesos()
    }
}

/// Creates a leader, and registers four agents with it on the connections 1 to 4.
fn four_agents(config: &Config) -> (Harness, Vec<AgentId>) {
    let mut harness = Harness::new(config);
    let ids = (1..=4).map(|from| harness.register(from)).collect();
    (harness, ids)
}

/// Registers four agents and fails over to a new leader. Only the first `returned` agents then
/// re-register with it.
fn after_election(config: &Config, returned: u64) -> (Harness, Vec<AgentId>) {
    let (harness, ids) = four_agents(config);
    let mut harness = harness.fail_over();
    for from in 1..=returned {
        return_agent(&mut harness, &ids, from);
    }
    (harness, ids)
}

fn return_agent(harness: &mut Harness, ids: &[AgentId], from: u64) {
    let report = reregistration(ids[from as usize - 1].as_str(), 1, Vec::new());
    harness.agent(from, ToMaster::Reregister(Arc::new(report)));
}

/// Advances the clock by `seconds`, while only the first `answering` agents answer pings. Returns
/// how many agents are unreachable afterwards.
fn pass(harness: &mut Harness, seconds: u64, answering: u64) -> usize {
    for _ in 0..seconds {
        for from in 1..=answering {
            harness.agent(from, ToMaster::Pong);
        }
        harness.wait(Duration::from_secs(1));
    }
    harness.registry.unreachable().len()
}

fn wait(reason: WaitReason, seconds: i64) -> AgentWait {
    let until = Wall(seconds * 1000);
    AgentWait { reason, until }
}

#[test]
fn half_of_the_agents_are_given_up_after_the_failover_timeout() {
    let (mut harness, _) = after_election(&quick(), 2);
    let expected = wait(WaitReason::Election, 15);
    assert_eq!(harness.leading.agent_wait(), Some(expected));
    assert_eq!(pass(&mut harness, 14, 2), 0);
    assert_eq!(pass(&mut harness, 1, 2), 2);
    assert_eq!(harness.leading.agent_wait(), None);
}

#[test]
fn a_scheduler_that_has_asked_is_told_as_soon_as_a_missing_agent_is_unreachable() {
    let (mut harness, ids) = after_election(&quick(), 3);
    harness.subscribe(9, framework_info(None));
    let tasks = [(task_id("t"), Some(ids[3].clone()))].into();
    harness.call(9, Call::Reconcile { tasks });
    pass(&mut harness, 14, 3);
    assert_eq!(told_states(&harness.take()), []);
    assert_eq!(harness.leading.tasks_on_missing_agents().count(), 1);
    pass(&mut harness, 1, 3);
    assert_eq!(told_states(&harness.take()), [TaskState::Unreachable]);
}

#[test]
fn with_most_agents_missing_a_new_leader_waits_the_full_time_once() {
    let without_ping_limit = Config {
        mass_failure_timeout: None,
        ..quick()
    };
    for config in [quick(), without_ping_limit] {
        let (mut harness, _) = after_election(&config, 1);
        assert_eq!(pass(&mut harness, 599, 1), 0);
        let expected = wait(WaitReason::MassFailure, 600);
        assert_eq!(harness.leading.agent_wait(), Some(expected));
        assert_eq!(pass(&mut harness, 1, 1), 3);
    }
}

#[test]
fn when_agents_return_from_a_mass_failure_the_rest_get_their_usual_time() {
    let (mut harness, ids) = after_election(&quick(), 1);
    pass(&mut harness, 100, 1);
    return_agent(&mut harness, &ids, 2);
    assert_eq!(pass(&mut harness, 15, 2), 0);
    assert_eq!(pass(&mut harness, 2, 2), 2);
}

#[test]
fn after_a_cold_start_one_missing_agent_gets_the_full_time() {
    let (harness, ids) = four_agents(&quick());
    let mut harness = harness.fail_over();
    harness.leading.on_cold_start();
    for from in 1..=3 {
        return_agent(&mut harness, &ids, from);
    }
    let expected = wait(WaitReason::ColdStart, 600);
    assert_eq!(harness.leading.agent_wait(), Some(expected));
    assert_eq!(pass(&mut harness, 599, 3), 0);
    assert_eq!(pass(&mut harness, 1, 3), 1);
}

#[test]
fn most_agents_that_fall_silent_are_kept_only_with_a_mass_failure_timeout() {
    let (mut harness, _) = four_agents(&quick());
    assert_eq!(pass(&mut harness, 614, 1), 0);
    let expected = wait(WaitReason::MassFailure, 615);
    assert_eq!(harness.leading.agent_wait(), Some(expected));
    assert_eq!(pass(&mut harness, 1, 1), 3);
    assert_eq!(harness.leading.agent_wait(), None);

    let (mut harness, _) = four_agents(&Config::of_mesos());
    assert_eq!(pass(&mut harness, 75, 1), 3);
}

#[test]
fn the_limit_for_stepping_down_applies_only_after_the_full_time() {
    let config = Config {
        recovery_agent_removal_limit_percent: 10,
        ..quick()
    };
    let (mut harness, _) = after_election(&config, 3);
    let steps_down = |effect: &Effect| matches!(effect, Effect::StepDown { .. });
    assert_eq!(pass(&mut harness, 599, 3), 0);
    assert!(!harness.take().iter().any(steps_down));
    assert_eq!(pass(&mut harness, 1, 3), 0);
    assert!(harness.take().iter().any(steps_down));
}
