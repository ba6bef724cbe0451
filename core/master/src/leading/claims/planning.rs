//! When a claim is planned, and what it may do.

use super::super::out::Out;
use super::super::{Leading, Timer};
use super::draft::Draft;
use super::standing::{Answer, Key, REST_MAX};
use super::survey::Survey;
use super::victims::Groups;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::allocator::arena::AgentIndex;
use tepui_core::model::{ClaimState, HOLD_FOR_MAX};
use tepui_core::placement::{self, Choice, Need, parts_guaranteed, parts_within, reduced, slack};
use tepui_core::resources::{Quantities, Role};
use tepui_core::time::Time;

/// How long a new claim waits, so that ordinary offers can satisfy it.
const CLAIM_DELAY: Duration = Duration::from_millis(250);

/// How long after a launch the leader waits for the scheduler's new claims, and the most that
/// further launches extend this wait to.
const CONFIRM_WAIT: Duration = Duration::from_secs(1);
const CONFIRM_WAIT_MAX: Duration = Duration::from_secs(3);

/// How long a new leader waits for missing agents, on which the work may fit without victims.
const AGENTS_WAIT: Duration = Duration::from_secs(15);

/// How long a claim leaves free capacity to frameworks that have a smaller share and no claims.
const FAIR_DELAY: Duration = Duration::from_secs(30);

/// How long a firm hold lasts at least.
pub(super) const FIRM_TIMEOUT: Duration = Duration::from_secs(2 * 60);

/// How often a claim is planned while it waits for something that causes no change.
const POLL: Duration = Duration::from_secs(1);

/// How many independent parts of one claim are planned at a time, and how many of them gather.
const PARTS_MAX: u32 = 1000;
const GATHERING_PARTS_MAX: u32 = 4;

/// A plan examines no further agent once the tasks of this many could not make room. The claim's
/// next plan continues with the others.
const FRUITLESS_MAX: usize = 1024;

/// A review interrupts a round once that has visited this many agents and tasks. For each one that
/// it visited, the next review waits for [`PAUSE_PER_VISIT`].
const VISITS_MAX: usize = 20_000;
const PAUSE_PER_VISIT: Duration = Duration::from_micros(4);

/// The parts of a claim on one agent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Planned {
    pub parts: u32,
    pub is_firm: bool,
}

/// The result of planning one claim.
struct Plan {
    holds: BTreeMap<AgentIndex, Planned>,
    /// The claim's state if it has no holds.
    idle: ClaimState,
    recheck_at: Option<Time>,
}

impl Plan {
    const fn nothing(idle: ClaimState, recheck_at: Option<Time>) -> Plan {
        Plan {
            holds: BTreeMap::new(),
            idle,
            recheck_at,
        }
    }
}

impl Leading {
    /// Sets the timer of the claims if something has changed for them.
    pub(in super::super) fn arm_claims(&mut self, now: Time) {
        if self.claims.is_empty() {
            return;
        }
        if self.claims.is_woken || self.claims.reviewed_for != self.allocation.changes() {
            self.review_at(now, now);
        }
    }

    fn review_at(&mut self, at: Time, now: Time) {
        let soon = now + self.config.allocation_delay.max(Duration::from_millis(1));
        let at = at.max(soon).max(self.claims.review_after);
        if self.timers.at(&Timer::Claims).is_none_or(|set| at < set) {
            self.timers.set(Timer::Claims, at);
        }
    }

    pub(in super::super) fn on_claims_due(&mut self, out: &mut Out<'_>) {
        self.serve_claims(out);
        if !self.claimants_to_offer().is_empty() {
            self.allocate(out);
        }
    }

    /// Lets the holds take what is free, and plans the claims that are due.
    pub(in super::super) fn serve_claims(&mut self, out: &mut Out<'_>) {
        if self.claims.is_empty() {
            return self.allocation.stop_watching();
        }
        let now = out.now.mono;
        self.top_up_holds(out);
        if now < self.claims.review_after {
            return self.review_at(now, now);
        }
        self.end_overdue_holds(now);
        let changes = self.allocation.changes();
        let state = self.operator.state();
        (self.claims).begin_review(changes, |role| state.is_preemptible(role));
        let mut visits = self.report_visits();
        let mut draft = Draft::default();
        for is_preemptible in [false, true] {
            if !self.continue_round(is_preemptible, changes, &mut visits, &mut draft, now) {
                break;
            }
        }
        visits += self.carry_out(draft, changes, out);
        let visits = u32::try_from(visits).unwrap_or(u32::MAX);
        self.claims.review_after = now + PAUSE_PER_VISIT * visits;
        self.top_up_holds(out);
        self.report_claims(out);
        self.timers.cancel(&Timer::Claims);
        let deadlines = self.claims.iter().filter_map(|(_, it)| it.deadline());
        let pauses = self.claims.claimants().map(|(_, it)| it.offer_after);
        if let Some(at) = deadlines.chain(pauses.filter(|at| now < *at)).min() {
            self.review_at(at, now);
        }
    }

