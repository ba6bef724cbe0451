//! Keeps the resources of an app's ended task for its replacement.
//!
//! Waiting work would take them before the scheduler of apps has even received the task's status.
//! So they stay allocated to that framework as a *vacancy*, until a claim takes them over or no
//! claim lists their agent in [`Claim::replaces`](crate::model::Claim::replaces).

use super::super::tasks::role_of;
use super::super::{Leading, Timer};
use super::standing::Key;
use crate::ids::AgentId;
use crate::master::arena::{AgentIndex, FrameworkIndex, TaskIndex};
use crate::model::VACANCY_MAX;
use crate::placement::parts_in;
use crate::resources::{Quantities, Resources, Role};
use crate::time::Time;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// How long the scheduler has to say that it needs a vacancy.
const REVIEW_AFTER: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Vacancy {
    pub framework: FrameworkIndex,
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
        let framework = task.framework;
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
            let agents = standing.claim.replaces.iter();
            let agents = agents.filter_map(|id| self.agents.find(id));
            needed.extend(agents.map(|agent| (standing.framework, agent)));
        }
        for (agent, vacancies) in &mut self.claims.vacancies {
            for vacancy in vacancies {
                if needed.contains(&(vacancy.framework, *agent))
                    && now < vacancy.since + VACANCY_MAX
                {
                    vacancy.review_at = now + REVIEW_AFTER;
                }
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
        let agents = standing.claim.replaces.iter();
        for agent in BTreeSet::from_iter(agents.filter_map(|id| self.agents.find(id))) {
            let is_own = |vacancy: &Vacancy| vacancy.framework == framework;
            let claim = &self.claims[key].claim;
            let id = &self.agents[agent].id;
            let ended = claim.replaces.iter().filter(|one| *one == id).count();
            let ended = u32::try_from(ended).unwrap_or(u32::MAX);
            let vacancies = self.claims.vacancies.get(&agent).into_iter().flatten();
            let mut own = vacancies.filter(|vacancy| is_own(vacancy)).peekable();
            if own.peek().is_none() {
                continue;
            }
            let mut sum = Quantities::ZERO;
            own.for_each(|vacancy| sum.add(&vacancy.resources.quantities()));
            let held = self.claims.hold(key, agent).map_or(0, |held| held.parts);
            let parts = parts_in(&sum, &claim.amounts).clamp(1, ended);
            let parts = held.saturating_add(parts).min(claim.count).max(held);
            self.claims.put_hold(key, agent, parts, true);
            // The other vacancies on the agent may be those of other apps.
            while let Some(index) = self.nearest_vacancy(key, agent) {
                self.end_vacancy(agent, index);
                self.take_free(key, agent);
            }
        }
    }

    /// The vacancy of the claim's framework that is most like one part of the claim, if its hold
    /// on the agent lacks anything.
    fn nearest_vacancy(&self, key: Key, agent: AgentIndex) -> Option<usize> {
        if self.claims.hold(key, agent)?.is_complete() {
            return None;
        }
        let standing = &self.claims[key];
        let vacancies = self.claims.vacancies.get(&agent)?.iter().enumerate();
        let own = vacancies.filter(|(_, vacancy)| vacancy.framework == standing.framework);
        let is_different =
            |vacancy: &Vacancy| vacancy.resources.quantities() != standing.claim.amounts;
        let (index, _) = own.min_by_key(|(_, vacancy)| is_different(vacancy))?;
        Some(index)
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
