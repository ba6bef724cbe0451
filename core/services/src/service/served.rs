//! Records which versions have never served, so that a rollback can skip them.
//!
//! Versions with the same `last_config_change_at` launch the same tasks, and are one
//! *configuration*. It is judged when one of its tasks ends, when another version is activated, and
//! when it is read. So a task that keeps running costs no timer and no write.

use super::backoff::elapsed;
use super::uptime::min_uptime;
use super::{Context, Service};
use crate::Config;
use crate::api::Task;
use crate::definition::Version;
use alloc::vec::Vec;
use tepui_core::time::Now;

impl Service {
    /// Call this when a version is accepted that begins a configuration.
    pub fn add_config(&mut self, version: Version, cx: &mut Context<'_>) {
        self.unserved.push(version);
        // No version of an older configuration is listed any more.
        let most = cx.shared.config.versions_max.max(1);
        let excess = self.unserved.len().saturating_sub(most);
        self.unserved.drain(..excess);
        self.store(cx);
    }

    /// The configurations that have never served, oldest first.
    pub fn unserved(&self, now: Now, config: &Config) -> Vec<Version> {
        let has_served = |_: &usize| {
            let mut tasks = self.tasks.all().values();
            tasks.any(|task| self.has_served(task, false, now, config))
        };
        let mut unserved = self.unserved.clone();
        if let Some(index) = self.unserved_active().filter(has_served) {
            unserved.remove(index);
        }
        unserved
    }

    /// Judges the active configuration by its tasks. The caller stores the service.
    pub(super) fn review_service(&mut self, now: Now, config: &Config) {
        self.unserved = self.unserved(now, config);
    }

    /// Judges the active configuration by a task that has ended.
    pub(super) fn note_service(&mut self, task: &Task, cx: &mut Context<'_>) {
        if let Some(index) = self.unserved_active()
            && self.has_served(task, task.kill.is_none(), cx.now, &cx.shared.config)
        {
            self.unserved.remove(index);
            self.store(cx);
        }
    }

    /// The place of the active configuration among those that have not served.
    fn unserved_active(&self) -> Option<usize> {
        let active = self.active.as_ref()?;
        let found = self.unserved.binary_search(&active.last_config_change_at);
        found.ok()
    }

    /// Whether the task shows that the active configuration works.
    fn has_served(&self, task: &Task, has_crashed: bool, now: Now, config: &Config) -> bool {
        let is_fit = task.is_ready && !task.is_on_trial && !task.is_outdated;
        let Some(started_at) = task.started_at.filter(|_| is_fit) else {
            return false;
        };
        if !task.health.is_empty() {
            return task.health.iter().all(|one| one.first_success.is_some());
        }
        // The tasks of a first deployment have no trial. A young one counts unless tasks crash.
        elapsed(started_at, now) >= min_uptime(&task.definition.app, config)
            || (!has_crashed && self.delay.is_none())
    }
}
