//! Finds every obstacle between a framework and the resources of one agent.
//!
//! The survey runs the same checks as allocation. When a check fails, it changes the terms as a
//! remedy would, and continues until all checks pass. The changes that were necessary are the
//! obstacles.

use super::{Question, Unanswered};
use crate::allocator::accepts::Accepts;
use crate::allocator::allowance::Stage;
use crate::allocator::counted::is_bounded;
use crate::allocator::quotas::Quotas;
use crate::allocator::terms::{Failed, Terms, Waived, sum};
use crate::allocator::{Allocator, FrameworkIndex};
use crate::resources::{Quantities, Resource, ResourceKind, Resources, Scalar, Value};
use crate::time::{Now, Time};
use alloc::vec::Vec;

/// A reason why an agent is not offered to a framework.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    SetAside,
    OwnOffers,
    Filter,
    GpuCapability,
    RegionCapability,
    Capabilities,
    Excluded,
    OwnMinimum,
    Limits,
    Guarantees,
    InUse,
    Reserved,
    TooSmall,
    OthersOffers,
    TooLarge,
    TooLittle,
    Ports,
    GpuModel,
}

impl Obstacle {
    pub(super) const ALL: [Obstacle; 18] = [
        Obstacle::SetAside,
        Obstacle::OwnOffers,
        Obstacle::Filter,
        Obstacle::GpuCapability,
        Obstacle::RegionCapability,
        Obstacle::Capabilities,
        Obstacle::Excluded,
        Obstacle::OwnMinimum,
        Obstacle::Limits,
        Obstacle::Guarantees,
        Obstacle::InUse,
        Obstacle::Reserved,
        Obstacle::TooSmall,
        Obstacle::OthersOffers,
        Obstacle::TooLarge,
        Obstacle::TooLittle,
        Obstacle::Ports,
        Obstacle::GpuModel,
    ];

    /// Whether the obstacle is a lack of free resources, which affects every framework.
    pub(super) const fn is_lack(self) -> bool {
        matches!(
            self,
            Obstacle::OwnOffers
                | Obstacle::InUse
                | Obstacle::TooSmall
                | Obstacle::OthersOffers
                | Obstacle::TooLarge
                | Obstacle::TooLittle
                | Obstacle::Ports
                | Obstacle::GpuModel
        )
    }
}

/// The obstacles that prevent one agent's resources from being offered to a framework.
#[derive(Clone, Debug, Default)]
pub(super) struct Survey {
    /// One bit for each [`Obstacle`].
    found: u32,
    /// The amounts that the agent can offer to the client now.
    pub(super) offered: Quantities,
    /// The amounts that the agent lacks for an offer to the client.
    pub(super) missing: Quantities,
    /// The largest shortfall of any resource, in thousandths of the required amount.
    pub(super) distance: i64,
    /// When the framework's offer filters for this agent expire.
    pub(super) filtered_until: Time,
}

impl Survey {
    pub(super) fn has(&self, obstacle: Obstacle) -> bool {
        self.found >> obstacle as u32 & 1 == 1
    }

    fn add(&mut self, obstacle: Obstacle) {
        self.found |= 1 << obstacle as u32;
    }

    pub(super) fn count(&self) -> u32 {
        self.found.count_ones()
    }
}

/// A question about why a framework gets no offers, together with the allocator's data about that
/// framework.
pub(super) struct Query<'a> {
    pub(super) question: &'a Question<'a>,
    pub(super) now: Now,
    /// The index of the allocator's client that represents the framework in the queried role.
    /// `None` if the framework is not subscribed to that role.
    pub(super) client: Option<u32>,
    pub(super) accepts: Accepts,
    /// The quota that applies; see `Client::bound`.
    pub(super) bound: u32,
    /// The quotas of all roles, with up-to-date sums of what the roles consume.
    pub(super) quota: Quotas,
    /// The minimum resource amounts that an offer must contain for this query.
    pub(super) need: Quantities,
}

impl Query<'_> {
    /// The unanswered offers of an agent: the framework's own, or those of others.
    pub(super) fn offers(&self, slot: u32, own: bool) -> impl Iterator<Item = &Unanswered<'_>> {
        let all = self.question.offers;
        let first = all.partition_point(|offer| offer.agent.slot() < slot);
        let here = all[first..]
            .iter()
            .take_while(move |offer| offer.agent.slot() == slot);
        here.filter(move |offer| (Some(offer.framework) == self.question.framework) == own)
    }

    pub(super) fn framework(&self) -> Option<FrameworkIndex> {
        self.question.framework
    }
}

