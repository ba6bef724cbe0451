//! Read-only views of who waits for whom: claims, their victims, and frameworks that keep offers.

use super::super::Leading;
use super::super::offers::OfferOutcome;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::model::{Claim, ClaimStatus, Hold, Offer};
use tepui_core::resources::{Quantities, Resources};
use tepui_core::time::{Now, Time, Wall};

pub use tepui_core::settings::HOARDING_AFTER;

/// A claim, and what the leader does for it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClaimView {
    /// The framework that made the claim.
    pub framework_id: FrameworkId,
    /// The framework's name.
    pub framework_name: String,
    /// What the framework asks for.
    pub claim: Claim,
    /// What the framework is told.
    pub status: ClaimStatus,
    /// When this leader received the claim.
    pub since: Wall,
    /// The tasks that are being stopped for the claim.
    pub victims: Vec<VictimView>,
    /// The resources that are held, and are not in an offer.
    pub held: Vec<(AgentId, Resources)>,
    /// The agents on which the claim only gathers, so that an app may take what it holds there.
    #[serde(default)]
    pub gathering: Vec<AgentId>,
}

/// A task that is being stopped for a claim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VictimView {
    /// The task's framework.
    pub framework_id: FrameworkId,
    /// The task.
    pub task_id: TaskId,
    /// The task's agent.
    pub agent_id: AgentId,
}

/// A framework that leaves offers unanswered, so that others cannot use their resources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hoarder {
    /// The framework.
    pub framework_id: FrameworkId,
    /// The framework's name.
    pub name: String,
    /// The number of offers that it keeps.
    pub offers: usize,
    /// The sum of these offers.
    pub amounts: Quantities,
    /// When the oldest of them was made.
    pub since: Wall,
    /// How many of its most recent offers have expired in a row.
    pub expired: u32,
}

impl Leading {
    /// The claims, in the order in which they are served. A dormant one is listed only while it
    /// holds capacity.
    #[must_use]
    pub fn claims(&self, now: Now) -> Vec<ClaimView> {
        self.claims_at(now.mono)
    }

    /// The dormant claims for which vacancies are kept, with these as their holds.
    #[must_use]
    pub fn dormant_claims(&self) -> Vec<ClaimView> {
        let mut views = Vec::new();
        for (key, standing) in self.claims.iter().filter(|(_, it)| it.claim.is_dormant) {
            let held = Vec::from_iter(self.vacancies_of(key));
            if held.is_empty() {
                continue;
            }
            let holds = held.iter().map(|(agent_id, resources)| Hold {
                agent_id: agent_id.clone(),
                parts: 1,
                held: resources.quantities(),
                is_complete: true,
            });
            let framework = &self.frameworks[standing.framework];
            views.push(ClaimView {
                framework_id: framework.id.clone(),
                framework_name: framework.info.name.clone(),
                claim: standing.claim.clone(),
                status: ClaimStatus {
                    holds: holds.collect(),
                    ..self.claim_status(key, 0)
                },
                since: standing.since.wall,
                victims: Vec::new(),
                held,
                gathering: Vec::new(),
            });
        }
        views
    }

    pub(super) fn claims_at(&self, now: Time) -> Vec<ClaimView> {
        let mut victims = self.victims_by_claim(now);
        let mut claims = Vec::from_iter(self.claims.iter());
        claims.retain(|(_, standing)| !standing.claim.is_dormant || !standing.filled.is_empty());
        claims.sort_by_key(|(_, standing)| standing.rank);
        let views = claims.into_iter().map(|(key, standing)| {
            let framework = &self.frameworks[standing.framework];
            let tasks = victims.remove(&key).unwrap_or_default();
            let tasks = tasks.iter().map(|task| &self.tasks[*task]);
            let victims = Vec::from_iter(tasks.map(|task| VictimView {
                framework_id: self.frameworks[task.framework].id.clone(),
                task_id: task.info.task_id.clone(),
                agent_id: task.info.agent_id.clone(),
            }));
            let mut held = Vec::new();
            let mut gathering = Vec::new();
            for (agent, hold) in self.claims.holds_of(key) {
                if !hold.is_firm {
                    gathering.push(self.agents[agent].id.clone());
                }
                if !hold.resources.is_empty() {
                    held.push((self.agents[agent].id.clone(), hold.resources.clone()));
                }
            }
            ClaimView {
                framework_id: framework.id.clone(),
                framework_name: framework.info.name.clone(),
                claim: standing.claim.clone(),
                status: self.claim_status(key, victims.len()),
                since: standing.since.wall,
                victims,
                held,
                gathering,
            }
        });
        views.collect()
    }

    /// The resources of an agent that are held for claims. They are neither free nor in an offer.
    #[must_use]
    pub fn held_on(&self, agent_id: &AgentId) -> Resources {
        let agent = self.agents.find(agent_id);
        agent.map_or(Resources::EMPTY, |agent| self.claims.held_on(agent))
    }

    /// How many tasks this leader has preempted.
    #[must_use]
    pub const fn preemptions(&self) -> u64 {
        self.claims.preemptions()
    }

    /// All open offers, oldest first, each with the time at which it was made.
    pub fn offers_with_times(&self) -> impl Iterator<Item = (&Arc<Offer>, Wall)> {
        let offers = self.offers.iter();
        offers.map(|(_, offered)| (&offered.offer, offered.made_at))
    }

    /// The frameworks that have left an offer unanswered for [`HOARDING_AFTER`], oldest offer
    /// first. With a short offer timeout, these include frameworks whose previous offer expired.
    #[must_use]
    pub fn hoarders(&self, now: Now) -> Vec<Hoarder> {
        let limit_millis = i64::try_from(HOARDING_AFTER.as_millis()).unwrap_or(i64::MAX);
        let mut hoarders = Vec::new();
        for (index, framework) in self.frameworks.iter() {
            let recent = self.offers.memory(index).recent().rev();
            let ended = recent.filter(|past| past.outcome != OfferOutcome::Open);
            let expired = ended.take_while(|past| past.outcome == OfferOutcome::Expired);
            let mut hoarder = Hoarder {
                framework_id: framework.id.clone(),
                name: framework.info.name.clone(),
                offers: 0,
                amounts: Quantities::ZERO,
                since: now.wall,
                expired: u32::try_from(expired.count()).unwrap_or(u32::MAX),
            };
            for number in self.offers.of_framework(index) {
                let offered = &self.offers[*number];
                let is_old = now.wall.0.saturating_sub(offered.made_at.0) >= limit_millis;
                if (is_old || hoarder.expired > 0) && !self.claims.has_offer(index, *number) {
                    hoarder.offers += 1;
                    hoarder.amounts.add(&offered.offer.resources.quantities());
                    hoarder.since = hoarder.since.min(offered.made_at);
                }
            }
            if hoarder.offers > 0 {
                hoarders.push(hoarder);
            }
        }
        hoarders.sort_by_key(|hoarder| hoarder.since);
        hoarders
    }
}
