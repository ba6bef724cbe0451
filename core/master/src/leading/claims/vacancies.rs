//! Keeps the resources of an app's ended task for its replacement.
//!
//! Waiting work would take them before the scheduler of apps has even received the task's status.
//! So they stay allocated to that framework as a *vacancy*, until a claim takes them over or no
//! claim lists that task in [`Claim::replaces`](tepui_core::model::Claim::replaces).

use super::super::tasks::role_of;
use super::super::{Leading, Timer};
use super::standing::Key;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex, TaskIndex};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::VACANCY_MAX;
use tepui_core::placement::parts_in;
use tepui_core::resources::{Quantities, Resources, Role};
use tepui_core::time::Time;

/// How long the scheduler has to say that it needs a vacancy.
const REVIEW_AFTER: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Vacancy {
    pub framework: FrameworkIndex,
    task_id: TaskId,
    pub role: Role,
    pub resources: Resources,
    since: Time,
    review_at: Time,
}

impl Leading {
    /// The part of [`Self::held_on`] that ended tasks of apps have freed, and no claim holds yet.
    pub fn vacancies_on(&self, agent_id: &AgentId) -> impl Iterator<Item = &Resources> {
        let agent = self.agents.find(agent_id);
        let all = agent.and_then(|agent| self.claims.vacancies.get(&agent));
        all.into_iter().flatten().map(|vacancy| &vacancy.resources)
    }

    /// The vacancies that a claim lists, summed for each agent.
    pub(in super::super) fn vacancies_of(&self, key: Key) -> BTreeMap<AgentId, Resources> {
        let standing = &self.claims[key];
        let mut sums: BTreeMap<AgentId, Resources> = BTreeMap::new();
        for task in &standing.claim.replaces {
            let agent = self.agents.find(&task.agent_id);
            let all = agent.and_then(|agent| self.claims.vacancies.get(&agent));
            let is_own =
                |it: &&Vacancy| it.framework == standing.framework && it.task_id == task.task_id;
            if let Some(vacancy) = all.into_iter().flatten().find(is_own) {
                let sum = sums.entry(task.agent_id.clone()).or_default();
                // The sum can overflow only if the claim lists a task more than once.
                if let Ok(more) = sum.checked_add(&vacancy.resources) {
                    *sum = more;
                }
            }
        }
        sums
    }

    /// Call this when the agent has reported the end of a task, and its resources were freed.
    pub(in super::super) fn keep_vacancy(&mut self, index: TaskIndex, now: Time) {
        if self.claims.victims.contains_key(&index) {
            return;
        }
        let task = &self.tasks[index];
        let framework = &self.frameworks[task.framework];
        let Some(agent) = task.agent else { return };
        let role = role_of(&task.info.resources, &framework.info);
        let allocator = self.allocation.allocator();
        if !framework.info.capabilities.long_running
            || framework.peer.is_none()
            || !allocator.is_agent_active(agent)
            || allocator.beyond_limits().any(|(top, _)| top.covers(&role))
            || !self.has_waiting_work()
        {
            return;
        }
        let resources = task.info.resources.unallocated().filter(|item| {
            let kind = &item.kind;
            let is_common = kind.reservations.is_empty() && kind.disk.is_none() && !kind.revocable;
            is_common && item.value.scalar().is_some()
        });
        let (framework, task_id) = (task.framework, task.info.task_id.clone());
        if resources.is_empty() || !self.allocation.charge(framework, agent, &role, &resources) {
            return;
        }
        let review_at = now + REVIEW_AFTER;
        self.claims
            .vacancies
            .entry(agent)
            .or_default()
            .push(Vacancy {
                framework,
                task_id,
                role,
                resources,
                since: now,
                review_at,
            });
        if self.timers.at(&Timer::Vacancies).is_none() {
            self.timers.set(Timer::Vacancies, review_at);
        }
    }

    /// Whether any work could take what an app's task frees.
    fn has_waiting_work(&self) -> bool {
        !self.claims.is_empty()
            || self.frameworks.iter().any(|(_, framework)| {
                framework.peer.is_some()
                    && !framework.info.capabilities.long_running
                    && framework.suppressed.len() < framework.info.roles.len()
            })
    }

    /// Until when a new claim waits for recent vacancies, which may spare it a preemption.
    pub(super) fn awaits_vacancies(&self, key: Key, now: Time) -> Option<Time> {
        let standing = &self.claims[key];
        let may_preempt = !self.operator.state().preemptible.is_empty();
        if !may_preempt || !standing.claim.replaces.is_empty() || !standing.agents.is_empty() {
            return None;
        }
        let all = self.claims.vacancies.values().flatten();
        let newest = all.map(|vacancy| vacancy.since).max()?;
        // A review may be late by an eighth.
        let until = newest.min(standing.since.mono) + REVIEW_AFTER + REVIEW_AFTER / 4;
        (now < until).then_some(until)
    }

