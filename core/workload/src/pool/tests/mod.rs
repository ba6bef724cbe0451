//! Helpers for the tests of the offer pool: they build offers, and a pool that is already
//! subscribed to a master.

mod choice;
mod claims;
mod interest;
mod sharing;
pub(crate) mod volumes;
mod why;

use crate::{Census, Constraint, Demand, Needs, Placement, Pool, Waiting};
use core::time::Duration;
use std::collections::BTreeMap;
use std::string::{String, ToString};
use std::sync::Arc;
use std::vec::Vec;
use std::{format, vec};
use tepui_core::ids::{AgentId, FrameworkId, MasterId, OfferId};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{MasterInfo, Offer};
use tepui_core::resources::{Attributes, Resources, Role, Scalar};
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_core::time::{Now, Time, Wall};

pub(crate) fn at(millis: u64) -> Now {
    Now {
        mono: Time::ZERO + Duration::from_millis(millis),
        wall: Wall(millis as i64),
    }
}

/// An offer to the role `web`, from the agent whose id and host name are `name`.
pub(crate) fn offer(name: &str, resources: &str, attributes: &str) -> Offer {
    let role = Role::new("web").unwrap();
    let resources: Resources = resources.parse().unwrap();
    Offer {
        id: OfferId::new(&format!("offer-{name}")).unwrap(),
        framework_id: FrameworkId::new("ours").unwrap(),
        agent_id: AgentId::new(name).unwrap(),
        hostname: name.into(),
        port: 5051,
        resources: resources.allocated_to(&role),
        role,
        attributes: Attributes::parse(attributes).unwrap(),
        domain: None,
        executor_ids: vec![],
        unavailability: None,
    }
}

pub(crate) fn subscribed() -> Event {
    Event::Subscribed {
        framework_id: FrameworkId::new("ours").unwrap(),
        master: MasterInfo {
            id: MasterId(1),
            address: "master:5050".into(),
        },
    }
}

/// A pool that has requested offers at time 0 and has received these.
pub(crate) fn pool(offers: &[Offer]) -> Pool {
    let mut pool = Pool::new(Rng::from_seed(1, "pool"));
    pool.on_event(at(0), &subscribed());
    settle(&mut pool, 0, true);
    give(&mut pool, offers);
    pool
}

fn give(pool: &mut Pool, offers: &[Offer]) {
    let offers = offers.iter().cloned().map(Arc::new).collect();
    pool.on_event(at(0), &Event::Offers(offers));
}

fn settle(pool: &mut Pool, millis: u64, wants_offers: bool) -> Vec<Call> {
    let mut calls = vec![];
    pool.settle(at(millis), wants_offers, &mut calls);
    calls
}

pub(crate) fn needs(cpus: u32, ports: &[u16]) -> Needs {
    Needs {
        cpus: Scalar::from_units(cpus),
        ports: ports.to_vec(),
        ..Needs::default()
    }
}

/// Creates a census for the space-separated `constraints`, such as `rack:GROUP_BY hostname:UNIQUE`.
pub(crate) fn census(constraints: &str) -> Census {
    let parse = |text: &str| Constraint::parse(&text.split(':').collect::<Vec<_>>()).unwrap();
    Census::new(
        &constraints
            .split_whitespace()
            .map(parse)
            .collect::<Vec<_>>(),
    )
}

pub(crate) fn place(pool: &mut Pool, needs: &Needs, count: usize, rules: &str) -> Vec<Placement> {
    let demand = Demand::new(needs, count);
    pool.place(at(0), &demand, &mut census(rules), &mut Waiting::new(at(0)))
}

/// The number of placements for each value of a field, such as `a=2 b=1`.
fn counts(placed: &[Placement], field: &str) -> String {
    let mut counts = BTreeMap::new();
    for placement in placed {
        let value = placement.agent.field(field).unwrap();
        *counts.entry(value).or_insert(0) += 1;
    }
    let parts = counts
        .iter()
        .map(|(value, count)| format!("{value}={count}"));
    parts.collect::<Vec<_>>().join(" ")
}
