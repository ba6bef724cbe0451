//! Inverse offers ask frameworks to leave agents whose machines will be down for maintenance.
//!
//! They are sent to each framework that has tasks, executors or offers on such an agent, and are
//! repeated when the filter of its last answer expires. They are advisory: the answers are only
//! shown to operators.

use super::super::notice::Notice;
use super::super::offers::capped;
use super::super::out::Out;
use super::super::{Leading, Timer};
use super::records::InverseOfferRecord;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex};
use tepui_core::ids::OfferId;
use tepui_core::message::scheduler::{Call, Event};
use tepui_core::model::{
    AgentInfo, Filters, InverseOffer, InverseOfferAnswer, InverseOfferStatus, Unavailability,
};
use tepui_core::resources::Resources;
use tepui_core::time::Now;

/// How many agents are handled in one tick; the others follow in the next ticks. The schedule may
/// contain the whole cluster, when it is taken down machine by machine.
const LOOKED_AT_PER_TICK: usize = 1_024;

impl Leading {
    /// Updates an agent after a change of the schedule: withdraws the inverse offers for its old
    /// maintenance, and schedules new ones if there is a new time.
    pub(in super::super) fn reschedule(&mut self, index: AgentIndex, out: &mut Out<'_>) {
        let state = self.operator.state();
        if state.machines.is_empty() && self.inverse.is_empty() {
            return;
        }
        let new = self.scheduled(&self.agents[index].info);
        if self.inverse.unavailability(index) == new {
            return;
        }
        self.forget_due(index, true, out);
        // Rescind the agent's outstanding offers, because they still contain its previous
        // maintenance time.
        self.rescind_agent(index, out);
        if let Some(unavailability) = new {
            self.inverse.schedule(index, unavailability);
            self.timers.set(Timer::Maintenance, out.now.mono);
        }
    }

    /// When an agent's machine will be down, according to the schedule.
    fn scheduled(&self, info: &AgentInfo) -> Option<Unavailability> {
        let state = self.operator.state();
        let machine = state.machine_of(&info.hostname, &info.ip);
        Some(machine?.1.unavailability)
    }

    /// Withdraws an agent's inverse offers and drops the record of its upcoming maintenance. Called
    /// when the agent is removed or the maintenance schedule has changed. If `rescind` is set, also
    /// sends rescind events to the frameworks.
    pub(in super::super) fn forget_due(
        &mut self,
        index: AgentIndex,
        rescind: bool,
        out: &mut Out<'_>,
    ) {
        self.withdraw_inverse(index, rescind, out);
        self.inverse.forget(index);
    }

    /// Withdraws the inverse offers of an agent, but leaves the agent on the maintenance schedule.
    /// If `rescind` is set, also sends rescind events to the frameworks.
    pub(in super::super) fn withdraw_inverse(
        &mut self,
        index: AgentIndex,
        rescind: bool,
        out: &mut Out<'_>,
    ) {
        for number in self.inverse.of_agent(index) {
            let Some(asked) = self.inverse.remove(number) else {
                continue;
            };
            let peer = self.frameworks[asked.framework].peer;
            if rescind && let Some(peer) = peer {
                let event = Event::RescindInverseOffer { offer_id: asked.id };
                out.event(peer, event);
            }
        }
    }

    /// Sends the inverse offers that are due.
    pub(in super::super) fn ask_to_leave(&mut self, out: &mut Out<'_>) {
        let mut by_framework: BTreeMap<FrameworkIndex, Vec<Arc<InverseOffer>>> = BTreeMap::new();
        for agent in self.inverse.next_due(LOOKED_AT_PER_TICK) {
            let host = &self.agents[agent];
            if host.peer.is_none() || self.operator.is_deactivated(&host.id) {
                continue;
            }
            for framework in self.frameworks_to_ask(out.now, agent) {
                let offer = self.ask(agent, framework);
                by_framework.entry(framework).or_default().push(offer);
            }
        }
        for (framework, offers) in by_framework {
            let framework = &self.frameworks[framework];
            let peer = framework
                .peer
                .expect("only subscribed frameworks receive inverse offers");
            out.notice(Notice::AskedToLeave {
                framework_id: framework.id.clone(),
                count: offers.len(),
            });
            out.event(peer, Event::InverseOffers(offers));
        }
        if !self.inverse.is_empty() {
            let at = out.now.mono + self.config.allocation_interval;
            self.timers.set(Timer::Maintenance, at);
        }
    }

    /// Frameworks that have tasks, executors or offers on an agent, and may be asked to leave it
    /// now.
    fn frameworks_to_ask(&self, now: Now, agent: AgentIndex) -> BTreeSet<FrameworkIndex> {
        let tasks = self
            .tasks
            .on_agent(agent)
            .iter()
            .map(|task| self.tasks[*task].framework);
        let executors = self.agents[agent]
            .executors
            .keys()
            .map(|(framework, _)| *framework);
        let offers = self
            .offers
            .of_agent(agent)
            .iter()
            .map(|number| self.offers[*number].framework);
        let may = |framework: &FrameworkIndex| {
            let subscribed = self.frameworks[*framework].peer.is_some();
            subscribed && self.inverse.may_ask(agent, *framework, now.mono)
        };
        tasks.chain(executors).chain(offers).filter(may).collect()
    }

    fn ask(&mut self, agent: AgentIndex, framework: FrameworkIndex) -> Arc<InverseOffer> {
        let (number, id) = self.offers.next_id();
        let asked = InverseOfferRecord {
            id: id.clone(),
            agent,
            framework,
        };
        let unavailability = self.inverse.insert(number, asked);
        let host = &self.agents[agent];
        Arc::new(InverseOffer {
            id,
            framework_id: self.frameworks[framework].id.clone(),
            agent_id: host.id.clone(),
            hostname: host.info.hostname.clone(),
            port: host.info.port,
            unavailability,
            // The whole machine will be down, so the inverse offer lists no particular resources,
            // as in Mesos.
            resources: Resources::EMPTY,
        })
    }

    /// Handles a framework's answer to inverse offers.
    pub(in super::super) fn on_inverse_call(
        &mut self,
        framework: FrameworkIndex,
        call: &Call,
        out: &mut Out<'_>,
    ) {
        let (offer_ids, answer, filters) = match call {
            Call::AcceptInverseOffers { offer_ids, filters } => {
                (offer_ids, InverseOfferAnswer::Accepted, *filters)
            }
            Call::DeclineInverseOffers { offer_ids, filters } => {
                (offer_ids, InverseOfferAnswer::Declined, *filters)
            }
            _ => unreachable!("the caller checked the call's type"),
        };
        self.answer_inverse(framework, offer_ids, answer, filters, out);
    }

    fn answer_inverse(
        &mut self,
        framework: FrameworkIndex,
        offer_ids: &[OfferId],
        answer: InverseOfferAnswer,
        filters: Filters,
        out: &mut Out<'_>,
    ) {
        let framework_id = self.frameworks[framework].id.clone();
        for id in offer_ids {
            let number = self.offers.number_in(id);
            let own = number.filter(|number| self.inverse.is_of(*number, id, framework));
            let Some(number) = own else {
                let what =
                    alloc::format!("an answer to inverse offer {id}, which is no longer valid");
                out.ignored(what);
                continue;
            };
            let status = InverseOfferStatus {
                framework_id: framework_id.clone(),
                answer,
                at: out.now.wall,
            };
            let until = out.now.mono + capped(filters).refuse;
            self.inverse.answer(number, status, until);
        }
    }
}
