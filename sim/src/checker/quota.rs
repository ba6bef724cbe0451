//! Checks that offers respect quota limits. The checker sums up the leader's tasks, reservations
//! and offers itself, without using the allocator.

use super::Broken;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::ballot::Ballot;
use tepui_core::model::Offer;
use tepui_core::resources::{Quantities, Resources, Role, Value};
use tepui_core_master::leading::Leading;
use tepui_core_master::registry::Registry;

/// What was offered since the last check, and how many agents have returned to each leader.
#[derive(Debug, Default)]
pub struct QuotaChecker {
    /// The names of offered resources, by top-level role.
    offered: BTreeMap<Role, BTreeSet<String>>,
    /// For each leader, how many agents have re-registered before its first offer. `None` after
    /// that offer, or if the leader had no quota at some point, because then there is nothing left
    /// to check.
    awaited: BTreeMap<Ballot, Option<Awaited>>,
}

/// Tracks how many agents have re-registered with a new leader before its first offer.
#[derive(Clone, Copy, Debug)]
struct Awaited {
    /// The number of agents that were registered when the leader was elected.
    all: usize,
    /// The largest number of agents that were connected at the same time. Some of them may have
    /// become unreachable again.
    most: usize,
}

impl QuotaChecker {
    /// Called when a master makes an offer.
    pub fn on_offer(&mut self, offer: &Offer) {
        let bounded = bounded(&offer.resources);
        let names = bounded.iter().map(|(name, _)| name.to_owned());
        let role = self.offered.entry(offer.role.top()).or_default();
        role.extend(names);
    }

    /// Called after the leader has handled an input.
    ///
    /// # Errors
    /// If a role was offered a resource, and its tasks, reservations and offers exceed the limit
    /// for this resource. Also if the leader made its first offer before half of the agents had
    /// returned, while some were still missing.
    pub fn on_handled(&mut self, leading: &Leading, registry: &Registry) -> Result<(), Broken> {
        if self.offered.is_empty() && matches!(self.awaited.get(&leading.ballot()), Some(None)) {
            return Ok(());
        }
        let offered = std::mem::take(&mut self.offered);
        let quotas = &leading.operator_state().quotas;
        let awaited = self.awaited.entry(leading.ballot()).or_insert_with(|| {
            let all = registry.admitted().len();
            Some(Awaited { all, most: 0 })
        });
        if quotas.is_empty() {
            *awaited = None;
        }
        if let Some(awaited) = awaited {
            // The size hint is exact because the agents are in a map, and it avoids iterating over
            // all agents.
            let (known, _) = leading.known_agents().size_hint();
            awaited.most = awaited.most.max(known);
        }
        if let Some(Awaited { all, most }) = awaited.take_if(|_| !offered.is_empty()) {
            let invariant = "operators.offers-wait-for-agents";
            // The leader stops waiting once all other agents are marked unreachable, gone or
            // removed, because their tasks no longer count towards the limits.
            let mut admitted = registry.admitted().keys();
            let may_offer = most * 2 >= all || admitted.all(|id| leading.known_agent(id).is_some());
            Broken::unless(may_offer, invariant, || {
                format!("there is quota, and only {most} of {all} agents came back")
            })?;
        }
        if offered.is_empty() || quotas.values().all(|quota| quota.limits.is_empty()) {
            return Ok(());
        }
        let views = leading.roles();
        for view in views.iter().filter(|view| !view.quota.limits.is_empty()) {
            let Some(names) = offered.get(&view.role) else {
                continue;
            };
            let mut has = view.consumed.clone();
            for (_, offer) in leading.standing_offers() {
                if view.role.covers(&offer.role) {
                    has.add(&bounded(&offer.resources));
                }
            }
            let limits = &view.quota.limits;
            let beyond = names.iter().find(|name| {
                let limit = limits.milli(name);
                limit.is_some_and(|limit| has.milli(name) > limit)
            });
            let invariant = "operators.offers-are-within-limits";
            Broken::unless(beyond.is_none(), invariant, || {
                format!(
                    "{} has {has} including offers, but its limits are {limits}",
                    view.role
                )
            })?;
        }
        Ok(())
    }
}

/// The part of `resources` to which quota limits apply: the resources that are neither reserved nor
/// revocable.
fn bounded(resources: &Resources) -> Quantities {
    let mut sum = Quantities::ZERO;
    for item in resources {
        if let Value::Scalar(amount) = item.value
            && item.kind.reservations.is_empty()
            && !item.kind.revocable
        {
            sum.add_milli(&item.kind.name, amount.milli());
        }
    }
    sum
}
