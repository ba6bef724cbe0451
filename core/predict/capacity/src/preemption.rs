//! Preemption and held capacity. The scheduler's own [`Pool`](tepui_workload::Pool) builds each
//! claim, and the master's own [`choose`] picks its agents and victims.

use crate::agents::{Agents, add, is_exclusive};
use crate::available::Available;
use crate::orders::Question;
use crate::progress::Progress;
use crate::work::Work;
use crate::{Capacity, Cause, Preempted, Uncertainty, Verdict};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{Claim, ClaimState};
use tepui_core::placement::{
    Group, Need, Site, Victim, choose, is_protected, may_preempt, parts_guaranteed, parts_within,
    reduced, set_limit, slack,
};
use tepui_core::resources::{Quantities, Resources, Role, Value};
use tepui_core::rng::SplitMix64;
use tepui_export::{Export, Framework, Gap, Task};
use tepui_workload::{Agent, ClaimRank, ClaimTerms};

/// How many steps of the computation budget it costs to examine one agent for a claim.
const SITE_STEPS: u64 = 5;

/// A task that may be preempted, or the tasks of one pod.
#[derive(Debug)]
pub struct Stoppable<'a> {
    pub framework: &'a Framework,
    pub tasks: Vec<&'a Task>,
    /// The resources of the tasks, and of a pod's executor.
    pub resources: Resources,
    pub victim: Victim,
}

/// Lists the preemptible tasks of a framework.
pub fn stoppable<'a>(export: &Export, framework: &'a Framework) -> Vec<Stoppable<'a>> {
    let executors: BTreeMap<_, _> = framework
        .executors
        .iter()
        .map(|one| ((&one.agent_id, &one.id), one))
        .collect();
    let executor_of = |task: &'a Task| {
        let key = (&task.agent_id, task.executor_id.as_ref()?);
        executors.get(&key).copied()
    };
    // Each task is stopped alone, except for the tasks of a pod.
    let mut groups: BTreeMap<_, Vec<&Task>> = BTreeMap::new();
    for task in &framework.tasks {
        let key = match executor_of(task) {
            Some(executor) if executor.is_default => (None, Some(&executor.id)),
            _ => (Some(&task.id), None),
        };
        groups.entry((&task.agent_id, key)).or_default().push(task);
    }
    let mut all = Vec::new();
    for tasks in groups.into_values() {
        let may_stop = |task: &&Task| export.is_preemptible(task) && !task.is_preempted;
        let Some(role) = tasks[0].role().filter(|_| tasks.iter().all(may_stop)) else {
            continue;
        };
        let mut resources = Resources::EMPTY;
        for task in &tasks {
            add(&mut resources, &task.resources);
        }
        match executor_of(tasks[0]) {
            Some(executor) if is_protected(&executor.resources) => continue,
            Some(executor) if executor.is_default => add(&mut resources, &executor.resources),
            _ => {}
        }
        if resources.is_empty() || is_protected(&resources) {
            continue;
        }
        let starts = tasks.iter().map(|task| task.started_at);
        all.push(Stoppable {
            framework,
            victim: Victim {
                role: role.clone(),
                amounts: resources.quantities(),
                tasks: tasks.len() as u32,
                started_at: starts.min().unwrap_or_default(),
                group: None,
            },
            tasks,
            resources,
        });
    }
    all
}

/// Links those stoppable tasks of one framework that end together, and numbers their groups from
/// `next_id`. Leaves out a group unless each of its tasks may be stopped.
pub fn join_groups<'a>(all: Vec<Stoppable<'a>>, next_id: &mut usize) -> Vec<Stoppable<'a>> {
    let mut joined = Vec::new();
    let mut groups: BTreeMap<(u32, u32), Vec<Stoppable<'a>>> = BTreeMap::new();
    for one in all {
        match one.tasks[0].group {
            Some(group) => groups.entry((group.id, group.tasks)).or_default().push(one),
            None => joined.push(one),
        }
    }
    for ((_, tasks), members) in groups {
        let first = &members[0].victim;
        let has_one_role = members.iter().all(|one| one.victim.role == first.role);
        if members.len() != tasks as usize || !has_one_role {
            continue;
        }
        let mut group = Group {
            id: *next_id,
            amounts: Quantities::ZERO,
            tasks,
            started_at: first.started_at,
        };
        *next_id += 1;
        for one in &members {
            group.amounts.add(&one.victim.amounts);
            group.started_at = group.started_at.min(one.victim.started_at);
        }
        for mut one in members {
            one.victim.group = Some(group.clone());
            joined.push(one);
        }
    }
    joined
}

