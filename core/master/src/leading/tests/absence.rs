//! What the registry stores about frameworks, and when: their removal, and long absences.

use super::harness::{
    Harness, event, framework_info, peer, report, reregistration, task, to_agent,
};
use crate::leading::{Config, Effect};
use alloc::string::ToString;
use alloc::sync::Arc;
use core::time::Duration;
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::message::Reject;
use tepui_core::message::agent::{ToAgent, ToMaster};
use tepui_core::message::operator::{Answer, Request};
use tepui_core::message::scheduler::{Call, CallId, Event, ToScheduler};
use tepui_core::model::TaskState;

const MINUTE: Duration = Duration::from_secs(60);

fn again(id: &FrameworkId) -> Call {
    Call::Subscribe {
        framework: Arc::new(framework_info(Some(id.as_str()))),
        suppressed_roles: [].into(),
    }
}

fn removed() -> Result<(), Reject> {
    Err(Reject::Refused("Framework has been removed".to_string()))
}

/// Makes `agent` register again on connection 1, and report a running task `t` of the framework
/// `id`.
fn bring_back(harness: &mut Harness, agent: &AgentId, id: &FrameworkId) {
    let task = report(id.as_str(), &task("t", agent), TaskState::Running, None);
    let back = reregistration(agent.as_str(), 1, [task].into());
    harness.agent(1, ToMaster::Reregister(Arc::new(back)));
}

fn frameworks(harness: &Harness) -> usize {
    harness.leading.summary().frameworks
}

#[test]
fn an_end_is_told_once_it_is_stored_and_the_next_leader_finishes_it() {
    let (mut harness, agent, id) = Harness::with_running_task(&Config::of_mesos());
    harness.prompt = false;
    let framework_id = id.clone();
    assert_eq!(harness.operator(Request::Teardown { framework_id }), None);
    assert_eq!(harness.take(), []);
    assert_eq!(frameworks(&harness), 1);
    harness.store_all();
    assert_eq!(harness.answers.len(), 1);
    assert_eq!(harness.answers[0].1, Ok(Answer::Done));
    assert_eq!(frameworks(&harness), 0);
    // The agent did not receive the previous leader's message, so the next leader sends it again.
    let mut next = harness.fail_over();
    bring_back(&mut next, &agent, &id);
    let framework_id = id.clone();
    let shutdown = to_agent(1, ToAgent::ShutdownFramework { framework_id });
    assert!(next.take().contains(&shutdown));
    assert_eq!(next.ask(3, again(&id)), removed());
}

#[test]
fn a_scheduler_that_ends_its_framework_is_answered_once_that_is_stored() {
    let (mut harness, _, _) = Harness::with_running_task(&Config::of_mesos());
    harness.prompt = false;
    harness.send(2, CallId(5), Call::Teardown);
    harness.send(2, CallId(6), Call::Teardown);
    assert_eq!(harness.take(), []);
    assert_eq!(harness.stores.len(), 1);
    harness.store_all();
    let reply = |id| Effect::ToScheduler {
        peer: peer(2),
        message: ToScheduler::Reply {
            id: CallId(id),
            result: Ok(()),
        },
    };
    let said = harness.take();
    assert_eq!(said[..2], [reply(5), reply(6)]);
    assert_eq!(said.last(), Some(&Effect::Close { peer: peer(2) }));
}

#[test]
fn what_arrives_while_an_end_is_stored_waits_for_it() {
    let (mut harness, _, id) = Harness::with_running_task(&Config::of_mesos());
    harness.prompt = false;
    harness.send(2, CallId(0), Call::Teardown);
    harness.send(3, CallId(7), again(&id));
    harness.send(4, CallId(8), again(&id));
    harness.disconnect(4);
    assert_eq!(
        harness.take(),
        [],
        "nobody is told of an end that may be lost"
    );
    harness.store_all();
    let refused = Effect::ToScheduler {
        peer: peer(3),
        message: ToScheduler::Reply {
            id: CallId(7),
            result: removed(),
        },
    };
    let said = harness.take();
    assert!(said.contains(&refused));
    let to_gone =
        |effect: &Effect| matches!(effect, Effect::ToScheduler { peer: to, .. } if *to == peer(4));
    assert!(!said.iter().any(to_gone));
}

