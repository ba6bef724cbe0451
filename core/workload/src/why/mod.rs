//! Why work did not fit: the counters of Marathon's `/v2/queue`, and a sentence for users.

mod reason;
mod sentence;

pub use reason::{FunnelRow, Reason};
pub(crate) use reason::{Reasons, Tally};
pub(crate) use sentence::Findings;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::model::Offer;
use tepui_core::time::{Now, Time, Wall};

/// What happened to the offers since some work started waiting. Create it at that moment, and keep
/// it until the work is placed. It is not stored.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Waiting {
    started: Now,
    /// The time since which `GROUP_BY` has prevented the work from using available capacity.
    pub(crate) uneven_since: Option<Time>,
    tally: Tally,
    used: u64,
    unused: u64,
    last_used_at: Option<Wall>,
    last_unused_at: Option<Wall>,
}

/// Why work is waiting. See [`crate::Pool::explain`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Explanation {
    /// One sentence that gives all reasons for the wait. It is available even if no offers arrive.
    pub sentence: String,
    /// When the work began to wait.
    pub since: Wall,
    /// The number of offers received since the work started waiting.
    pub processed_offers: u64,
    /// The number of offers on which nothing was placed.
    pub unused_offers: u64,
    /// When an offer was last used to place a task.
    pub last_used_at: Option<Wall>,
    /// When an offer was last left unused.
    pub last_unused_at: Option<Wall>,
    /// For each test, how many offers reached it and how many failed it, counting only the last
    /// offer of each agent.
    pub last_offers: Vec<FunnelRow>,
    /// For each test, how many offers reached it and how many failed it, counting all offers since
    /// the work started waiting.
    pub launch_attempt: Vec<FunnelRow>,
    /// For up to 100 agents, the agent's last offer that was left unused.
    pub last_unused_offers: Vec<UnusedOffer>,
}

/// An offer that did not fit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UnusedOffer {
    /// The offer, without the resources that other tasks took from it.
    pub offer: Arc<Offer>,
    /// All reasons why the offer did not fit, in the order in which they are tested.
    pub reasons: Vec<Reason>,
    /// When the scheduler declined the offer.
    pub at: Wall,
}

impl Waiting {
    /// Creates the record for work that starts waiting at `now`.
    #[must_use]
    pub fn new(now: Now) -> Waiting {
        Waiting {
            started: now,
            uneven_since: None,
            tally: Tally::default(),
            used: 0,
            unused: 0,
            last_used_at: None,
            last_unused_at: None,
        }
    }

    /// When the work began to wait.
    #[must_use]
    pub fn since(&self) -> Wall {
        self.started.wall
    }

    pub(crate) fn started(&self) -> Time {
        self.started.mono
    }

    pub(crate) fn count_used(&mut self, offers: usize, at: Wall) {
        if offers > 0 {
            self.used += offers as u64;
            self.last_used_at = Some(at);
            (0..offers).for_each(|_| self.tally.add(None));
        }
    }

    pub(crate) fn count_unused(&mut self, offers: usize, at: Wall) {
        if offers > 0 {
            self.unused += offers as u64;
            self.last_unused_at = Some(at);
        }
    }

    pub(crate) fn count_reason(&mut self, reason: Reason) {
        self.tally.add(Some(reason));
    }

    pub(crate) fn explanation(
        &self,
        last_offers: &Tally,
        last_unused_offers: Vec<UnusedOffer>,
        sentence: String,
    ) -> Explanation {
        Explanation {
            sentence,
            since: self.started.wall,
            processed_offers: self.used + self.unused,
            unused_offers: self.unused,
            last_used_at: self.last_used_at,
            last_unused_at: self.last_unused_at,
            last_offers: last_offers.funnel(),
            launch_attempt: self.tally.funnel(),
            last_unused_offers,
        }
    }
}
