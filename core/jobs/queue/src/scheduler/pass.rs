//! One decision: starts submissions in order, and then evicts for the first that does not fit.
//!
//! A pass runs with each batch of offers, and shortly after other changes. If the queue's picture
//! of the cluster has capacity for a submission but the offers do not, the pass stops and asks for
//! offers, so that later work does not overtake it. That is a *survey*. If the offers do not arrive
//! in time, the picture is corrected.

use super::Queue;
use super::amounts::Amounts;
use super::launch::Terms;
use super::line::Verdict;
use super::outlook::{Outlook, Reservation};
use crate::{Ending, SubmissionId};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::model::{ClaimState, Offer};
use tepui_core::time::Time;
use tepui_workload::{ClaimRank, ClaimTerms, Pool, is_maintenance_due};

/// How many tasks one step launches. The remaining offers are requested again.
const LAUNCHES_PER_STEP: usize = 2_000;
/// A change is usually followed by offers. If none arrive in this time, a pass runs without them.
const REVIEW_DELAY: Duration = Duration::from_millis(100);
/// For how long a survey holds back other work.
const SURVEY_TIME: Duration = Duration::from_secs(1);
/// The shortest time from the start of a survey that failed to the start of the next one.
const SURVEY_INTERVAL: Duration = Duration::from_secs(6);
/// Nothing is evicted for a submission until it has been first for this long. Until then, offers
/// may show that it fits anyway.
const EVICTION_DELAY: Duration = Duration::from_secs(1);
/// A submission for which members were evicted stays first until it starts, or for this long.
const EVICTION_TIME: Duration = Duration::from_secs(300);
/// The first submission is set aside if the master gathers nothing for it after this long, and the
/// queue cannot free enough. For the sake of fair shares, the master may delay a hold by 30 s.
const SET_ASIDE_DELAY: Duration = Duration::from_secs(45);
/// How often the master is asked again about work that is set aside, and how soon after an agent
/// has appeared.
const DOUBT_INTERVAL: Duration = Duration::from_secs(600);
const DOUBT_DELAY: Duration = Duration::from_secs(5);
/// About how many classes the master is asked again at a time. Each one is briefly first.
const DOUBTED_MAX: usize = 8;
/// Scheduled jobs have the classes 0 and 1.
const CLAIM_CLASS: u8 = 2;

/// The submission that starts next, and has the claim.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Head {
    pub(super) id: SubmissionId,
    since: Time,
    /// When to examine next whether the submission waits in vain.
    examine_at: Time,
    /// Whether the offers had the amounts, but were unsuitable in another way, such as their roles.
    /// The picture of the cluster then predicts nothing.
    is_refused: bool,
    eviction: Option<Eviction>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Eviction {
    hosts: Vec<AgentId>,
    until: Time,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Survey {
    started: Time,
    has_failed: bool,
}

impl Survey {
    fn deadline(self) -> Time {
        if self.has_failed {
            self.started + SURVEY_INTERVAL
        } else {
            self.started + SURVEY_TIME
        }
    }
}

/// What the queue remembers from one pass to the next. It is not stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Plan {
    pub(super) head: Option<Head>,
    survey: Option<Survey>,
    /// When a pass must run, with or without offers.
    review_at: Option<Time>,
    /// From when the master should be asked again about work that is set aside.
    doubt_at: Option<Time>,
    wants_revive: bool,
    /// When a gang's survey repeats its request for offers.
    revive_at: Option<Time>,
    /// Whether the queue wanted offers at the end of the last step.
    was_active: bool,
}

impl Plan {
    pub(super) fn review_at(&mut self, at: Time) {
        self.review_at = Some(self.review_at.map_or(at, |earlier| earlier.min(at)));
    }

    pub(super) fn review_soon(&mut self, now: Time) {
        self.review_at(now + REVIEW_DELAY);
    }

    /// Asks for the offers that were declined before.
    pub(super) fn request_offers(&mut self, now: Time) {
        self.wants_revive = true;
        self.review_soon(now);
    }

