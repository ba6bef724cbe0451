//! Quota limits: offers are rescinded if a new reservation would take their role above its limit.

use super::harness::*;
use super::operator::{DONE, offered, quota, update};
use crate::leading::Config;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::AgentId;
use tepui_core::message::agent::{AgentRun, ToMaster};
use tepui_core::message::operator::Request;
use tepui_core::model::ResourceOperation;
use tepui_core::resources::{Reservation, ReservationType, Resources};

fn reserved(text: &str) -> Resources {
    Resources::new(resources(text).iter().map(|item| {
        let mut item = item.clone();
        item.kind.reservations.push(Reservation {
            kind: ReservationType::Dynamic,
            role: role("web"),
            principal: None,
            labels: Vec::new(),
        });
        item
    }))
    .unwrap()
}

fn standing(harness: &Harness) -> usize {
    harness.leading.standing_offers().count()
}

/// A leader with one agent. All resources of the agent are offered to the role `web`, whose limit
/// allows no more. Also returns the agent's id.
fn exhausted() -> (Harness, AgentId) {
    let mut harness = Harness::new(&Config::of_mesos());
    harness.subscribe(11, framework_info(None));
    let limit = update(&[quota("web", "", "cpus:4")], false);
    assert_eq!(harness.operator(limit), DONE);
    let first = harness.register(1);
    assert_eq!(offered(&mut harness), ["cpus:4;disk:1000;mem:4096"]);
    (harness, first)
}

#[test]
fn what_an_operator_reserves_counts_at_once() {
    let (mut harness, _) = exhausted();
    let second = harness.register(2);
    harness.operator(Request::DeactivateAgent {
        agent_id: second.clone(),
    });
    assert_eq!(standing(&harness), 1);
    let operation = ResourceOperation::Reserve {
        source: Resources::EMPTY,
        resources: reserved("cpus:2"),
    };
    assert_eq!(harness.operate(&second, &operation, None), Ok(()));
    assert_eq!(standing(&harness), 0, "four of four were offered");
    assert_eq!(offered(&mut harness), ["cpus:2;disk:1000;mem:4096"]);
}

#[test]
fn what_a_new_agent_brings_with_it_counts_at_once() {
    let (mut harness, _) = exhausted();
    harness.agent(
        2,
        ToMaster::Register {
            info: Arc::new(agent_info(None)),
            run: AgentRun(1),
            nonce: 2,
            kept: reserved("cpus:1"),
            work_dir: None,
            version: tepui_core::wire::VERSION,
        },
    );
    assert_eq!(standing(&harness), 0, "four of four were offered");
}
