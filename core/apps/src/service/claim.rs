//! Claims capacity for an app whose tasks fit no offer.
//!
//! An app has at most one claim, under its id. Instances with volumes cannot move, so what their
//! reservations lack is claimed first, and on their own agents.
//!
//! The claim also lists the tasks that have just ended, so that the master keeps their resources
//! for the replacements.

use super::crash_loop::STABLE_AFTER;
use super::launch::Queued;
use super::tasks::Class;
use super::{Context, Service, Timer, spec};
use crate::api::{KillCause, Task};
use crate::definition::{App, Definition};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::model::{CLAIM_AGENTS_MAX, EndedTask, Offer, REPLACED_MAX, VACANCY_MAX};
use tepui_core::resources::Role;
use tepui_core::time::{Now, Time, Wall};
use tepui_workload::{Census, ClaimRank, ClaimTerms, Needs, Pool};

const PERIOD: Duration = Duration::from_secs(1);
const REPLACEMENTS_MAX: u32 = 5;

/// Limits how often a large app replaces its claim. Each replacement visits all agents of the app,
/// so one for each launch would cost the square of its size.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Pace {
    period_end: Time,
    replacements: u32,
}

impl Pace {
    /// Counts a replacement if it `is_costly`. Returns until when the app claims nothing.
    fn pause(&mut self, is_costly: bool, now: Time) -> Option<Time> {
        if self.period_end <= now {
            self.period_end = now + PERIOD;
            self.replacements = 0;
        }
        self.replacements += u32::from(is_costly);
        (self.replacements > REPLACEMENTS_MAX).then_some(self.period_end)
    }
}

impl Service {
    /// Notes that `task` has ended and freed its resources.
    pub(super) fn record_freed(&mut self, task: &Task, now: Now) {
        let is_unwanted = matches!(task.kill, Some(KillCause::Scaled | KillCause::Removed));
        // A reservation keeps the resources by itself.
        if is_unwanted || task.reservation.is_some() || task.definition.app.is_step() {
            return;
        }
        if self.freed.len() < REPLACED_MAX {
            let ended = EndedTask {
                agent_id: task.agent.id.clone(),
                task_id: task.id.clone(),
            };
            self.freed.push((ended, now.mono));
        }
    }

    /// Forgets the ended tasks that were replaced, or have ended too long ago.
    pub(super) fn review_freed(&mut self, now: Now) {
        if self.freed.is_empty() {
            return;
        }
        self.freed.retain(|(_, at)| now.mono < *at + VACANCY_MAX);
        let is_daemon = self.active.iter().any(|one| one.app.every_agent);
        let lacking = if is_daemon {
            self.vacancies.len()
        } else {
            self.wanted()
                .saturating_sub(self.tasks.count(Class::is_instance))
        };
        let replaced = self.freed.len().saturating_sub(lacking.max(self.missing));
        self.freed.drain(..replaced);
    }

    fn claim_terms(&self, since: Wall) -> ClaimTerms {
        let rank = ClaimRank {
            // Only the first claims of a scheduler are sent.
            class: if self.freed.is_empty() { 1 } else { 0 },
            since,
        };
        let mut terms = ClaimTerms::new(self.id.as_str(), rank);
        terms.replaces = self.freed.iter().map(|(task, _)| task.clone()).collect();
        terms
    }

    /// While no task may start: claims only what the ended tasks have freed, if anything.
    pub(super) fn keep_freed(&self, definition: &Definition, cx: &mut Context<'_>) {
        self.claim_freed(definition, true, cx);
    }

    fn claim_freed(&self, definition: &Definition, is_dormant: bool, cx: &mut Context<'_>) {
        let shared = &mut *cx.shared;
        let Some((_, oldest)) = self.freed.first() else {
            return shared.pool.withdraw(self.id.as_str());
        };
        let timer = Timer::Claim(self.id.clone());
        shared.timers.set(timer, *oldest + VACANCY_MAX);
        let mut terms = self.claim_terms(cx.now.wall_at(*oldest));
        terms.is_dormant = is_dormant;
        terms.takes_only_own = true;
        let needs = spec::needs(definition, &shared.config);
        // A count above that of the next claim would look like a launch to the master.
        let count = if is_dormant { 1 } else { self.freed.len() };
        shared.pool.claim(terms, &needs, count, &Census::default());
    }