    /// Plans the due claims of marked or of unmarked roles, by rank. On a large cluster such a
    /// round takes several reviews; new claims then go first, and none is planned twice. Returns
    /// whether the round is finished.
    fn continue_round(
        &mut self,
        is_preemptible: bool,
        changes: u64,
        visits: &mut usize,
        draft: &mut Draft,
        now: Time,
    ) -> bool {
        let round = usize::from(is_preemptible);
        let begun = self.claims.rounds[round].take();
        let mut due = Vec::new();
        for (key, it) in self.claims.iter() {
            let has_had_turn = begun.is_some() && it.surveyed_at >= begun;
            if it.rank.is_preemptible == is_preemptible && it.is_due(changes, now) && !has_had_turn
            {
                let is_old = begun.is_some() && it.surveyed_at.is_some();
                due.push((is_old, it.rank, key));
            }
        }
        due.sort_unstable();
        // The claims that have had their turn may be due again.
        self.claims.is_woken |= begun.is_some();
        let most = *visits + VISITS_MAX;
        for (.., key) in due {
            if *visits > most {
                self.claims.rounds[round] = begun.or(Some(now));
                self.claims.is_woken = true;
                return false;
            }
            *visits += self.plan_claim(key, changes, draft, now);
        }
        true
    }

    fn end_overdue_holds(&mut self, now: Time) {
        let is_past = |at: Option<Time>| at.is_some_and(|at| at <= now);
        let overdue = self.claims.iter().filter(|(_, it)| is_past(it.deadline()));
        let overdue: Vec<Key> = overdue.map(|(key, _)| key).collect();
        for key in overdue {
            let standing = &self.claims[key];
            let is_declined = matches!(standing.answer, Answer::Declined(at) if at <= now);
            let has_failed = is_declined || is_past(standing.firm_until);
            if !has_failed && !is_past(standing.gather_until) {
                continue;
            }
            let claimant = self.claims.claimant(standing.framework);
            let is_request = claimant.is_some_and(|claimant| claimant.uses_requests);
            if has_failed {
                self.end_holds(key, |_| true);
                self.claims.standing_mut(key).on_failure(now);
            } else {
                // Smaller work gets as much time as the hold had.
                let rest = now.since(standing.gather_since).min(REST_MAX);
                self.end_holds(key, |held| !held.is_firm);
                self.claims.standing_mut(key).gather_after = now + rest;
            }
            if is_request {
                self.end_request(key, now);
            }
        }
    }

    /// Plans one claim, and chooses its victims. Returns how many agents and tasks it has visited.
    pub(super) fn plan_claim(
        &mut self,
        key: Key,
        changes: u64,
        draft: &mut Draft,
        now: Time,
    ) -> usize {
        let standing = self.claims.standing_mut(key);
        standing.planned_for = Some(changes);
        standing.recheck_at = None;
        if standing.answer != Answer::NotAsked {
            return 0;
        }
        let mut visits = 0;
        let plan = if let Some(plan) = self.obstacle(key, now) {
            plan
        } else if let Some(until) = self.unconfirmed_until(key, now) {
            let Some(plan) = self.without_surplus(key, until) else {
                self.claims.standing_mut(key).recheck_at = Some(until);
                return 0;
            };
            plan
        } else if self.can_ever_fit(key, &mut visits) {
            self.take_vacancies(key);
            if self.claims[key].claim.takes_only_own {
                self.plan_of_own(key)
            } else {
                self.make_plan(key, &mut visits, draft, now)
            }
        } else if self.agents.len() == 0 || !self.agents.recovered().is_empty() {
            Plan::nothing(ClaimState::Waiting, None)
        } else {
            Plan::nothing(ClaimState::Impossible, None)
        };
        if visits > 0 {
            self.claims.standing_mut(key).surveyed_at = Some(now);
        }
        self.record_plan(key, &plan.holds, draft);
        self.follow_plan(key, &plan, now);
        visits
    }

