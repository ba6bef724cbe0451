//! How held resources are offered, what their answers mean, and how claims' states are reported.

use super::super::Leading;
use super::super::notice::Notice;
use super::super::offers::OfferOutcome;
use super::super::out::Out;
use super::planning::FIRM_TIMEOUT;
use super::standing::{Answer, Held, Key};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;
use tepui_core::allocator::Allocation;
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex, TaskIndex};
use tepui_core::ids::AgentId;
use tepui_core::message::scheduler::ToScheduler;
use tepui_core::model::{CLAIM_AGENTS_MAX, ClaimState, ClaimStatus, Hold};
use tepui_core::resources::{Quantities, Resource, Resources, Role, Value};
use tepui_core::time::{Time, Wall};

/// How long after a decline the scheduler may still report that the work has started elsewhere.
const DECLINE_WAIT: Duration = Duration::from_millis(500);

/// All holds of a framework are offered at once. After that, neither their growth nor an ordinary
/// offer makes the leader offer them for this long for each full hundred of them, so that a large
/// gang does not cost quadratic work.
const PAUSE_PER_HUNDRED_HOLDS: Duration = Duration::from_millis(100);

/// The claims' states are reported with each such offer. The pause is a millisecond longer for each
/// this many visits of that report.
const VISITS_PER_MILLI: usize = 250;

const fn is_scalar(item: &Resource) -> bool {
    matches!(item.value, Value::Scalar(_))
}

/// Who gets the ports of the agents in one offer of a framework's holds.
#[derive(Default)]
struct PortShares {
    /// The role that has a complete hold on an agent.
    roles: BTreeMap<AgentIndex, Role>,
    /// The claims that wait for the next offer.
    deferred: BTreeSet<Key>,
}

impl PortShares {
    fn allows(&self, agent: AgentIndex, role: &Role) -> bool {
        self.roles.get(&agent).is_none_or(|owner| owner == role)
    }
}

impl Leading {
    /// The frameworks whose holds have something new to offer.
    pub(super) fn claimants_to_offer(&self) -> Vec<FrameworkIndex> {
        let mut due = Vec::new();
        for (framework, claimant) in self.claims.claimants() {
            let is_paused = self.allocation.now() < claimant.offer_after;
            let has_news = |key: &Key| {
                let standing = &self.claims[*key];
                (claimant.has_revived && !standing.filled.is_empty())
                    || (!is_paused && self.claims.has_grown(*key))
                    || self.awaits_offer(*key)
            };
            if !self.claims.has_offers(framework) && claimant.keys.iter().any(has_news) {
                due.push(framework);
            }
        }
        due
    }

    /// Runs an allocation cycle, and adds what is held for claims to its result. Each framework
    /// receives all of its holds at once, and in the same message as its ordinary offers unless its
    /// holds pause.
    pub(in super::super) fn allocate_with_claims(&mut self, out: &mut Out<'_>) -> Vec<Allocation> {
        self.serve_claims(out);
        if self.claims.is_empty() {
            return self.allocation.allocate();
        }
        // These go before the cycle, which would give the agents' ports to others.
        let mut held = Vec::new();
        let mut served = BTreeSet::new();
        for framework in self.claimants_to_offer() {
            served.insert(framework);
            if self.clear_ports(framework, out) {
                self.draw_holds(framework, &mut held);
            }
        }
        let grants = self.allocation.allocate();
        for grant in &grants {
            let framework = grant.framework;
            let claimant = self.claims.claimant(framework);
            if claimant.is_some_and(|claimant| claimant.offer_after <= out.now.mono)
                && served.insert(framework)
                && !self.claims.has_offers(framework)
            {
                self.draw_holds(framework, &mut held);
            }
        }
        if held.is_empty() {
            return grants;
        }
        self.report_claims(out);
        merged(held, grants)
    }