impl Work {
    /// Whether this work can stop every task of a role that [always
    /// yields](Export::always_yields).
    pub fn preempts_freely(&self, export: &Export) -> bool {
        self.makes_claims && self.can_claim_now() && !export.operator.is_preemptible(&self.role)
    }

    /// Whether this work may take what the claims of others have only gathered.
    pub fn takes_idle_holds(&self) -> bool {
        self.is_app && self.can_claim_now()
    }

    /// Whether the app keeps failing, and nothing is reserved or held for its next attempt.
    pub fn retries_in_free_capacity(&self, export: &Export) -> bool {
        let is_held = |claim: &tepui_export::Claim| self.is_claimant(claim) && claim.has_holds();
        self.keeps_failing && !self.has_volumes() && !export.claims.iter().any(is_held)
    }

    /// New named volumes only use free capacity.
    fn can_claim_now(&self) -> bool {
        !self.is_claim_paused && self.new_set.is_none() && self.needs.claimed_amounts().is_some()
    }

    fn is_claimant(&self, claim: &tepui_export::Claim) -> bool {
        claim.framework_id.as_ref() == Some(&self.framework_id)
            && self.claim_name.as_ref() == Some(&claim.name)
    }
}

fn has_port(free: &Resources, port: u16) -> bool {
    free.iter().any(|item| match &item.value {
        Value::Ranges(ranges) if item.name() == "ports" => {
            let mut ranges = ranges.as_slice().iter();
            ranges.any(|one| (one.begin..=one.end).contains(&u64::from(port)))
        }
        _ => false,
    })
}

impl<'a> Available<'a> {
    /// Places up to `count` tasks by preemption. Returns the agent of each placed task.
    pub fn preempt(&mut self, work: &Work, count: usize) -> Vec<Arc<Agent>> {
        let mut placed = Vec::new();
        if !self.agents.has_stoppable || !work.makes_claims {
            return placed;
        }
        // Under some constraints, a scheduler claims only a part of its tasks at a time.
        while placed.len() < count && !self.agents.is_spent() {
            let Some(mut claim) = self.claim(work, count - placed.len()) else {
                break;
            };
            let mut more = self.serve(work, &claim);
            if more.is_empty() && work.has_groups {
                // After a while, the scheduler accepts uneven groups.
                claim.agents.clear();
                more = self.serve(work, &claim);
            }
            if more.is_empty() {
                break;
            }
            placed.extend(more);
        }
        placed
    }

    /// The claim that the scheduler would send for `count` tasks.
    fn claim(&self, work: &Work, count: usize) -> Option<Claim> {
        let now = self.agents.now();
        self.agents.spend(SITE_STEPS * self.agents.all.len() as u64);
        let mut pool = self.pool(Vec::new());
        pool.set_role(work.role.clone());
        for host in self.agents.all.iter().filter(|host| host.is_open) {
            pool.remember(&host.agent);
        }
        let since = now.wall;
        let terms = ClaimTerms {
            // The pool sends such a claim at once.
            hold_for: Some(Duration::ZERO),
            ..ClaimTerms::new("work", ClaimRank { class: 0, since })
        };
        pool.claim(terms, &work.needs, count, &work.census.borrow());
        let mut calls = Vec::new();
        pool.settle(now, false, &mut calls);
        calls.into_iter().find_map(|call| match call {
            Call::Claims(mut claims) => claims.pop(),
            _ => None,
        })
    }