    /// Why the claim may hold nothing now, whatever the agents have.
    fn obstacle(&self, key: Key, now: Time) -> Option<Plan> {
        let standing = &self.claims[key];
        if self.is_denied(standing.framework, &standing.claim.role) {
            return Some(Plan::nothing(ClaimState::Denied, None));
        }
        if standing.claim.is_dormant {
            return Some(Plan::nothing(ClaimState::Pending, None));
        }
        let start = standing.since.mono + CLAIM_DELAY;
        if now < start {
            return Some(Plan::nothing(ClaimState::Pending, Some(start)));
        }
        if let Some(until) = self.awaits_vacancies(key, now) {
            return Some(Plan::nothing(ClaimState::Pending, Some(until)));
        }
        let is_new = now < self.elected_at.mono + AGENTS_WAIT;
        let expects_agents = is_new && !self.agents.recovered().is_empty();
        if expects_agents || self.allocation.paused().is_some() {
            return Some(Plan::nothing(ClaimState::Pending, Some(now + POLL)));
        }
        if now < standing.rest_until {
            let until = Some(standing.rest_until);
            return Some(Plan::nothing(ClaimState::Resting, until));
        }
        None
    }

    /// Until when the claim may be outdated, because its framework has launched tasks since.
    fn unconfirmed_until(&mut self, key: Key, now: Time) -> Option<Time> {
        let claimant = self.claims.claimant_mut(self.claims[key].framework)?;
        let (first, last) = claimant.launches?;
        let until = (last + CONFIRM_WAIT).min(first + CONFIRM_WAIT_MAX);
        if until <= now {
            claimant.launches = None;
            return None;
        }
        Some(until)
    }

    /// Returns a plan that only gives up the parts that a claim no longer asks for, or `None` if it
    /// holds no such part. The most useful holds stay, so that few preemptions are wasted.
    fn without_surplus(&self, key: Key, recheck_at: Time) -> Option<Plan> {
        let standing = &self.claims[key];
        let mut holds = Vec::from_iter(self.claims.holds_of(key));
        let only = BTreeSet::from_iter(&standing.claim.only);
        let avoided = BTreeSet::from_iter(&standing.claim.avoid);
        holds.sort_by_cached_key(|(agent, held)| {
            let id = &self.agents[*agent].id;
            let is_ruled_out = avoided.contains(id) || !(only.is_empty() || only.contains(id));
            (is_ruled_out, !held.is_firm, !held.is_complete())
        });
        let mut plan = Plan::nothing(standing.idle, Some(recheck_at));
        let per_agent = standing.claim.parts_per_agent().unwrap_or(u32::MAX);
        let mut left = standing.claim.count;
        let mut has_surplus = false;
        for (agent, held) in holds {
            let parts = held.parts.min(left).min(per_agent);
            left -= parts;
            has_surplus |= parts < held.parts;
            if parts > 0 {
                let is_firm = held.is_firm;
                plan.holds.insert(agent, Planned { parts, is_firm });
            }
        }
        has_surplus.then_some(plan)
    }

    /// Keeps the complete holds that a claim has, up to its count.
    fn plan_of_own(&self, key: Key) -> Plan {
        let mut plan = Plan::nothing(ClaimState::Waiting, None);
        let mut left = self.claims[key].claim.count;
        for (agent, held) in self.claims.holds_of(key) {
            let parts = held.parts.min(left);
            if parts > 0 && held.is_complete() {
                left -= parts;
                let is_firm = true;
                plan.holds.insert(agent, Planned { parts, is_firm });
            }
        }
        plan
    }