    /// Frees the ports of the agents on which a framework has complete holds. Returns false if it
    /// must wait for the answer to an offer that has them.
    fn clear_ports(&mut self, framework: FrameworkIndex, out: &mut Out<'_>) -> bool {
        let mut numbers = BTreeSet::new();
        for key in self.claims.keys_of(framework) {
            let holds = self.claims.holds_of(*key);
            for (agent, _) in holds.filter(|(_, held)| held.is_complete() && held.is_firm) {
                // Another framework's hold has taken the ports earlier in this cycle.
                let mut others = self.claims.holds_on(agent);
                if others.any(|(_, held)| held.offer.is_none() && !held.offered.is_zero()) {
                    return false;
                }
                for number in self.offers.of_agent(agent) {
                    if self.offers[*number].offer.resources.iter().all(is_scalar) {
                        continue;
                    }
                    if !self.may_rescind(*key, *number, out) {
                        return false;
                    }
                    numbers.insert(*number);
                }
            }
        }
        self.rescind(&Vec::from_iter(numbers), out);
        true
    }

    /// An offer has one role, so only one role of a framework can get an agent's ports at a time.
    /// Claims take turns if their complete holds would need the same ones.
    fn share_ports(&self, framework: FrameworkIndex) -> PortShares {
        let mut shares = PortShares::default();
        let mut keys = self.claims.keys_of(framework).to_vec();
        let role_of = |key: &Key| &self.claims[*key].claim.role;
        if keys.iter().all(|key| role_of(key) == role_of(&keys[0])) {
            return shares;
        }
        keys.sort_by_cached_key(|key| (!self.awaits_offer(*key), !self.claims[*key].has_grown));
        for key in keys {
            let role = role_of(&key);
            let is_complete = |agent: &AgentIndex| {
                let held = self.claims.hold(key, *agent);
                held.is_some_and(Held::is_complete)
            };
            let filled = self.claims[key].filled.iter().copied();
            let agents = Vec::from_iter(filled.filter(is_complete));
            if agents.iter().all(|agent| shares.allows(*agent, role)) {
                let taken = agents.into_iter().map(|agent| (agent, role.clone()));
                shares.roles.extend(taken);
            } else {
                shares.deferred.insert(key);
            }
        }
        shares
    }

    /// Whether a claim has enough for a launch, and has not been offered that.
    fn awaits_offer(&self, key: Key) -> bool {
        self.claims[key].answer == Answer::NotAsked && self.claims.is_ready(key)
    }

    /// Moves all that is held for a framework into `grants`, unless it must wait for its ports.
    fn draw_holds(&mut self, framework: FrameworkIndex, grants: &mut Vec<Allocation>) {
        let before = grants.len();
        let ports = self.share_ports(framework);
        for key in self.claims.keys_of(framework).to_vec() {
            if ports.deferred.contains(&key) {
                continue;
            }
            let is_ready = self.claims.is_ready(key);
            let standing = self.claims.standing_mut(key);
            if is_ready && standing.answer == Answer::NotAsked {
                standing.answer = Answer::Awaited;
            }
            let may_launch = is_ready || !standing.claim.together;
            let role = standing.claim.role.clone();
            standing.has_grown = false;
            for agent in standing.filled.clone() {
                let is_complete = self.claims.hold_mut(key, agent).is_complete();
                let mut resources = self.claims.drain(key, agent);
                let held = self.claims.hold_mut(key, agent);
                held.is_final = may_launch && is_complete;
                held.offered = resources.quantities();
                held.shown = held.offered.clone();
                if ports.allows(agent, &role) {
                    let sum = resources.checked_add(&self.take_extras(key, agent));
                    resources = sum.expect("both are parts of one agent");
                }
                grants.push(Allocation {
                    framework,
                    role: role.clone(),
                    agent,
                    resources,
                });
            }
        }
        let hundreds = u32::try_from((grants.len() - before) / 100).unwrap_or(u32::MAX);
        let mut offer_after = self.allocation.now() + PAUSE_PER_HUNDRED_HOLDS * hundreds;
        if grants.len() > before {
            let millis = self.report_visits() / VISITS_PER_MILLI;
            offer_after = offer_after + Duration::from_millis(millis as u64);
        }
        if let Some(claimant) = self.claims.claimant_mut(framework) {
            claimant.has_revived = false;
            claimant.offer_after = offer_after;
        }
    }

