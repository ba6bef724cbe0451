//! Estimates from an app's current and past tasks whether new tasks of a version would work.

use super::Service;
use super::backoff::Delay;
use crate::api::{Outcome, Task};
use crate::definition::{App, Definition};
use crate::placement::Reliability;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::model::TaskState;
use tepui_core::time::Wall;

/// A task failure counts as recent until the launch delay that it caused and then this time have
/// passed, even if all instances of the app are ready again.
const FAILURE_MEMORY: Duration = Duration::from_secs(60);
/// While other tasks fail, a ready task counts as working once it has run for this long.
const STEADY_AFTER: Duration = Duration::from_secs(10);

fn age(then: Wall, now: Wall) -> Duration {
    Duration::from_millis(now.0.saturating_sub(then.0).max(0).unsigned_abs())
}

fn is_unhealthy(task: &Task) -> bool {
    task.health.iter().any(|check| check.alive == Some(false))
}

/// The last time that a task exited unexpectedly, or was killed by its health checks.
struct LastEnd<'a> {
    at: Wall,
    config: &'a Definition,
}

impl Service {
    /// Estimates whether new tasks of the definition `app` would work, for predictions. The
    /// evidence is the health of its current tasks, its last crash, and whether its deployment
    /// failed or was cancelled. `is_connected` returns whether an agent is connected. Tasks on
    /// other agents are ignored, because their failures say nothing about the program.
    pub fn reliability(
        &self,
        app: &App,
        now: Wall,
        is_connected: &dyn Fn(&AgentId) -> bool,
    ) -> Reliability {
        let last_end = self
            .last_end(is_connected)
            .filter(|end| app.same_tasks(&end.config.app));
        let has_deployment_failed = self.has_missed_deadline(app) || self.was_cancelled_early(app);
        let all = self.tasks.all().values();
        if last_end.is_none()
            && !has_deployment_failed
            && !all.clone().any(|task| is_unhealthy(task))
        {
            return Reliability::Works;
        }
        let own: Vec<_> = all
            .filter(|task| app.same_tasks(&task.definition.app))
            .filter(|task| is_connected(&task.agent.id))
            .collect();
        let mut started = own.iter().filter(|task| task.started_at.is_some());
        if own.iter().any(|task| is_unhealthy(task)) {
            if started.all(|task| is_unhealthy(task)) {
                return Reliability::Fails;
            }
            return Reliability::Mixed;
        }
        let reliability = match last_end {
            Some(end) => self.reliability_after(&end, &own, now),
            None => Reliability::Works,
        };
        // If the deployment failed and no task is ready, report the version as mixed: it has not
        // been shown to work, but the failure may only have been due to a lack of capacity.
        let is_unproven = has_deployment_failed && !own.iter().any(|task| task.is_ready());
        if reliability == Reliability::Works && is_unproven {
            return Reliability::Mixed;
        }
        reliability
    }

    /// Whether `app` launches the same tasks as the active version, and the deployment of that
    /// version failed without a rollback. [`Self::reliability`] takes this as a sign that new tasks
    /// of `app` may not work.
    fn has_missed_deadline(&self, app: &App) -> bool {
        let Some(active) = &self.active else {
            return false;
        };
        let has_failed = self.failed_deployment().is_some_and(|failed_deployment| {
            failed_deployment.outcome == Outcome::Failed
                && failed_deployment.version >= active.last_config_change_at
        });
        has_failed && app.same_tasks(&active.app)
    }

    /// Whether `app` launches the same tasks as the active version, and the rolling update to that
    /// version was cancelled before any of its tasks was ready. [`Self::reliability`] takes this as
    /// a sign that new tasks of `app` may not work.
    fn was_cancelled_early(&self, app: &App) -> bool {
        let Some(active) = &self.active else {
            return false;
        };
        // If outdated tasks remain although no deployment is running, a deployment must have been
        // cancelled.
        let was_cancelled =
            self.action.is_none() && self.tasks.count(|class| class.is_outdated) > 0;
        let was_never_ready = self.unproven.contains(&active.last_config_change_at);
        was_cancelled && was_never_ready && app.same_tasks(&active.app)
    }

