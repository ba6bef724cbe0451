//! The leader's records of all claims, holds and victims.

use super::standing::{Backoff, Held, Key, Rank, Shape, Standing};
use super::vacancies::Vacancy;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::ops;
use serde::{Deserialize, Serialize};
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex, TaskIndex};
use tepui_core::ids::ExecutorId;
use tepui_core::model::ClaimStatus;
use tepui_core::resources::{Resources, Role};
use tepui_core::time::Time;

/// Identifies an executor in the cluster.
pub type ExecutorKey = (AgentIndex, FrameworkIndex, ExecutorId);

/// A framework with claims.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Claimant {
    /// The claims, in the framework's order.
    pub keys: Vec<Key>,
    /// Whether the claims come from Mesos' `REQUEST` call. Such a scheduler receives no states, and
    /// does not withdraw its claims.
    pub uses_requests: bool,
    /// The first and the last launch since the scheduler has sent its claims. They may have
    /// satisfied a claim.
    pub launches: Option<(Time, Time)>,
    /// Whether the scheduler has asked for offers since its holds were last offered.
    pub has_revived: bool,
    /// Before this time, the growth of an incomplete claim's holds is no reason to offer them.
    pub offer_after: Time,
    /// The states that were last sent.
    pub sent: Vec<ClaimStatus>,
}

/// A task whose resources a claim expects.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Stopping {
    pub claim: Key,
    /// The message for the task's status; `None` if its scheduler or an operator is killing it.
    pub message: Option<String>,
    /// When claims stop to expect the resources.
    pub until: Time,
}

/// All claims. Holds are added and removed only here, so that both indices agree.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Claims {
    by_key: BTreeMap<Key, Standing>,
    claimants: BTreeMap<FrameworkIndex, Claimant>,
    holds: BTreeMap<AgentIndex, BTreeMap<Key, Held>>,
    /// The agents on which a hold may be able to grow, besides those that the allocation lists as
    /// having gained resources. The holds on all other agents cost nothing in a cycle.
    pub(super) growing: BTreeSet<AgentIndex>,
    last_key: Key,
    /// The open offers that contain held resources.
    pub(super) offers: BTreeSet<(FrameworkIndex, u64)>,
    pub(super) victims: BTreeMap<TaskIndex, Stopping>,
    /// The executors of preempted pods, each with the time until which it is expected to exit.
    pub(super) executors: BTreeMap<ExecutorKey, Time>,
    pub(super) preemptions: u64,
    /// The requests that have ended without a launch, by subscribed framework.
    pub(super) backoffs: BTreeMap<FrameworkIndex, BTreeMap<Shape, Backoff>>,
    /// For the claims of unmarked and of marked roles: when their unfinished round has begun.
    pub(super) rounds: [Option<Time>; 2],
    /// Whether something has changed that the allocation's count of changes does not show.
    pub(super) is_woken: bool,
    /// Whether the next review must plan all claims.
    is_stale: bool,
    /// The allocation's count of changes when the claims were last reviewed.
    pub(super) reviewed_for: u64,
    /// The earliest time of the next review, which limits the share of time that planning takes.
    pub(super) review_after: Time,
    /// A preemption that broke the rules. It would be a bug, which an invariant reports.
    pub(super) breach: Option<String>,
    /// No list is empty.
    #[serde(default)]
    pub(super) vacancies: BTreeMap<AgentIndex, Vec<Vacancy>>,
}

impl Claims {
    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    pub fn len(&self) -> usize {
        self.by_key.len()
    }

