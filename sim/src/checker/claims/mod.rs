//! Checks preemptions and held capacity. The checker reads which claims exist and what they hold,
//! and recounts everything else from the leader's tasks. It shares no code with the leader's choice
//! of victims.

mod holds;
mod occupancy;
mod victims;

pub use occupancy::{Amounts, Occupancy, Occupant, Occupied, is_marked, times};

use super::Broken;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::master::leading::{ClaimView, Leading, Notice};
use tepui_core::message::agent::ToAgent;
use tepui_core::message::operator::Request;
use tepui_core::model::ClaimState;
use tepui_core::resources::Quantities;
use tepui_core::time::{Now, Time};
use victims::Decision;

/// The longest time between two checks of a leader's claims. Each allocation cycle is checked too.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The time that a leader may take to adapt its holds to a change.
const REACTS_WITHIN: Duration = Duration::from_secs(2);

/// How long a leader waits for capacity that is about to become free. Only faults make it wait.
const WAITS_FOR: Duration = Duration::from_secs(120);

/// The time from the end of the last victim until the claimant's launch.
const LAUNCHES_WITHIN: Duration = Duration::from_secs(5);

/// A check visits all tasks, so clusters with more agents are left to the leader's own invariants.
const AGENTS_MAX: usize = 1_000;

/// After this many checks of one leader, only one in [`LATER_ONE_IN`] is made, besides those of
/// preemptions. This keeps the replay of long logs fast.
const CHECKS_IN_FULL: u64 = 5_000;
const LATER_ONE_IN: u64 = 64;

type TaskKey = (FrameworkId, TaskId);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ClaimKey {
    framework_id: FrameworkId,
    name: String,
}

impl ClaimKey {
    fn names(&self, view: &ClaimView) -> bool {
        self.framework_id == view.framework_id && self.name == view.claim.name
    }
}

#[derive(Debug)]
struct Preemption {
    claim: ClaimKey,
    victim: TaskKey,
    agent_id: AgentId,
}

impl Occupant {
    fn is_task(&self, framework_id: &FrameworkId, task_id: &TaskId) -> bool {
        self.framework_id == *framework_id && self.task_id.as_ref() == Some(task_id)
    }

    fn is_being_killed(&self, killed: &BTreeSet<TaskKey>) -> bool {
        let task_id = self.task_id.clone();
        self.is_killing
            || task_id.is_some_and(|id| killed.contains(&(self.framework_id.clone(), id)))
    }
}

/// What earlier checks have seen of one claim.
#[derive(Debug, Default)]
struct Record {
    amounts: Quantities,
    /// What was held at the last check. `None` if the quotas may have changed since.
    held: Option<Quantities>,
    /// Since when capacity is held without a pause, and without a launch of the claimant.
    holding_since: Option<Time>,
    timeout: Option<Duration>,
    /// Since when capacity is held although the claim cannot fit.
    impossible_since: Option<Time>,
    /// If tasks were preempted and the claimant has launched nothing since: the last time at which
    /// tasks were still being stopped.
    launch_due_since: Option<Time>,
}

/// The claims of one leader.
#[derive(Debug, Default)]
struct Term {
    has_claims: bool,
    checked_at: Time,
    cycles: u64,
    checks: u64,
    /// The preemptions of the input that is being handled.
    fresh: Vec<Preemption>,
    killed: BTreeSet<TaskKey>,
    records: BTreeMap<ClaimKey, Record>,
}

/// Checks the invariants of claims.
#[derive(Debug, Default)]
pub struct ClaimChecker {
    /// By the slot of the leader's node.
    terms: BTreeMap<usize, Term>,
    preempted: BTreeSet<TaskKey>,
    /// For each claimant, in how many decisions tasks were preempted for it.
    decisions: BTreeMap<FrameworkId, u64>,
    /// Whether an operator has acted on hosts, tasks or frameworks.
    pub has_interventions: bool,
    /// The cases that the checks have met, until the observer counts them.
    pub probes: Vec<&'static str>,
}

impl ClaimChecker {
    /// Whether a leader has preempted this task.
    #[must_use]
    pub fn was_preempted(&self, framework_id: &FrameworkId, task_id: &TaskId) -> bool {
        let key = (framework_id.clone(), task_id.clone());
        self.preempted.contains(&key)
    }

    /// How often a leader has decided to preempt tasks for a claim of this framework.
    #[must_use]
    pub fn decisions_for(&self, claimant: &FrameworkId) -> u64 {
        self.decisions.get(claimant).copied().unwrap_or(0)
    }

