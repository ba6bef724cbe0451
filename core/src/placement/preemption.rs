//! Chooses the agents for a claim, and the tasks that must stop there.
//!
//! Parts go first where they were promised, then where they fit, and then where the fewest and
//! youngest victims make room for one more. Finding the smallest set is NP-hard, so the search is
//! greedy. It guarantees that no single victim could be spared.

use crate::model::Limits;
use crate::resources::{Quantities, Resources, Role, Scalar};
use crate::time::Wall;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;

/// How many more sites with suitable victims are compared than parts are missing. The sites that
/// lack least are compared first, so a large cluster costs no look at each task.
const SITES_COMPARED: usize = 256;

/// The value of [`shortfall`] for one resource that is missing completely.
const WHOLE: i128 = 1 << 20;

/// What a claim needs, and what it may take.
#[derive(Clone, Debug, PartialEq)]
pub struct Need {
    /// The amounts of one part.
    pub amounts: Quantities,
    /// The number of parts.
    pub count: u32,
    /// The maximum number of parts on one site.
    pub per_agent_max: Option<u32>,
    /// Whether all parts must fit, or none is placed.
    pub together: bool,
    /// Victims are chosen only while fewer parts than this are placed.
    pub preempt_max: u32,
    /// How much of [`Site::available`] may be taken on all sites together.
    pub free_max: Limits,
    /// For each top-level role with a guarantee, how much may be taken from it: see [`slack`].
    pub slack: BTreeMap<Role, Limits>,
}

impl Need {
    /// Creates a need for independent parts, without limits.
    #[must_use]
    pub const fn new(amounts: Quantities, count: u32) -> Need {
        Need {
            amounts,
            count,
            per_agent_max: None,
            together: false,
            preempt_max: u32::MAX,
            free_max: Limits::NONE,
            slack: BTreeMap::new(),
        }
    }
}

/// An agent that is suitable for the claim.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Site {
    /// What is free, offered or about to be free, and not promised to other claims.
    pub available: Quantities,
    /// At least the sum of the site's victims.
    pub preemptible: Quantities,
    /// The number of parts that an earlier choice has placed here.
    pub kept: u32,
}

/// A task that may be stopped, or tasks that can only be stopped together.
#[derive(Clone, Debug, PartialEq)]
pub struct Victim {
    /// The role in which the tasks run.
    pub role: Role,
    /// What becomes free.
    pub amounts: Quantities,
    /// The number of tasks that would be stopped. Zero if they are being stopped anyway.
    pub tasks: u32,
    /// When the oldest of the tasks started.
    pub started_at: Wall,
}

/// The parts and victims on one site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placed {
    /// The site's index.
    pub site: usize,
    /// The number of parts, above zero.
    pub parts: u32,
    /// Indices into the site's list of victims.
    pub victims: Vec<usize>,
}

/// The result of [`choose`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Choice {
    /// The sites that get parts, by index.
    pub placed: Vec<Placed>,
}

impl Choice {
    /// The number of parts that fit.
    #[must_use]
    pub fn parts(&self) -> u32 {
        self.placed.iter().map(|placed| placed.parts).sum()
    }
}

/// Whether `role` or one of its ancestors is in `marked`.
#[must_use]
pub fn is_marked(marked: &BTreeSet<Role>, role: &Role) -> bool {
    marked.iter().any(|one| one.covers(role))
}

/// Whether a claim in the role `claimant` may stop tasks of the role `victim`, as far as the marks
/// decide. A marked claimant is also limited by [`parts_guaranteed`].
#[must_use]
pub fn may_preempt(marked: &BTreeSet<Role>, claimant: &Role, victim: &Role) -> bool {
    if !is_marked(marked, victim) {
        return false;
    }
    // Roles with the same top-level role share one guarantee.
    !is_marked(marked, claimant) || claimant.top() != victim.top()
}