    /// The number of agents with holds.
    pub fn held_agents(&self) -> usize {
        self.holds.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = (Key, &Standing)> {
        self.by_key.iter().map(|(key, standing)| (*key, standing))
    }

    pub fn claimant(&self, framework: FrameworkIndex) -> Option<&Claimant> {
        self.claimants.get(&framework)
    }

    pub fn claimants(&self) -> impl Iterator<Item = (FrameworkIndex, &Claimant)> {
        self.claimants.iter().map(|(index, it)| (*index, it))
    }

    pub fn keys_of(&self, framework: FrameworkIndex) -> &[Key] {
        self.claimant(framework).map_or(&[], |it| &it.keys)
    }

    pub fn holds_on(&self, agent: AgentIndex) -> impl Iterator<Item = (Key, &Held)> {
        let holds = self.holds.get(&agent).into_iter().flatten();
        holds.map(|(key, held)| (*key, held))
    }

    pub fn holds_of(&self, key: Key) -> impl Iterator<Item = (AgentIndex, &Held)> {
        let agents = self[key].agents.iter();
        agents.map(move |agent| (*agent, &self.holds[agent][&key]))
    }

    pub fn holds(&self) -> impl Iterator<Item = (AgentIndex, Key, &Held)> {
        self.holds.iter().flat_map(|(agent, holds)| {
            let holds = holds.iter();
            holds.map(move |(key, held)| (*agent, *key, held))
        })
    }

    pub fn hold(&self, key: Key, agent: AgentIndex) -> Option<&Held> {
        self.holds.get(&agent)?.get(&key)
    }

    /// The resources that are held on an agent and are not in an offer, with its vacancies.
    pub fn held_on(&self, agent: AgentIndex) -> Resources {
        let mut sum = Resources::EMPTY;
        let held = self.holds_on(agent).map(|(_, held)| &held.resources);
        let vacancies = self.vacancies.get(&agent).into_iter().flatten();
        for resources in held.chain(vacancies.map(|vacancy| &vacancy.resources)) {
            let more = sum.checked_add(resources);
            sum = more.expect("both are parts of one agent");
        }
        sum
    }

    /// Whether a claim has all that it can expect, so that its scheduler should launch.
    pub fn is_ready(&self, key: Key) -> bool {
        let claim = &self[key].claim;
        let mut complete = 0;
        for (_, held) in self.holds_of(key) {
            if held.is_complete() {
                complete += held.parts;
            } else if held.is_firm || claim.together {
                return false;
            }
        }
        if claim.together {
            complete >= claim.count
        } else {
            complete > 0
        }
    }

    /// Whether one of a claim's holds has more than it had in its last offer. Valid only while none
    /// of them is in an offer.
    pub fn has_grown(&self, key: Key) -> bool {
        let standing = &self[key];
        let mut filled = standing.filled.iter();
        standing.has_grown && filled.any(|agent| self.holds[agent][&key].has_grown())
    }

    /// Whether the claim `taker` may take what `held`, a hold of the claim `key`, has.
    pub fn yields_to(&self, key: Key, held: &Held, taker: Key) -> bool {
        !held.is_firm && self[key].rank > self[taker].rank
    }

    /// Whether the hold of the claim `taker` on an agent may take what `held` has there.
    pub fn yields_to_hold(&self, key: Key, held: &Held, taker: Key, agent: AgentIndex) -> bool {
        let is_firm = self.hold(taker, agent).is_some_and(|own| own.is_firm);
        let is_idle = key != taker && !held.is_firm;
        self.yields_to(key, held, taker) || (is_idle && is_firm && self[taker].is_of_app)
    }

    /// Whether the offer contains held resources.
    pub fn has_offer(&self, framework: FrameworkIndex, number: u64) -> bool {
        self.offers.contains(&(framework, number))
    }

    pub fn has_offers(&self, framework: FrameworkIndex) -> bool {
        let mut open = self.offers.range((framework, 0)..=(framework, u64::MAX));
        open.next().is_some()
    }

    /// The tasks whose resources claims expect, each with its claim.
    pub fn victims(&self, now: Time) -> impl Iterator<Item = (TaskIndex, Key)> {
        let expected = self.victims.iter().filter(move |(_, it)| now < it.until);
        expected.map(|(task, stopping)| (*task, stopping.claim))
    }

    /// The message for the statuses of a task, if the task was preempted.
    pub fn preemption_of(&self, task: TaskIndex) -> Option<&str> {
        self.victims.get(&task)?.message.as_deref()
    }

    pub const fn preemptions(&self) -> u64 {
        self.preemptions
    }
}

/// Methods that change the records.
impl Claims {
    pub(super) fn claimant_mut(&mut self, framework: FrameworkIndex) -> Option<&mut Claimant> {
        self.claimants.get_mut(&framework)
    }

    pub(super) fn standing_mut(&mut self, key: Key) -> &mut Standing {
        self.by_key.get_mut(&key).expect("the claim stands")
    }

    pub(super) fn hold_mut(&mut self, key: Key, agent: AgentIndex) -> &mut Held {
        let holds = self.holds.get_mut(&agent);
        let held = holds.and_then(|holds| holds.get_mut(&key));
        held.expect("the claim has a hold on the agent")
    }