    fn make_plan(&mut self, key: Key, visits: &mut usize, draft: &mut Draft, now: Time) -> Plan {
        let can_gather = self.gather_limit(key).is_some();
        let can_hold = can_gather || self.may_take_held(key);
        if !can_hold && self.operator.state().preemptible.is_empty() {
            return Plan::nothing(ClaimState::Waiting, None);
        }
        let usage = self.guaranteed_usage();
        *visits += self.offers.len() + self.claims.held_agents();
        let Some(mut need) = self.need_of(key, &usage) else {
            // Declined offers lower a role's consumption, but are not counted as changes.
            return Plan::nothing(ClaimState::OverQuota, Some(now + POLL));
        };
        let fair_at = self.fair_turn(key, now);
        let turn_at = fair_at.filter(|_| need.preempt_max == 0);
        if (need.preempt_max == 0 && !can_hold) || (turn_at.is_some() && !self.may_take_held(key)) {
            return Plan::nothing(ClaimState::Waiting, fair_at);
        }
        let mut survey = Survey::new(self, key, &usage, now);
        if turn_at.is_some() {
            // The other frameworks get no offer of held capacity, so they need no turn at it.
            survey.keep_idle_holds(self);
        }
        need.free_max = survey.free_max.clone();
        need.fruitless_max = FRUITLESS_MAX;
        let mut candidates = BTreeMap::new();
        let mut groups = Groups::new();
        let choice = self
            .harmless_choice(&need, &survey, visits)
            .unwrap_or_else(|| {
                placement::choose(&need, &survey.sites, |site| {
                    let agent = survey.agents[site];
                    *visits += self.tasks.on_agent(agent).len();
                    let found =
                        self.candidates_on(agent, &self.claims[key].claim.role, &mut groups);
                    let victims = found.iter().map(|it| it.victim.clone()).collect();
                    candidates.insert(site, found);
                    victims
                })
            });
        *visits += self.agents.len();
        let mut plan = Plan::nothing(ClaimState::Waiting, turn_at);
        let fruitless = &mut self.claims.standing_mut(key).fruitless;
        if choice.fruitless.len() >= FRUITLESS_MAX && choice.parts() < need.count {
            fruitless.extend(choice.fruitless.iter().map(|site| survey.agents[*site]));
            plan.recheck_at = Some(now);
        } else {
            fruitless.clear();
        }
        for placed in &choice.placed {
            let parts = placed.parts;
            let agent = survey.agents[placed.site];
            plan.holds.insert(
                agent,
                Planned {
                    parts,
                    is_firm: true,
                },
            );
            survey.exclude(placed.site);
            for victim in &placed.victims {
                let candidate = &candidates[&placed.site][*victim];
                let chosen = self.choose_victim(key, agent, candidate, now);
                draft.victims.push(chosen);
            }
        }
        if choice.placed.iter().any(|it| !it.victims.is_empty()) {
            self.audit_guarantees(&usage);
        }
        let mut rest = need.count - choice.parts();
        if !need.together {
            rest = rest.min(GATHERING_PARTS_MAX);
        }
        let start = self.claims[key].gather_after.max(fair_at.unwrap_or(now));
        if can_gather && rest > 0 && now < start {
            plan.recheck_at.get_or_insert(start);
        } else if can_gather && rest > 0 {
            for (agent, parts) in survey.gather(self, rest, visits) {
                plan.holds.insert(
                    agent,
                    Planned {
                        parts,
                        is_firm: false,
                    },
                );
            }
        }
        plan
    }

    /// Places all parts without victims, and without keeping a gang from ever starting.
    fn harmless_choice(&self, need: &Need, survey: &Survey, visits: &mut usize) -> Option<Choice> {
        let sites = survey.harmless_sites(self, visits)?;
        let need = Need {
            preempt_max: 0,
            ..need.clone()
        };
        let choice = placement::choose(&need, &sites, |_| Vec::new());
        (choice.parts() == need.count).then_some(choice)
    }

    /// Whether an app's claim can get capacity that no ordinary offer would contain.
    fn may_take_held(&self, key: Key) -> bool {
        self.claims[key].is_of_app && self.claims.held_agents() > 0
    }

    /// For how long the claim may gather capacity; `None` if it may not.
    fn gather_limit(&self, key: Key) -> Option<Duration> {
        let limit = self.claims[key].claim.hold_for;
        let limit = limit.or(self.config.hold_timeout)?;
        (!limit.is_zero()).then_some(limit.min(HOLD_FOR_MAX))
    }

    /// When the claim may start to hold, if fair shares give other frameworks their turn now.
    /// Without this, a long queue would take all capacity that becomes free, one claim at a time.
    fn fair_turn(&mut self, key: Key, now: Time) -> Option<Time> {
        let claims = &self.claims;
        let standing = &claims[key];
        let start = standing.turn + FAIR_DELAY;
        if start <= now || !standing.agents.is_empty() {
            return None;
        }
        // The scheduler of apps also asks for offers to find agents and volumes. It makes claims
        // when it needs capacity.
        let frameworks = &self.frameworks;
        let is_rival = |other| {
            let framework = frameworks.get(other);
            let serves_apps = framework.is_some_and(|it| it.info.capabilities.long_running);
            claims.claimant(other).is_none() && !serves_apps
        };
        let role = &standing.claim.role;
        let is_behind = self
            .allocation
            .is_behind(standing.framework, role, is_rival);
        // Ask again soon, because a rival that suppresses its offers causes no change.
        is_behind.then_some(start.min(now + POLL))
    }

