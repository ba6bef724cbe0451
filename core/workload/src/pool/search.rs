//! Chooses the agents for the tasks of one demand.
//!
//! The first criterion is the smallest `GROUP_BY` group. The second spreads an app over at least
//! [`AGENTS_MIN`] agents. The third, if new volumes are spread, is the fewest volumes of any app.
//! The last is the order of the lots (each agent's merged offers), which packs agents tightly.
//! During one search resources only shrink and counts only grow, so an agent that was rejected once
//! is not tried again.

use super::lots::{Key, Lots};
use super::{Demand, Placement, VolumeCounts};
use crate::constraint::Shares;
use crate::{Agent, Census};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Reverse;
use tepui_core::placement::{Free, Shape, on_machine};
use tepui_core::rng::Rng;
use tepui_core::time::Wall;

/// Instances are spread over this many agents if they have capacity. Packing alone would put all of
/// them on one agent, whose failure would stop the app.
const AGENTS_MIN: usize = 3;

/// How many more lots than tasks are compared when volumes are spread. It keeps the cost of a
/// search independent of the cluster's size.
const VOLUME_CHOICES: usize = 256;

pub(super) struct Search<'a> {
    lots: &'a mut Lots,
    rng: &'a mut Rng,
    census: &'a mut Census,
    demand: &'a Demand<'a>,
    now: Wall,
    shape: Shape,
    /// The ordinary resources that a lot must have, whatever revocable ones it has.
    least: Shape,
    /// An agent that already has this many tasks of the app is used only if no other agent has
    /// capacity.
    per_agent: u32,
    placed: Vec<Placement>,
    /// The volumes before this search, if the tasks have volumes that are to be spread.
    pub(super) volume_counts: Option<&'a VolumeCounts>,
    /// The volumes that this search has placed, if they are spread.
    new_volumes: VolumeCounts,
}

/// The rank of a lot (the offers of one agent to one role) as a place for the next task, compared
/// with the other lots in its group. The lot with the lowest value is chosen first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Choice {
    /// The number of instances in the agent's groups, summed over the other `GROUP_BY` constraints.
    crowding: u32,
    excess: u32,
    volumes: u32,
    key: Key,
}