/// The hypothetical terms after removing the obstacles found so far.
#[derive(Clone, Debug)]
struct Trial {
    free: Resources,
    /// The part of `free` that is only hypothetically free. The quotas' sums of free resources do
    /// not include it.
    uncounted: Quantities,
    /// Resources allocated beyond the agent's total. Releasing them frees nothing.
    deficit: Resources,
    accepts: Accepts,
    waived: Waived,
}

/// The obstacles whose removal can increase the offered amounts.
const CHANGES: [Obstacle; 5] = [
    Obstacle::Capabilities,
    Obstacle::OwnMinimum,
    Obstacle::Reserved,
    Obstacle::OwnOffers,
    Obstacle::OthersOffers,
];

impl Trial {
    fn terms<'a>(&'a self, query: &'a Query<'_>, slot: u32) -> Terms<'a> {
        Terms {
            slot,
            client: query.client,
            role: query.question.role,
            accepts: self.accepts,
            free: &self.free,
            wanted: query.question.wanted,
            waived: self.waived,
            next_cycle: Some(query.now.mono),
        }
    }

    /// Adds resources that become free.
    fn release(&mut self, more: &Resources) {
        if let Ok(free) = self.free.checked_add(more) {
            self.free = free;
            let bounded = more.iter().filter(|item| is_bounded(item));
            self.uncounted.add(&sum(bounded));
        }
    }

    /// Changes the terms as if `obstacle` did not exist.
    fn remove(&mut self, obstacle: Obstacle, query: &Query<'_>, slot: u32) {
        match obstacle {
            Obstacle::Capabilities => {
                self.accepts = Accepts {
                    gpus: self.accepts.gpus,
                    remote: self.accepts.remote,
                    ..Accepts::EVERYTHING
                };
            }
            Obstacle::OwnMinimum => self.waived.minimum = true,
            Obstacle::Reserved => {
                let role = query.question.role;
                let others = self.free.filter(|item| is_removable(item, query));
                self.free = self.free.allocatable_to(role);
                self.release(&others.flatten());
            }
            Obstacle::OwnOffers | Obstacle::OthersOffers => {
                for offer in query.offers(slot, obstacle == Obstacle::OwnOffers) {
                    let back = offer.resources.exclusive();
                    let owed = self.deficit.intersection(&back);
                    let within = "an intersection lies within both";
                    self.deficit = self.deficit.checked_sub(&owed).expect(within);
                    self.release(&back.checked_sub(&owed).expect(within));
                }
            }
            other => unreachable!("{other:?} has nothing to do with amounts"),
        }
    }
}

/// Whether a resource is reserved for another role, and the reservation can be removed.
pub(super) fn is_removable(item: &Resource, query: &Query<'_>) -> bool {
    !item.kind.is_allocatable_to(query.question.role) && item.kind.volume().is_none()
}

impl Allocator {
    /// Finds all obstacles on one agent.
    pub(super) fn survey(&self, query: &Query<'_>, slot: u32) -> Survey {
        let agent = self.agents.at(slot);
        let mut survey = Survey::default();
        let mut trial = Trial {
            free: agent.free.clone(),
            uncounted: Quantities::ZERO,
            deficit: agent.ledger.deficit.clone(),
            accepts: query.accepts,
            waived: Waived::default(),
        };
        if !agent.active {
            survey.add(Obstacle::SetAside);
            let bounded = agent.free.iter().filter(|item| is_bounded(item));
            trial.uncounted = sum(bounded);
        }
        let wanted = query.question.wanted;
        if wanted.is_some_and(|wanted| !wanted.gpu_models.is_empty())
            && !(query.question.has_model)(self.agents.index(slot))
        {
            survey.add(Obstacle::GpuModel);
        }
        // Each iteration permanently removes at least one obstacle, so the loop is bounded.
        for _ in Obstacle::ALL {
            let Err(failed) = self.check(&trial.terms(query, slot)) else {
                break;
            };
            match failed {
                Failed::Gpus => {
                    survey.add(Obstacle::GpuCapability);
                    trial.accepts.gpus = true;
                }
                Failed::Region => {
                    survey.add(Obstacle::RegionCapability);
                    trial.accepts.remote = true;
                }
                Failed::Excluded => {
                    survey.add(Obstacle::Excluded);
                    trial.waived.exclusion = true;
                }
                Failed::Amounts => {
                    self.survey_amounts(query, slot, &mut trial, &mut survey);
                    if agent.filters.groups.is_empty() && !query.quota.is_on() {
                        // The only remaining checks are those of filters and quotas, and neither
                        // applies to this agent. On a busy cluster, most agents return here.
                        return survey;
                    }
                }
                Failed::Filter => self.survey_filters(query, slot, &mut trial, &mut survey),
            }
        }
        if query.quota.is_on() {
            self.survey_quotas(query, slot, &mut trial, &mut survey);
        }
        survey
    }

