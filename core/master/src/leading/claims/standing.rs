//! The leader's records of one claim and of one hold.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex};
use tepui_core::ids::AgentId;
use tepui_core::model::{Claim, ClaimState};
use tepui_core::placement::amounts_of;
use tepui_core::resources::{Quantities, ReservationType, Resource, Resources, Role, Value};
use tepui_core::time::{Now, Time, doubled};

/// The first rest after a hold that ended without a launch. It doubles up to [`REST_MAX`].
const REST_FIRST: Duration = Duration::from_secs(5);
pub const REST_MAX: Duration = Duration::from_secs(5 * 60);

/// After this many preemptions without a launch, a claim stops no more tasks.
const WASTED_MAX: u32 = 3;

/// Identifies a claim within one leader.
pub type Key = u64;

/// Identifies the equal entries of Mesos' `REQUEST` call: their role, amounts and agent.
pub type Shape = (Role, Quantities, Vec<AgentId>);

/// What a request's earlier holds without a launch mean for its next one.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Backoff {
    failures: u32,
    wasted: u32,
    rest_until: Time,
    gather_after: Time,
}

/// The order in which claims are served. Less is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rank {
    pub is_preemptible: bool,
    /// The earliest `turn` of this claim and of those that its framework lists after it.
    pub turn: Time,
    pub framework: FrameworkIndex,
    pub position: usize,
}

/// What the scheduler has done with the offer of a complete claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    NotAsked,
    Awaited,
    /// The hold ends at this time, unless the scheduler reports by then that it has launched the
    /// work on other offers.
    Declined(Time),
}

/// A claim that its framework has not withdrawn.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Standing {
    pub framework: FrameworkIndex,
    pub claim: Claim,
    pub since: Now,
    /// When the claim was made, or last led to a launch.
    pub turn: Time,
    pub rank: Rank,
    /// The agents on which the claim has holds.
    pub agents: BTreeSet<AgentIndex>,
    /// Those of `agents` on which the hold has resources outside an offer.
    pub filled: BTreeSet<AgentIndex>,
    /// Whether a hold may have more than it had in its last offer.
    pub has_grown: bool,
    /// The claim's state while it has no holds.
    pub idle: ClaimState,
    /// The allocation's count of changes when the claim was planned; `None` if it must be planned.
    pub planned_for: Option<u64>,
    /// When a plan last looked at the agents.
    pub surveyed_at: Option<Time>,
    /// The agents on which the last plans, which could not examine all, have found no victims.
    pub fruitless: BTreeSet<AgentIndex>,
    /// When to plan again even if nothing changes.
    pub recheck_at: Option<Time>,
    /// When the firm holds end, if there are any.
    pub firm_until: Option<Time>,
    /// When the gathering holds end, if there are any.
    pub gather_until: Option<Time>,
    pub gather_since: Time,
    /// The claim gathers nothing before this time.
    pub gather_after: Time,
    /// The claim holds nothing before this time.
    pub rest_until: Time,
    pub answer: Answer,
    /// Whether tasks were stopped for the current holds.
    pub has_preempted: bool,
    /// How many holds in a row have ended without a launch, and how many of them had victims.
    failures: u32,
    wasted: u32,
    /// The state in the last notice.
    pub noticed: ClaimState,
    /// Whether the framework runs apps. A part that fits at once may then take from gathering holds
    /// of any rank.
    #[serde(default)]
    pub is_of_app: bool,
}

impl Standing {
    pub fn new(framework: FrameworkIndex, claim: Claim, now: Now) -> Standing {
        Standing {
            framework,
            claim,
            since: now,
            turn: now.mono,
            rank: Rank {
                is_preemptible: true,
                turn: now.mono,
                framework,
                position: 0,
            },
            agents: BTreeSet::new(),
            filled: BTreeSet::new(),
            has_grown: false,
            idle: ClaimState::Pending,
            planned_for: None,
            surveyed_at: None,
            fruitless: BTreeSet::new(),
            recheck_at: None,
            firm_until: None,
            gather_until: None,
            gather_since: Time::ZERO,
            gather_after: Time::ZERO,
            rest_until: Time::ZERO,
            answer: Answer::NotAsked,
            has_preempted: false,
            failures: 0,
            wasted: 0,
            noticed: ClaimState::Pending,
            is_of_app: false,
        }
    }

    /// Takes over a new version of the claim, which has the same role and amounts.
    pub fn revise(&mut self, claim: Claim, now: Time) {
        let old = &self.claim;
        if claim.count < old.count {
            self.on_progress(now);
        } else if claim.agents != old.agents || claim.only != old.only || claim.avoid != old.avoid {
            // The scheduler may have learned why it could not use the last hold.
            self.wasted = 0;
        }
        self.claim = claim;
        self.planned_for = None;
    }

