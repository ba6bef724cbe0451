//! The greedy search behind [`choose`].

use super::{
    Choice, Need, Placed, Site, Victim, amounts_of, capped, parts_in, reduced, set_limit, shortfall,
};
use crate::model::Limits;
use crate::resources::{Quantities, Role};
use crate::time::Wall;
use alloc::collections::{BTreeMap, BTreeSet, BinaryHeap};
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::mem;

/// How many more sites with suitable victims are compared than parts are missing. The sites that
/// lack least are compared first, so a large cluster costs no look at each task.
pub const SITES_COMPARED: usize = 256;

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
        members: BTreeMap::new(),
        stopped: BTreeSet::new(),
    };
    search.place_kept();
    search.place_in_available();
    let fruitless = search.place_on_victims(victims_of);
    if need.together && search.parts < need.count {
        let placed = Vec::new();
        return Choice { placed, fruitless };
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
        fruitless,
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

impl Slot {
    fn choose(&mut self, index: usize) {
        self.freed.add(&self.victims[index].amounts);
        self.chosen.push(index);
    }
}

/// A site, and an index into its victims.
type Position = (usize, usize);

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
    /// The members of each group on the examined sites.
    members: BTreeMap<usize, Vec<Position>>,
    /// The chosen groups. All of their `members` are chosen.
    stopped: BTreeSet<usize>,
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

    /// The sites on which victims might make room for another part, each with what it lacks. It is
    /// a heap, because few of them are examined.
    fn promising(&self, goal: u32) -> BinaryHeap<Reverse<(i128, usize)>> {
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
                promising.push(Reverse((shortfall(&site.available, &wanted), index)));
            }
        }
        if self.need.together && reachable.min(goal) < self.need.count {
            return BinaryHeap::new();
        }
        BinaryHeap::from(promising)
    }

    /// Returns the examined sites on which victims cannot make room.
    fn place_on_victims(&mut self, mut victims_of: impl FnMut(usize) -> Vec<Victim>) -> Vec<usize> {
        let mut fruitless = Vec::new();
        let goal = self.need.count.min(self.need.preempt_max);
        if self.parts >= goal {
            return fruitless;
        }
        let compared = (goal - self.parts) as usize + SITES_COMPARED;
        let mut promising = self.promising(goal);
        let mut cheapest = BTreeSet::new();
        while self.parts < goal {
            while cheapest.len() < compared
                && fruitless.len() < self.need.fruitless_max
                && let Some(Reverse((_, site))) = promising.pop()
            {
                self.examine(site, victims_of(site));
                if let Some((cost, _)) = self.price(site) {
                    cheapest.insert((cost, site));
                } else {
                    fruitless.push(site);
                }
            }
            let Some((expected, site)) = cheapest.pop_first() else {
                break;
            };
            // Choices on other sites may have used up a role's slack since the site was priced.
            let Some((cost, victims)) = self.price(site) else {
                continue;
            };
            let mut changed = BTreeSet::from([site]);
            if cost <= expected {
                self.take(site, victims, &mut changed);
            }
            for site in changed {
                cheapest.extend(self.price(site).map(|(cost, _)| (cost, site)));
            }
        }
        fruitless
    }

    /// Records a site's victims. The first member of a group there stands for all of them: it gets
    /// their amounts, and the cost of the whole group.
    fn examine(&mut self, site: usize, victims: Vec<Victim>) {
        let slot = self.slots.entry(site).or_default();
        slot.victims = victims;
        let mut firsts = BTreeMap::new();
        let mut stopped = Vec::new();
        for index in 0..slot.victims.len() {
            let victim = &mut slot.victims[index];
            let Some(group) = &victim.group else {
                continue;
            };
            victim.tasks = group.tasks;
            victim.started_at = group.started_at;
            let id = group.id;
            let amounts = mem::take(&mut victim.amounts);
            let first = *firsts.entry(id).or_insert(index);
            slot.victims[first].amounts.add(&amounts);
            self.members.entry(id).or_default().push((site, index));
            if self.stopped.contains(&id) {
                stopped.push(index);
            }
        }
        for index in stopped {
            slot.choose(index);
        }
    }

    /// The victim at `position`, or all members of its group.
    fn ending_with(&self, position: Position) -> Vec<Position> {
        let (site, index) = position;
        match &self.slots[&site].victims[index].group {
            Some(group) => self.members[&group.id].clone(),
            None => Vec::from([position]),
        }
    }

    /// Chooses these victims, and places one more part. Adds the sites that gain room to `changed`.
    fn take(&mut self, site: usize, victims: Vec<usize>, changed: &mut BTreeSet<usize>) {
        for index in victims {
            let victim = &self.slots[&site].victims[index];
            spend(&mut self.slack, victim);
            if let Some(group) = &victim.group {
                self.stopped.insert(group.id);
            }
            for (other, member) in self.ending_with((site, index)) {
                let slot = self.slots.get_mut(&other).expect("the site was examined");
                slot.choose(member);
                changed.insert(other);
            }
        }
        self.set_parts(site, self.parts_on(site) + 1);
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
                if !missing.overlaps(&victim.amounts) || !is_affordable(&slack, victim) {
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
        let mut listed = BTreeSet::new();
        for (site, slot) in &self.slots {
            for index in &slot.chosen {
                let victim = &slot.victims[*index];
                let group = victim.group.as_ref();
                if group.is_none_or(|group| listed.insert(group.id)) {
                    chosen.push((victim.started_at, (*site, *index)));
                }
            }
        }
        chosen.sort_unstable();
        let mut roomy: BTreeSet<usize> = self.slots.keys().copied().collect();
        for (_, position) in chosen {
            roomy.retain(|other| self.spare_parts(*other) > 0);
            self.spare(&self.ending_with(position), &roomy);
        }
    }

    /// Drops these victims if the parts that need them fit on the `roomy` sites instead.
    fn spare(&mut self, victims: &[Position], roomy: &BTreeSet<usize>) {
        let mut rooms = BTreeMap::new();
        for (site, index) in victims {
            // Several sites must not each count on the rest of `free_max`.
            let room = rooms.entry(*site).or_insert_with(|| match victims.len() {
                1 => self.room(*site),
                _ => self.own_room(*site),
            });
            *room = room.saturating_sub(&self.slots[site].victims[*index].amounts);
        }
        let mut lost = 0;
        let mut most = BTreeMap::new();
        for site in roomy {
            most.insert(*site, self.fitting(&self.own_room(*site)));
        }
        for (site, room) in &rooms {
            lost += self.parts_on(*site).saturating_sub(self.fitting(room));
            most.insert(*site, self.fitting(room));
        }
        let spare = most.iter();
        let spare = spare.map(|(site, most)| most.saturating_sub(self.parts_on(*site)));
        if spare.fold(0, u32::saturating_add) < lost {
            return;
        }
        for (site, index) in victims {
            let slot = self.slots.get_mut(site).expect("the site was examined");
            slot.chosen.retain(|other| other != index);
            slot.freed.sub(&slot.victims[*index].amounts);
        }
        for (site, most) in most {
            let parts = self.parts_on(site);
            let moved = most.saturating_sub(parts).min(lost);
            self.set_parts(site, parts.min(most) + moved);
            lost -= moved;
        }
        assert_eq!(lost, 0, "the other sites had room for these parts");
    }

    /// Like [`Search::room`], but without more of `free_max`.
    fn own_room(&self, site: usize) -> Quantities {
        let slot = &self.slots[&site];
        let mut drawn = Limits::NONE;
        for (name, _) in self.need.free_max.iter() {
            set_limit(&mut drawn, name, slot.drawn.milli(name));
        }
        let mut room = capped(&self.sites[site].available, &drawn);
        room.add(&slot.freed);
        room
    }

    /// How many more parts fit into a site's own room.
    fn spare_parts(&self, site: usize) -> u32 {
        let fitting = self.fitting(&self.own_room(site));
        fitting.saturating_sub(self.parts_on(site))
    }
}

fn is_affordable(slack: &BTreeMap<Role, Limits>, victim: &Victim) -> bool {
    if slack.is_empty() {
        return true;
    }
    let left = slack.get(&victim.role.top());
    left.is_none_or(|left| left.contains(victim.loss()))
}

fn spend(slack: &mut BTreeMap<Role, Limits>, victim: &Victim) {
    if let Some(left) = slack.get_mut(&victim.role.top()) {
        *left = reduced(left, victim.loss());
    }
}
