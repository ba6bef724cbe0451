//! Tests frameworks that accept offers only from some agents.

use super::harness::{Harness, agent_info, framework_info, role};
use crate::leading::Config;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::message::agent::{AgentRun, ToMaster};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{AgentRule, FrameworkInfo, OfferConditions, Property, Test};
use tepui_core::resources::Resources;

fn add_agent(harness: &mut Harness, number: u64, hostname: &str) {
    let mut info = agent_info(None);
    info.hostname = hostname.into();
    let message = ToMaster::Register {
        info: Arc::new(info),
        run: AgentRun(number),
        nonce: number,
        kept: Resources::EMPTY,
        work_dir: None,
        version: tepui_core::wire::VERSION,
    };
    harness.agent(number, message);
    harness.store_all();
}

fn hosts(harness: &mut Harness) -> Vec<String> {
    harness.wait(Duration::from_secs(2));
    let offers = harness.offers();
    offers.iter().map(|offer| offer.hostname.clone()).collect()
}

fn wants(info: &FrameworkInfo, hostname: &str) -> FrameworkInfo {
    let mut info = info.clone();
    let rule = AgentRule {
        of: Property::Hostname,
        test: Test::Equals(hostname.into()),
    };
    let wanted = OfferConditions {
        agents: [[rule].into()].into(),
        least: None,
    };
    info.wants.insert(role("web"), wanted);
    info
}

#[test]
fn a_framework_is_offered_the_agents_that_it_wants() {
    let mut harness = Harness::new(&Config::of_mesos());
    add_agent(&mut harness, 1, "red");
    add_agent(&mut harness, 2, "blue");
    let mut plain = framework_info(None);
    plain.id = Some(harness.subscribe(3, wants(&plain, "blue")));
    assert_eq!(hosts(&mut harness), ["blue"]);
    harness.take();
    // The offer constraint also applies to agents that register later, and the framework can remove
    // it again.
    add_agent(&mut harness, 4, "red");
    add_agent(&mut harness, 5, "blue");
    assert_eq!(hosts(&mut harness), ["blue"]);
    harness.take();
    let update = Call::UpdateFramework {
        framework: Arc::new(plain),
        suppressed_roles: [].into(),
    };
    harness.call(3, update);
    assert_eq!(hosts(&mut harness), ["red", "red"]);
}
