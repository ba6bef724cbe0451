//! Every-agent apps, which run one task on every agent that satisfies their constraints.
//!
//! Agents are only discovered through offers, so such an app takes every offer that fits. A rolling
//! update replaces each task in place, because it may have a fixed port. An agent is *vacant* from
//! the exit of its task until the launch of the next one. Vacant agents count as instances that are
//! not ready, so a new version that cannot start stops the rolling update.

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
    /// Converges an app that runs one task on every agent: kills tasks that are misplaced or old,
    /// and sets `self.missing` to the number of *vacant* agents, whose old task has stopped and has
    /// no replacement yet. Returns whether the deployment's action is finished: all agents have had
    /// time to send offers, and all tasks are up to date and ready.
    pub(super) fn converge_every_agent(&mut self, app: &App, cx: &mut Context<'_>) -> bool {
        assert!(app.every_agent, "the app must run on every agent");
        let is_old = self.old_task_filter();
        let order = app.kill_selection;
        if cx.shared.is_reconciled {
            // Kill the tasks that violate the constraints instead of moving them. The app already
            // runs on every eligible agent, so they cannot move to another one.
            let is_misplaced = |class: Class| class.must_move && class.is_instance();
            self.kill_some(usize::MAX, is_misplaced, order, KillCause::Scaled, cx);
            let tasks = self.tasks.count(|c| c.condition != Condition::Inactive);
            let agents = tasks + self.vacancies.len();
            let min_healthy = app.upgrade.min_healthy(agents);
            // Tasks are replaced in place, so at least one agent must be allowed to be down.
            self.kill_old(min_healthy.min(agents.saturating_sub(1)), order, cx);
        }
        self.missing = self.vacancies.len();
        let Some((_, since)) = self.action else {
            return false;
        };
        // While a deployment waits, review the app periodically: nothing else signals that the time
        // for discovering agents, or the wait for a vacant agent, has passed.
        let timer = Timer::Vacancies(self.id.clone());
        if cx.shared.timers.at(&timer).is_none() {
            cx.set_timer(timer, DISCOVERY);
        }
        let unfinished = self.tasks.count(|class| {
            class.condition != Condition::Inactive
                && (is_old(class) || class.condition != Condition::Ready)
        });
        let has_seen_all_agents = cx.shared.is_reconciled && cx.now.mono >= since + DISCOVERY;
        has_seen_all_agents
            && unfinished == 0
            && self.vacancies.is_empty()
            && self.delay_left(cx.now).is_zero()
    }

    pub(super) fn vacancy_key(&self, agent_id: &AgentId) -> String {
        format!("{VACANCY}{}@{agent_id}", self.id)
    }

    /// Marks the agent of a task that has just ended as *vacant*, if the app runs on every agent
    /// and is in a rolling update. The update then waits for a replacement on that agent, until the
    /// launch timeout. An agent that is unreachable or fails the constraints is not waited for.
    ///
    /// A vacant agent counts as an instance that is not ready. A new version that cannot start
    /// therefore stops the update, instead of taking the app down on every agent.
    pub(super) fn record_vacancy(&mut self, task: &Task, cx: &mut Context<'_>) {
        let is_every_agent = self
            .active
            .as_ref()
            .is_some_and(|definition| definition.app.every_agent);
        let is_rolling_update = is_every_agent && self.action() == Some(ActionKind::Restart);
        let agent = &task.agent;
        if !is_rolling_update || task.unreachable_since.is_some() {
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

    /// Restarts the timeout for which a rolling update waits to launch a replacement task on this
    /// agent. Call this when the agent sends an offer, which shows that it is still there.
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

    /// Stops a rolling update of an every-agent app from waiting for *vacant* agents (whose old
    /// task has no replacement yet) that have timed out, or no longer satisfy the constraints.
    ///
    /// Without this, an agent that never returns would block the deployment forever.
    pub fn expire_vacancies(&mut self, cx: &mut Context<'_>) {
        let is_ruled_out =
            |agent_id: &AgentId| match (self.tasks.census(), cx.shared.pool.agent(agent_id)) {
                (Some(census), Some(agent)) => !census.admits(agent),
                _ => false,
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

    /// Stops waiting for replacement tasks on any agent, and deletes the stored records of that.
    pub(super) fn clear_vacancies(&mut self, cx: &mut Context<'_>) {
        for agent_id in core::mem::take(&mut self.vacancies).into_keys() {
            cx.step.delete(self.vacancy_key(&agent_id));
        }
    }
}