    fn suits_claim(&self, agent: usize, work: &Work, claim: &Claim) -> bool {
        let host = &self.agents.all[agent];
        self.is_open(agent)
            && !host.excludes_claims
            && host.suits(work.accepts)
            && !work.excluded.contains(host.id)
            && work.census.borrow().admits(&host.agent)
            && claim.accepts(&host.exported.info)
            && (claim.ports.iter()).all(|port| has_port(self.free(agent), *port))
    }

    /// The tasks on an agent that a claim may still stop, with their indices.
    fn candidates_on(&self, agent: usize, work: &Work) -> Vec<(usize, &'a Stoppable<'a>)> {
        let marked = &self.agents.export.operator.preemptible;
        let all = self.agents.all[agent].stoppable.iter().enumerate();
        all.filter(|(index, one)| {
            may_preempt(marked, &work.role, &one.victim.role)
                && !self.preempted.contains(&(agent, *index))
        })
        .collect()
    }

    fn need(&self, work: &Work, claim: &Claim) -> Need {
        let operator = &self.agents.export.operator;
        let mut need = Need::new(claim.amounts.clone(), claim.count);
        need.per_agent_max = claim.parts_per_agent();
        let own = work.role.top();
        let mut guaranteed = 0;
        let mut unmet = Quantities::ZERO;
        for (role, quota) in &operator.quotas {
            let consumed = self.usage.consumed(role);
            if *role == own {
                let allowed = parts_within(&reduced(&quota.limits, &consumed), &claim.amounts);
                need.count = need.count.min(allowed);
                guaranteed = parts_guaranteed(&quota.guarantees, &consumed, &claim.amounts);
            } else {
                unmet.add(&quota.guarantees.saturating_sub(&consumed));
            }
            if !quota.guarantees.is_zero() {
                let slack = slack(&quota.guarantees, &consumed);
                need.slack.insert(role.clone(), slack);
            }
        }
        if operator.is_preemptible(&work.role) {
            need.preempt_max = guaranteed;
        }
        for (name, milli) in unmet.iter() {
            let surplus = self.usage.free().milli(name) - milli;
            set_limit(&mut need.free_max, name, surplus);
        }
        need
    }

    /// Does what the master does for a claim, and launches the tasks that then fit.
    fn serve(&mut self, work: &Work, claim: &Claim) -> Vec<Arc<Agent>> {
        let count = self.agents.all.len();
        let order = match self.victim_order {
            Some(seed) => SplitMix64::new(seed).shuffled(count),
            None => (0..count).collect(),
        };
        let suitable = order.into_iter();
        let agents = Vec::from_iter(suitable.filter(|one| self.suits_claim(*one, work, claim)));
        if self.victim_order.is_none() {
            return self.serve_on(&agents, work, claim);
        }
        let mut each = agents.chunks(1).map(|one| self.serve_on(one, work, claim));
        each.find(|placed| !placed.is_empty()).unwrap_or_default()
    }

    fn serve_on(&mut self, agents: &[usize], work: &Work, claim: &Claim) -> Vec<Arc<Agent>> {
        let site = |agent: &usize| {
            let usable = self.free(*agent).filter(|item| {
                let is_unreserved = item.kind.reservations.is_empty();
                !item.kind.is_kept()
                    && item.kind.disk.is_none()
                    && item.kind.is_allocatable_to(&work.role)
                    && (is_unreserved || !claim.unreserved_only)
            });
            Site {
                available: usable.quantities(),
                preemptible: self.agents.all[*agent].preemptible.clone(),
                kept: 0,
            }
        };
        let sites = Vec::from_iter(agents.iter().map(site));
        let choice = choose(&self.need(work, claim), &sites, |site| {
            let candidates = self.candidates_on(agents[site], work);
            self.agents.spend(SITE_STEPS * candidates.len() as u64);
            candidates
                .iter()
                .map(|(_, one)| one.victim.clone())
                .collect()
        });
        let mut placed = Vec::new();
        let mut groups = BTreeSet::new();
        for part in choice.placed {
            let agent = agents[part.site];
            let candidates = self.candidates_on(agent, work);
            let victims = Vec::from_iter(part.victims.iter().map(|index| candidates[*index]));
            for (_, one) in &victims {
                self.release(agent, &one.resources);
            }
            // The choice has already respected the quotas.
            let more = self.place_on(&[agent], work, part.parts as usize, &mut None);
            for (index, one) in victims {
                if more.is_empty() {
                    // A lack of ports keeps the task from starting.
                    self.occupy(agent, &one.resources, &one.victim.role);
                } else {
                    self.preempted.insert((agent, index));
                    groups.extend(one.victim.group.as_ref().map(|group| group.id));
                }
            }
            placed.extend(more);
        }
        for id in groups {
            self.stop_group(id);
        }
        placed
    }

