//! Apps with one task on every agent that satisfies their constraints.
//!
//! The number of agents is only learnt from offers, so such an app takes every offer that fits. An
//! upgrade replaces each task in place, because it may have a fixed port. An agent is *vacant* from
//! the end of its task until the launch of the next one. Vacant agents count as instances that do
//! not serve, so a new version that cannot start stops the upgrade.

use super::tasks::{Class, Condition};
use super::{Context, Service, Timer};
use crate::api::{ActionKind, KillCause, Task};
use crate::definition::App;
use crate::keys::VACANCY;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::wire;

/// A deployment waits this long for offers before it assumes that it has seen all agents.
const DISCOVERY: Duration = Duration::from_secs(1);

impl Service {
    pub(super) fn steer_every_agent(&mut self, app: &App, cx: &mut Context<'_>) -> bool {
        let is_old = self.old();
        let order = app.kill_selection;
        if cx.shared.is_informed {
            let is_double = |class: Class| class.must_move && class.is_instance();
            self.kill_some(usize::MAX, is_double, (order, KillCause::Scaled), cx);
            let tasks = self.tasks.count(|c| c.condition != Condition::Inactive);
            let agents = tasks + self.vacancies.len();
            let min_healthy = app.upgrade.min_healthy(agents);
            self.kill_old(min_healthy.min(agents.saturating_sub(1)), order, cx);
        }
        self.missing = self.vacancies.len();
        let Some((_, since)) = self.action else {
            return false;
        };
        let timer = Timer::Vacancies(self.id.clone());
        if cx.shared.timers.at(&timer).is_none() {
            cx.set_timer(timer, DISCOVERY);
        }
        let is_open = |c: Class| is_old(c) || c.condition != Condition::Serving;
        let open = (self.tasks).count(|c| c.condition != Condition::Inactive && is_open(c));
        let has_looked = cx.shared.is_informed && cx.now.mono >= since + DISCOVERY;
        has_looked && open + self.vacancies.len() == 0 && self.delay_left(cx.now).is_zero()
    }

    pub(super) fn vacancy_key(&self, agent_id: &AgentId) -> String {
        format!("{VACANCY}{}@{agent_id}", self.id)
    }

    /// Call this after a task was removed.
    pub(super) fn note_vacancy(&mut self, task: &Task, cx: &mut Context<'_>) {
        let is_everywhere = self.active.as_ref().is_some_and(|one| one.app.every_agent);
        let is_upgraded = is_everywhere && self.action() == Some(ActionKind::Restart);
        let agent = &task.agent;
        if !is_upgraded || task.unreachable_since.is_some() {
            return;
        }
        if self.census().is_some_and(|census| census.admits(agent)) {
            let end = cx.now.mono + cx.shared.config.launch_timeout;
            self.vacancies.insert(agent.id.clone(), end);
            let record = wire::encode(&(&self.id, &agent.id));
            cx.step.put(self.vacancy_key(&agent.id), record);
        }
    }

    pub fn is_vacant(&self, agent_id: &AgentId) -> bool {
        self.vacancies.contains_key(agent_id)
    }

    /// An agent that still sends offers is not given up.
    pub(super) fn renew_vacancy(&mut self, agent_id: &AgentId, cx: &Context<'_>) {
        if let Some(end) = self.vacancies.get_mut(agent_id) {
            *end = cx.now.mono + cx.shared.config.launch_timeout;
        }
    }

    pub fn remove_vacancy(&mut self, agent_id: &AgentId, cx: &mut Context<'_>) {
        if self.vacancies.remove(agent_id).is_some() {
            cx.step.delete(self.vacancy_key(agent_id));
        }
    }

    /// Gives up the vacant agents that have sent no offer for a long time, or that the constraints
    /// rule out now.
    pub fn expire_vacancies(&mut self, cx: &mut Context<'_>) {
        let is_ruled_out = |agent_id: &AgentId| {
            let both = self.tasks.census().zip(cx.shared.pool.agent(agent_id));
            both.is_some_and(|(census, agent)| !census.admits(agent))
        };
        let all = self.vacancies.iter();
        let expired: Vec<AgentId> = all
            .filter(|(id, end)| **end <= cx.now.mono || is_ruled_out(id))
            .map(|(agent_id, _)| agent_id.clone())
            .collect();
        for agent_id in expired {
            self.remove_vacancy(&agent_id, cx);
        }
    }

    pub(super) fn clear_vacancies(&mut self, cx: &mut Context<'_>) {
        for agent_id in core::mem::take(&mut self.vacancies).into_keys() {
            cx.step.delete(self.vacancy_key(&agent_id));
        }
    }
}