    /// Begins again after a subscription, when the offers of the new master are still to come.
    pub(super) fn restart(&mut self, now: Time) {
        if let Some(head) = &mut self.head {
            head.since = now;
            head.examine_at = now + SET_ASIDE_DELAY;
        }
        self.request_offers(now);
    }

    /// Whether a submission is kept first, because members were evicted for it.
    pub(super) fn has_evicted_for(&self, id: SubmissionId) -> bool {
        let head = self.head.as_ref();
        head.is_some_and(|head| head.id == id && head.eviction.is_some())
    }

    fn doubt_at(&mut self, at: Time) {
        self.doubt_at = Some(self.doubt_at.map_or(at, |earlier| earlier.min(at)));
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        let survey = self.survey.map(Survey::deadline);
        let deadlines = [survey, self.review_at, self.revive_at];
        deadlines.into_iter().flatten().min()
    }
}

/// The state of one pass.
pub(super) struct Pass<'a> {
    pub(super) pool: &'a mut Pool,
    /// The agents of this step's offers.
    pub(super) offered: BTreeSet<AgentId>,
    /// How many tasks the pass has launched.
    pub(super) launched: usize,
    /// Whether an agent offers more than it did before.
    has_grown: bool,
    /// Whether a submission fitted the picture of the cluster, but not the offers.
    has_missed: bool,
    /// Whether the order has changed, so that the pass must begin again.
    pub(super) is_reordered: bool,
}

impl<'a> Pass<'a> {
    fn new(pool: &'a mut Pool) -> Pass<'a> {
        Pass {
            pool,
            offered: BTreeSet::new(),
            launched: 0,
            has_grown: false,
            has_missed: false,
            is_reordered: false,
        }
    }

    pub(super) fn is_spent(&self) -> bool {
        self.launched >= LAUNCHES_PER_STEP || self.pool.is_spent()
    }
}

/// Why a member did not fit the offers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Miss {
    NoCapacity,
    /// There is capacity, and the pass must stop until it is offered.
    Surveying,
    /// There seems to be capacity, but a survey has just failed to get it.
    NotOffered,
    /// The offers have the amounts, but are unsuitable in another way.
    Refused,
}

pub(super) fn claim_name(id: SubmissionId) -> String {
    format!("submission {id}")
}

impl Queue {
    pub(super) fn on_offers(&mut self, offers: &[Arc<Offer>], pool: &mut Pool) {
        if !self.wants_offers() {
            return;
        }
        if !pool.new_agents().is_empty() && self.line.has_set_aside() {
            self.plan.doubt_at(self.now.mono + DOUBT_DELAY);
        }
        let is_closed = |offer: &&Arc<Offer>| {
            let window = offer.unavailability;
            window.is_some_and(|window| is_maintenance_due(window, self.now.wall))
        };
        let closed = offers.iter().filter(is_closed);
        let closed: BTreeSet<&AgentId> = closed.map(|offer| &offer.agent_id).collect();
        let mut pass = Pass::new(pool);
        for (agent, capacity) in pass.pool.free() {
            let free = Amounts::of_capacity(capacity);
            let is_closed = closed.contains(&agent.id);
            pass.has_grown |= self.cluster.see(agent, free, is_closed, self.now.mono);
            pass.offered.insert(agent.id.clone());
        }
        self.run(pass);
    }

    /// Handles the timers of the plan.
    pub(super) fn review(&mut self, pool: &mut Pool) {
        let now = self.now.mono;
        if self.plan.revive_at.take_if(|at| *at <= now).is_some() {
            self.plan.wants_revive = true;
        }
        if let Some(survey) = self.plan.survey.take_if(|survey| survey.deadline() <= now) {
            if !survey.has_failed {
                self.cluster.forget_until(survey.started);
                self.plan.survey = Some(Survey {
                    has_failed: true,
                    ..survey
                });
            }
            self.plan.review_at = None;
            self.plan.request_offers(now);
        }
        if self.plan.review_at.take_if(|at| *at <= now).is_some() {
            self.run(Pass::new(pool));
        }
    }