    /// Makes, changes or withdraws the claim for the missing tasks, which run `definition`. Call
    /// this only while they may start.
    pub(super) fn update_claim(&mut self, definition: &Definition, cx: &mut Context<'_>) {
        let now = cx.now;
        let shared = &mut *cx.shared;
        let Some((queued, census)) = self.queued.as_ref().zip(self.tasks.census()) else {
            return shared.pool.withdraw(self.id.as_str());
        };
        let pause = self.claim_pause_left(now);
        if !pause.is_zero() {
            // During a backoff, the timer is already set.
            if self.whole_delay_left(now).is_zero() {
                // A task that becomes stable ends the pause early, and causes no event.
                let at = now.mono + pause.min(STABLE_AFTER);
                shared.timers.set(Timer::Delay(self.id.clone()), at);
            }
            return self.claim_freed(definition, false, cx);
        }
        let mut terms = self.claim_terms(queued.waiting.since());
        let shortfalls = self.shortfalls(queued, census, &shared.pool);
        if let Some((_, first)) = shortfalls.first() {
            let equal = shortfalls.iter().filter(|(_, more)| more == first);
            terms.only = equal.map(|(agent_id, _)| agent_id.clone()).collect();
            terms.only.sort();
            terms.only.dedup();
            let needs = Needs {
                role: queued.needs.role.clone(),
                accepted_roles: alloc::vec![Role::any()],
                ..first.clone()
            };
            let count = terms.only.len();
            let anywhere = Census::default().one_per_agent().in_any_region();
            return shared.pool.claim(terms, &needs, count, &anywhere);
        }
        let app = &definition.app;
        let mut count = if app.every_agent {
            terms.only = queued.agents_without_task.iter().cloned().collect();
            terms.only.len()
        } else if queued.needs.volumes.is_empty() {
            // The replacement of a task that a user moves waits for its target agent.
            self.missing.saturating_sub(self.move_targets().len())
        } else {
            self.missing - self.next_volumes().len()
        };
        let prescribed = shared.prescribed.get(&self.id);
        if prescribed.is_some_and(|agents| !agents.is_empty()) {
            count = 0;
        }
        terms.avoid.extend(cx.network.excluded_agents(app));
        terms.avoid.extend(self.move_sources());
        let outdated = self.census_of_outdated(definition);
        let census = outdated.as_ref().unwrap_or(census);
        let Some(queued) = &mut self.queued else {
            return;
        };
        let is_costly = shared.pool.is_costly_to_replace(self.id.as_str(), census);
        if let Some(end) = queued.pace.pause(is_costly, now.mono) {
            shared.timers.set(Timer::Claim(self.id.clone()), end);
            return shared.pool.withdraw(self.id.as_str());
        }
        shared.pool.claim(terms, &queued.needs, count, census);
    }

    /// What the app's reservations lack for the next tasks on their volumes, with their agents.
    fn shortfalls(&self, queued: &Queued, census: &Census, pool: &Pool) -> Vec<(AgentId, Needs)> {
        let mut shortfalls = Vec::new();
        for (key, agent, more) in self.undersized_reservations() {
            if !self.is_growing(&key) {
                shortfalls.push((agent.id.clone(), more));
            }
        }
        if queued.needs.volumes.is_empty() {
            return shortfalls;
        }
        for (key, agent) in self.next_volumes() {
            if self.lacks_capacity(&key)
                && census.matches(&agent)
                && let Some(more) = pool.shortfall(&key, &agent.id, &queued.needs)
            {
                shortfalls.push((agent.id.clone(), more));
            }
        }
        shortfalls
    }

    /// For an app that runs on every agent: finds the known agents that lack its task.
    pub(super) fn find_agents_without_task(&mut self, app: &App, pool: &Pool) {
        if !app.every_agent {
            return;
        }
        if self.vacancies.is_empty() {
            let agents = pool.agents().map(|agent| &agent.id);
            self.note_agents_without_task(agents, pool);
        } else {
            // A rolling update gets here for each task that it stops, so do not search the cluster.
            let vacant = Vec::from_iter(self.vacancies.keys().cloned());
            self.note_agents_without_task(vacant.iter(), pool);
        }
    }

    /// For an app that runs on every agent: notes the agents of `offers` that still lack its task.
    pub(super) fn note_offers_without_task(
        &mut self,
        app: &App,
        offers: &[Arc<Offer>],
        pool: &Pool,
    ) {
        if app.every_agent {
            let agents = offers.iter().map(|offer| &offer.agent_id);
            self.note_agents_without_task(agents, pool);
        }
    }

    fn note_agents_without_task<'a>(
        &mut self,
        agents: impl Iterator<Item = &'a AgentId>,
        pool: &Pool,
    ) {
        let Some((queued, census)) = self.queued.as_mut().zip(self.tasks.census()) else {
            return;
        };
        let lacks_task = |agent_id: &AgentId| {
            let agent = pool.agent(agent_id);
            agent.is_some_and(|agent| census.admits(agent)) && !pool.may_be_previous_id(agent_id)
        };
        let lacking = &mut queued.agents_without_task;
        lacking.retain(lacks_task);
        let room = CLAIM_AGENTS_MAX.saturating_sub(lacking.len());
        lacking.extend(agents.filter(|id| lacks_task(id)).take(room).cloned());
    }
}
