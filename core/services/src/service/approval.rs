//! Records that a rolling update was not approved when its deployment ended.
//!
//! A rolling update is unapproved while it is paused or its canaries are not promoted. Cancelling
//! or superseding its deployment does not approve it, so this state outlives the deployment.

use super::{Context, Service};
use crate::api::{ActionKind, Task};
use crate::catalog::Archive;
use crate::definition::{Definition, PathId, Version};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Unapproved {
    /// The last version that is known to work. It stays in the archive, however many versions
    /// follow.
    pub approved: Arc<Definition>,
    /// The configuration that was not approved.
    pub config: Version,
    pub is_paused: bool,
}

/// The stored form of [`Unapproved`].
#[derive(Serialize, Deserialize)]
pub(super) struct UnapprovedRecord {
    approved: Version,
    config: Version,
    is_paused: bool,
}

impl UnapprovedRecord {
    pub fn of(unapproved: &Unapproved) -> UnapprovedRecord {
        UnapprovedRecord {
            approved: unapproved.approved.version,
            config: unapproved.config,
            is_paused: unapproved.is_paused,
        }
    }

    /// Loads the approved version from the archive. Returns `None` if an earlier release, which
    /// ignores this record, has deleted that version.
    pub fn load(self, id: &PathId, archive: &mut Archive) -> Option<Unapproved> {
        let approved = archive.load(id, self.approved).ok()?;
        archive.retain(id, self.approved);
        Some(Unapproved {
            approved,
            config: self.config,
            is_paused: self.is_paused,
        })
    }
}

impl Service {
    pub fn unapproved(&self) -> Option<&Unapproved> {
        self.unapproved.as_ref()
    }

    /// Sets or clears the record of an unapproved rolling update. Its configuration becomes
    /// distrusted, and the approved version stays in the archive.
    pub fn set_unapproved(&mut self, unapproved: Option<Unapproved>, cx: &mut Context<'_>) {
        if unapproved.is_none() && self.unapproved.is_none() {
            return;
        }
        if let Some(new) = &unapproved {
            cx.archive.retain(&self.id, new.approved.version);
            self.distrust(new.config, cx);
        }
        if let Some(old) = core::mem::replace(&mut self.unapproved, unapproved) {
            cx.archive.release(&self.id, old.approved.version, cx.step);
        }
        self.mark_abandoned();
        self.store(cx);
    }

    /// Drops the record of an unapproved rolling update if the newly activated version makes it
    /// obsolete.
    pub(super) fn review_approval(&mut self, cx: &mut Context<'_>) {
        let Some(unapproved) = &self.unapproved else {
            return;
        };
        let is_obsolete = match &self.active {
            None => true,
            Some(active) if active.adopts(&unapproved.approved) => true,
            // A suspended app got a different version, which starts like the first version of a new
            // app.
            Some(active) => {
                self.action() == Some(ActionKind::Scale)
                    && active.last_config_change_at != unapproved.config
            }
        };
        if is_obsolete {
            self.set_unapproved(None, cx);
        } else {
            self.mark_abandoned();
        }
    }

    /// Whether `task` is outdated and belongs to a version that was never approved. See
    /// [`Task::is_abandoned`].
    pub(super) fn abandons(&self, task: &Task) -> bool {
        let Some(Unapproved { approved, .. }) = &self.unapproved else {
            return false;
        };
        task.is_outdated
            && task.definition.last_config_change_at > approved.version
            && !approved.adopts(&task.definition)
    }

    /// Recomputes [`Task::is_abandoned`] for all tasks.
    fn mark_abandoned(&mut self) {
        let tasks = self.tasks.all().values();
        let changed: Vec<TaskId> = tasks
            .filter(|task| task.is_abandoned != self.abandons(task))
            .map(|task| task.id.clone())
            .collect();
        for task_id in changed {
            self.tasks
                .modify(&task_id, |task| task.is_abandoned = !task.is_abandoned);
        }
    }

    /// The version from which missing tasks are launched while a rolling update is held.
    pub fn fallback(&self) -> Option<&Arc<Definition>> {
        if let Some(rollout) = &self.rollout_tracker {
            return rollout.plan.fallback.as_ref();
        }
        let approved = &self.unapproved.as_ref()?.approved;
        // An app that waits for its deployment step may still be on the approved version, and needs
        // no fallback.
        if self.outdates(approved) {
            Some(approved)
        } else {
            None
        }
    }

    /// Explains an unapproved rolling update that has no deployment.
    pub fn why_unapproved(&self) -> Option<String> {
        if self.action.is_some() || !self.is_held() || self.active.as_ref()?.app.every_agent {
            return None;
        }
        let id = &self.id;
        let approved = self.fallback()?.version;
        Some(format!(
            "Its latest version was not approved, so missing tasks start in version {approved}. \
             Deploy it with tepui restart {id}, or go back with tepui rollback {id}"
        ))
    }

    /// The configurations that failed, or were replaced before they were approved. Rollbacks skip
    /// them, even if some of their tasks were ready.
    pub fn distrusted(&self) -> &[Version] {
        &self.distrusted
    }

    /// Excludes a configuration from rollbacks. Only the newest `versions_max` exclusions are kept.
    pub fn distrust(&mut self, config: Version, cx: &mut Context<'_>) {
        if self.distrusted.contains(&config) {
            return;
        }
        self.distrusted.push(config);
        let limit = cx.shared.config.versions_max.max(1);
        let excess = self.distrusted.len().saturating_sub(limit);
        self.distrusted.drain(..excess);
        self.store(cx);
    }

    /// Marks the active configuration as approved and trusted. Call this when all outdated tasks
    /// were replaced.
    pub fn approve(&mut self, cx: &mut Context<'_>) {
        self.set_unapproved(None, cx);
        if let Some(config) = self.config()
            && self.distrusted.contains(&config)
        {
            self.distrusted.retain(|other| *other != config);
            self.store(cx);
        }
    }

    /// The active configuration: the version of the last change that replaced tasks.
    pub fn config(&self) -> Option<Version> {
        self.active
            .as_ref()
            .map(|definition| definition.last_config_change_at)
    }
}