    fn run(&mut self, mut pass: Pass<'_>) {
        self.plan.review_at = None;
        if !self.is_subscribed || !self.wants_offers() {
            return;
        }
        self.decide(&mut pass);
        if core::mem::take(&mut pass.is_reordered) {
            self.decide(&mut pass);
        }
        if pass.is_spent() {
            self.plan.request_offers(self.now.mono);
        } else if !pass.has_missed {
            self.plan.survey = None;
            self.plan.revive_at = None;
        }
        self.claim(pass.pool);
    }

    fn decide(&mut self, pass: &mut Pass<'_>) {
        let miss = self.start_in_order(pass);
        if miss != Some(Miss::Surveying) && self.can_launch(pass) {
            if miss == Some(Miss::NoCapacity) {
                self.evict(pass);
            }
            self.backfill(pass);
        }
    }

    pub(super) fn can_launch(&self, pass: &Pass<'_>) -> bool {
        !pass.is_spent() && !pass.is_reordered && self.reached_limit().is_none()
    }

    /// Brings the order up to date, and returns whether the same submission is still first. Call
    /// this before each launch and eviction: if other frameworks have freed the capacity, the order
    /// can be of any age.
    pub(super) fn confirm_order(&mut self, pass: &mut Pass<'_>) -> bool {
        if self.users.ordered_at != self.now.wall {
            let before = self.line.first(&self.config, &self.users);
            self.users.ordered_at = self.now.wall;
            pass.is_reordered = self.line.first(&self.config, &self.users) != before;
        }
        !pass.is_reordered
    }

    /// Starts submissions until the first one does not fit. Returns why it does not.
    fn start_in_order(&mut self, pass: &mut Pass<'_>) -> Option<Miss> {
        loop {
            let id = self.choose_head(pass)?;
            self.line.class_mut(id)?.compile();
            if !self.can_launch(pass) {
                return None;
            }
            let has_started = self.start(id, &mut Terms::default(), pass);
            if pass.is_reordered {
                return None;
            }
            let miss = (!has_started).then(|| self.miss(id, None, pass));
            let head = self.plan.head.as_mut()?;
            if has_started {
                head.eviction = None;
            }
            if matches!(miss, None | Some(Miss::NoCapacity | Miss::Refused)) {
                head.is_refused = miss == Some(Miss::Refused);
            }
            if miss.is_some() {
                return miss;
            }
        }
    }

    fn choose_head(&mut self, pass: &mut Pass<'_>) -> Option<SubmissionId> {
        let now = self.now.mono;
        if let Some(head) = &mut self.plan.head {
            head.eviction.take_if(|eviction| eviction.until <= now);
            if head.eviction.is_some() && self.line.can_be_first(head.id) {
                // Otherwise members would be evicted in vain, or by turns for two submissions.
                return Some(head.id);
            }
        }
        // Asking the master again costs the first submission its claim. So wait for a moment at
        // which that claim has nothing to lose.
        let is_between_claims = self.plan.head.is_none() || pass.launched > 0;
        if is_between_claims && self.plan.doubt_at.take_if(|at| *at <= now).is_some() {
            self.line.doubt_verdicts(DOUBTED_MAX);
        }
        let first = self.line.first(&self.config, &self.users);
        if self.plan.head.as_ref().map(|head| head.id) != first {
            self.drop_head(pass.pool);
            self.plan.head = first.map(|id| Head {
                id,
                since: now,
                examine_at: now + SET_ASIDE_DELAY,
                is_refused: false,
                eviction: None,
            });
        }
        first
    }

    pub(super) fn drop_head(&mut self, pool: &mut Pool) {
        if let Some(head) = self.plan.head.take() {
            pool.withdraw(&claim_name(head.id));
        }
    }

