//! How offers are made from free resources, and how they end: declined, expired or rescinded.

use super::super::notice::Notice;
use super::super::out::Out;
use super::super::{Leading, Timer};
use super::memory::OfferOutcome;
use super::records::Offered;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::allocator::Allocation;
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex};
use tepui_core::ids::{AgentId, OfferId};
use tepui_core::message::scheduler::Event;
use tepui_core::model::{Filters, Offer};
use tepui_core::time::Now;

/// The maximum duration of an offer filter. A longer duration is reduced to this.
const REFUSE_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// How long a framework with restricted permissions may hold an offer, if no timeout is configured.
const HOLD_MAX: Duration = Duration::from_secs(60);

/// The longest time for which a framework may keep an offer of held resources.
const HELD_OFFER_MAX: Duration = Duration::from_secs(30);

/// Limits the duration of a scheduler's filter to `REFUSE_MAX`.
pub(in super::super) fn capped(filters: Filters) -> Filters {
    let refuse = filters.refuse.min(REFUSE_MAX);
    Filters { refuse }
}

/// The outcome to record for offers that were declined, completely or in part.
pub(super) fn declined(filters: Filters) -> OfferOutcome {
    let seconds = filters.refuse.as_secs();
    OfferOutcome::Declined {
        refuse_s: u32::try_from(seconds).unwrap_or(u32::MAX),
    }
}

impl Leading {
    /// Sets the allocation timer, so that it fires no later than the next allocation cycle is due.
    pub(in super::super) fn arm_allocation(&mut self, now: Now) {
        let soon = now.mono + self.config.allocation_delay;
        match self.allocation.due(soon) {
            Some(at) if self.timers.at(&Timer::Allocate).is_none_or(|set| at < set) => {
                self.timers.set(Timer::Allocate, at);
            }
            _ => {}
        }
    }

    /// Runs an allocation cycle and sends the offers that result from it.
    pub(in super::super) fn allocate(&mut self, out: &mut Out<'_>) {
        let mut by_framework: BTreeMap<FrameworkIndex, Vec<Arc<Offer>>> = BTreeMap::new();
        for grant in self.allocate_with_claims(out) {
            let framework = grant.framework;
            let offer = self.make_offer(grant, out.now);
            by_framework.entry(framework).or_default().push(offer);
        }
        for (framework, offers) in by_framework {
            let framework = &self.frameworks[framework];
            let peer = framework
                .peer
                .expect("only frameworks that are subscribed are active");
            out.notice(Notice::Offered {
                framework_id: framework.id.clone(),
                agents: offers.iter().map(|offer| offer.agent_id.clone()).collect(),
            });
            out.event(peer, Event::Offers(offers));
        }
    }

    fn make_offer(&mut self, grant: Allocation, now: Now) -> Arc<Offer> {
        let (number, id) = self.offers.next_id();
        let framework = grant.framework;
        let agent = grant.agent;
        let host = &self.agents[agent];
        let executors = host.executors.keys();
        let executor_ids = executors.filter(|key| key.0 == framework);
        let offer = Arc::new(Offer {
            id,
            framework_id: self.frameworks[framework].id.clone(),
            agent_id: host.id.clone(),
            hostname: host.info.hostname.clone(),
            port: host.info.port,
            role: grant.role,
            resources: grant.resources,
            attributes: host.info.attributes.clone(),
            domain: host.info.domain.clone(),
            executor_ids: executor_ids.map(|key| key.1.clone()).collect(),
            unavailability: self.inverse.unavailability(agent),
        });
        let offered = Offered {
            offer: offer.clone(),
            framework,
            agent,
            made_at: now.wall,
        };
        self.offers.insert(number, offered);
        let most = self.frameworks[framework].restricted().map(|_| HOLD_MAX);
        let mut timeout = self.config.offer_timeout.or(most);
        if self.link_offer(number) {
            timeout = Some(timeout.map_or(HELD_OFFER_MAX, |it| it.min(HELD_OFFER_MAX)));
        }
        if let Some(timeout) = timeout {
            let at = now.mono + timeout;
            self.timers.set(Timer::Offer(number), at);
        }
        offer
    }