    /// Called when a master becomes the leader.
    pub fn on_leader(&mut self, master: usize) {
        self.terms.insert(master, Term::default());
    }

    /// Called when a master receives an operator's request.
    pub fn on_request(&mut self, request: &Request) {
        self.has_interventions |= !matches!(
            request,
            Request::SetPreemptible { .. }
                | Request::UpdateQuota { .. }
                | Request::UpdateWeights { .. }
        );
    }

    /// Called when an operator's request is answered. New settings may stop a claim after its
    /// victims were killed.
    pub fn on_answer(&mut self) {
        for term in self.terms.values_mut() {
            for record in term.records.values_mut() {
                record.launch_due_since = None;
                record.held = None;
            }
        }
    }

    /// Called when a leader emits a notice.
    pub fn on_notice(&mut self, master: usize, notice: &Notice) {
        match notice {
            Notice::Claim { state, .. } => {
                self.terms.entry(master).or_default().has_claims = true;
                self.probes.push(probe_of(*state));
            }
            Notice::Preempted {
                framework_id,
                task_id,
                agent_id,
                claimant,
                claim,
            } => {
                let victim = (framework_id.clone(), task_id.clone());
                self.preempted.insert(victim.clone());
                let claim = ClaimKey {
                    framework_id: claimant.clone(),
                    name: claim.clone(),
                };
                let term = self.terms.entry(master).or_default();
                if term.fresh.iter().all(|other| other.claim != claim) {
                    *self.decisions.entry(claimant.clone()).or_default() += 1;
                }
                term.has_claims = true;
                term.fresh.push(Preemption {
                    claim,
                    victim,
                    agent_id: agent_id.clone(),
                });
            }
            _ => {}
        }
    }

    /// Called when a leader sends a message to an agent.
    pub fn on_order(&mut self, master: usize, message: &ToAgent) {
        let term = self.terms.entry(master).or_default();
        match message {
            ToAgent::Kill {
                framework_id,
                task_id,
                ..
            } => {
                term.killed.insert((framework_id.clone(), task_id.clone()));
            }
            ToAgent::Run { framework, .. } => {
                for (key, record) in &mut term.records {
                    if framework.id.as_ref() != Some(&key.framework_id) {
                        continue;
                    }
                    record.holding_since = None;
                    if record.launch_due_since.take().is_some() {
                        self.probes.push("claims.launched-after-preemption");
                    }
                }
            }
            _ => {}
        }
    }

    /// Called after a leader has run its timers. `is_calm` says whether the run has had no fault.
    ///
    /// # Errors
    /// If a preemption or a hold violates an invariant.
    pub fn on_tick(
        &mut self,
        master: usize,
        leading: &Leading,
        now: Now,
        is_calm: bool,
    ) -> Result<(), Broken> {
        let Some(term) = self.terms.get_mut(&master).filter(|term| term.has_claims) else {
            return Ok(());
        };
        let fresh = std::mem::take(&mut term.fresh);
        if !term.is_check_due(leading, now.mono, !fresh.is_empty()) {
            return Ok(());
        }
        let claims = leading.claims(now);
        term.records.retain(|key, record| {
            let mut views = claims.iter();
            views.any(|view| key.names(view) && view.claim.amounts == record.amounts)
        });
        // Check once more after the last claim has ended, in case its resources were lost.
        term.has_claims = !claims.is_empty();
        let occupancy = Occupancy::of(leading);
        let mut decision = Decision {
            leading,
            occupancy: &occupancy,
            claims: &claims,
            killed: &term.killed,
            probes: &mut self.probes,
        };
        for preemption in &fresh {
            decision.check(preemption)?;
        }
        holds::check_sums(&claims, &occupancy)?;
        let mut occupants = occupancy.hosts.values().flat_map(|host| &host.occupants);
        let mut check = Check {
            leading,
            occupancy: &occupancy,
            claims: &claims,
            now: now.mono,
            is_calm,
            are_tasks_stopping: occupants.any(|one| one.is_being_killed(&term.killed)),
            probes: &mut self.probes,
        };
        for view in &claims {
            let key = ClaimKey {
                framework_id: view.framework_id.clone(),
                name: view.claim.name.clone(),
            };
            let has_preempted = fresh.iter().any(|one| one.claim == key);
            let record = term.records.entry(key).or_default();
            record.amounts.clone_from(&view.claim.amounts);
            check.holds(view, record)?;
            if has_preempted {
                record.launch_due_since = Some(now.mono);
            }
            if is_calm {
                check.launch(view, record)?;
            }
        }
        Ok(())
    }
}