/// Whether a task with these resources is never stopped: it has a volume, or uses a reservation.
#[must_use]
pub fn is_protected(resources: &Resources) -> bool {
    let mut kinds = resources.iter().map(|item| &item.kind);
    kinds.any(|kind| kind.disk.is_some() || !kind.reservations.is_empty())
}

/// For each guaranteed resource, how much more than its guarantee a role uses.
#[must_use]
pub fn slack(guarantees: &Quantities, used: &Quantities) -> Limits {
    let mut slack = Limits::NONE;
    for (name, milli) in guarantees.iter() {
        set_limit(&mut slack, name, used.milli(name) - milli);
    }
    slack
}

/// How many parts of `amounts` stay within `room`.
#[must_use]
pub fn parts_within(room: &Limits, amounts: &Quantities) -> u32 {
    let limited = amounts.iter();
    let counts = limited.filter_map(|(name, milli)| Some(room.milli(name)? / milli));
    counts.map(to_count).min().unwrap_or(u32::MAX)
}

/// How many more parts of `amounts` a role can start within its guarantees. Zero if none of these
/// resources is guaranteed.
#[must_use]
pub fn parts_guaranteed(guarantees: &Quantities, used: &Quantities, amounts: &Quantities) -> u32 {
    let unmet = guarantees.saturating_sub(used);
    let guaranteed = amounts.iter();
    let guaranteed = guaranteed.filter(|(name, _)| guarantees.milli(name) > 0);
    let counts = guaranteed.map(|(name, milli)| unmet.milli(name) / milli);
    counts.map(to_count).min().unwrap_or(0)
}

/// How many parts of `amounts` fit into `room`.
#[must_use]
pub fn parts_in(room: &Quantities, amounts: &Quantities) -> u32 {
    let counts = amounts.iter().map(|(name, milli)| room.milli(name) / milli);
    counts.map(to_count).min().unwrap_or(u32::MAX)
}

/// The amounts of `parts` parts.
#[must_use]
pub fn amounts_of(parts: u32, amounts: &Quantities) -> Quantities {
    let times = |milli: i64| milli.saturating_mul(i64::from(parts));
    let mut sum = Quantities::from_columns(amounts.dense().map(times));
    for (name, milli) in amounts.rest() {
        sum.add_milli(name, times(*milli));
    }
    sum
}

/// How far `room` is from holding `wanted`: the sum of the missing fractions of all resources.
/// Zero only if nothing is missing.
pub(crate) fn shortfall(room: &Quantities, wanted: &Quantities) -> i128 {
    let fractions = wanted.iter().map(|(name, milli)| {
        let missing = i128::from((milli - room.milli(name)).max(0));
        (missing * WHOLE + i128::from(milli) - 1) / i128::from(milli)
    });
    fractions.sum()
}

/// `amounts`, reduced to `limits`.
pub(crate) fn capped(amounts: &Quantities, limits: &Limits) -> Quantities {
    if limits.is_empty() {
        return amounts.clone();
    }
    let mut capped = Quantities::ZERO;
    for (name, milli) in amounts.iter() {
        let most = limits.milli(name).unwrap_or(milli);
        capped.add_milli(&Arc::from(name), milli.min(most));
    }
    capped
}

/// Sets a limit to `milli` thousandths, or to the nearest valid amount.
pub fn set_limit(limits: &mut Limits, name: &str, milli: i64) {
    let amount = Scalar::from_milli(milli.clamp(0, Scalar::MAX.milli()));
    limits.set(name, amount.expect("clamped to the valid range"));
}

/// What remains of `limits` after `used` is taken.
#[must_use]
pub fn reduced(limits: &Limits, used: &Quantities) -> Limits {
    let mut left = Limits::NONE;
    for (name, limit) in limits.iter() {
        set_limit(&mut left, name, limit.milli() - used.milli(name));
    }
    left
}

fn to_count(parts: i64) -> u32 {
    u32::try_from(parts).unwrap_or(u32::MAX)
}