    /// Allocates the agent's free ports to a claim's framework, and the free disk space unless a
    /// quota might limit it.
    fn take_extras(&mut self, key: Key, agent: AgentIndex) -> Resources {
        let standing = &self.claims[key];
        let has_quota = self.allocation.allocator().has_quota();
        let is_extra = |item: &Resource| {
            standing.can_use(item) && (!is_scalar(item) || (item.name() == "disk" && !has_quota))
        };
        let free = self.allocation.free(agent);
        let extras = free.map(|free| free.filter(is_extra)).unwrap_or_default();
        let role = &standing.claim.role;
        if (self.allocation).charge(standing.framework, agent, role, &extras) {
            extras
        } else {
            Resources::EMPTY
        }
    }

    /// Links a new offer to the holds whose resources it contains. Returns whether there are any.
    pub(in super::super) fn link_offer(&mut self, number: u64) -> bool {
        if self.claims.is_empty() {
            return false;
        }
        let offered = &self.offers[number];
        let mut keys = Vec::new();
        for (key, held) in self.claims.holds_on(offered.agent) {
            let standing = &self.claims[key];
            let is_drawn = held.offer.is_none() && !held.offered.is_zero();
            let is_own = standing.framework == offered.framework;
            if is_drawn && is_own && standing.claim.role == offered.offer.role {
                keys.push(key);
            }
        }
        for key in &keys {
            self.claims.hold_mut(*key, offered.agent).offer = Some(number);
            self.claims.offers.insert((offered.framework, number));
            self.claims.growing.insert(offered.agent);
        }
        !keys.is_empty()
    }

    /// Call this when any offer has ended. The holds in it take their resources again before the
    /// next cycle, as far as these were not used.
    pub(in super::super) fn unlink_offer(
        &mut self,
        framework: FrameworkIndex,
        agent: AgentIndex,
        number: u64,
        outcome: OfferOutcome,
    ) {
        let was_linked = self.claims.offers.remove(&(framework, number));
        if was_linked || self.claims.holds_on(agent).next().is_some() {
            self.claims.is_woken = true;
        }
        if !was_linked {
            return;
        }
        self.claims.growing.insert(agent);
        let now = self.allocation.now();
        let linked = self.claims.holds_on(agent);
        let linked = linked.filter(|(_, held)| held.offer == Some(number));
        for key in Vec::from_iter(linked.map(|(key, _)| key)) {
            let held = self.claims.hold_mut(key, agent);
            held.offer = None;
            held.offered = Quantities::ZERO;
            match outcome {
                OfferOutcome::Used { .. } if held.is_final => {
                    self.end_hold(key, agent);
                    let standing = self.claims.standing_mut(key);
                    standing.on_progress(now);
                    // The remaining parts get the full time again.
                    standing.gather_since = now;
                    standing.firm_until = standing.firm_until.max(Some(now + FIRM_TIMEOUT));
                    // Nothing changes while only firm holds remain. A large gang's launch must not
                    // visit them for each offer.
                    if standing.agents.is_empty() || standing.gather_until.is_some() {
                        self.time_holds(key, now);
                    }
                }
                OfferOutcome::Declined { .. } | OfferOutcome::Expired => {
                    let is_final = held.is_final;
                    let standing = self.claims.standing_mut(key);
                    if is_final && standing.answer == Answer::Awaited {
                        standing.answer = Answer::Declined(now + DECLINE_WAIT);
                    }
                }
                _ => {
                    held.shown = Quantities::ZERO;
                    let is_final = held.is_final;
                    let standing = self.claims.standing_mut(key);
                    standing.has_grown = true;
                    standing.planned_for = None;
                    if is_final && standing.answer == Answer::Awaited {
                        standing.answer = Answer::NotAsked;
                    }
                }
            }
        }
    }

    /// The victims that still run, by claim.
    pub(in super::super) fn victims_by_claim(&self, now: Time) -> BTreeMap<Key, Vec<TaskIndex>> {
        let mut victims: BTreeMap<Key, Vec<TaskIndex>> = BTreeMap::new();
        for (task, key) in self.claims.victims(now) {
            if self.tasks[task].charged && self.claims.preemption_of(task).is_some() {
                victims.entry(key).or_default().push(task);
            }
        }
        victims
    }