impl Term {
    fn is_check_due(&mut self, leading: &Leading, now: Time, has_victims: bool) -> bool {
        let cycles = leading.allocation_runs();
        let had_cycle = std::mem::replace(&mut self.cycles, cycles) != cycles;
        if !has_victims && !had_cycle && now.since(self.checked_at) < CHECK_EVERY {
            return false;
        }
        self.checked_at = now;
        self.checks += 1;
        let is_sampled = self.checks <= CHECKS_IN_FULL || self.checks.is_multiple_of(LATER_ONE_IN);
        let (agents, _) = leading.known_agents().size_hint();
        let is_due = (has_victims || is_sampled) && agents <= AGENTS_MAX;
        if !is_due {
            // The records would have a gap.
            self.records.clear();
        }
        is_due
    }
}

/// One check of a leader's claims.
struct Check<'a> {
    leading: &'a Leading,
    occupancy: &'a Occupancy,
    claims: &'a [ClaimView],
    now: Time,
    is_calm: bool,
    are_tasks_stopping: bool,
    probes: &'a mut Vec<&'static str>,
}

impl Check<'_> {
    fn holds(&mut self, view: &ClaimView, record: &mut Record) -> Result<(), Broken> {
        let claim = &view.claim;
        holds::check_size(view)?;
        let held = holds::held(view);
        if let Some(before) = record.held.replace(held.clone())
            && !before.contains(&held)
        {
            let quota = self.leading.operator_state().quotas.get(&claim.role.top());
            if quota.is_some_and(|quota| !quota.limits.is_empty()) {
                self.probes.push("claims.hold-grew-under-a-limit");
            }
            let growth = held.saturating_sub(&before);
            holds::check_limits(self.leading, self.claims, self.occupancy, claim, &growth)?;
        }
        if view.status.holds.is_empty() && view.held.is_empty() {
            record.holding_since = None;
            record.impossible_since = None;
            record.timeout = None;
            return Ok(());
        }
        if holds::is_impossible(claim, self.occupancy) {
            let since = *record.impossible_since.get_or_insert(self.now);
            let is_recent = self.now.since(since) < REACTS_WITHIN;
            Broken::unless(is_recent, "claims.impossible-ones-hold-nothing", || {
                format!("'{}' can never fit, but holds '{held}'", claim.name)
            })?;
        } else {
            record.impossible_since = None;
        }
        let timeout = claim.hold_for.or(self.leading.config().hold_timeout);
        record.timeout = record.timeout.max(timeout);
        if !view.victims.is_empty() || view.status.state == ClaimState::Ready {
            // Stopping the victims and answering the offer have their own timeouts.
            record.holding_since = None;
        }
        let since = *record.holding_since.get_or_insert(self.now);
        let lasted = self.now.since(since);
        if timeout.is_some_and(|most| lasted + REACTS_WITHIN >= most) {
            self.probes.push("claims.hold-near-its-timeout");
        }
        let slack = if self.is_calm {
            REACTS_WITHIN
        } else {
            WAITS_FOR + REACTS_WITHIN
        };
        let is_in_time = record.timeout.is_none_or(|most| lasted <= most + slack);
        Broken::unless(is_in_time, "claims.holds-end", || {
            format!("'{}' has held capacity for {lasted:?}", claim.name)
        })
    }

    fn launch(&self, view: &ClaimView, record: &mut Record) -> Result<(), Broken> {
        let Some(since) = &mut record.launch_due_since else {
            return Ok(());
        };
        if self.are_tasks_stopping {
            *since = self.now;
        }
        let is_in_time = self.now.since(*since) <= LAUNCHES_WITHIN;
        Broken::unless(is_in_time, "claims.preemption-leads-to-a-launch", || {
            let state = view.status.state.name();
            format!(
                "the victims of '{}' have ended, but it is {state}",
                view.claim.name
            )
        })
    }
}

const fn probe_of(state: ClaimState) -> &'static str {
    match state {
        ClaimState::Pending => "claims.pending",
        ClaimState::Waiting => "claims.waiting",
        ClaimState::Holding => "claims.holding",
        ClaimState::Preempting => "claims.preempting",
        ClaimState::Ready => "claims.ready",
        ClaimState::Resting => "claims.resting",
        ClaimState::OverQuota => "claims.over-quota",
        ClaimState::Impossible => "claims.impossible",
        ClaimState::Denied => "claims.denied",
    }
}