    /// Finds the smallest set of changes that makes the offered amounts large enough.
    fn survey_amounts(&self, query: &Query<'_>, slot: u32, trial: &mut Trial, survey: &mut Survey) {
        let possible = self.possible_changes(query, slot, trial);
        for size in 1..=possible.count_ones() {
            let sets = 1..1_u32 << CHANGES.len();
            for set in sets.filter(|set| set.count_ones() == size && set & !possible == 0) {
                let mut next = trial.clone();
                let chosen = CHANGES
                    .iter()
                    .enumerate()
                    .filter(|(bit, _)| set >> bit & 1 == 1);
                for (_, change) in chosen.clone() {
                    next.remove(*change, query, slot);
                }
                if self.check(&next.terms(query, slot)) != Err(Failed::Amounts) {
                    chosen.for_each(|(_, change)| survey.add(*change));
                    *trial = next;
                    return;
                }
            }
        }
        self.top_up(query, slot, trial, survey);
    }

    /// The members of [`CHANGES`] that would make a difference on this agent, one bit each.
    fn possible_changes(&self, query: &Query<'_>, slot: u32, trial: &Trial) -> u32 {
        let agent = self.agents.at(slot);
        let client = query.client.map(|client| self.clients.at(client));
        let mut possible = 0;
        for (bit, change) in CHANGES.iter().enumerate() {
            let differs = match change {
                Obstacle::Capabilities => agent.traits.items,
                Obstacle::OwnMinimum => {
                    let own = client.is_some_and(|client| client.conditions.least.is_some());
                    own && !trial.waived.minimum
                }
                Obstacle::Reserved => {
                    let mut free = trial.free.iter();
                    !agent.reserved.is_empty() && free.any(|item| is_removable(item, query))
                }
                change => {
                    let own = *change == Obstacle::OwnOffers;
                    query.offers(slot, own).next().is_some()
                }
            };
            possible |= u32::from(differs) << bit;
        }
        possible
    }

    /// Adds to the trial the resources that the agent still lacks after all other changes of the
    /// terms, as if a task had finished and freed them.
    fn top_up(&self, query: &Query<'_>, slot: u32, trial: &mut Trial, survey: &mut Survey) {
        let terms = trial.terms(query, slot);
        let offered = trial.free.iter().filter(|item| terms.includes(item));
        let there = sum(offered.clone().filter(|item| !item.kind.shared));
        survey.offered.clone_from(&there);
        let need = match trial.waived.minimum {
            true => self.need(&terms),
            false => query.need.clone(),
        };
        let missing = need.saturating_sub(&there);
        let wanted = query.question.wanted;
        if wanted.is_some_and(|wanted| !wanted.has_ports_in(offered)) && !trial.waived.ports {
            survey.add(Obstacle::Ports);
            trial.waived.ports = true;
        }
        if missing.is_zero() {
            return;
        }
        survey.add(match wanted {
            None if there.is_zero() => Obstacle::InUse,
            None => Obstacle::TooSmall,
            Some(_) if !self.agents.at(slot).ledger.total_quantities.contains(&need) => {
                Obstacle::TooLarge
            }
            Some(_) => Obstacle::TooLittle,
        });
        for (name, milli) in missing.iter() {
            let part = milli.saturating_mul(1000) / need.milli(name).max(1);
            survey.distance = survey.distance.max(part);
        }
        if query.quota.is_on() || !self.agents.at(slot).filters.groups.is_empty() {
            let parts = missing.iter().map(|(name, milli)| {
                let amount = Scalar::from_milli(milli.min(Scalar::MAX.milli()))
                    .expect("capped, and never negative");
                Resource::new(ResourceKind::plain(name), Value::Scalar(amount))
            });
            let more = Resources::new(parts).expect("one item of each name");
            trial.release(&more);
        }
        survey.missing = missing;
    }

