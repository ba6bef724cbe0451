//! The leader's records of the offers that are currently valid. Only code in this file modifies
//! these records.

mod invariants;

use super::memory::{OfferMemory, OfferOutcome};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt::Write as _;
use core::ops;
use serde::{Deserialize, Serialize};
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex, Table};
use tepui_core::ids::{AgentId, FrameworkId, OfferId};
use tepui_core::model::Offer;
use tepui_core::time::Wall;

/// The maximum number of characters that follow the prefix in the id of an offer.
const DIGITS_MAX: usize = 22;

/// The leader's record of an offer that is still outstanding.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Offered {
    pub offer: Arc<Offer>,
    pub framework: FrameworkIndex,
    pub agent: AgentIndex,
    pub made_at: Wall,
}

/// All valid offers, by number.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Offers {
    by_number: BTreeMap<u64, Offered>,
    /// The offers of each agent. A vector suffices, because few agents have more than one offer.
    of_agent: Table<AgentId, Vec<u64>>,
    of_framework: Table<FrameworkId, BTreeSet<u64>>,
    memory: Table<FrameworkId, OfferMemory>,
    /// The prefix of all ids that this leader creates.
    prefix: Arc<str>,
    /// The serial number that was given to the most recent offer or inverse offer.
    last: u64,
}

impl Offers {
    pub fn new(prefix: Arc<str>) -> Offers {
        Offers {
            prefix,
            ..Offers::default()
        }
    }

    pub fn len(&self) -> usize {
        self.by_number.len()
    }

    /// All valid offers, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (u64, &Offered)> {
        self.by_number.iter().map(|(number, it)| (*number, it))
    }

    pub fn get(&self, number: u64) -> Option<&Offered> {
        self.by_number.get(&number)
    }

    /// Returns the sequence numbers that identify the offers of this agent's resources, oldest
    /// first.
    pub fn of_agent(&self, agent: AgentIndex) -> &[u64] {
        &self.of_agent[agent]
    }

    /// The numbers that identify a framework's outstanding offers.
    pub fn of_framework(&self, framework: FrameworkIndex) -> &BTreeSet<u64> {
        &self.of_framework[framework]
    }

    /// Returns the next sequence number for an offer or an inverse offer, and the id that is built
    /// from it.
    pub fn next_id(&mut self) -> (u64, OfferId) {
        self.last += 1;
        // Reserve the string's full capacity at once. This path is hot, because every offer needs
        // an id.
        let mut text = String::with_capacity(self.prefix.len() + DIGITS_MAX);
        write!(text, "{}-O{}", self.prefix, self.last).expect("text can be written to");
        let id = OfferId::new(&text);
        (self.last, id.expect("a ballot and a number make an id"))
    }

    /// The number in an offer id that this leader issued, whether the offer is still valid or not.
    pub fn number_in(&self, id: &OfferId) -> Option<u64> {
        let rest = id.as_str().strip_prefix(&*self.prefix)?;
        rest.strip_prefix("-O")?.parse().ok()
    }

    /// A valid offer and its number. `None` if the id is not exactly the one that this leader
    /// issued, for example if its number has a leading zero.
    pub fn find(&self, id: &OfferId) -> Option<(u64, &Offered)> {
        let number = self.number_in(id)?;
        let offered = self.by_number.get(&number)?;
        (offered.offer.id == *id).then_some((number, offered))
    }

    pub fn insert(&mut self, number: u64, offered: Offered) {
        self.of_agent.row(offered.agent).push(number);
        self.of_framework.row(offered.framework).insert(number);
        let memory = self.memory.row(offered.framework);
        memory.begin(number, &offered.offer, offered.made_at);
        self.by_number.insert(number, offered);
    }

    pub fn remove(&mut self, number: u64) -> Option<Offered> {
        let offered = self.by_number.remove(&number)?;
        let of_agent = self.of_agent.row(offered.agent);
        of_agent.retain(|other| *other != number);
        self.of_framework.row(offered.framework).remove(&number);
        Some(offered)
    }
}

/// Methods for the history of recent offers.
impl Offers {
    pub fn memory(&self, framework: FrameworkIndex) -> &OfferMemory {
        &self.memory[framework]
    }

    /// Records what became of an offer.
    pub fn remember(&mut self, framework: FrameworkIndex, number: u64, outcome: OfferOutcome) {
        self.memory.row(framework).end(number, outcome);
    }

    /// Records that a task was launched, or why it was rejected.
    pub fn remember_launch(&mut self, framework: FrameworkIndex, result: Result<(), &str>) {
        let memory = self.memory.row(framework);
        match result {
            Ok(()) => memory.launched(),
            Err(message) => memory.failed(message),
        }
    }
}

impl ops::Index<u64> for Offers {
    type Output = Offered;
    fn index(&self, number: u64) -> &Offered {
        &self.by_number[&number]
    }
}