    pub(in super::super) fn claim_status(&self, key: Key, victims: usize) -> ClaimStatus {
        let standing = &self.claims[key];
        let holds = self.claims.holds_of(key).map(|(agent, held)| Hold {
            agent_id: self.agents[agent].id.clone(),
            parts: held.parts,
            held: held.amounts(),
            is_complete: held.is_complete(),
        });
        let state = if standing.agents.is_empty() {
            standing.idle
        } else if standing.answer != Answer::NotAsked || self.claims.is_ready(key) {
            ClaimState::Ready
        } else if victims > 0 {
            ClaimState::Preempting
        } else {
            ClaimState::Holding
        };
        let until = if state == ClaimState::Resting {
            Some(standing.rest_until)
        } else {
            standing.firm_until.max(standing.gather_until)
        };
        ClaimStatus {
            name: standing.claim.name.clone(),
            state,
            holds: holds.collect(),
            victims: u32::try_from(victims).unwrap_or(u32::MAX),
            until: until.map(|at| standing.since.wall_at(at)),
            closed: Vec::new(),
            waits_for_guarantees: matches!(state, ClaimState::Waiting | ClaimState::Holding)
                && self.waits_for_guarantees(key),
        }
    }

    /// The agents on which no claim can be served.
    fn closed_agents(&self, now: Wall) -> Vec<AgentId> {
        let allocator = self.allocation.allocator();
        let closed = self.agents.iter().filter(|(index, _)| {
            let window = self.inverse.unavailability(*index);
            !allocator.is_agent_active(*index) || window.is_some_and(|it| it.excludes_claims(now))
        });
        let ids = closed.map(|(_, agent)| agent.id.clone());
        ids.take(CLAIM_AGENTS_MAX).collect()
    }

    /// How many claims and agents [`Leading::report_claims`] visits.
    pub(super) fn report_visits(&self) -> usize {
        let mut visits = self.claims.len() + self.claims.held_agents();
        let mut claims = self.claims.iter();
        if claims.any(|(_, it)| it.claim.hold_for.is_some()) {
            // The report lists the closed agents. That costs a fraction of a plan's visit.
            visits += self.agents.len() / 8;
        }
        visits
    }

    /// Sends their claims' states to the frameworks for which one has changed.
    pub(super) fn report_claims(&mut self, out: &mut Out<'_>) {
        let victims = self.victims_by_claim(out.now.mono);
        let mut closed = None;
        for framework in Vec::from_iter(self.claims.claimants().map(|(index, _)| index)) {
            let mut statuses = Vec::new();
            let mut lists_closed = true;
            for key in self.claims.keys_of(framework).to_vec() {
                let mut status = self.claim_status(key, victims.get(&key).map_or(0, Vec::len));
                if self.claims[key].claim.hold_for.is_some() && mem::take(&mut lists_closed) {
                    let all = closed.get_or_insert_with(|| self.closed_agents(out.now.wall));
                    status.closed.clone_from(all);
                }
                let noticed = &mut self.claims.standing_mut(key).noticed;
                if mem::replace(noticed, status.state) != status.state {
                    out.notice(Notice::Claim {
                        framework_id: self.frameworks[framework].id.clone(),
                        name: status.name.clone(),
                        state: status.state,
                    });
                }
                statuses.push(status);
            }
            let claimant = self.claims.claimant_mut(framework).expect("listed above");
            if !claimant.uses_requests
                && claimant.sent != statuses
                && let Some(peer) = self.frameworks[framework].peer
            {
                claimant.sent.clone_from(&statuses);
                out.send_to_scheduler(peer, ToScheduler::Claims(statuses));
            }
        }
    }
}

/// Combines the allocations that have the same framework, agent and role, held ones first.
fn merged(held: Vec<Allocation>, grants: Vec<Allocation>) -> Vec<Allocation> {
    let mut places = BTreeMap::new();
    let mut all: Vec<Allocation> = Vec::new();
    for next in held.into_iter().chain(grants) {
        let key = (next.framework, next.agent, next.role.clone());
        let place = *places.entry(key).or_insert(all.len());
        match all.get_mut(place) {
            Some(first) => {
                let sum = first.resources.checked_add(&next.resources);
                first.resources = sum.expect("both are parts of one agent");
            }
            None => all.push(next),
        }
    }
    all
}
