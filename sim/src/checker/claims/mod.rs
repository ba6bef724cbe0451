//! Checks preemptions and held capacity. The checker reads which claims exist and what they hold,
//! and recounts everything else from the leader's tasks. It shares no code with the leader's choice
//! of victims.

mod holds;
mod launches;
mod occupancy;
mod timeouts;
mod victims;

pub use launches::UnusedPreemption;
pub use occupancy::{Amounts, Occupancy, Occupant, Occupied, is_marked, times};

use super::Broken;
use launches::DueLaunch;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::message::agent::ToAgent;
use tepui_core::message::operator::Request;
use tepui_core::model::{Claim, ClaimState};
use tepui_core::resources::Quantities;
use tepui_core::time::{Now, Time, Wall};
use tepui_core_master::leading::{ClaimView, Leading, Notice};
use timeouts::Clocks;

/// The longest time between two checks of a leader's claims. Each allocation cycle is checked too.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The time that a leader may take to adapt its holds to a change.
const REACTS_WITHIN: Duration = Duration::from_secs(2);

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
    fn of(view: &ClaimView) -> ClaimKey {
        ClaimKey {
            framework_id: view.framework_id.clone(),
            name: view.claim.name.clone(),
        }
    }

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

#[derive(Debug)]
struct Launch {
    task: TaskKey,
    agent_id: AgentId,
}

/// What earlier checks have seen of one version of a claim.
#[derive(Debug)]
struct Record {
    claim: Claim,
    claimed_at: Wall,
    /// What was held at the last check. `None` if the quotas may have changed since.
    held: Option<Quantities>,
    clocks: Clocks,
    /// Since when capacity is held although the claim cannot fit.
    impossible_since: Option<Time>,
}

impl Record {
    fn new(view: &ClaimView) -> Record {
        Record {
            claim: view.claim.clone(),
            claimed_at: view.since,
            held: None,
            clocks: Clocks::default(),
            impossible_since: None,
        }
    }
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
    /// The launches since the previous check.
    launches: Vec<Launch>,
    killed: BTreeSet<TaskKey>,
    records: BTreeMap<ClaimKey, Record>,
    due: BTreeMap<ClaimKey, DueLaunch>,
}

