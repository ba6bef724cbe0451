//! Agents of two clusters may have the same id. The master accepts only the agent that registered
//! with it, which it recognises by the random number (nonce) of that registration.

use super::harness::{Harness, reregistration};
use crate::leading::{Config, Effect, Notice};
use alloc::sync::Arc;
use tepui_core::message::agent::{Reregistration, ToMaster};

#[test]
fn an_agent_of_another_cluster_does_not_take_the_place_of_one_with_its_id() {
    let mut harness = Harness::new(&Config::of_mesos());
    let agent = harness.register(1);
    let returns = |nonce| {
        let report = Reregistration {
            nonce: Some(nonce),
            ..reregistration(agent.as_str(), 2, [].into())
        };
        ToMaster::Reregister(Arc::new(report))
    };
    let told = |effect: &Effect| matches!(effect, Effect::ToAgent { .. });
    harness.take();
    harness.notices.clear();
    harness.agent(2, returns(99));
    assert!(!harness.take().iter().any(told));
    let refused = |notice: &Notice| matches!(notice, Notice::AgentRefused { .. });
    assert!(harness.notices.iter().any(refused));
    // Re-register with nonce 1, which is the original agent's: the harness uses the number of the
    // connection as the nonce of a registration.
    harness.agent(3, returns(1));
    assert!(harness.take().iter().any(told));
}
