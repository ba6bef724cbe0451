//! Records which versions never had a ready task, so that a rollback can skip them.
//!
//! Versions with the same `last_config_change_at` launch the same tasks, and form one
//! *configuration*. It is *unproven* until one of its tasks has been ready. That is evaluated only
//! when a task stops, when another version is activated, and on reads, so a running task costs no
//! timer and no write.

use super::backoff::elapsed;
use super::uptime::min_uptime;
use super::{Context, Service};
use crate::Config;
use crate::api::Task;
use crate::definition::Version;
use alloc::vec::Vec;
use tepui_core::time::Now;

impl Service {
    /// Records a new configuration as *unproven*: none of its tasks has been ready yet, so a
    /// rollback must not choose it. `version` is its first version.
    pub fn add_config(&mut self, version: Version, cx: &mut Context<'_>) {
        self.unproven.push(version);
        // Track only the newest `versions_max` configurations, because older ones are no longer in
        // the app's history.
        let limit = cx.shared.config.versions_max.max(1);
        let excess = self.unproven.len().saturating_sub(limit);
        self.unproven.drain(..excess);
        self.store(cx);
    }

    /// Returns the configurations that never had a ready task, oldest first. A rollback skips them.
    /// Each is identified by its first version.
    pub fn unproven(&self, now: Now, config: &Config) -> Vec<Version> {
        let mut unproven = self.unproven.clone();
        // The stored list is updated lazily. Leave out the active configuration if one of its tasks
        // has become ready since the last update.
        if let Some(index) = self.unproven_index()
            && self
                .tasks
                .all()
                .values()
                .any(|task| self.was_ready(task, false, now, config))
        {
            unproven.remove(index);
        }
        unproven
    }

    /// Whether the app lacks ready tasks, and those of its active configuration have only failed.
    pub fn has_never_served(&self) -> bool {
        self.last_failure.is_some()
            && self.unproven_index().is_some()
            && self.new_ready_count() < self.wanted()
    }

    /// Marks the active configuration as proven if one of its tasks shows that it works. The caller
    /// must store the service.
    pub(super) fn review_active_config(&mut self, now: Now, config: &Config) {
        self.unproven = self.unproven(now, config);
    }

    /// Removes the active configuration from the list of those that never had a ready task, if
    /// `task`, which has just stopped, was ready. A rollback may then choose that configuration.
    pub(super) fn review_config_after_exit(&mut self, task: &Task, cx: &mut Context<'_>) {
        if let Some(index) = self.unproven_index()
            && self.was_ready(task, task.kill.is_none(), cx.now, &cx.shared.config)
        {
            self.unproven.remove(index);
            self.store(cx);
        }
    }

    /// Returns the index of the active configuration in the list of unproven ones.
    pub(super) fn unproven_index(&self) -> Option<usize> {
        let active = self.active.as_ref()?;
        let found = self.unproven.binary_search(&active.last_config_change_at);
        found.ok()
    }

    /// Whether `task` shows that the active configuration works, because it is up to date and has
    /// been ready at some time. With health checks, each must have passed once. Without them, its
    /// uptime decides. `has_crashed` says that the task has just exited without being killed.
    fn was_ready(&self, task: &Task, has_crashed: bool, now: Now, config: &Config) -> bool {
        if !task.passed_readiness_check || task.awaits_min_uptime || task.is_outdated {
            return false;
        }
        let Some(started_at) = task.started_at else {
            return false;
        };
        if !task.health.is_empty() {
            return task
                .health
                .iter()
                .all(|health| health.first_success.is_some());
        }
        // Tasks of a first deployment skip the minimum uptime, so check the uptime here. A task
        // that has run for less than the minimum is accepted too, unless the app's tasks are
        // crashing.
        elapsed(started_at, now) >= min_uptime(&task.definition.app, config)
            || (!has_crashed && self.delay.is_none())
    }
}