/// Checks the invariants of claims.
#[derive(Debug, Default)]
pub struct ClaimChecker {
    /// By the slot of the leader's node.
    terms: BTreeMap<usize, Term>,
    preempted: BTreeSet<TaskKey>,
    /// For each claimant, in how many decisions tasks were preempted for it.
    decisions: BTreeMap<FrameworkId, u64>,
    /// The preemptions that have led to no launch in a run without faults, oldest first.
    pub unused: Vec<UnusedPreemption>,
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
            term.due.clear();
            for record in term.records.values_mut() {
                record.held = None;
            }
        }
    }

    /// Called when a leader emits a notice.
    pub fn on_notice(&mut self, master: usize, notice: &Notice) {
        match notice {
            Notice::Claim {
                framework_id,
                name,
                state,
            } => {
                let key = ClaimKey {
                    framework_id: framework_id.clone(),
                    name: name.clone(),
                };
                self.terms.entry(master).or_default().on_state(&key, *state);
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
            ToAgent::Run {
                framework, tasks, ..
            } if term.has_claims => {
                let Some(framework_id) = &framework.id else {
                    return;
                };
                term.launches.extend(tasks.iter().map(|task| Launch {
                    task: (framework_id.clone(), task.task_id.clone()),
                    agent_id: task.agent_id.clone(),
                }));
                term.due.retain(|key, due| {
                    if key.framework_id != *framework_id {
                        return true;
                    }
                    let probe = due.settled_by(tasks);
                    self.probes.extend(probe);
                    probe.is_none()
                });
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
        let occupancy = Occupancy::of(leading);
        let launches = std::mem::take(&mut term.launches);
        let mut check = Check {
            leading,
            occupancy: &occupancy,
            claims: &claims,
            fresh: &fresh,
            launches: &launches,
            killed: &term.killed,
            now: now.mono,
            is_calm,
            probes: &mut self.probes,
        };
        for preemption in &fresh {
            check.check_preemption(preemption)?;
        }
        holds::check_sums(leading, &claims, &occupancy)?;
        term.records.retain(|key, record| {
            let mut views = claims.iter();
            views.any(|view| key.names(view) && view.since == record.claimed_at)
        });
        for view in &claims {
            let record = term.records.entry(ClaimKey::of(view));
            check.check_holds(view, record.or_insert_with(|| Record::new(view)))?;
            if fresh.iter().any(|one| one.claim.names(view)) {
                term.due.insert(ClaimKey::of(view), check.due_launch(view));
            }
        }
        for (key, mut due) in std::mem::take(&mut term.due) {
            if !is_calm {
                break;
            }
            if let Some(unused) = check.check_launch(&key, &mut due)? {
                check.probes.push("claims.withdrawn-after-preemption");
                self.unused.push(unused);
            } else {
                term.due.insert(key, due);
            }
        }
        // Check once more after the last claim has ended, in case its resources were lost.
        term.has_claims = !claims.is_empty() || !term.due.is_empty();
        Ok(())
    }
}

impl Term {
    fn on_state(&mut self, key: &ClaimKey, state: ClaimState) {
        self.has_claims = true;
        if state == ClaimState::OverQuota {
            // Other work of the role has used up its limit.
            self.due.remove(key);
        }
        let has_holds = matches!(
            state,
            ClaimState::Holding | ClaimState::Preempting | ClaimState::Ready
        );
        if !has_holds && let Some(record) = self.records.get_mut(key) {
            // The next hold may begin before the next check.
            record.clocks = Clocks::default();
        }
    }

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
            self.due.clear();
            self.launches.clear();
        }
        is_due
    }
}

/// One check of a leader's claims.
struct Check<'a> {
    leading: &'a Leading,
    occupancy: &'a Occupancy,
    claims: &'a [ClaimView],
    fresh: &'a [Preemption],
    launches: &'a [Launch],
    /// The tasks that the leader has asked agents to kill, for any reason.
    killed: &'a BTreeSet<TaskKey>,
    now: Time,
    is_calm: bool,
    probes: &'a mut Vec<&'static str>,
}

impl Check<'_> {
    fn check_holds(&mut self, view: &ClaimView, record: &mut Record) -> Result<(), Broken> {
        let claim = &view.claim;
        if record.claim != *claim {
            record.claim.clone_from(claim);
            record.clocks = Clocks::default();
        }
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
            record.clocks = Clocks::default();
            record.impossible_since = None;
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
        self.check_timeouts(view, &mut record.clocks)
    }

    fn is_new(&self, occupant: &Occupant) -> bool {
        let mut tasks = self.launches.iter().map(|launch| &launch.task);
        tasks.any(|(framework_id, task_id)| occupant.is_task(framework_id, task_id))
    }

    fn is_victim(&self, occupant: &Occupant) -> bool {
        let mut victims = self.claims.iter().flat_map(|view| &view.victims);
        victims.any(|victim| occupant.is_task(&victim.framework_id, &victim.task_id))
    }

    /// Whether the occupant is being stopped, for any reason.
    fn is_leaving(&self, occupant: &Occupant) -> bool {
        if let Some(task_id) = &occupant.task_id {
            let key = (occupant.framework_id.clone(), task_id.clone());
            return occupant.is_killing || self.killed.contains(&key) || self.is_victim(occupant);
        }
        // An executor ends with its last task.
        let mut tasks = self.occupancy.occupants().filter(|one| {
            one.task_id.is_some()
                && one.framework_id == occupant.framework_id
                && one.executor_id == occupant.executor_id
        });
        tasks.all(|task| self.is_leaving(task))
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