    /// Estimates whether new tasks of a configuration would work, given that one of its tasks
    /// exited unexpectedly (`end`). `own` contains the current tasks of that configuration.
    ///
    /// It `Fails` if no task has been ready for a while, and either none ever was or they keep
    /// crashing. It is `Mixed` if the exit is recent or is the last evidence, and `Works`
    /// otherwise.
    ///
    /// A *configuration* is a series of versions that launch the same tasks. It is identified by
    /// the first of them, `last_config_change_at`.
    fn reliability_after(&self, end: &LastEnd<'_>, own: &[&Arc<Task>], now: Wall) -> Reliability {
        let config = end.config.last_config_change_at;
        let is_steady = |task: &&Arc<Task>| {
            let uptime = task.started_at.map(|start| age(start, now));
            task.is_ready() && uptime.is_some_and(|uptime| uptime >= STEADY_AFTER)
        };
        let is_healthy = |task: &&Arc<Task>| task.is_healthy() == Some(true);
        let was_never_ready = self.unproven.contains(&config) && !own.iter().any(is_healthy);
        let delay = self.delay.map(|delay| delay.stored().0).unwrap_or_default();
        // Each further crash in a row lengthens the delay.
        let is_repeated = delay > end.config.app.backoff.first;
        let is_soon_after = |time: Wall| age(end.at, time) < delay + FAILURE_MEMORY;
        let is_unproven_retry = |task: &&Arc<Task>| {
            !task.is_ready() && task.staged_at >= end.at && is_soon_after(task.staged_at)
        };
        let is_current = is_soon_after(now) || own.iter().any(is_unproven_retry);
        // The exit is the only evidence about a previous version. It may have been broken, even
        // though a rolling update that waits for approval falls back to it. The same holds for an
        // app that has got no replacement since, for example because its deployment is paused.
        let mut active = self.active.iter().map(|active| &active.app);
        let lacks_replacement = active.any(|app| app.instances > 0 && !app.is_step());
        let is_last_sign = own.is_empty() && (self.config() != Some(config) || lacks_replacement);
        // An app that was scaled to 0 soon after a task exited may have been suspended because it
        // was crashing.
        let was_failing_when_suspended = self
            .active
            .as_ref()
            .is_some_and(|active| active.app.instances == 0 && is_soon_after(active.version.0));
        if !own.iter().any(is_steady) && (was_never_ready || (is_repeated && is_current)) {
            Reliability::Fails
        } else if is_current || is_last_sign || was_failing_when_suspended {
            Reliability::Mixed
        } else {
            Reliability::Works
        }
    }

    /// Returns the time and the definition of the last task exit that the app itself caused, as
    /// evidence for [`Self::reliability`]. `is_connected` returns whether an agent is connected.
    /// Returns `None` if the last failure may be the agent's fault, or is from a version that is no
    /// longer launched.
    fn last_end(&self, is_connected: &dyn Fn(&AgentId) -> bool) -> Option<LastEnd<'_>> {
        let failure = self.last_failure.as_deref();
        // A task that exits with 0 starts a backoff, but is not stored as a failure. So if the
        // backoff is newer than the last failure, report the backoff's time as that of the last
        // exit.
        if let Some((_, at)) = self.delay.map(Delay::stored)
            && failure.is_none_or(|failure| failure.at < at)
            && !self.awaits_approval()
        {
            let config = self.active.as_deref()?;
            return Some(LastEnd { at, config });
        }
        let failure = failure?;
        // Other terminal states are caused by the loss of an agent.
        let is_own_fault = matches!(failure.state, TaskState::Failed | TaskState::Killed);
        if !is_own_fault || !is_connected(&failure.agent_id) {
            return None;
        }
        let mut launched = self.active.iter().chain(self.fallback());
        Some(LastEnd {
            at: failure.at,
            config: launched
                .find(|definition| definition.last_config_change_at <= failure.version)?,
        })
    }
}