    /// Finds out why no member of a submission fitted the offers, and asks for offers if the
    /// picture of the cluster has capacity for one beside `reservation`.
    pub(super) fn miss(
        &mut self,
        id: SubmissionId,
        reservation: Option<&Reservation>,
        pass: &mut Pass<'_>,
    ) -> Miss {
        let need = self.need(id).expect("the class is compiled");
        let mut spare = reservation.map_or(0, |reservation| reservation.spare);
        let mut usable = 0;
        let mut is_all_offered = true;
        let mut was_declined = false;
        for host in need.hosts_in(&self.cluster) {
            let agent_id = &host.agent.id;
            if reservation.is_some_and(|own| own.is_harmed(agent_id, need.amounts)) {
                let Some(rest) = spare.checked_sub(1) else {
                    continue;
                };
                spare = rest;
            }
            usable += 1;
            let is_free = host.free.covers(need.amounts);
            let is_offered = pass.offered.contains(agent_id);
            is_all_offered &= is_free && is_offered;
            was_declined |= is_free && !is_offered;
        }
        if usable < need.hosts {
            return Miss::NoCapacity;
        }
        if is_all_offered {
            return Miss::Refused;
        }
        pass.has_missed = true;
        // The master offers capacity that has just become free by itself. But a gang needs that
        // capacity in the same step as the offers that are declined now.
        let is_gang = need.hosts > 1;
        let needs_revive = was_declined || is_gang;
        if needs_revive && (self.plan.survey.is_none() || pass.has_grown) {
            pass.pool.wake();
            if is_gang {
                // The master cannot repeat offers that are still on their way here, so the answer
                // may lack them. Ask once more when all have been declined.
                self.plan.revive_at = Some(self.now.mono + REVIEW_DELAY);
            }
        }
        let survey = self.plan.survey.get_or_insert(Survey {
            started: self.now.mono,
            has_failed: false,
        });
        if survey.has_failed {
            Miss::NotOffered
        } else {
            Miss::Surveying
        }
    }

    /// The cluster as the first submission sees it.
    fn outlook(&self) -> Option<(SubmissionId, Outlook<'_>)> {
        let head = self.plan.head.as_ref().filter(|head| !head.is_refused)?;
        let need = self.need(head.id)?;
        Some((head.id, Outlook::new(&self.cluster, need)))
    }

    /// The promised start of the first submission, and the capacity that it will use.
    pub(super) fn reservation(&self) -> Option<Reservation> {
        let (id, outlook) = self.outlook()?;
        outlook.reserve(id, self.now.wall)
    }

    /// Whether the master is stopping tasks of other frameworks for the first submission.
    pub(super) fn is_preempting(id: SubmissionId, pool: &Pool) -> bool {
        let status = pool.claim_status(&claim_name(id));
        status.is_some_and(|status| status.state == ClaimState::Preempting)
    }

    /// Stops evictable members, if the first submission then fits.
    fn evict(&mut self, pass: &mut Pass<'_>) {
        let Some(head) = &self.plan.head else { return };
        let id = head.id;
        let not_before = head.since + EVICTION_DELAY;
        if !self.cluster.has_evictable() || Queue::is_preempting(id, pass.pool) {
            return;
        }
        let Some(victims) = self.outlook().and_then(|(_, outlook)| outlook.victims(id)) else {
            return;
        };
        if self.now.mono < not_before {
            return self.plan.review_at(not_before);
        }
        // The picture can lack an agent's disk and ports, so only the master can tell that a member
        // never fits. It answers a new claim at once, if only with `Pending`.
        let state = pass.pool.claim_status(&claim_name(id)).map(|own| own.state);
        if matches!(state, Some(ClaimState::Pending | ClaimState::Impossible)) {
            return self.plan.review_at(self.now.mono + EVICTION_DELAY);
        }
        if !self.confirm_order(pass) {
            return;
        }
        let message = format!("Evicted for submission {id}");
        for key in victims.members {
            self.stop(key, Ending::Evicted, &message);
        }
        if let Some(head) = &mut self.plan.head {
            head.eviction = Some(Eviction {
                hosts: victims.hosts,
                until: self.now.mono + EVICTION_TIME,
            });
        }
    }

