//! Explains why a framework receives no offers, and what would help. This module is read-only.
//!
//! An explanation makes the same checks as an allocation cycle ([`terms`](super::terms)), so it
//! cannot drift from what the allocator does. The property tests verify each remedy: without it,
//! the next cycle offers the framework nothing; with it, the framework receives an offer.

mod cause;
mod findings;
mod question;
mod survey;
mod tally;
mod text;
mod turn;

pub use cause::{Cause, Explanation, Finding, Holder, NEAREST_MAX, Near, Remedy, Rival, Unmet};
pub use question::{Question, Unanswered, Wanted};

use super::Allocator;
use super::accepts::Accepts;
use super::quotas::Quotas;
use crate::resources::Quantities;
use crate::time::Now;
use alloc::vec::Vec;
use survey::Query;
use tally::Tally;

impl Allocator {
    /// Explains what a framework would receive if a cycle ran now. Visits every agent once.
    #[must_use]
    pub fn explain(&self, question: &Question<'_>, now: Now) -> Explanation {
        let sorted = question.offers.is_sorted_by_key(|offer| offer.agent.slot());
        assert!(sorted, "offers are sorted by agent");
        let query = self.query(question, now);
        let mut tally = Tally::default();
        for (slot, agent) in self.agents.iter() {
            let survey = self.survey(&query, slot);
            tally.add(slot, agent, &survey, &query);
        }
        let mut findings = self.findings_of_framework(&query);
        let takes_part = findings.is_empty();
        findings.extend(self.findings_of_agents(&query, &tally));
        if takes_part && tally.ready > 0 {
            findings.push(self.turn(&query, &tally));
        }
        findings.sort_by_key(|finding| finding.cause.rank());
        Explanation {
            agents: self.agents.len(),
            agents_ready: if takes_part { tally.ready } else { 0 },
            findings,
        }
    }

    fn query<'a>(&self, question: &'a Question<'a>, now: Now) -> Query<'a> {
        let slot = question.framework.map(|index| self.framework_slot(index));
        let framework = slot.and_then(|slot| Some(self.frameworks.at(slot.ok()?)));
        let client = framework.and_then(|framework| framework.client(question.role));
        let mut query = Query {
            question,
            now,
            client: client.filter(|client| self.clients.at(*client).subscribed),
            accepts: framework.map_or(Accepts::EVERYTHING, |framework| framework.accepts),
            bound: self.quota.bound_of(question.role),
            quota: self.current_quotas(),
            need: Quantities::ZERO,
        };
        query.need = self.need(&self.plain_terms(&query));
        query
    }

    /// The quotas, with the sums of free and consumed resources updated as the next cycle will see
    /// them.
    fn current_quotas(&self) -> Quotas {
        let mut quota = self.quota.clone();
        for bound in 0..quota.bounds.len() {
            let consumed = self.consumed_by(&quota.bounds[bound].role);
            quota.update_bound(bound, consumed);
        }
        quota
    }

    /// Returns the ids of the agents in these allocator slots, so that a suggested remedy can name
    /// them.
    fn agent_ids(&self, slots: impl Iterator<Item = u32>) -> Vec<crate::ids::AgentId> {
        let ids = slots.map(|slot| self.agents.at(slot).ledger.id.clone());
        ids.collect()
    }
}
