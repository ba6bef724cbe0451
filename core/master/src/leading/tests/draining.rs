//! Tests the draining of agents that still have unfinished tasks or operations.

use super::harness::*;
use super::operator::{DONE, drain, machine, schedule};
use crate::leading::{Config, Effect};
use alloc::sync::Arc;
use alloc::vec;
use core::time::Duration;
use tepui_core::ids::{AgentId, OperationId};
use tepui_core::message::agent::{AgentRun, OperationReport, ToAgent, ToMaster, WorkDirReport};
use tepui_core::message::operator::Request;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{
    DrainState, Filters, OfferOperation, OperationState, ResourceOperation, TaskState,
};
use tepui_core::resources::{Reservation, ReservationType, Resources};

fn state(harness: &Harness, id: &AgentId) -> Option<DrainState> {
    let mark = harness.leading.operator_state().marks.get(id).copied();
    mark.and_then(|mark| mark.drain).map(|drain| drain.state)
}

fn reserve(text: &str) -> ResourceOperation {
    let items = resources(text);
    let resources = Resources::new(items.iter().map(|item| {
        let mut item = item.clone();
        item.kind.reservations.push(Reservation {
            kind: ReservationType::Dynamic,
            role: role("web"),
            principal: None,
            labels: vec::Vec::new(),
        });
        item
    }));
    ResourceOperation::Reserve {
        source: Resources::EMPTY,
        resources: resources.unwrap(),
    }
}

/// Starts an operation with an id on the agent at connection 1. Returns the agent's report on it.
fn operation(harness: &mut Harness) -> (AgentId, OperationReport) {
    let id = harness.register(1);
    harness.subscribe(2, framework_info(None));
    let offer = harness.offers()[0].clone();
    harness.call(
        2,
        Call::Accept {
            offer_ids: vec![offer.id.clone()],
            operations: vec![OfferOperation::Resources {
                id: Some(OperationId::new("o").unwrap()),
                operation: reserve("cpus:1"),
            }],
            filters: Filters::DEFAULT,
        },
    );
    let mut report = harness.leading.operations()[0].clone();
    report.status.state = OperationState::Finished;
    report.status.update_id = Some(update_id(1));
    (id, report)
}

#[test]
fn an_agent_with_operations_is_draining_until_their_outcomes_are_known() {
    let mut harness = Harness::new(&Config::of_mesos());
    let (id, report) = operation(&mut harness);
    assert_eq!(harness.operator(drain(&id, false)), DONE);
    harness.agent(1, ToMaster::Empty);
    assert_eq!(state(&harness, &id), Some(DrainState::Draining));
    harness.agent(1, ToMaster::Operation(Arc::new(report)));
    assert_eq!(
        state(&harness, &id),
        Some(DrainState::Draining),
        "its framework may not have heard of it"
    );
    harness.call(
        2,
        Call::AcknowledgeOperationStatus {
            agent_id: id.clone(),
            operation_id: OperationId::new("o").unwrap(),
            update_id: update_id(1),
        },
    );
    assert_eq!(state(&harness, &id), Some(DrainState::Drained));
}

#[test]
fn an_agent_is_not_given_up_before_what_it_did_is_acknowledged() {
    let mut harness = Harness::new(&Config::of_mesos());
    let (id, report) = operation(&mut harness);
    assert_eq!(harness.operator(drain(&id, true)), DONE);
    let mut harness = harness.fail_over();
    let mut back = reregistration(id.as_str(), 1, vec![]);
    back.operations = vec![Arc::new(report)];
    let ResourceOperation::Reserve { resources, .. } = &*back.operations[0].operation else {
        unreachable!("it is one")
    };
    back.kept = resources.clone();
    harness.agent(1, ToMaster::Reregister(Arc::new(back)));
    harness.agent(1, ToMaster::Pong);
    harness.agent(1, ToMaster::Empty);
    assert!(harness.registry.gone().is_empty(), "the outcome waits");
    let framework = harness.leading.operations()[0].framework_id.clone();
    harness.subscribe(2, framework_info(Some(framework.unwrap().as_str())));
    harness.call(
        2,
        Call::AcknowledgeOperationStatus {
            agent_id: id.clone(),
            operation_id: OperationId::new("o").unwrap(),
            update_id: update_id(1),
        },
    );
    assert!(harness.registry.gone().contains_key(&id));
}