    /// The amounts that an offer must contain: what the task needs, but at least the minimum size
    /// of an offer.
    pub(super) fn need(&self, terms: &Terms<'_>) -> Quantities {
        let wanted = terms.wanted.map(|wanted| wanted.amounts.clone());
        let mut need = wanted.unwrap_or_default();
        if !self.is_enough(terms, &need)
            && let Some(least) = self.least(terms).first()
        {
            need.add(&least.saturating_sub(&need));
        }
        need
    }

    /// Returns the alternative minimum sizes of an offer. An offer must be at least as large as one
    /// of them.
    pub(super) fn least(&self, terms: &Terms<'_>) -> Vec<Quantities> {
        let client = if terms.waived.minimum {
            None
        } else {
            terms.client
        };
        let client = client.map(|client| self.clients.at(client));
        match client.and_then(|client| client.conditions.least.as_deref()) {
            None => self.options.min_allocatable.clone(),
            Some([]) => Vec::from([Quantities::from_columns([1, 0, 0, 0])]),
            Some(least) => least.to_vec(),
        }
    }

    fn survey_filters(&self, query: &Query<'_>, slot: u32, trial: &mut Trial, survey: &mut Survey) {
        survey.add(Obstacle::Filter);
        trial.waived.filters = true;
        let next = Some((query.now.mono, self.cycle));
        let filters = &self.agents.at(slot).filters;
        if let Some(client) = query.client {
            // Consider all filters of the client, whichever resources they block: an offer is
            // certain only after the last filter has expired.
            let blocking = filters.blocking(client, &Resources::EMPTY, |_| true, next);
            let ends = blocking.map(|group| group.expires).max();
            survey.filtered_until = ends.unwrap_or(query.now.mono);
        }
    }

    /// Finds the obstacles that quotas cause, by checking whether the offer is still large enough
    /// after it is cut down to the quotas.
    fn survey_quotas(&self, query: &Query<'_>, slot: u32, trial: &mut Trial, survey: &mut Survey) {
        // Each of the two checks fails at most once. The third iteration confirms that both pass.
        for _ in 0..3 {
            match self.check_quotas(query, slot, trial) {
                Err(Failed::Amounts) => {}
                Err(Failed::Filter) => {
                    self.survey_filters(query, slot, trial, survey);
                    continue;
                }
                _ => return,
            }
            for (limits, guarantees) in [(true, false), (false, true), (true, true)] {
                let mut next = trial.clone();
                next.waived = Waived {
                    limits,
                    guarantees,
                    ..trial.waived
                };
                if self.check_quotas(query, slot, &next) != Err(Failed::Amounts) {
                    if limits {
                        survey.add(Obstacle::Limits);
                    }
                    if guarantees {
                        survey.add(Obstacle::Guarantees);
                    }
                    *trial = next;
                    break;
                }
            }
        }
    }

    /// Reduces the trial's offer to what the quotas allow, and checks whether the rest is still
    /// enough. Like an allocation cycle, it tries the stage for guarantees first, and then the
    /// stage for all roles.
    fn check_quotas(&self, query: &Query<'_>, slot: u32, trial: &Trial) -> Result<(), Failed> {
        let terms = trial.terms(query, slot);
        let quota = &query.quota;
        let mut free = quota.free.clone();
        free.add(&trial.uncounted);
        let surplus = free.saturating_sub(&quota.required);
        let mut result = Err(Failed::Amounts);
        for stage in [Stage::Guarantees, Stage::Everyone] {
            let bound = query.bound;
            let waived = trial.waived;
            let allowance = quota.allowance(&trial.free, bound, stage, &surplus, waived);
            if let Some(allowance) = allowance {
                let fitting = self.fit(&terms, &allowance);
                match self.check_content(&terms, &fitting.resources, |_| true) {
                    Ok(()) => return Ok(()),
                    // If one stage has enough, only the filter is in the way.
                    Err(Failed::Filter) => result = Err(Failed::Filter),
                    Err(_) => {}
                }
            }
        }
        result
    }
}
