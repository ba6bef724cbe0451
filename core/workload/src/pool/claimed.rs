//! One piece of work that claims capacity, and the claim that is built from it.

use super::Needs;
use super::agents::Agents;
use crate::{Agent, Census};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::model::{
    AgentRule, CLAIM_AGENTS_MAX, Claim, ClaimState, ClaimStatus, EndedTask, Property, Test,
};
use tepui_core::resources::{Resources, Role};
use tepui_core::time::Wall;

/// The place of a claim among those of one scheduler. Lower ranks are served first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClaimRank {
    /// The priority of the work; 0 is the highest.
    pub class: u8,
    /// Since when the work waits.
    pub since: Wall,
}

/// What a claim says besides the needs and constraints of its work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimTerms {
    /// The name of the work, for people. It identifies the claim within its scheduler.
    pub name: Arc<str>,
    /// The claim's place among those of its scheduler.
    pub rank: ClaimRank,
    /// Whether all tasks must fit at once.
    pub together: bool,
    /// For how long capacity is held, instead of the master's `--hold-timeout`.
    pub hold_for: Option<Duration>,
    /// The only agents that may be used. An empty list allows all.
    pub only: Vec<AgentId>,
    /// Agents that must not be used.
    pub avoid: Vec<AgentId>,
    /// See [`Claim::replaces`].
    #[serde(default)]
    pub replaces: Vec<EndedTask>,
    /// See [`Claim::is_dormant`].
    #[serde(default)]
    pub is_dormant: bool,
    /// See [`Claim::takes_only_own`].
    #[serde(default)]
    pub takes_only_own: bool,
}

impl ClaimTerms {
    /// The terms for tasks that start independently, on any agent.
    #[must_use]
    pub fn new(name: &str, rank: ClaimRank) -> ClaimTerms {
        ClaimTerms {
            name: name.into(),
            rank,
            together: false,
            hold_for: None,
            only: Vec::new(),
            avoid: Vec::new(),
            replaces: Vec::new(),
            is_dormant: false,
            takes_only_own: false,
        }
    }
}

/// The instances of work with `GROUP_BY` that are claimed at the same time. The rules stay the same
/// until all have started, because tasks may already be stopping for them.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Round {
    /// The total number of instances at which the round ends.
    goal: u32,
    rules: Vec<AgentRule>,
}

/// What all claims of a scheduler have in common.
pub(super) struct Surroundings<'a> {
    pub(super) role: Option<&'a Role>,
    /// The masters' region.
    pub(super) region: Option<&'a str>,
    pub(super) agents: &'a Agents,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Claimed {
    pub(super) terms: ClaimTerms,
    pub(super) needs: Needs,
    pub(super) count: u32,
    pub(super) census: Census,
    pub(super) status: Option<ClaimStatus>,
    /// Whether the work has waited long enough for its claim to be sent.
    pub(super) is_due: bool,
    /// Whether the work has waited so long that its `GROUP_BY` groups may become uneven.
    pub(super) may_be_uneven: bool,
    /// What was kept from other work for this claim, in the last offer of each agent.
    pub(super) kept: BTreeMap<AgentId, Resources>,
    /// Whether `claim` must be built again.
    pub(super) is_stale: bool,
    /// Whether the master has ever stopped tasks or waited for capacity for the claim.
    #[serde(default)]
    pub(super) has_gathered: bool,
    /// `None` if the work cannot be expressed as a claim.
    claim: Option<Claim>,
    round: Option<Round>,
}

impl Claimed {
    pub(super) fn new(terms: ClaimTerms, needs: &Needs, count: u32, census: &Census) -> Claimed {
        Claimed {
            terms,
            needs: needs.clone(),
            count,
            census: census.clone(),
            status: None,
            is_due: false,
            may_be_uneven: false,
            kept: BTreeMap::new(),
            is_stale: true,
            has_gathered: false,
            claim: None,
            round: None,
        }
    }

    pub(super) fn state(&self) -> Option<ClaimState> {
        self.status.as_ref().map(|status| status.state)
    }

    /// Whether the master has found no agent on which the work can start, at once or by preemption.
    /// A hold may gather for hours.
    pub(super) fn has_no_place(&self) -> bool {
        use ClaimState::{Holding, Impossible, Waiting};
        matches!(self.state(), Some(Waiting | Holding | Impossible))
    }

