//! Records and explains why work did not fit.
//!
//! Waiting work stores only counters. The details are computed on request from each agent's last
//! offer, so the memory needed does not grow with the product of apps and agents.

use super::supply::Supply;
use super::{Demand, Placement, Pool};
use crate::why::{Findings, Reasons, Tally};
use crate::{Census, Explanation, Reason, UnusedOffer, Waiting};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::model::{ClaimState, Offer};
use tepui_core::placement::Shape;
use tepui_core::time::{Now, Wall};

/// The maximum number of offers that one scheduler step examines to count the reasons why waiting
/// work does not fit. Additional offers are counted without a reason.
const EXAMINED_PER_STEP_MAX: usize = 200_000;
/// How many offers an explanation lists.
const LISTED_MAX: usize = 100;

/// Everything that decides whether an offer suits some work.
struct OfferTest<'a> {
    demand: &'a Demand<'a>,
    shape: Shape,
    census: &'a Census,
    is_uneven: bool,
    now: Wall,
}

impl<'a> OfferTest<'a> {
    fn new(
        now: Now,
        demand: &'a Demand<'a>,
        census: &'a Census,
        waiting: &Waiting,
    ) -> OfferTest<'a> {
        OfferTest {
            shape: demand.needs.shape(),
            is_uneven: waiting.uneven_since.is_some(),
            now: now.wall,
            demand,
            census,
        }
    }

    fn reasons(&self, supply: &Supply) -> Reasons {
        let mut reasons = supply.lacks(self.demand.needs, &self.shape, self.now);
        if let Some(reason) = (self.demand.exclude)(&supply.agent) {
            reasons.add(reason);
        }
        // An offer with enough resources was left unused because its `GROUP_BY` group already has
        // its share.
        if !self.census.admits(&supply.agent) || (self.is_uneven && reasons.is_empty()) {
            reasons.add(Reason::UnfulfilledConstraint);
        }
        reasons
    }
}

impl Pool {
    /// Updates the offer statistics in `waiting`, which explain why work did not fit, after the
    /// pool was searched for places for `demand`.
    pub(super) fn record(
        &mut self,
        now: Now,
        demand: &Demand<'_>,
        census: &Census,
        placed: &[Placement],
        waiting: &mut Waiting,
    ) {
        let used: BTreeSet<usize> = placed.iter().map(|placement| placement.lot).collect();
        waiting.count_used(used.len(), now.wall);
        if placed.len() == demand.count {
            waiting.uneven_since = None;
            return;
        }
        let lots = self.lots.all();
        waiting.count_unused(lots.len() - used.len(), now.wall);
        let test = OfferTest::new(now, demand, census, waiting);
        let budget = EXAMINED_PER_STEP_MAX - self.examined;
        for (index, lot) in lots.iter().enumerate().take(budget) {
            self.examined += 1;
            if !used.contains(&index) {
                // If no other reason applies, the offer must violate a constraint because of the
                // instances that were just placed.
                let reason = test.reasons(&lot.supply).iter().next();
                waiting.count_reason(reason.unwrap_or(Reason::UnfulfilledConstraint));
            }
        }
    }

    /// Explains why the demand is still waiting. This examines the last offers of at most
    /// `agents_max` agents, in about 0.1 µs each.
    #[must_use]
    pub fn explain(
        &self,
        now: Now,
        demand: &Demand<'_>,
        census: &Census,
        waiting: &Waiting,
        agents_max: usize,
    ) -> Explanation {
        let test = OfferTest::new(now, demand, census, waiting);
        let mut findings = Findings::new(demand.needs, self.interest.is_subscribed());
        let mut tally = Tally::default();
        let mut offers = Vec::new();
        let usable = self.agents.iter();
        let usable = usable.filter(|seen| !census.is_pinned_elsewhere(&seen.agent));
        for seen in usable.take(agents_max) {
            let last = seen.last.as_ref();
            let Some((supply, at)) = last.filter(|(_, at)| at.mono >= waiting.started()) else {
                findings.add_silent();
                continue;
            };
            let with_held = demand.claim.and_then(|name| self.with_kept(name, supply));
            let supply = with_held.as_ref().unwrap_or(supply);
            let reasons = test.reasons(supply);
            let first = reasons.iter().next();
            let is_remote = !census.allows_region_of(&supply.agent);
            if is_remote && first == Some(Reason::UnfulfilledConstraint) {
                findings.remote += 1;
            }
            tally.add(first);
            findings.add(reasons, supply.capacity(), || {
                if is_remote {
                    return None;
                }
                let uneven = || {
                    if test.is_uneven {
                        census.groupings().next()
                    } else {
                        None
                    }
                };
                let constraint = census.violated(&supply.agent).or_else(uneven);
                constraint.map(ToString::to_string)
            });
            if !reasons.is_empty() && offers.len() < LISTED_MAX {
                offers.push(UnusedOffer {
                    offer: Arc::new(Offer {
                        resources: supply.left().clone(),
                        ..Offer::clone(&supply.offer)
                    }),
                    reasons: reasons.iter().collect(),
                    at: at.wall,
                });
            }
        }
        let mut sentence = match census.pinned() {
            None => findings.sentence(self.agents.iter().len().saturating_sub(agents_max)),
            Some(agent_id) => match self.agent(agent_id) {
                Some(agent) => format!(
                    "It can run only on {}, which has its named volumes. {} If this lasts, `tepui \
                     agents` shows whether that agent is disconnected or drained.",
                    agent.hostname,
                    findings.sentence(0)
                ),
                None => format!(
                    "It can run only on agent {agent_id}, which has its named volumes. That agent \
                     makes no offers: it is full, deactivated or away."
                ),
            },
        };
        if let Some(progress) = demand.claim.and_then(|name| self.claim_progress(name)) {
            sentence = format!("{sentence} {progress}");
        }
        waiting.explanation(&tally, offers, sentence)
    }

    /// Says what the master is doing for a claim, if it holds capacity for it, or keeps free
    /// capacity from it.
    #[must_use]
    pub fn claim_progress(&self, name: &str) -> Option<String> {
        let status = self.claim_status(name)?;
        match status.state {
            _ if status.waits_for_guarantees => self.explain_claim(name),
            ClaimState::Holding | ClaimState::Preempting => self.explain_claim(name),
            _ => None,
        }
    }
}