    /// What the claim needs and may take. `None` if it would exceed its role's limits.
    fn need_of(&self, key: Key, usage: &BTreeMap<Role, Quantities>) -> Option<Need> {
        let standing = &self.claims[key];
        let claim = &standing.claim;
        let state = self.operator.state();
        let mut need = Need::new(claim.amounts.clone(), claim.count);
        need.per_agent_max = claim.parts_per_agent();
        need.together = claim.together;
        if !claim.together {
            need.count = need.count.min(PARTS_MAX);
        }
        let top = claim.role.top();
        let mut guaranteed = 0;
        if let Some(quota) = state.quotas.get(&top) {
            let committed = self.committed(key, &top);
            let allowed = parts_within(&reduced(&quota.limits, &committed), &claim.amounts);
            if allowed == 0 || (claim.together && allowed < need.count) {
                return None;
            }
            need.count = need.count.min(allowed);
            guaranteed = parts_guaranteed(&quota.guarantees, &committed, &claim.amounts);
        }
        if state.preemptible.is_empty() || standing.has_wasted_too_much() {
            need.preempt_max = 0;
        } else if state.is_preemptible(&claim.role) {
            need.preempt_max = guaranteed;
        }
        for (role, used) in usage {
            let left = slack(&state.quotas[role].guarantees, used);
            need.slack.insert(role.clone(), left);
        }
        Some(need)
    }

    /// What the role `top` consumes or is promised, apart from the claim's own holds and the
    /// offers that its framework is about to answer.
    fn committed(&self, key: Key, top: &Role) -> Quantities {
        let framework = self.claims[key].framework;
        let mut sum = self.allocation.allocator().consumed(top);
        let mut own = Quantities::ZERO;
        for number in self.offers.of_framework(framework) {
            let offer = &self.offers[*number].offer;
            if top.covers(&offer.role) {
                own.add(&offer.resources.quota_amounts());
            }
        }
        for (_, other, held) in self.claims.holds() {
            let standing = &self.claims[other];
            if other == key {
                own.add(&held.resources.quota_amounts());
            } else if top.covers(&standing.claim.role) {
                if standing.framework == framework {
                    sum.add(&held.offered);
                }
                if held.is_firm {
                    sum.add(&held.missing());
                }
            }
        }
        sum.saturating_sub(&own)
    }

    fn follow_plan(&mut self, key: Key, plan: &Plan, now: Time) {
        for agent in self.claims[key].agents.clone() {
            match plan.holds.get(&agent) {
                None => self.end_hold(key, agent),
                Some(planned) if planned.parts < self.claims.hold_mut(key, agent).parts => {
                    self.release_held(key, agent);
                }
                Some(_) => {}
            }
        }
        for (agent, planned) in &plan.holds {
            (self.claims).put_hold(key, *agent, planned.parts, planned.is_firm);
        }
        self.time_holds(key, now);
        let standing = self.claims.standing_mut(key);
        standing.idle = plan.idle;
        standing.recheck_at = plan.recheck_at;
        if standing.firm_until.is_some() {
            // The hold may have to rescind an offer that its own framework does not answer.
            standing.recheck_at = Some(now + POLL);
        }
    }

    /// Starts the timeouts of the kinds of holds that a claim has, and stops the others.
    pub(super) fn time_holds(&mut self, key: Key, now: Time) {
        let has_firm = self.claims.holds_of(key).any(|(_, held)| held.is_firm);
        let gathers = self.claims.holds_of(key).any(|(_, held)| !held.is_firm);
        let limit = self.gather_limit(key).unwrap_or_default();
        let standing = self.claims.standing_mut(key);
        if has_firm {
            standing.firm_until.get_or_insert(now + FIRM_TIMEOUT);
        } else {
            standing.firm_until = None;
        }
        if gathers {
            if standing.gather_until.is_none() {
                standing.gather_since = now;
            }
            standing.gather_until = Some(standing.gather_since + limit);
        } else {
            standing.gather_until = None;
        }
    }
}
