//! Claims: work that fits into no offer, and what the leader holds or stops for it.

use super::{Amounts, Cluster};
use crate::time::Moment;
use std::collections::HashMap;
use std::sync::Arc;
use tepui_core::model::ClaimState;

/// A scheduler's claim for capacity.
#[derive(Clone, Debug, PartialEq)]
pub struct Claim {
    /// The app, job or submission. It is unique within the framework.
    pub name: Arc<str>,
    pub framework_id: Arc<str>,
    pub role: Arc<str>,
    /// The resources of one task.
    pub resources: Amounts,
    pub count: u32,
    /// Whether all tasks must start together.
    pub together: bool,
    pub state: ClaimState,
    pub since: Moment,
    /// When the hold or the rest ends.
    pub until: Option<Moment>,
    /// The capacity gathered so far, whether it is in an offer or not.
    pub held: Amounts,
    /// The ids of the agents on which capacity is gathered.
    pub agents: Vec<Arc<str>>,
    /// The tasks that are being stopped, as far as the caller may see them.
    pub victims: Vec<Victim>,
    pub victim_count: u32,
    /// Whether the free capacity is kept for the guarantees of other roles.
    pub waits_for_guarantees: bool,
}

/// A task that is being stopped for a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Victim {
    pub framework_id: Arc<str>,
    pub task_id: Arc<str>,
}

impl Cluster {
    #[must_use]
    pub fn claims(&self) -> &[Claim] {
        &self.claims
    }

    /// The capacity of one agent that is held for claims, and is not in an offer.
    #[must_use]
    pub fn held_on(&self, agent_id: &str) -> Amounts {
        self.held_on.get(agent_id).copied().unwrap_or_default()
    }

    /// The agents with capacity that is held for claims, and is not in an offer.
    #[must_use]
    pub const fn holds(&self) -> &HashMap<Arc<str>, Amounts> {
        &self.held_on
    }

    /// Replaces all claims. `held_on` has the capacity of each agent that is held and not offered.
    pub fn set_claims(&mut self, claims: Vec<Claim>, held_on: HashMap<Arc<str>, Amounts>) {
        self.totals.held = Amounts::ZERO;
        for held in held_on.values() {
            self.totals.held += *held;
        }
        self.claims = claims;
        self.held_on = held_on;
    }
}
