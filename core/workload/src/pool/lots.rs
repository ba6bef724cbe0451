//! The offers of the current step, merged into lots and sorted in the order in which they are
//! tried. A lot consists of the offers of one agent to one role.

use super::supply::{Supply, shortages};
use super::{Needs, Placement};
use crate::Agent;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Bound;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, OfferId};
use tepui_core::model::{Offer, OfferOperation};
use tepui_core::placement::{Capacity, Free, GPUS_MAX, Measure, Policy, Rank, Shape};
use tepui_core::resources::{Resources, Role};
use tepui_core::rng::Rng;

/// The maximum number of task sizes that the pool remembers as too large for all of its offers.
const OVERSIZED_MAX: usize = 16;

/// The offers of one agent to one role, which one `ACCEPT` can use together.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Lot {
    pub(super) supply: Supply,
    pub(super) offer_ids: Vec<OfferId>,
    pub(super) operations: Vec<OfferOperation>,
    key: Key,
}

/// The sort key of lots: the least free capacity first, so that large agents stay free for large
/// tasks. Agents with free GPUs come last, because their GPUs are useless once other tasks have
/// taken their CPUs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Key {
    has_gpus: bool,
    rank: Rank,
    pub(super) lot: usize,
}

impl Key {
    fn new(capacity: &Capacity, lot: usize) -> Key {
        Key {
            has_gpus: capacity.gpus > 0,
            rank: Policy::BestFit.rank(&Free::all_of(capacity), &Measure::new(&[], [])),
            lot,
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Lots {
    lots: Vec<Lot>,
    by_agent: BTreeMap<(AgentId, Role), usize>,
    order: BTreeSet<Key>,
    /// Task sizes that were found to fit into no lot. A task that is at least as large can be
    /// rejected without a search.
    oversized: Vec<Shape>,
    /// Whether any offer has revocable resources.
    #[serde(default)]
    has_revocable: bool,
}

impl Lots {
    /// Adds an offer to the lot for its agent and role, creating the lot if necessary. Returns the
    /// lot's index.
    pub(super) fn add(&mut self, agent: Arc<Agent>, offer: &Arc<Offer>) -> usize {
        self.oversized.clear();
        self.has_revocable |= offer.resources.iter().any(|item| item.kind.revocable);
        let name = (offer.agent_id.clone(), offer.role.clone());
        if let Some(&index) = self.by_agent.get(&name) {
            let lot = &mut self.lots[index];
            lot.offer_ids.push(offer.id.clone());
            // Add the offer's resources to the lot. If the sum overflows, leave them out, so that
            // this offer is later declined unused.
            if let Ok(sum) = lot.supply.left().checked_add(&offer.resources) {
                self.set_left(index, sum);
            }
            return index;
        }
        let supply = Supply::new(agent, offer);
        let key = Key::new(supply.capacity(), self.lots.len());
        self.by_agent.insert(name, key.lot);
        self.order.insert(key);
        self.lots.push(Lot {
            supply,
            offer_ids: vec![offer.id.clone()],
            operations: Vec::new(),
            key,
        });
        key.lot
    }

    /// Returns the index of the lot (the merged offers) of this agent and `role`. If `role` is
    /// `None`, returns the agent's first lot, whichever role it is offered to.
    pub(super) fn of_agent(&self, agent_id: &AgentId, role: Option<&Role>) -> Option<usize> {
        let first = (agent_id.clone(), role.cloned().unwrap_or_else(Role::any));
        let ((agent, own), lot) = self.by_agent.range(first..).next()?;
        (agent == agent_id && role.is_none_or(|role| role == own)).then_some(*lot)
    }

    pub(super) fn has_revocable(&self) -> bool {
        self.has_revocable
    }

    pub(super) fn all(&self) -> &[Lot] {
        &self.lots
    }

    pub(super) fn into_all(self) -> Vec<Lot> {
        self.lots
    }

    pub(super) fn supply(&self, index: usize) -> &Supply {
        &self.lots[index].supply
    }

    pub(super) fn key(&self, index: usize) -> Key {
        self.lots[index].key
    }

    pub(super) fn operations(&mut self, index: usize) -> &mut Vec<OfferOperation> {
        &mut self.lots[index].operations
    }

    /// Returns the lots that sort after the key `after` and have enough free resources for `shape`,
    /// in order.
    pub(super) fn with_capacity(
        &self,
        shape: &Shape,
        after: Option<Key>,
    ) -> impl Iterator<Item = Key> {
        let least = Capacity {
            cpu_milli: shape.cpu_milli,
            memory_mib: shape.memory_mib,
            gpus: (shape.gpus as usize).min(GPUS_MAX),
            ..Capacity::default()
        };
        let start = after.map_or(Bound::Included(Key::new(&least, 0)), Bound::Excluded);
        let keys = self.order.range((start, Bound::Unbounded)).copied();
        keys.filter(move |key| shortages(self.supply(key.lot).capacity(), shape).is_empty())
    }

    /// Whether any lot has enough free resources for `shape`.
    pub(super) fn has_capacity(&mut self, shape: &Shape) -> bool {
        let is_within = |small: &Shape| {
            small.cpu_milli <= shape.cpu_milli
                && small.memory_mib <= shape.memory_mib
                && small.disk_mib <= shape.disk_mib
                && small.ports <= shape.ports
                && small.gpus <= shape.gpus
        };
        if self.oversized.iter().any(is_within) {
            return false;
        }
        let has_capacity = self.with_capacity(shape, None).next().is_some();
        if !has_capacity {
            if self.oversized.len() == OVERSIZED_MAX {
                self.oversized.remove(0);
            }
            self.oversized.push(*shape);
        }
        has_capacity
    }

    pub(super) fn take(&mut self, index: usize, needs: &Needs, rng: &mut Rng) -> Option<Placement> {
        let (resources, host_ports) = self.lots[index].supply.take(needs, rng)?;
        self.sort_in(index);
        Some(self.placement(index, resources, host_ports))
    }

    /// The reverse of [`Self::take`].
    pub(super) fn give_back(&mut self, placement: &Placement) {
        let left = self.supply(placement.lot).left();
        if let Ok(sum) = left.checked_add(&placement.resources) {
            self.oversized.clear();
            self.set_left(placement.lot, sum);
        }
    }

    pub(super) fn placement(&self, lot: usize, resources: Resources, ports: Vec<u16>) -> Placement {
        let supply = self.supply(lot);
        Placement {
            agent: Arc::clone(&supply.agent),
            framework_id: supply.offer.framework_id.clone(),
            role: supply.offer.role.clone(),
            resources,
            host_ports: ports,
            lot,
        }
    }

    pub(super) fn set_left(&mut self, index: usize, left: Resources) {
        self.lots[index].supply.set_left(left);
        self.sort_in(index);
    }

    fn sort_in(&mut self, index: usize) {
        let lot = &mut self.lots[index];
        self.order.remove(&lot.key);
        lot.key = Key::new(lot.supply.capacity(), index);
        self.order.insert(lot.key);
    }
}