    /// Stops those members of a group that still run.
    fn stop_group(&mut self, id: usize) {
        let agents = self.agents;
        for &(agent, index) in &agents.groups[&id] {
            let host = &agents.all[agent];
            let is_freed = host.is_draining || self.vacated.contains(&agent);
            if self.preempted.insert((agent, index)) && !is_freed {
                agents.spend(SITE_STEPS);
                self.release(agent, &host.stoppable[index].resources);
            }
        }
    }

    /// Frees all that could be preemptible without the reader's knowledge: whatever runs in other
    /// roles than `own`, except for the tasks that are known to be preemptible.
    fn release_possible_victims(&mut self, own: &BTreeSet<&Role>) {
        let agents = self.agents;
        for (agent, host) in agents.all.iter().enumerate() {
            if !self.is_open(agent) || agents.is_spent() {
                continue;
            }
            let mut by_role: BTreeMap<&Role, Resources> = BTreeMap::new();
            for (index, used) in host.used.iter().enumerate() {
                agents.spend(SITE_STEPS);
                let is_load = index == 0;
                for item in used.iter().filter(|item| is_exclusive(item)) {
                    if let Some(role) = &item.kind.allocation
                        && !own.contains(role)
                        && (is_load || !agents.export.operator.is_preemptible(role))
                    {
                        // This fails only if a damaged export uses a port or a disk twice.
                        let _ = by_role.entry(role).or_default().include(item);
                    }
                }
            }
            for used in by_role.values() {
                self.release(agent, used);
            }
        }
    }

    /// The tasks that have been preempted so far.
    pub fn victims(&self) -> Vec<Preempted> {
        let mut all = Vec::new();
        for (agent, index) in &self.preempted {
            let one = &self.agents.all[*agent].stoppable[*index];
            let export = self.agents.export;
            let tasks = one.tasks.iter();
            all.extend(tasks.map(|task| Preempted::of(export, one.framework, task)));
        }
        all
    }
}

/// Whether all apps that must reach a goal can stop the tasks of roles without a guarantee.
pub fn all_preempt_freely(agents: &Agents<'_>, subjects: &[Progress]) -> bool {
    let mut with_goal = subjects.iter().filter(|one| one.goal.is_some());
    !agents.export.operator.preemptible.is_empty()
        && with_goal.all(|one| one.work.preempts_freely(agents.export))
}