#[test]
fn a_broken_connection_waits_for_no_framework_any_more() {
    let (mut harness, _, one) = Harness::with_running_task(&Config::of_mesos());
    let other = harness.subscribe(3, framework_info(None));
    harness.prompt = false;
    harness.send(2, CallId(0), Call::Teardown);
    harness.send(3, CallId(0), Call::Teardown);
    harness.send(4, CallId(1), again(&one));
    harness.send(4, CallId(2), again(&other));
    harness.disconnect(4);
    harness.take();
    harness.store_all();
    let to_gone =
        |effect: &Effect| matches!(effect, Effect::ToScheduler { peer: to, .. } if *to == peer(4));
    assert!(!harness.take().iter().any(to_gone));
}

#[test]
fn an_end_that_the_registrar_does_not_take_is_refused_or_tried_again() {
    let (mut harness, _, _) = Harness::with_running_task(&Config::of_mesos());
    harness.prompt = false;
    harness.send(2, CallId(5), Call::Teardown);
    harness.refuse_store();
    let said = harness.take();
    let busy = |effect: &Effect| {
        matches!(
            effect,
            Effect::ToScheduler {
                message: ToScheduler::Reply {
                    result: Err(Reject::Busy(_)),
                    ..
                },
                ..
            }
        )
    };
    assert!(said.iter().any(busy), "{said:?}");
    harness.disconnect(2);
    harness.wait(MINUTE);
    harness.store_all();
    harness.wait(Duration::ZERO);
    harness.refuse_store();
    assert_eq!(frameworks(&harness), 1);
    harness.wait(MINUTE);
    harness.store_all();
    assert_eq!(frameworks(&harness), 0);
}

#[test]
fn connections_that_break_and_return_cost_no_writes() {
    let mut harness = Harness::new(&Config::of_mesos());
    let id = harness.subscribe(2, framework_info(None));
    harness.prompt = false;
    for from in 3..20 {
        harness.disconnect(from - 1);
        harness.wait(Duration::from_secs(20));
        harness.call(from, again(&id));
        harness.wait(Duration::from_secs(20));
    }
    let writes = harness.stores.iter();
    let of_it = writes.filter(|operation| operation.framework_id().is_some());
    assert_eq!(of_it.count(), 0);
}

#[test]
fn a_return_after_an_absence_that_was_stored_is_stored_first() {
    let mut harness = Harness::new(&Config::of_mesos());
    let id = harness.subscribe(2, framework_info(None));
    harness.disconnect(2);
    harness.wait(Duration::from_secs(59));
    assert!(harness.registry.frameworks().absent().contains_key(&id));
    harness.prompt = false;
    harness.call(3, again(&id));
    assert_eq!(harness.take(), []);
    // The scheduler resubscribed before its failover timeout, so the framework must survive even if
    // the registry write completes only after that timeout.
    harness.wait(Duration::from_secs(5));
    harness.store_all();
    assert!(harness.take().contains(&event(3, Event::Heartbeat)));
    assert!(harness.registry.frameworks().absent().is_empty());
    harness.prompt = true;
    harness.wait(MINUTE);
    assert_eq!(frameworks(&harness), 1);
}

/// A framework's one-minute failover timeout continues across changes of leader. It neither
/// restarts nor is extended to the ten minutes that agents get to re-register.
#[test]
fn a_failover_time_out_goes_on_under_the_next_leader() {
    let config = Config {
        failover_precision: Duration::from_secs(5),
        ..Config::of_mesos()
    };
    let (mut harness, agent, id) = Harness::with_running_task(&config);
    harness.disconnect(2);
    for _ in 0..2 {
        harness.wait(Duration::from_secs(20));
        harness = harness.fail_over();
        bring_back(&mut harness, &agent, &id);
    }
    harness.wait(Duration::from_secs(19));
    assert_eq!(frameworks(&harness), 1);
    harness.wait(Duration::from_secs(11));
    assert_eq!(frameworks(&harness), 0);
    assert_eq!(harness.ask(3, again(&id)), removed());
}

#[test]
fn a_framework_that_no_agent_reports_ends_all_the_same() {
    for asks in [true, false] {
        let mut harness = Harness::new(&Config::of_mesos());
        let id = harness.subscribe(2, framework_info(None));
        harness.disconnect(2);
        harness.wait(Duration::from_secs(40));
        let mut next = harness.fail_over();
        next.prompt = false;
        next.now += MINUTE;
        if asks {
            next.send(3, CallId(7), again(&id));
        } else {
            next.wait(Duration::ZERO);
        }
        next.store_all();
        assert!(next.registry.frameworks().removed().contains(&id));
        next.prompt = true;
        assert_eq!(next.ask(4, again(&id)), removed());
    }
}