#[test]
fn what_the_registrar_refuses_is_tried_again_later_and_not_at_once() {
    let (mut harness, id, framework_id) = Harness::with_running_task(&Config::of_mesos());
    assert_eq!(harness.operator(drain(&id, false)), DONE);
    let killed = status("t", &id, TaskState::Killed, Some(2));
    harness.update(1, &framework_id, killed);
    harness.agent(1, ToMaster::Empty);
    harness.prompt = false;
    harness.acknowledge(2, &id, "t", 2);
    assert_eq!(harness.stores.len(), 1);
    harness.refuse_store();
    assert!(harness.stores.is_empty(), "a full registrar is left alone");
    harness.agent(1, ToMaster::Pong);
    harness.prompt = true;
    harness.wait(Config::of_mesos().agent_ping_timeout);
    assert_eq!(state(&harness, &id), Some(DrainState::Drained));
}

#[test]
fn agents_of_machines_that_are_down_are_removed_even_if_the_registrar_was_full() {
    let mut harness = Harness::new(&Config::of_mesos());
    harness.register(1);
    assert_eq!(harness.operator(schedule("host")), DONE);
    harness.prompt = false;
    let machines = vec![machine("host")];
    harness.operator(Request::StartMaintenance { machines });
    assert!(harness.store(), "the machine is down");
    harness.refuse_store();
    assert!(harness.stores.is_empty(), "a full registrar is left alone");
    harness.prompt = true;
    harness.wait(Duration::from_secs(15));
    assert!(harness.registry.admitted().is_empty());
}

#[test]
fn who_waits_behind_a_refused_store_is_answered() {
    let mut harness = Harness::new(&Config::of_mesos());
    let id = harness.register(1);
    harness.prompt = false;
    assert_eq!(harness.operator(drain(&id, false)), None);
    let agent_id = id.clone();
    assert_eq!(
        harness.operator(Request::DeactivateAgent { agent_id }),
        None
    );
    harness.refuse_store();
    assert_eq!(harness.answers.len(), 1, "the first");
    harness.store_all();
    assert_eq!(harness.answers.len(), 2, "the second went on");
    assert!(harness.leading.operator_state().marks.contains_key(&id));
    let drained = |effect: &Effect| {
        let Effect::ToAgent { message, .. } = effect else {
            return false;
        };
        matches!(message, ToAgent::Drain { .. })
    };
    assert!(!harness.take().iter().any(drained));
}

#[test]
fn an_agent_is_drained_when_it_says_that_nothing_is_left() {
    let (mut harness, id, _) = Harness::with_running_task(&Config::of_mesos());
    harness.operator(drain(&id, false));
    // The master has removed the framework's tasks, while the agent is still ending them.
    harness.call(2, Call::Teardown);
    assert_eq!(state(&harness, &id), Some(DrainState::Draining));
    harness.agent(1, ToMaster::Empty);
    assert_eq!(state(&harness, &id), Some(DrainState::Drained));
}

#[test]
fn a_missing_agent_that_was_just_drained_is_given_up_all_the_same() {
    let mut harness = Harness::new(&Config::of_mesos());
    let id = harness.register(1);
    let mut next = harness.fail_over();
    next.wait(Config::of_mesos().agent_reregister_timeout - Duration::from_secs(1));
    next.prompt = false;
    next.operator(drain(&id, false));
    next.wait(Duration::from_secs(2));
    next.prompt = true;
    next.store_all();
    next.wait(Config::of_mesos().agent_reregister_timeout);
    assert!(next.registry.unreachable().contains_key(&id));
}

#[test]
fn a_host_that_was_drained_to_be_gone_is_deactivated_before_it_gets_an_answer() {
    let is_answered = |harness: &mut Harness| {
        let message = ToMaster::Register {
            info: Arc::new(agent_info(None)),
            run: AgentRun(2),
            nonce: 7,
            kept: Resources::EMPTY,
            work_dir: Some(WorkDirReport {
                is_leaving: true,
                ..WorkDirReport::default()
            }),
            version: tepui_core::wire::VERSION,
        };
        harness.agent(1, message);
        harness.take().iter().any(|effect| match effect {
            Effect::ToAgent { message, .. } => matches!(message, ToAgent::Registered { .. }),
            _ => false,
        })
    };
    for fails_over in [false, true] {
        let mut harness = Harness::new(&Config::default());
        assert!(!is_answered(&mut harness));
        if fails_over {
            harness = harness.fail_over();
        }
        assert!(!is_answered(&mut harness));
        let id = harness.registry.registered_as(7).unwrap();
        assert!(harness.registry.operator().marks.contains_key(id));
        assert!(is_answered(&mut harness));
    }
}