impl Capacity<'_> {
    /// The resources of the waiting work that competes with `subjects`, and that they cannot simply
    /// preempt.
    pub(crate) fn waiting_before(&self, subjects: &[Progress]) -> Resources {
        if all_preempt_freely(&self.agents, subjects) {
            return self.waiting_unyielding.clone();
        }
        if let [only] = subjects
            && !self.is_waited_for(&only.work.needs.accepted_roles)
        {
            return Resources::EMPTY;
        }
        self.waiting.clone()
    }

    /// Whether waiting work may use the resources of the `accepted` roles of an app.
    fn is_waited_for(&self, accepted: &[Role]) -> bool {
        let export = self.agents.export;
        if accepted.is_empty() || accepted.iter().any(Role::is_any) || !export.gaps.is_empty() {
            return true;
        }
        // The export lists a waiting task under only one of its framework's roles.
        let others = export.frameworks.iter().filter(|one| one.apps().is_none());
        let of_others = others.flat_map(|one| &one.info.roles);
        let failing = self.apps.iter().filter(|work| work.keeps_failing);
        let mut roles = (export.waiting_by_role.keys())
            .chain(of_others)
            .chain(failing.map(|work| &work.role));
        roles.any(|role| accepted.iter().any(|own| own.covers(role)))
    }

    /// Decides a question. It must also fit if the apps that keep failing come first, because they
    /// keep what their tasks free.
    pub(crate) fn decide(&self, question: Question<'_>) -> Verdict {
        let mut retrying = self.retrying.iter();
        let Some(rival) = retrying.find(|one| !question.has_app(&one.work)) else {
            return self.decide_with_holds(question);
        };
        let with_retries = Question {
            has_retries: true,
            ..question.clone()
        };
        let verdict = self.decide_with_holds(question);
        let is_at_risk = verdict.fits() && !self.decide_with_holds(with_retries).fits();
        if is_at_risk || verdict.depends_on_order() {
            return Verdict::CannotTell(Uncertainty::Retries(rival.work.name.clone()));
        }
        verdict
    }

    /// Decides a question, given the capacity that is held for other work.
    fn decide_with_holds(&self, mut question: Question<'_>) -> Verdict {
        let export = self.agents.export;
        let is_free_to_preempt = all_preempt_freely(&self.agents, &question.subjects);
        if is_free_to_preempt {
            // Such rivals lose again whatever they take first.
            let stays =
                |one: &Progress| one.goal.is_some() || !export.always_yields(&one.work.role);
            question.subjects.retain(stays);
        }
        if export.claims.is_empty() {
            return self.with_unknowns(&question, self.decide_orders(&question));
        }
        let others = self.others(&question);
        let mut with_goal = question.subjects.iter().filter(|one| one.goal.is_some());
        let takes_idle = with_goal.all(|one| one.work.takes_idle_holds());
        let is_idle =
            |claim: &tepui_export::Claim, id: &AgentId| takes_idle && claim.gathering.contains(id);
        let holds = Vec::from_iter(export.claims.iter().filter(|claim| {
            // Free capacity is open to all who compete, so a hold is freed only if its claimant
            // has no rival.
            let mut competing = question.subjects.iter().chain(others.iter().copied());
            let is_usable = competing.all(|one| one.work.is_claimant(claim))
                || (is_free_to_preempt && export.always_yields(&claim.role));
            !is_usable && claim.holds().any(|(id, _)| !is_idle(claim, id))
        }));
        let Some(first) = holds.first() else {
            return self.with_unknowns(&question, self.decide_orders(&question));
        };
        let mut with_holds = question.clone();
        for claim in &holds {
            self.agents.spend(claim.held.len() as u64);
            for (id, held) in claim.holds().filter(|(id, _)| !is_idle(claim, id)) {
                if let Some(agent) = self.agents.index(id) {
                    with_holds.available.occupy(agent, &held, &claim.role);
                }
            }
        }
        let verdict = self.decide_orders(&with_holds);
        if matches!(verdict, Verdict::DoesNotFit(_)) && self.decide_orders(&question).fits() {
            // The hold may expire, or the other work may use it.
            return Verdict::CannotTell(Uncertainty::Held(export.claimant(first)));
        }
        self.with_unknowns(&question, verdict)
    }

    /// Withdraws a verdict that depends on a part of preemption which is not modelled.
    fn with_unknowns(&self, question: &Question<'_>, verdict: Verdict) -> Verdict {
        let uncertainty = match &verdict {
            Verdict::FitsByPreempting(victims) => (self.endangered_domain(question, victims.len()))
                .or_else(|| self.unknown_with_victims(question, victims)),
            _ if verdict.depends_on_order() => {
                let tasks = question.subjects.iter().map(Progress::missing).sum();
                self.endangered_domain(question, tasks)
            }
            Verdict::DoesNotFit(all) if all.iter().all(|one| one.cause != Cause::Blocked) => {
                self.unknown_with_shortfall(question)
            }
            Verdict::Fits | Verdict::DoesNotFit(_) | Verdict::CannotTell(_) => None,
        };
        uncertainty.map_or(verdict, Verdict::CannotTell)
    }

    fn unknown_with_victims(
        &self,
        question: &Question<'_>,
        victims: &[Preempted],
    ) -> Option<Uncertainty> {
        let export = self.agents.export;
        let marked = &export.operator.preemptible;
        let changing = self.advancing.iter().filter(|one| one.has_kills());
        for other in question.subjects.iter().chain(changing) {
            let preempts = |one: &Progress| may_preempt(marked, &one.work.role, &other.work.role);
            if !other.work.name.id.is_empty() && question.subjects.iter().any(preempts) {
                return Some(Uncertainty::PreemptibleApp(other.work.name.clone()));
            }
        }
        let mut with_goal = question.subjects.iter().filter(|one| one.goal.is_some());
        if let Some(paused) = with_goal.find(|one| one.work.is_claim_paused && one.missing() > 0) {
            return Some(Uncertainty::ClaimPaused(paused.work.name.clone()));
        }
        let mut subjects = question.subjects.iter();
        if let Some(daemon) = subjects.find(|one| one.work.is_on_every_agent) {
            // The scheduler knows a full agent for certain only if it has a task there.
            let is_unseen = |victim: &&Preempted| {
                let agent = self.agents.index(&victim.agent_id);
                agent.is_some_and(|agent| self.instances[agent].is_empty())
            };
            if let Some(victim) = victims.iter().find(is_unseen) {
                let name = daemon.work.name.clone();
                return Some(Uncertainty::UnseenHost(name, victim.host.clone()));
            }
        }
        let rival = export.claims.iter().find(|claim| {
            matches!(claim.state, ClaimState::Pending | ClaimState::Resting)
                && !export.always_yields(&claim.role)
                && !self.apps.iter().any(|work| work.is_claimant(claim))
        })?;
        Some(Uncertainty::Claimed(export.claimant(rival)))
    }

    /// Returns an uncertainty if victims that are not modelled could fix a shortfall: those that
    /// are hidden, or that the master is stopping for other work.
    fn unknown_victims(&self, question: &Question<'_>) -> Option<Uncertainty> {
        let export = self.agents.export;
        let uncertainty = if export.gaps.contains(&Gap::HiddenPreemptible) {
            Uncertainty::Gap(Gap::HiddenPreemptible)
        } else {
            let mut claims = export.claims.iter();
            let claim = claims.find(|claim| claim.state == ClaimState::Preempting)?;
            Uncertainty::Claimed(export.claimant(claim))
        };
        let mut at_best = question.clone();
        if matches!(uncertainty, Uncertainty::Gap(_)) {
            let with_goal = question.subjects.iter().filter(|one| one.goal.is_some());
            let own: BTreeSet<&Role> = with_goal.map(|one| &one.work.role).collect();
            at_best.available.release_possible_victims(&own);
        }
        for (agent, resources) in &self.agents.stopping {
            self.agents.spend(SITE_STEPS);
            if at_best.available.is_open(*agent) {
                at_best.available.release(*agent, resources);
            }
        }
        let is_hopeless = matches!(self.decide_orders(&at_best), Verdict::DoesNotFit(_));
        (!is_hopeless).then_some(uncertainty)
    }

    fn unknown_with_shortfall(&self, question: &Question<'_>) -> Option<Uncertainty> {
        let mut subjects = question.subjects.iter().filter(|one| one.goal.is_some());
        let work = &subjects.find(|one| one.work.makes_claims)?.work;
        if let Some(uncertainty) = self.unknown_victims(question) {
            return Some(uncertainty);
        }
        let has_victims = |agent: usize| !self.agents.all[agent].stoppable.is_empty();
        let mut homes = work.instances.iter().map(|instance| instance.agent);
        let mut idle = work.idle.iter();
        let may_grow = homes.any(has_victims)
            || idle.any(|one| self.agents.index(&one.agent.id).is_some_and(has_victims));
        let is_resized = !work.old.is_empty() || !work.idle.is_empty();
        (work.has_volumes() && is_resized && may_grow)
            .then(|| Uncertainty::GrowingReservation(work.name.clone()))
    }
}