impl<'a> Search<'a> {
    pub(super) fn new(
        lots: &'a mut Lots,
        rng: &'a mut Rng,
        census: &'a mut Census,
        demand: &'a Demand<'a>,
        now: Wall,
    ) -> Search<'a> {
        let total = demand.count.saturating_add(census.total() as usize);
        let shape = demand.needs.shape();
        let mut least = shape;
        if demand.needs.accepts_revocable {
            least.cpu_milli = 0;
            least.memory_mib = 0;
        }
        Search {
            shape,
            least,
            per_agent: u32::try_from(total.div_ceil(AGENTS_MIN)).unwrap_or(u32::MAX),
            placed: Vec::new(),
            volume_counts: None,
            new_volumes: VolumeCounts::new(),
            lots,
            rng,
            census,
            demand,
            now,
        }
    }

    /// Returns the placements that the search found, and removes them from the census (the task
    /// counts for constraints), which restores it to its state before the search.
    pub(super) fn finish(self) -> Vec<Placement> {
        for placement in &self.placed {
            self.census.remove(&placement.agent);
        }
        self.placed
    }

    fn is_done(&self) -> bool {
        self.placed.len() >= self.demand.count
    }

    fn agent(&self, lot: usize) -> &Agent {
        &self.lots.supply(lot).agent
    }

    fn fits(&self, lot: usize) -> bool {
        let supply = self.lots.supply(lot);
        self.census.admits(&supply.agent)
            && supply
                .lacks(self.demand.needs, &self.shape, self.now)
                .is_empty()
            && (self.demand.exclude)(&supply.agent).is_none()
    }

    fn fitting(&self, after: Option<Key>) -> impl Iterator<Item = Key> {
        let keys = self.lots.with_capacity(&self.least, after);
        keys.filter(|key| self.fits(key.lot))
    }

    fn take(&mut self, lot: usize) -> bool {
        let Some(placement) = self.lots.take(lot, self.demand.needs, self.rng) else {
            return false;
        };
        self.census.add(&placement.agent);
        if self.volume_counts.is_some() {
            *self
                .new_volumes
                .entry(placement.agent.id.clone())
                .or_default() += 1;
        }
        self.placed.push(placement);
        true
    }

    /// Places the first instance of an app with a `CLUSTER` constraint. All other instances must
    /// then use the same value of the field, so this chooses the value with the most capacity
    /// instead of the fullest agent.
    pub(super) fn start_cluster(&mut self) {
        let Some(field) = self.census.undecided() else {
            return;
        };
        let mut rooms: BTreeMap<Option<&str>, (i64, Reverse<Key>)> = BTreeMap::new();
        for key in self.fitting(None) {
            let supply = self.lots.supply(key.lot);
            let (fits, _) = on_machine(&Free::all_of(supply.capacity()), &self.shape);
            let room = rooms.entry(supply.agent.field(field));
            let (sum, _) = room.or_insert((0, Reverse(key)));
            *sum = sum.saturating_add(fits);
        }
        if let Some((_, Reverse(key))) = rooms.into_values().max() {
            self.take(key.lot);
        }
    }

    /// Places tasks that have no `GROUP_BY` constraint. Visits only as many lots (the offers of one
    /// agent to one role) as it needs.
    pub(super) fn pack(&mut self) {
        let mut crowded = Vec::new();
        let mut after = None;
        while !self.is_done() {
            let Some(key) = self.fitting(after).next() else {
                break;
            };
            // Placing a task reduces the lot's free capacity, so the lot then sorts before this key
            // and is not visited again.
            after = Some(key);
            while !self.is_done() && self.fits(key.lot) {
                if self.choice(key.lot, None).excess > 0 {
                    crowded.push(key.lot);
                    break;
                }
                if !self.take(key.lot) {
                    break;
                }
            }
        }
        self.level(&crowded, None, None);
    }

    /// Places tasks that have volumes and no `GROUP_BY` constraint.
    pub(super) fn spread_volumes(&mut self) {
        let mut before = None;
        // Constraints can rule out all compared lots after a few placements, so compare again.
        while !self.is_done() && before != Some(self.placed.len()) {
            before = Some(self.placed.len());
            let most = self.demand.count.saturating_add(VOLUME_CHOICES);
            let lots: Vec<usize> = self.fitting(None).take(most).map(|key| key.lot).collect();
            self.level(&lots, None, None);
        }
    }

    fn volumes_on(&self, agent: &Agent) -> u32 {
        let all = self.volume_counts.into_iter().chain([&self.new_volumes]);
        all.filter_map(|counts| counts.get(&agent.id)).sum()
    }

    /// Places tasks with `GROUP_BY`. If `is_strict` is set, no group exceeds its share. Returns
    /// whether that limit left capacity unused.
    pub(super) fn spread<'b>(
        &mut self,
        agents: impl Iterator<Item = &'b Agent>,
        is_strict: bool,
    ) -> bool {
        let lots: Vec<usize> = self.fitting(None).map(|key| key.lot).collect();
        if lots.is_empty() || self.is_done() {
            return false;
        }
        let missing = self.demand.count - self.placed.len();
        let shares = self.census.shares(missing, agents);
        let grouping = shares.coarsest();
        let was_limited = self.level(&lots, grouping, is_strict.then_some(shares));
        was_limited && !self.is_done()
    }

    fn in_group(&self, lot: usize, grouping: Option<usize>) -> u32 {
        grouping.map_or(0, |index| self.census.in_group(index, self.agent(lot)))
    }

    fn choice(&self, lot: usize, grouping: Option<usize>) -> Choice {
        let agent = self.agent(lot);
        Choice {
            crowding: self.census.crowding(agent) - self.in_group(lot, grouping),
            excess: (self.census.on_agent(&agent.id) + 1).saturating_sub(self.per_agent),
            volumes: self.volumes_on(agent),
            key: self.lots.key(lot),
        }
    }

    /// Sorts lots into one queue for each group of the `GROUP_BY` constraint `grouping`. A
    /// placement then only changes the priority of one queue, instead of that of every lot in the
    /// group.
    fn queues(&self, lots: &[usize], grouping: Option<usize>) -> Vec<BTreeSet<Choice>> {
        let constraint = grouping.and_then(|index| self.census.groupings().nth(index));
        let mut queues: BTreeMap<Option<&str>, BTreeSet<Choice>> = BTreeMap::new();
        for lot in lots {
            let value = constraint.and_then(|one| self.agent(*lot).field(&one.field));
            let queue = queues.entry(value).or_default();
            queue.insert(self.choice(*lot, grouping));
        }
        queues.into_values().collect()
    }

    /// Places each task on the best of `lots`, where a lot is the merged offers of one agent.
    /// Returns whether any lot was rejected because of the `GROUP_BY` limits in `shares`.
    fn level(&mut self, lots: &[usize], grouping: Option<usize>, shares: Option<Shares>) -> bool {
        let mut shares = shares;
        let mut was_limited = false;
        let mut queues = self.queues(lots, grouping);
        let head = |search: &Self, queue: &BTreeSet<Choice>, index: usize| {
            let first = *queue.first()?;
            Some((search.in_group(first.key.lot, grouping), first, index))
        };
        let mut heads: BTreeSet<_> = queues
            .iter()
            .enumerate()
            .filter_map(|(index, queue)| head(self, queue, index))
            .collect();
        while !self.is_done() {
            let Some((_, choice, index)) = heads.pop_first() else {
                break;
            };
            let queue = &mut queues[index];
            let lot = choice.key.lot;
            queue.remove(&choice);
            let is_admitted = |shares: &Shares| shares.admit(self.census, self.agent(lot));
            if !self.fits(lot) {
                // Drop the lot from the queue, because the task does not fit it. The next branch
                // drops it too, if its group already has its full share of the app's instances.
            } else if !shares.as_ref().is_none_or(is_admitted) {
                was_limited = true;
            } else if self.choice(lot, grouping) != choice {
                // A placement on another lot has changed one of this lot's instance counts, so
                // queue it again with its new rank.
                queue.insert(self.choice(lot, grouping));
            } else {
                if let Some(shares) = &mut shares {
                    shares.take(self.census, self.agent(lot));
                }
                if self.take(lot) {
                    queue.insert(self.choice(lot, grouping));
                }
            }
            heads.extend(head(self, queue, index));
        }
        was_limited
    }
}
