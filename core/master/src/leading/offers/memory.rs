//! The recent offers of each framework, and their outcomes.

use alloc::collections::VecDeque;
use alloc::string::String;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::model::Offer;
use tepui_core::resources::{DENSE, Quantities, Role};
use tepui_core::time::Wall;

/// How many offers of each framework are remembered.
pub const PAST_OFFERS_MAX: usize = 32;
/// The maximum length, in bytes, of the message that is stored for a failed launch.
const MESSAGE_BYTES_MAX: usize = 256;

/// What the current leader has recorded about its offers to one framework, such as how many were
/// used, declined or rescinded.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct OfferMemory {
    /// When the framework was last offered something; `None` if it never was.
    pub last_at: Option<Wall>,
    /// How many offers were accepted for at least one task or operation.
    pub used: u64,
    /// How many offers were declined, or accepted without any operation.
    pub declined: u64,
    /// How many offers were rescinded.
    pub rescinded: u64,
    /// How many offers were rescinded because they were not answered in time.
    pub expired: u64,
    /// How many tasks the master rejected since the last one that it launched.
    pub failed_launches: u64,
    /// Why the last rejected task was rejected.
    pub last_failure: String,
    recent: VecDeque<PastOffer>,
}

/// The record of an offer that was made to a framework, whether or not the framework has answered
/// it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PastOffer {
    /// The sequence number that is part of the offer's id.
    number: u64,
    /// The agent.
    pub agent_id: AgentId,
    /// The role for which the resources were offered to the framework.
    pub role: Role,
    /// When the offer was made.
    pub at: Wall,
    /// The offer's outcome.
    pub outcome: OfferOutcome,
    amounts: [i64; DENSE],
}

/// What became of an offer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OfferOutcome {
    /// The framework has not answered yet.
    Open,
    /// The framework used the offer.
    Used {
        /// How many tasks were launched in total by the call that accepted this offer. That call
        /// may have accepted other offers too.
        tasks: u32,
    },
    /// The framework declined the offer, or used nothing of it.
    Declined {
        /// For how many seconds the framework does not want these resources offered again.
        refuse_s: u32,
    },
    /// The master rescinded the offer.
    Rescinded,
    /// The framework did not answer in time.
    Expired,
    /// The scheduler disconnected before it answered.
    Disconnected,
}

impl PastOffer {
    /// How much CPU, memory, disk and GPUs was offered.
    #[must_use]
    pub fn amounts(&self) -> Quantities {
        Quantities::from_columns(self.amounts)
    }
}

impl OfferMemory {
    /// The last offers, oldest first, at most [`PAST_OFFERS_MAX`].
    pub fn recent(&self) -> impl DoubleEndedIterator<Item = &PastOffer> {
        self.recent.iter()
    }

    pub(super) fn begin(&mut self, number: u64, offer: &Offer, at: Wall) {
        self.last_at = Some(at);
        if self.recent.len() == PAST_OFFERS_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(PastOffer {
            number,
            agent_id: offer.agent_id.clone(),
            role: offer.role.clone(),
            at,
            outcome: OfferOutcome::Open,
            amounts: *offer.resources.quantities().dense(),
        });
    }

    pub(super) fn end(&mut self, number: u64, outcome: OfferOutcome) {
        match outcome {
            OfferOutcome::Used { .. } => self.used += 1,
            OfferOutcome::Declined { .. } => self.declined += 1,
            OfferOutcome::Rescinded => self.rescinded += 1,
            OfferOutcome::Expired => self.expired += 1,
            OfferOutcome::Open | OfferOutcome::Disconnected => {}
        }
        // Offer numbers only increase, so `recent` is sorted by number.
        let found = self
            .recent
            .binary_search_by_key(&number, |past| past.number);
        if let Ok(at) = found {
            self.recent[at].outcome = outcome;
        }
    }

    pub(super) fn launched(&mut self) {
        self.failed_launches = 0;
        self.last_failure.clear();
    }

    pub(super) fn failed(&mut self, message: &str) {
        self.failed_launches += 1;
        let ends = message.char_indices().map(|(at, c)| at + c.len_utf8());
        let end = ends.take_while(|end| *end <= MESSAGE_BYTES_MAX).last();
        self.last_failure.clear();
        self.last_failure.push_str(&message[..end.unwrap_or(0)]);
    }
}
