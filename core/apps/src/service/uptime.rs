//! The minimum uptime: a new task counts as ready only after it has run and passed its health
//! checks for a while. So a version that crashes soon after starting does not replace working
//! tasks.

use super::Service;
use super::held::is_new;
use super::tasks::{Class, Condition};
use crate::Config;
use crate::api::ActionKind;
use crate::definition::{App, Rollout};
use core::time::Duration;

pub(super) fn min_uptime(app: &App, config: &Config) -> Duration {
    app.rollout.min_uptime.unwrap_or(config.min_uptime)
}

impl Service {
    /// Whether a task that is launched from `app` now counts as ready only after it has run for the
    /// minimum uptime. That keeps a version which crashes soon after starting from replacing
    /// working tasks.
    pub(super) fn needs_min_uptime(&self, app: &App, config: &Config) -> bool {
        if min_uptime(app, config).is_zero() {
            return false;
        }
        // If tasks have crashed during this deployment, require the minimum uptime. Otherwise the
        // deployment could succeed in the moment between two crashes.
        if let Some((_, began)) = self.action
            && self.was_delayed_since(began)
        {
            return true;
        }
        // Without `rollout`, a passed health check is enough, as in Marathon.
        if !app.health_checks.is_empty() && app.rollout == Rollout::default() {
            return false;
        }
        // A crashing version that has never been ready needs it between deployments too. Otherwise
        // the next deployment could succeed between two crashes.
        if self.delay.is_some() && self.unproven_index().is_some() {
            return true;
        }
        // Once a task of the previous version is ready, a canary can be killed in its favour.
        if self.refill_version().is_some() && self.tasks.count(is_new) > 0 {
            return true;
        }
        // A new task must wait for its minimum uptime only if it replaces another task, because the
        // kill of that other task depends on it.
        let is_replaceable = |c: Class| c.is_instance() && (c.is_outdated || c.must_move);
        self.action() == Some(ActionKind::Restart) || self.tasks.count(is_replaceable) > 0
    }

    /// Returns by how much to extend the deployment's deadline: by the minimum uptime if a new task
    /// has passed its health checks and only lacks that uptime. Otherwise the deadline would have
    /// to cover both.
    pub(super) fn deadline_extension(&self, config: &Config) -> Duration {
        let is_waiting = |c: Class| c.condition == Condition::Running && !c.is_outdated;
        for task in self.tasks.members(is_waiting) {
            if task.awaits_min_uptime && !task.health.is_empty() && task.is_up() {
                return min_uptime(&task.definition.app, config);
            }
        }
        Duration::ZERO
    }
}