    /// Adds a claim as the last one of its framework.
    pub(super) fn insert(&mut self, standing: Standing) -> Key {
        self.last_key += 1;
        let claimant = self.claimants.entry(standing.framework).or_default();
        claimant.keys.push(self.last_key);
        self.by_key.insert(self.last_key, standing);
        self.last_key
    }

    /// Removes a claim that has no holds.
    pub(super) fn remove(&mut self, key: Key) {
        let standing = self.by_key.remove(&key).expect("the claim stands");
        assert!(standing.agents.is_empty(), "its holds were released");
        let claimant = self.claimants.get_mut(&standing.framework);
        let keys = &mut claimant.expect("each claim has its claimant").keys;
        keys.retain(|other| *other != key);
        if keys.is_empty() {
            self.claimants.remove(&standing.framework);
        }
        self.replan_all();
    }

    /// Adds a hold, or changes its number of parts.
    pub(super) fn put_hold(&mut self, key: Key, agent: AgentIndex, parts: u32, is_firm: bool) {
        let standing = self.by_key.get_mut(&key).expect("the claim stands");
        standing.agents.insert(agent);
        let held = self.holds.entry(agent).or_default().entry(key).or_default();
        held.set_parts(parts, &standing.claim);
        held.is_firm = is_firm;
        self.growing.insert(agent);
    }

    /// Adds resources to a hold.
    pub(super) fn fill(&mut self, key: Key, agent: AgentIndex, more: &Resources) {
        let held = self.hold_mut(key, agent);
        let sum = held.resources.checked_add(more);
        held.resources = sum.expect("both are parts of one agent");
        let has_grown = held.has_grown();
        let standing = self.standing_mut(key);
        standing.filled.insert(agent);
        standing.has_grown |= has_grown;
    }

    /// Removes and returns what a hold has outside offers.
    pub(super) fn drain(&mut self, key: Key, agent: AgentIndex) -> Resources {
        self.standing_mut(key).filled.remove(&agent);
        core::mem::take(&mut self.hold_mut(key, agent).resources)
    }

    /// Removes a hold whose resources were released.
    pub(super) fn remove_hold(&mut self, key: Key, agent: AgentIndex) {
        let holds = self.holds.get_mut(&agent).expect("the agent has holds");
        let held = holds.remove(&key).expect("the claim has this hold");
        assert!(held.resources.is_empty(), "its resources were released");
        if holds.is_empty() {
            self.holds.remove(&agent);
        }
        self.standing_mut(key).agents.remove(&agent);
        // Other claims may have waited for what this hold was promised.
        self.replan_all();
    }

    /// Makes the next review plan the claims of one framework.
    pub fn replan(&mut self, framework: FrameworkIndex) {
        for key in self.keys_of(framework).to_vec() {
            self.standing_mut(key).planned_for = None;
            self.is_woken = true;
        }
    }

    /// Makes the next review plan all claims.
    pub const fn replan_all(&mut self) {
        self.is_woken = true;
        self.is_stale = true;
    }

    /// Prepares a review: computes the ranks, and marks the claims whose plans are outdated.
    pub(super) fn begin_review(&mut self, changes: u64, is_preemptible: impl Fn(&Role) -> bool) {
        self.is_woken = false;
        self.reviewed_for = changes;
        let is_stale = core::mem::take(&mut self.is_stale);
        for (framework, claimant) in &self.claimants {
            let mut turn = Time::MAX;
            for (position, key) in claimant.keys.iter().enumerate().rev() {
                let standing = self.by_key.get_mut(key).expect("the claim stands");
                turn = turn.min(standing.turn);
                standing.rank = Rank {
                    is_preemptible: is_preemptible(&standing.claim.role),
                    turn,
                    framework: *framework,
                    position,
                };
                if is_stale {
                    standing.planned_for = None;
                }
            }
        }
    }

    pub fn forget_task(&mut self, task: TaskIndex) {
        self.victims.remove(&task);
    }

    pub fn forget_executor(&mut self, agent: AgentIndex, owner: FrameworkIndex, id: &ExecutorId) {
        if !self.executors.is_empty() {
            self.executors.remove(&(agent, owner, id.clone()));
        }
    }
}

impl ops::Index<Key> for Claims {
    type Output = Standing;
    fn index(&self, key: Key) -> &Standing {
        &self.by_key[&key]
    }
}