    /// Ends the vacancies that no claim needs any more.
    pub(in super::super) fn review_vacancies(&mut self, now: Time) {
        let mut needed = BTreeSet::new();
        for (_, standing) in self.claims.iter() {
            let tasks = standing.claim.replaces.iter();
            needed.extend(tasks.map(|task| (standing.framework, task.task_id.clone())));
        }
        for vacancy in self.claims.vacancies.values_mut().flatten() {
            if needed.contains(&(vacancy.framework, vacancy.task_id.clone()))
                && now < vacancy.since + VACANCY_MAX
            {
                vacancy.review_at = now + REVIEW_AFTER;
            }
        }
        self.end_vacancies(|vacancy| vacancy.review_at <= now);
        let all = self.claims.vacancies.values().flatten();
        if let Some(at) = all.map(|vacancy| vacancy.review_at).min() {
            // Many tasks can end within a moment, and each review visits all vacancies.
            let earliest = now + REVIEW_AFTER / 8;
            self.timers.set(Timer::Vacancies, at.max(earliest));
        }
    }

    /// Turns the vacancies that a claim lists into its firm holds. Its next plan keeps those on
    /// which a part fits.
    pub(super) fn take_vacancies(&mut self, key: Key) {
        let standing = &self.claims[key];
        let framework = standing.framework;
        let mut by_agent: BTreeMap<AgentIndex, BTreeSet<TaskId>> = BTreeMap::new();
        for task in &standing.claim.replaces {
            let agent = self.agents.find(&task.agent_id);
            if let Some(agent) = agent.filter(|it| self.claims.vacancies.contains_key(it)) {
                let tasks = by_agent.entry(agent).or_default();
                tasks.insert(task.task_id.clone());
            }
        }
        for (agent, tasks) in by_agent {
            let is_own = |vacancy: &Vacancy| {
                vacancy.framework == framework && tasks.contains(&vacancy.task_id)
            };
            let mut sum = Quantities::ZERO;
            let mut ended = 0;
            for vacancy in self.claims.vacancies[&agent].iter().filter(|it| is_own(it)) {
                sum.add(&vacancy.resources.quantities());
                ended += 1;
            }
            if ended == 0 {
                continue;
            }
            let claim = &self.claims[key].claim;
            let held = self.claims.hold(key, agent).map_or(0, |held| held.parts);
            let parts = parts_in(&sum, &claim.amounts).clamp(1, ended);
            let parts = held.saturating_add(parts).min(claim.count).max(held);
            self.claims.put_hold(key, agent, parts, true);
            // The other vacancies wait for the claim's next parts.
            while let Some(index) = self.next_vacancy(key, agent, &is_own) {
                self.end_vacancy(agent, index);
                self.take_free(key, agent);
            }
        }
    }

    /// One of the claim's own vacancies, if its hold on the agent lacks anything.
    fn next_vacancy(
        &self,
        key: Key,
        agent: AgentIndex,
        is_own: &dyn Fn(&Vacancy) -> bool,
    ) -> Option<usize> {
        if self.claims.hold(key, agent)?.is_complete() {
            return None;
        }
        self.claims.vacancies.get(&agent)?.iter().position(is_own)
    }

    fn end_vacancy(&mut self, agent: AgentIndex, index: usize) {
        let vacancies = self.claims.vacancies.get_mut(&agent);
        let vacancies = vacancies.expect("the agent has vacancies");
        let ended = vacancies.remove(index);
        if vacancies.is_empty() {
            self.claims.vacancies.remove(&agent);
        }
        (self.allocation).recover(ended.framework, agent, &ended.role, ended.resources, None);
    }

    pub(super) fn end_vacancies_on(&mut self, agent: AgentIndex, ends: &dyn Fn(&Vacancy) -> bool) {
        let count = self.claims.vacancies.get(&agent).map_or(0, Vec::len);
        for index in (0..count).rev() {
            if ends(&self.claims.vacancies[&agent][index]) {
                self.end_vacancy(agent, index);
            }
        }
    }

    pub(super) fn end_vacancies(&mut self, ends: impl Fn(&Vacancy) -> bool) {
        for agent in Vec::from_iter(self.claims.vacancies.keys().copied()) {
            self.end_vacancies_on(agent, &ends);
        }
    }
}
