//! The agents whose machines have scheduled maintenance, and the inverse offers for them. Only this
//! file changes them.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Bound;
use serde::{Deserialize, Serialize};
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex};
use tepui_core::ids::{FrameworkId, OfferId};
use tepui_core::model::{InverseOfferStatus, Unavailability};
use tepui_core::time::Time;

/// An agent whose machine has scheduled maintenance.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Due {
    unavailability: Unavailability,
    /// For each framework that has a valid inverse offer for this agent, the number of that offer.
    standing: BTreeMap<FrameworkIndex, u64>,
    /// Each framework's answer to the inverse offer for this agent.
    answers: BTreeMap<FrameworkId, InverseOfferStatus>,
    /// For each framework, the time before which it must not be sent another inverse offer for this
    /// agent.
    filters: BTreeMap<FrameworkIndex, Time>,
}

/// An outstanding inverse offer, which asks a framework to release its resources on an agent before
/// maintenance.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename = "Asked")]
pub struct InverseOfferRecord {
    pub id: OfferId,
    pub agent: AgentIndex,
    pub framework: FrameworkIndex,
}

/// All agents with scheduled maintenance, and all inverse offers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct InverseOffers {
    due: BTreeMap<AgentIndex, Due>,
    by_number: BTreeMap<u64, InverseOfferRecord>,
    /// The last agent that `next_due` returned.
    last: Option<AgentIndex>,
}

impl InverseOffers {
    /// Whether no agent has scheduled maintenance.
    pub fn is_empty(&self) -> bool {
        self.due.is_empty()
    }

    /// When an agent's machine will be down, if that is scheduled.
    pub fn unavailability(&self, agent: AgentIndex) -> Option<Unavailability> {
        Some(self.due.get(&agent)?.unavailability)
    }

    /// The frameworks' answers to the inverse offers for an agent.
    pub fn answers(&self, agent: AgentIndex) -> impl Iterator<Item = &InverseOfferStatus> {
        let due = self.due.get(&agent).into_iter();
        due.flat_map(|due| due.answers.values())
    }

    /// The numbers of an agent's inverse offers.
    pub fn of_agent(&self, agent: AgentIndex) -> Vec<u64> {
        let due = self.due.get(&agent).into_iter();
        due.flat_map(|due| due.standing.values().copied()).collect()
    }

    /// Whether the inverse offer with this number and id is valid and belongs to this framework.
    pub fn is_of(&self, number: u64, id: &OfferId, framework: FrameworkIndex) -> bool {
        let asked = self.by_number.get(&number);
        asked.is_some_and(|asked| asked.framework == framework && asked.id == *id)
    }

    /// The agent and the framework of each valid inverse offer. If the records are inconsistent,
    /// the error is the number of an affected inverse offer, or zero if only the total count of
    /// inverse offers differs.
    #[allow(clippy::type_complexity)]
    pub fn standing(&self) -> Result<Vec<(AgentIndex, FrameworkIndex)>, u64> {
        let asked = self.by_number.iter();
        let mut names = Vec::with_capacity(self.by_number.len());
        for (number, asked) in asked {
            let due = self.due.get(&asked.agent).ok_or(*number)?;
            if due.standing.get(&asked.framework) != Some(number) {
                return Err(*number);
            }
            names.push((asked.agent, asked.framework));
        }
        let count: usize = self.due.values().map(|due| due.standing.len()).sum();
        if count == names.len() {
            Ok(names)
        } else {
            Err(0)
        }
    }

    /// Returns the next at most `max` agents with scheduled maintenance, round-robin: each call
    /// continues after the last agent of the previous call.
    pub fn next_due(&mut self, max: usize) -> Vec<AgentIndex> {
        let after = self.last.map_or(Bound::Unbounded, Bound::Excluded);
        let later = self.due.range((after, Bound::Unbounded));
        let earlier = self
            .last
            .map(|last| self.due.range(..=last))
            .into_iter()
            .flatten();
        let agents = later.chain(earlier).map(|(agent, _)| *agent);
        let next: Vec<AgentIndex> = agents.take(max).collect();
        self.last = next.last().copied();
        next
    }

    /// Records the period during which the agent's machine will be down for maintenance.
    pub fn schedule(&mut self, agent: AgentIndex, unavailability: Unavailability) {
        let due = Due {
            unavailability,
            standing: BTreeMap::new(),
            answers: BTreeMap::new(),
            filters: BTreeMap::new(),
        };
        self.due.insert(agent, due);
    }

    /// Removes the maintenance record of an agent. Call this once the agent has no inverse offers
    /// left.
    pub fn forget(&mut self, agent: AgentIndex) {
        self.due.remove(&agent);
    }

    /// Whether a framework may be asked now to leave an agent that is on the schedule.
    pub fn may_ask(&self, agent: AgentIndex, framework: FrameworkIndex, now: Time) -> bool {
        let due = &self.due[&agent];
        let filter = due.filters.get(&framework);
        let is_filtered = filter.is_some_and(|until| *until > now);
        !is_filtered && !due.standing.contains_key(&framework)
    }

    /// Adds an inverse offer. Returns when the agent's machine will be down.
    pub fn insert(&mut self, number: u64, asked: InverseOfferRecord) -> Unavailability {
        let due = self
            .due
            .get_mut(&asked.agent)
            .expect("inverse offers exist only for agents on the schedule");
        due.standing.insert(asked.framework, number);
        due.filters.remove(&asked.framework);
        self.by_number.insert(number, asked);
        due.unavailability
    }

    /// Ends an inverse offer.
    pub fn remove(&mut self, number: u64) -> Option<InverseOfferRecord> {
        let asked = self.by_number.remove(&number)?;
        if let Some(due) = self.due.get_mut(&asked.agent) {
            due.standing.remove(&asked.framework);
        }
        Some(asked)
    }

    /// Ends an inverse offer with the framework's answer. The framework is not asked again before
    /// `until`.
    pub fn answer(&mut self, number: u64, status: InverseOfferStatus, until: Time) {
        if let Some(asked) = self.remove(number)
            && let Some(due) = self.due.get_mut(&asked.agent)
        {
            due.answers.insert(status.framework_id.clone(), status);
            due.filters.insert(asked.framework, until);
        }
    }

    /// Withdraws a framework's inverse offers. No rescind events are sent, because its scheduler is
    /// disconnected, replaced, or about to be disconnected.
    pub fn withdraw_framework(&mut self, index: FrameworkIndex) {
        let asked = self.by_number.iter();
        let numbers: Vec<u64> = asked
            .filter(|(_, asked)| asked.framework == index)
            .map(|(number, _)| *number)
            .collect();
        for number in numbers {
            self.remove(number);
        }
        for due in self.due.values_mut() {
            due.filters.remove(&index);
        }
    }

    /// Removes the answers of a framework that has ended.
    pub fn forget_answers(&mut self, id: &FrameworkId) {
        for due in self.due.values_mut() {
            due.answers.remove(id);
        }
    }
}
