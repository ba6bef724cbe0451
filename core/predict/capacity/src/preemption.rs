//! Preemption and held capacity. The scheduler's own [`Pool`](tepui_workload::Pool) builds each
//! claim, and the master's own [`choose`] picks its agents and victims.

mod verdict;

use crate::Preempted;
use crate::agents::{Agents, add, is_exclusive};
use crate::available::Available;
use crate::progress::Progress;
use crate::work::Work;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::message::scheduler::Call;
use tepui_core::model::Claim;
use tepui_core::placement::{
    Group, Need, Site, Victim, choose, is_protected, may_preempt, parts_guaranteed, parts_within,
    reduced, set_limit, slack,
};
use tepui_core::resources::{Quantities, Resources, Role, Value};
use tepui_core::rng::SplitMix64;
use tepui_export::{Export, Framework, Task};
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