    /// Asks the master to hold capacity for the next member of the first submission.
    fn claim(&mut self, pool: &mut Pool) {
        let Some(head) = &self.plan.head else { return };
        let class = self.line.class(head.id).expect("the submission waits");
        let census = class.census.as_ref().expect("the class is compiled");
        let rank = ClaimRank {
            class: CLAIM_CLASS,
            since: self.table[&head.id].accepted.at,
        };
        let mut terms = ClaimTerms::new(&claim_name(head.id), rank);
        terms.together = class.hosts > 1;
        terms.hold_for = Some(self.config.hold);
        let avoided = &self.table[&head.id].suspects.avoided;
        terms.avoid = avoided.keys().cloned().collect();
        let eviction = head.eviction.as_ref();
        if let Some(eviction) = eviction {
            terms.only.clone_from(&eviction.hosts);
        }
        pool.claim(terms, &class.needs, class.hosts, census);
        if let Some(until) = eviction.map(|eviction| eviction.until) {
            self.plan.review_at(until);
        }
    }

    /// Reads the master's verdict on the claim, and passes the step's wishes to the pool.
    pub(super) fn settle_plan(&mut self, pool: &mut Pool) {
        let now = self.now.mono;
        if !self.wants_offers() {
            self.drop_head(pool);
            if self.plan.was_active {
                // Without offers, the picture would become ever more outdated.
                self.cluster.forget_until(now);
            }
            self.plan = Plan::default();
            return;
        }
        if !core::mem::replace(&mut self.plan.was_active, true) {
            self.plan.request_offers(now);
        }
        self.read_closed(pool);
        self.read_verdict(pool);
        let head = self.plan.head.as_ref();
        if head.is_some_and(|head| !self.line.can_be_first(head.id)) {
            self.drop_head(pool);
            self.plan.request_offers(now);
        }
        if self.line.has_set_aside() {
            let at = *self.plan.doubt_at.get_or_insert(now + DOUBT_INTERVAL);
            if self.plan.head.is_none() && self.is_subscribed {
                self.plan.review_at(at);
            }
        }
        if core::mem::take(&mut self.plan.wants_revive) {
            pool.wake();
        }
    }

    /// Reads which agents take no new tasks, and gives up an eviction that has become useless.
    fn read_closed(&mut self, pool: &mut Pool) {
        let Some(head) = &self.plan.head else { return };
        let Some(status) = pool.claim_status(&claim_name(head.id)) else {
            return;
        };
        let has_changed = self.cluster.set_closed(&status.closed);
        let is_closed = |agent_id: &AgentId| self.cluster.closed().contains(agent_id);
        let is_useless = head.eviction.as_ref().is_some_and(|eviction| {
            status.state == ClaimState::Impossible
                || (has_changed && eviction.hosts.iter().any(is_closed))
        });
        if is_useless {
            self.drop_head(pool);
            self.plan.request_offers(self.now.mono);
        } else if has_changed {
            self.plan.review_soon(self.now.mono);
        }
    }

    /// Sets the first submission aside if it would wait in vain, so that the next one gets the
    /// claim and a promise.
    fn read_verdict(&mut self, pool: &Pool) {
        let Some(head) = &self.plan.head else {
            return;
        };
        let id = head.id;
        let Some(state) = pool.claim_status(&claim_name(id)).map(|own| own.state) else {
            return;
        };
        // A claim that is restricted to some hosts says nothing about the others.
        if state == ClaimState::Pending || head.eviction.is_some() {
            return;
        }
        let is_in_vain = match state {
            ClaimState::Impossible => true,
            ClaimState::Waiting | ClaimState::OverQuota | ClaimState::Denied => self.is_blocked(),
            _ => false,
        };
        let verdict = Verdict {
            state,
            at: self.now.mono,
            is_doubted: false,
        };
        self.line.set_verdict(id, is_in_vain.then_some(verdict));
    }

    /// Whether something other than the queue's members, such as apps or a quota, has kept the
    /// first submission from starting for some time. This is examined ever less often.
    fn is_blocked(&mut self) -> bool {
        let now = self.now.mono;
        let Some(head) = &mut self.plan.head else {
            return false;
        };
        let is_due = head.examine_at <= now;
        if is_due {
            head.examine_at = now + now.since(head.since).max(SET_ASIDE_DELAY);
        }
        let examine_at = head.examine_at;
        self.plan.review_at(examine_at);
        is_due && !self.outlook().is_some_and(|(_, own)| own.fits_alone())
    }
}