    /// Whether the master cannot serve the claim until agents or quotas change.
    pub(super) fn is_unservable(&self) -> bool {
        use ClaimState::{Impossible, OverQuota};
        matches!(self.state(), Some(Impossible | OverQuota))
    }

    pub(super) fn has_groups(&self) -> bool {
        self.census.groupings().next().is_some()
    }

    /// The claim to send, if the work can have one.
    pub(super) fn claim(&mut self, around: &Surroundings<'_>) -> Option<&Claim> {
        if core::mem::take(&mut self.is_stale) {
            self.claim = self.build(around);
        }
        self.claim.as_ref()
    }

    fn build(&mut self, around: &Surroundings<'_>) -> Option<Claim> {
        let role = self.needs.role.as_ref().or(around.role)?.clone();
        if !self.needs.volumes.is_empty() && role.is_any() {
            // Nothing can be reserved for this role.
            return None;
        }
        let earlier = self.claim.as_ref().and_then(|claim| claim.agents.first());
        let mut reach = self.census.reach(earlier.map_or(&[], Vec::as_slice));
        let known = || around.agents.iter().map(|seen| &*seen.agent);
        let mut claim = Claim::new(&*self.terms.name, role, self.needs.claimed_amounts()?);
        claim.count = self.count;
        claim.together = self.terms.together;
        claim.hold_for = self.terms.hold_for;
        claim.replaces.clone_from(&self.terms.replaces);
        claim.is_dormant = self.terms.is_dormant;
        claim.takes_only_own = self.terms.takes_only_own;
        claim.per_agent_max = reach.per_agent_max;
        claim.ports = self.needs.fixed_ports().collect();
        claim.unreserved_only = self.needs.is_unreserved_only(&claim.role);
        if claim.together {
            reach.rules.extend(self.census.largest_cluster(known()));
        } else if reach.is_one_at_a_time {
            claim.count = 1;
        }
        if !claim.together && self.terms.only.is_empty() && self.has_groups() {
            let total = self.census.total();
            let round = self.round(&Vec::from_iter(known()));
            claim.count = claim.count.min(round.goal - total);
            reach.rules.extend_from_slice(&round.rules);
        }
        reach.avoid.extend_from_slice(&self.terms.avoid);
        reach.avoid.sort();
        reach.avoid.dedup();
        if let Some(agent_id) = self.census.pinned() {
            claim.only = vec![agent_id.clone()];
        } else if !self.terms.only.is_empty() {
            claim.only.clone_from(&self.terms.only);
        } else if reach.is_incomplete || reach.avoid.len() > CLAIM_AGENTS_MAX {
            let admitted = known().filter(|agent| self.census.admits(agent));
            claim.only = admitted.map(|agent| agent.id.clone()).collect();
            if claim.only.is_empty() {
                return None;
            }
        }
        if claim.only.is_empty() {
            claim.avoid = reach.avoid;
        } else {
            let is_allowed = |id: &AgentId| reach.avoid.binary_search(id).is_err();
            claim.only.retain(is_allowed);
            claim.only.truncate(CLAIM_AGENTS_MAX);
            if claim.only.is_empty() {
                return None;
            }
        }
        claim.agents = self.with_region(reach.rules, around.region);
        claim.check().is_ok().then_some(claim)
    }

    fn round(&mut self, agents: &[&Agent]) -> &Round {
        let total = self.census.total();
        if self.round.take_if(|round| round.goal <= total).is_some() {
            // Each round waits for even groups.
            self.may_be_uneven = false;
        }
        let is_relaxed = self.may_be_uneven && self.has_no_place();
        let round = self.round.get_or_insert_with(|| {
            let spread = self.census.spread(self.count, agents);
            Round {
                goal: total.saturating_add(spread.count),
                rules: spread.rules,
            }
        });
        if is_relaxed {
            round.rules.clear();
        }
        round
    }

    /// Returns the claim's groups of rules. Unless the work asks for regions, an agent must be in
    /// the masters' region, or in none.
    fn with_region(&self, rules: Vec<AgentRule>, region: Option<&str>) -> Vec<Vec<AgentRule>> {
        match region {
            Some(region) if !self.census.asks_for_regions() => {
                let with = |test| {
                    let of = Property::Region;
                    let mut group = rules.clone();
                    group.push(AgentRule { of, test });
                    group
                };
                vec![with(Test::Equals(region.into())), with(Test::Missing)]
            }
            _ if rules.is_empty() => Vec::new(),
            _ => vec![rules],
        }
    }
}