    /// Records that a part has started. The claim goes to the end of the line.
    pub fn on_progress(&mut self, now: Time) {
        self.turn = now;
        self.answer = Answer::NotAsked;
        self.has_preempted = false;
        self.failures = 0;
        self.wasted = 0;
        self.planned_for = None;
    }

    /// Records that the holds have ended without a launch.
    pub fn on_failure(&mut self, now: Time) {
        self.rest_until = now + doubled(REST_FIRST, self.failures, REST_MAX);
        self.turn = now;
        self.answer = Answer::NotAsked;
        self.failures = self.failures.saturating_add(1);
        if core::mem::take(&mut self.has_preempted) {
            self.wasted += 1;
        }
        self.planned_for = None;
    }

    pub fn shape(&self) -> Shape {
        let claim = &self.claim;
        let amounts = claim.amounts.clone();
        (claim.role.clone(), amounts, claim.only.clone())
    }

    /// `None` if a new claim would be treated like this one.
    pub fn backoff(&self, now: Time) -> Option<Backoff> {
        (self.failures > 0 || now < self.gather_after).then_some(Backoff {
            failures: self.failures,
            wasted: self.wasted,
            rest_until: self.rest_until,
            gather_after: self.gather_after,
        })
    }

    pub const fn inherit(&mut self, backoff: Backoff) {
        self.failures = backoff.failures;
        self.wasted = backoff.wasted;
        self.rest_until = backoff.rest_until;
        self.gather_after = backoff.gather_after;
    }

    pub const fn has_wasted_too_much(&self) -> bool {
        self.wasted >= WASTED_MAX
    }

    pub fn is_due(&self, changes: u64, now: Time) -> bool {
        self.planned_for != Some(changes) || self.recheck_at.is_some_and(|at| at <= now)
    }

    /// The next time at which one of the timeouts of the claim expires.
    pub fn deadline(&self) -> Option<Time> {
        let declined = match self.answer {
            Answer::Declined(at) => Some(at),
            Answer::NotAsked | Answer::Awaited => None,
        };
        let all = [
            self.recheck_at,
            self.firm_until,
            self.gather_until,
            declined,
        ];
        all.into_iter().flatten().min()
    }

    /// Whether the claim can hold this resource. Dynamic reservations and special disks belong to
    /// particular tasks.
    pub fn can_use(&self, item: &Resource) -> bool {
        let kind = &item.kind;
        if kind.revocable || kind.disk.is_some() || kind.provider.is_some() {
            return false;
        }
        match kind.reservations.as_slice() {
            [] => true,
            [only] if only.kind == ReservationType::Static && !self.claim.unreserved_only => {
                kind.is_allocatable_to(&self.claim.role)
            }
            _ => false,
        }
    }

    /// Adds the amounts of those `resources` that the claim can hold.
    pub fn add_usable(&self, sum: &mut Quantities, resources: &Resources) {
        if resources.is_plain() {
            return sum.add(&resources.quantities());
        }
        for item in resources {
            if let Value::Scalar(scalar) = item.value
                && self.can_use(item)
            {
                sum.add_milli(&item.kind.name, scalar.milli());
            }
        }
    }
}

/// What is held for one claim on one agent.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Held {
    pub parts: u32,
    /// The amounts of all `parts`.
    pub needed: Quantities,
    pub is_firm: bool,
    /// The resources that are allocated to the claimant, and are not in an offer.
    pub resources: Resources,
    /// The amounts that are in `offer`.
    pub offered: Quantities,
    pub offer: Option<u64>,
    /// Whether a launch on `offer` is the launch of these parts, and not of other work.
    pub is_final: bool,
    /// The amounts in the last offer. The hold is offered again once it has more.
    pub shown: Quantities,
    /// Whether tasks were stopped for it.
    #[serde(default)]
    pub has_victims: bool,
}

impl Held {
    pub fn set_parts(&mut self, parts: u32, claim: &Claim) {
        self.parts = parts;
        self.needed = amounts_of(parts, &claim.amounts);
    }

    /// What is held, in an offer or not.
    pub fn amounts(&self) -> Quantities {
        let mut amounts = self.resources.quantities();
        amounts.add(&self.offered);
        amounts
    }

    pub fn missing(&self) -> Quantities {
        self.needed.saturating_sub(&self.amounts())
    }

    pub fn is_complete(&self) -> bool {
        self.amounts().contains(&self.needed)
    }

    /// Whether the hold has more than it had in its last offer.
    pub fn has_grown(&self) -> bool {
        !self.shown.contains(&self.amounts())
    }
}
