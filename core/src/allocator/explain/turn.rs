//! Determines which frameworks the allocator serves before the framework whose wait is being
//! explained.

use super::survey::Query;
use super::tally::Tally;
use super::{Cause, Finding, NEAREST_MAX, Remedy, Rival};
use crate::allocator::Allocator;
use crate::allocator::bits::Bits;
use crate::allocator::terms::Terms;
use crate::allocator::tree::Tree;
use alloc::vec::Vec;

impl Allocator {
    /// For a framework that some agents could be offered to right now, finds the other frameworks
    /// that the allocator serves before it. Only frameworks that accept one of the first agents in
    /// `tally` are considered.
    pub(super) fn turn(&self, query: &Query<'_>, tally: &Tally) -> Finding {
        let nothing = Finding {
            cause: Cause::Nothing,
            stops_all: false,
            agents: tally.ready,
            nearest: Vec::new(),
            remedies: Vec::from([Remedy::Wait]),
        };
        let Some(client) = query.client else {
            return nothing;
        };
        let mut tree = self.tree.clone();
        tree.refresh();
        let mut rivals = Bits::new();
        for rival in self.active.iter() {
            let mut slots = tally.ready_slots.iter();
            let is_eligible = |slot: &u32| {
                let terms = Terms {
                    next_cycle: Some(query.now.mono),
                    ..self.terms(*slot, rival)
                };
                self.check(&terms).is_ok()
            };
            rivals.put(rival, slots.any(is_eligible));
        }
        rivals.set(client);
        let ahead = self.ahead(query, client, &tree, rivals.clone());
        if ahead.is_empty() {
            return nothing;
        }
        let share = |role| tree.role_share(role).unwrap_or_default();
        let first = ahead.iter().take(NEAREST_MAX).map(|rival| {
            let rival = self.clients.at(*rival);
            Rival {
                framework_id: self.frameworks.at(rival.framework.slot()).id.clone(),
                share: share(&rival.role),
                role: rival.role.clone(),
            }
        });
        let cause = Cause::OthersFirst {
            share: share(query.question.role),
            ahead: ahead.len(),
            first: first.collect(),
        };
        let weight = tree.weight_to_lead(client, ahead[0]);
        let weight = weight.filter(|(role, weight)| {
            tree.set_weight(role, *weight);
            tree.refresh();
            let ahead = self.ahead(query, client, &tree, rivals);
            ahead.is_empty()
        });
        let mut remedies = Vec::from([Remedy::Wait]);
        remedies.extend(weight.map(|(role, to)| Remedy::SetWeight { role, to }));
        Finding {
            cause,
            // Each framework that comes earlier can take one of the ready agents. So this framework
            // has to wait only if there are at least as many of those frameworks as ready agents.
            stops_all: ahead.len() >= tally.ready,
            remedies,
            ..nothing
        }
    }

    /// The clients among `rivals` that are served before `client`, in their order.
    fn ahead(&self, query: &Query<'_>, client: u32, tree: &Tree, mut rivals: Bits) -> Vec<u32> {
        let mut ahead = Vec::new();
        let lacking = &query.quota.lacking;
        if !lacking.has(client) {
            // The first stage of a cycle serves only clients with unmet guarantees.
            ahead.extend(rivals.iter().filter(|rival| lacking.has(*rival)));
            rivals.remove_all(lacking);
        }
        ahead.extend(tree.before(client, &rivals));
        ahead
    }
}
