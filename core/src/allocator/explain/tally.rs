//! Adds up the results of the per-agent surveys, which list the obstacles to an offer on each
//! agent.

use super::NEAREST_MAX;
use super::survey::{Obstacle, Query, Survey, is_removable};
use crate::allocator::FrameworkIndex;
use crate::allocator::agent::Agent;
use crate::allocator::counted::add_item;
use crate::resources::{Quantities, Resource, Role};
use crate::time::Time;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// An agent whose resources are not offered to the framework because of some obstacle. Sorts in the
/// same order as [`Near`](super::Near).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Close {
    /// How many different obstacles prevent an offer from this agent.
    pub(super) obstacles: u32,
    pub(super) distance: i64,
    pub(super) slot: u32,
    pub(super) missing: Quantities,
    pub(super) offered: Quantities,
}

/// Counts the agents that one obstacle prevents from being offered to the framework, and lists
/// those that come closest to an offer.
#[derive(Clone, Debug, Default)]
pub(super) struct Count {
    pub(super) agents: usize,
    active: usize,
    roomy: usize,
    pub(super) nearest: Vec<Close>,
}

impl Count {
    fn note(&mut self, slot: u32, survey: &Survey) {
        let place = (survey.count(), survey.distance, slot);
        let is_closer = |other: &Close| place < (other.obstacles, other.distance, other.slot);
        if self.nearest.len() == NEAREST_MAX && !self.nearest.last().is_some_and(is_closer) {
            return;
        }
        let at = self.nearest.partition_point(|other| !is_closer(other));
        let close = Close {
            obstacles: place.0,
            distance: place.1,
            slot,
            missing: survey.missing.clone(),
            offered: survey.offered.clone(),
        };
        self.nearest.insert(at, close);
        self.nearest.truncate(NEAREST_MAX);
    }
}

/// Counts over all agents: how many each obstacle affects, and how many have no obstacle.
#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    counts: [Count; Obstacle::ALL.len()],
    agents: usize,
    active: usize,
    /// The number of active agents with enough free resources. Other obstacles may still keep these
    /// resources from the framework.
    roomy: usize,
    /// The number of agents on which nothing prevents an offer to the framework.
    pub(super) ready: usize,
    /// The slots of the first agents without obstacles.
    pub(super) ready_slots: Vec<u32>,
    /// The earliest time at which all filters on one of the agents have expired.
    pub(super) first_filter_ends: Option<Time>,
    /// Free resources that are reserved for other roles, on agents where that is an obstacle.
    pub(super) reserved: BTreeMap<Role, Quantities>,
    /// The unanswered offers of other frameworks, on agents where they are an obstacle: the number
    /// of agents and the amounts.
    pub(super) holders: BTreeMap<FrameworkIndex, (usize, Quantities)>,
    /// The resources in the framework's own unanswered offers, on those agents where these offers
    /// keep it from getting a suitable offer.
    pub(super) own_offers: Quantities,
    /// The sum of the resources that are free for the client on agents that have too little free.
    /// The next field, `most`, has the largest free amounts on any one such agent.
    pub(super) pieces: Quantities,
    pub(super) most: Quantities,
    /// The largest total amounts of any one agent.
    pub(super) largest: Quantities,
    /// On the agents where the framework lacks a capability: whether there are revocable resources,
    /// shared resources, and refined reservations, in this order.
    pub(super) kinds: [bool; 3],
}

/// Sets each amount in `most` to the maximum of itself and the same resource's amount in `other`.
fn raise(most: &mut Quantities, other: &Quantities) {
    most.add(&other.saturating_sub(most));
}

impl Tally {
    pub(super) fn of(&self, obstacle: Obstacle) -> &Count {
        &self.counts[obstacle as usize]
    }

    /// Whether an obstacle affects every agent with enough capacity or, if there is none, every
    /// agent.
    pub(super) fn stops_all(&self, obstacle: Obstacle) -> bool {
        let count = self.of(obstacle);
        let (found, all) = match obstacle {
            Obstacle::SetAside => (count.agents, self.agents),
            lack if lack.is_lack() => (count.active, self.active),
            _ if self.roomy > 0 => (count.roomy, self.roomy),
            _ => (count.agents, self.agents),
        };
        found == all && all > 0
    }

    pub(super) fn add(&mut self, slot: u32, agent: &Agent, survey: &Survey, query: &Query<'_>) {
        let lacks = |obstacle: &Obstacle| obstacle.is_lack() && survey.has(*obstacle);
        let roomy = agent.active && !Obstacle::ALL.iter().any(lacks);
        self.agents += 1;
        self.active += usize::from(agent.active);
        self.roomy += usize::from(roomy);
        if survey.count() == 0 {
            self.ready += 1;
            if self.ready_slots.len() < NEAREST_MAX {
                self.ready_slots.push(slot);
            }
            return;
        }
        for obstacle in Obstacle::ALL {
            if survey.has(obstacle) {
                let count = &mut self.counts[obstacle as usize];
                count.agents += 1;
                count.active += usize::from(agent.active);
                count.roomy += usize::from(roomy);
                count.note(slot, survey);
                self.add_details(obstacle, slot, agent, survey, query);
            }
        }
    }

    fn add_details(
        &mut self,
        obstacle: Obstacle,
        slot: u32,
        agent: &Agent,
        survey: &Survey,
        query: &Query<'_>,
    ) {
        match obstacle {
            Obstacle::Filter => {
                let ends = survey.filtered_until;
                let first = self.first_filter_ends.get_or_insert(ends);
                *first = ends.min(*first);
            }
            Obstacle::Reserved => {
                for item in agent.free.iter().filter(|item| is_removable(item, query)) {
                    if let Some(role) = item.kind.reserved_role() {
                        add_item(self.reserved.entry(role.clone()).or_default(), item);
                    }
                }
            }
            Obstacle::OwnOffers => {
                for offer in query.offers(slot, true) {
                    self.own_offers.add(&offer.resources.quantities());
                }
            }
            Obstacle::OthersOffers => {
                for offer in query.offers(slot, false) {
                    let (agents, amounts) = self.holders.entry(offer.framework).or_default();
                    *agents += 1;
                    amounts.add(&offer.resources.quantities());
                }
            }
            Obstacle::TooLarge | Obstacle::TooLittle if agent.active => {
                self.pieces.add(&survey.offered);
                raise(&mut self.most, &survey.offered);
                raise(&mut self.largest, &agent.ledger.total_quantities);
            }
            Obstacle::Capabilities => {
                let accepts = query.accepts;
                let has = |test: fn(&Resource) -> bool| agent.ledger.total.iter().any(test);
                self.kinds[0] |= !accepts.revocable && has(|item| item.kind.revocable);
                self.kinds[1] |= !accepts.shared && has(|item| item.kind.shared);
                let refined = |item: &Resource| item.kind.reservations.len() > 1;
                self.kinds[2] |= !accepts.refined && has(refined);
            }
            _ => {}
        }
    }
}