/// Places as many parts of `need` as possible. `victims_of` lists the tasks that may be stopped on
/// a site; it is called at most once for each site, and only if parts do not fit otherwise.
#[must_use]
pub fn choose(need: &Need, sites: &[Site], victims_of: impl FnMut(usize) -> Vec<Victim>) -> Choice {
    let mut search = Search {
        need,
        sites,
        slots: BTreeMap::new(),
        parts: 0,
        drawn: Quantities::ZERO,
        slack: need.slack.clone(),
    };
    search.place_kept();
    search.place_in_available();
    search.place_on_victims(victims_of);
    if need.together && search.parts < need.count {
        return Choice::default();
    }
    search.spare_victims();
    let used = search.slots.into_iter().filter(|(_, slot)| slot.parts > 0);
    let placed = used.map(|(site, slot)| Placed {
        site,
        parts: slot.parts,
        victims: slot.chosen,
    });
    Choice {
        placed: placed.collect(),
    }
}

/// The state of the search on one site.
#[derive(Default)]
struct Slot {
    parts: u32,
    /// How much of the site's available amounts the parts use.
    drawn: Quantities,
    victims: Vec<Victim>,
    chosen: Vec<usize>,
    /// The sum of the chosen victims' amounts.
    freed: Quantities,
}

/// What one more part on a site costs. Less is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    tasks: u32,
    oldest: Reverse<Wall>,
}

/// The order in which the victims of one site are tried.
#[derive(Clone, Copy)]
enum Order {
    MostHelpful,
    LeastHelpful,
}

struct Search<'a> {
    need: &'a Need,
    sites: &'a [Site],
    slots: BTreeMap<usize, Slot>,
    parts: u32,
    /// The sum of [`Slot::drawn`].
    drawn: Quantities,
    /// What may still be taken from roles with a guarantee.
    slack: BTreeMap<Role, Limits>,
}