    /// Ends an offer. The caller must use or free the offer's resources.
    pub(super) fn take_offer(&mut self, number: u64) -> Option<Offered> {
        let offered = self.offers.remove(number)?;
        let is_held = self.claims.has_offer(offered.framework, number);
        if self.config.offer_timeout.is_some() || self.is_guarded() || is_held {
            self.timers.cancel(&Timer::Offer(number));
        }
        Some(offered)
    }

    /// Ends an offer and frees all its resources.
    pub(super) fn give_back(
        &mut self,
        number: u64,
        filters: Option<Filters>,
        outcome: OfferOutcome,
    ) {
        if let Some(Offered {
            offer,
            framework,
            agent,
            ..
        }) = self.take_offer(number)
        {
            self.offers.remember(framework, number, outcome);
            self.unlink_offer(framework, agent, number, outcome);
            let resources = offer.resources.clone();
            self.allocation
                .recover(framework, agent, &offer.role, resources, filters);
        }
    }

    /// Ends offers, frees their resources, and informs their frameworks.
    pub(in super::super) fn rescind(&mut self, numbers: &[u64], out: &mut Out<'_>) {
        self.rescind_with_filters(numbers, None, OfferOutcome::Rescinded, out);
    }

    /// Like [`Leading::rescind`]. With `filters`, the resources are not offered to the same
    /// frameworks again for a while.
    pub(in super::super) fn rescind_with_filters(
        &mut self,
        numbers: &[u64],
        filters: Option<Filters>,
        outcome: OfferOutcome,
        out: &mut Out<'_>,
    ) {
        let mut taken: BTreeMap<FrameworkIndex, Vec<AgentId>> = BTreeMap::new();
        for number in numbers {
            let offered = &self.offers[*number];
            let framework = offered.framework;
            let offer_id = offered.offer.id.clone();
            let agent_id = offered.offer.agent_id.clone();
            taken.entry(framework).or_default().push(agent_id);
            self.give_back(*number, filters.map(capped), outcome);
            if let Some(peer) = self.frameworks[framework].peer {
                out.event(peer, Event::Rescind { offer_id });
            }
        }
        for (framework, agents) in taken {
            let framework_id = self.frameworks[framework].id.clone();
            out.notice(Notice::Rescinded {
                framework_id,
                agents: agents.into(),
            });
        }
    }

    /// Rescinds all offers of an agent, and ends the holds on it.
    pub(in super::super) fn rescind_agent(&mut self, index: AgentIndex, out: &mut Out<'_>) {
        let numbers: Vec<u64> = self.offers.of_agent(index).to_vec();
        self.rescind(&numbers, out);
        self.end_holds_on(index);
    }

    /// Ends all offers and claims of a framework. No rescind events are sent, because its scheduler
    /// is disconnected, replaced, or about to be disconnected.
    pub(in super::super) fn withdraw_framework(&mut self, index: FrameworkIndex) {
        for number in self.offers.of_framework(index).clone() {
            self.give_back(number, None, OfferOutcome::Disconnected);
        }
        self.inverse.withdraw_framework(index);
        self.end_claims(index);
    }

    pub(in super::super) fn on_offer_timeout(&mut self, number: u64, out: &mut Out<'_>) {
        if self.offers.get(number).is_some() {
            // Without a filter, the framework with the smallest share would be offered the same
            // resources again at once.
            let filters = Some(Filters::DEFAULT);
            self.rescind_with_filters(&[number], filters, OfferOutcome::Expired, out);
        }
    }

    pub(in super::super) fn decline(
        &mut self,
        framework: FrameworkIndex,
        offer_ids: &[OfferId],
        filters: Filters,
        out: &mut Out<'_>,
    ) {
        let mut unknown = 0;
        for id in offer_ids {
            match self.offers.find(id) {
                Some((number, offered)) if offered.framework == framework => {
                    let filters = capped(filters);
                    self.give_back(number, Some(filters), declined(filters));
                }
                _ => unknown += 1,
            }
        }
        if unknown > 0 {
            let what = alloc::format!("decline of {unknown} offers that are no longer valid");
            out.ignored(what);
        }
    }
}