impl Search<'_> {
    fn parts_on(&self, site: usize) -> u32 {
        self.slots.get(&site).map_or(0, |slot| slot.parts)
    }

    /// How many parts fit into `room` on one site.
    fn fitting(&self, room: &Quantities) -> u32 {
        let most = self.need.per_agent_max.unwrap_or(u32::MAX);
        parts_in(room, &self.need.amounts).min(most)
    }

    /// What the parts on a site can use, with the victims that are chosen so far.
    fn room(&self, site: usize) -> Quantities {
        let available = &self.sites[site].available;
        let budget = reduced(&self.need.free_max, &self.drawn);
        let Some(slot) = self.slots.get(&site) else {
            return capped(available, &budget);
        };
        let mut room = capped(&available.saturating_sub(&slot.drawn), &budget);
        room.add(&slot.drawn);
        room.add(&slot.freed);
        room
    }

    fn set_parts(&mut self, site: usize, parts: u32) {
        let slot = self.slots.entry(site).or_default();
        self.parts = self.parts - slot.parts + parts;
        self.drawn.sub(&slot.drawn);
        slot.parts = parts;
        slot.drawn = amounts_of(parts, &self.need.amounts).saturating_sub(&slot.freed);
        self.drawn.add(&slot.drawn);
    }

    /// Adds up to `most` parts to a site, without further victims. Returns how many it added.
    fn fill(&mut self, site: usize, most: u32) -> u32 {
        let before = self.parts_on(site);
        let added = self.fitting(&self.room(site)).saturating_sub(before);
        let added = added.min(most);
        if added > 0 {
            self.set_parts(site, before + added);
        }
        added
    }

    fn place_kept(&mut self) {
        for (index, site) in self.sites.iter().enumerate() {
            if site.kept > 0 {
                // `free_max` was checked when these parts were placed first.
                let parts = self.fitting(&site.available).min(site.kept);
                self.set_parts(index, parts.min(self.need.count - self.parts));
            }
        }
    }

    /// Uses the fullest sites first, so that large gaps remain.
    fn place_in_available(&mut self) {
        let mut fitting = Vec::new();
        for (index, site) in self.sites.iter().enumerate() {
            if site.available.contains(&self.need.amounts) {
                fitting.push((parts_in(&site.available, &self.need.amounts), index));
            }
        }
        fitting.sort_unstable();
        for (_, site) in fitting {
            if self.parts == self.need.count {
                return;
            }
            self.fill(site, self.need.count - self.parts);
        }
    }

    /// The sites on which victims might make room for another part, those that lack least first.
    fn promising(&self, goal: u32) -> Vec<usize> {
        let mut promising = Vec::new();
        let mut reachable = self.parts;
        for (index, site) in self.sites.iter().enumerate() {
            if site.preemptible.is_zero() {
                continue;
            }
            let mut most = site.available.clone();
            most.add(&site.preemptible);
            let parts = self.parts_on(index);
            let more = self.fitting(&most).saturating_sub(parts);
            if more > 0 {
                reachable = reachable.saturating_add(more);
                let wanted = amounts_of(parts + 1, &self.need.amounts);
                promising.push((shortfall(&site.available, &wanted), index));
            }
        }
        if self.need.together && reachable.min(goal) < self.need.count {
            return Vec::new();
        }
        promising.sort_unstable();
        promising.into_iter().map(|(_, site)| site).collect()
    }

    fn place_on_victims(&mut self, mut victims_of: impl FnMut(usize) -> Vec<Victim>) {
        let goal = self.need.count.min(self.need.preempt_max);
        if self.parts >= goal {
            return;
        }
        let compared = (goal - self.parts) as usize + SITES_COMPARED;
        let mut promising = self.promising(goal).into_iter();
        let mut cheapest = BTreeSet::new();
        while self.parts < goal {
            while cheapest.len() < compared
                && let Some(site) = promising.next()
            {
                self.slots.entry(site).or_default().victims = victims_of(site);
                cheapest.extend(self.price(site).map(|(cost, _)| (cost, site)));
            }
            let Some((expected, site)) = cheapest.pop_first() else {
                return;
            };
            // Choices on other sites may have used up a role's slack since the site was priced.
            let Some((cost, victims)) = self.price(site) else {
                continue;
            };
            if cost <= expected {
                self.take(site, victims);
            }
            cheapest.extend(self.price(site).map(|(cost, _)| (cost, site)));
        }
    }

    /// Chooses these victims, and places one more part.
    fn take(&mut self, site: usize, victims: Vec<usize>) {
        let slot = self.slots.get_mut(&site).expect("the site was priced");
        for index in victims {
            let victim = &slot.victims[index];
            spend(&mut self.slack, victim);
            slot.freed.add(&victim.amounts);
            slot.chosen.push(index);
        }
        let parts = slot.parts + 1;
        self.set_parts(site, parts);
    }

    /// The victims that make room for one more part on a site; `None` if there are not enough.
    fn price(&self, site: usize) -> Option<(Cost, Vec<usize>)> {
        let slot = &self.slots[&site];
        if Some(slot.parts) == self.need.per_agent_max {
            return None;
        }
        let wanted = amounts_of(slot.parts + 1, &self.need.amounts);
        let missing = wanted.saturating_sub(&self.room(site));
        // A large victim can leave too little slack for the rest, where small ones would do.
        let mut victims = self
            .cover(slot, &missing, Order::MostHelpful)
            .or_else(|| self.cover(slot, &missing, Order::LeastHelpful))?;
        victims.sort_by_key(|index| slot.victims[*index].started_at);
        let mut freed = Quantities::ZERO;
        for index in &victims {
            freed.add(&slot.victims[*index].amounts);
        }
        victims.retain(|index| {
            let without = freed.saturating_sub(&slot.victims[*index].amounts);
            let is_needed = !without.contains(&missing);
            if !is_needed {
                freed = without;
            }
            is_needed
        });
        let chosen = victims.iter().map(|index| &slot.victims[*index]);
        let oldest = chosen.clone().map(|victim| victim.started_at).min();
        let cost = Cost {
            tasks: chosen.map(|victim| victim.tasks).sum(),
            oldest: Reverse(oldest.unwrap_or(Wall(i64::MAX))),
        };
        Some((cost, victims))
    }

    /// Picks victims, one at a time, until they free `missing`.
    fn cover(&self, slot: &Slot, missing: &Quantities, order: Order) -> Option<Vec<usize>> {
        let mut left: BTreeSet<usize> = (0..slot.victims.len()).collect();
        for index in &slot.chosen {
            left.remove(index);
        }
        let mut missing = missing.clone();
        let mut slack = self.slack.clone();
        let mut picked = Vec::new();
        while !missing.is_zero() {
            let all = shortfall(&Quantities::ZERO, &missing);
            let ranked = left.iter().filter_map(|index| {
                let victim = &slot.victims[*index];
                let helps = missing
                    .iter()
                    .any(|(name, _)| victim.amounts.milli(name) > 0);
                if !helps || !is_affordable(&slack, victim) {
                    return None;
                }
                let help = all - shortfall(&victim.amounts, &missing);
                let score = match order {
                    Order::MostHelpful => help / i128::from(victim.tasks.max(1)),
                    Order::LeastHelpful => -help,
                };
                Some((victim.tasks == 0, score, victim.started_at, *index))
            });
            let (.., index) = ranked.max()?;
            let victim = &slot.victims[index];
            spend(&mut slack, victim);
            missing = missing.saturating_sub(&victim.amounts);
            left.remove(&index);
            picked.push(index);
        }
        Some(picked)
    }

    /// Drops each victim without which as many parts fit, oldest first. A large victim that was
    /// chosen late can make room for parts that were placed before.
    fn spare_victims(&mut self) {
        let mut chosen = Vec::new();
        for (site, slot) in &self.slots {
            for index in &slot.chosen {
                chosen.push((slot.victims[*index].started_at, *site, *index));
            }
        }
        chosen.sort_unstable();
        let mut roomy: BTreeSet<usize> = self.slots.keys().copied().collect();
        for (_, site, index) in chosen {
            roomy.retain(|other| self.spare_parts(*other) > 0);
            let amounts = self.slots[&site].victims[index].amounts.clone();
            let remaining = self.fitting(&self.room(site).saturating_sub(&amounts));
            let before = self.parts_on(site);
            let mut lost = before.saturating_sub(remaining);
            let others = roomy.iter().copied().filter(|other| *other != site);
            let spare = others.clone().map(|other| self.spare_parts(other));
            if spare.fold(0, u32::saturating_add) < lost {
                continue;
            }
            let slot = self.slots.get_mut(&site).expect("listed above");
            slot.chosen.retain(|other| *other != index);
            slot.freed.sub(&amounts);
            self.set_parts(site, before - lost);
            for other in others {
                let moved = self.spare_parts(other).min(lost);
                self.set_parts(other, self.parts_on(other) + moved);
                lost -= moved;
            }
            assert_eq!(lost, 0, "the other sites had room for these parts");
        }
    }

    /// How many more parts fit on a site without further victims, and without more of `free_max`.
    fn spare_parts(&self, site: usize) -> u32 {
        let slot = &self.slots[&site];
        let mut drawn = Limits::NONE;
        for (name, _) in self.need.free_max.iter() {
            set_limit(&mut drawn, name, slot.drawn.milli(name));
        }
        let mut room = capped(&self.sites[site].available, &drawn);
        room.add(&slot.freed);
        self.fitting(&room).saturating_sub(slot.parts)
    }
}

fn is_affordable(slack: &BTreeMap<Role, Limits>, victim: &Victim) -> bool {
    if slack.is_empty() {
        return true;
    }
    let left = slack.get(&victim.role.top());
    left.is_none_or(|left| left.contains(&victim.amounts))
}

fn spend(slack: &mut BTreeMap<Role, Limits>, victim: &Victim) {
    if let Some(left) = slack.get_mut(&victim.role.top()) {
        *left = reduced(left, &victim.amounts);
    }
}

#[cfg(test)]
mod tests;
