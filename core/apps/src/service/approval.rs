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

    /// Rebuilds the [`Unapproved`] state under a new leader, and adds a reference to its approved
    /// version in the archive. Returns `None` if that version is gone: an earlier release of Tepui
    /// ignores this record, and may have deleted it.
    ///
    /// The state says that a rolling update ended before a user approved it. The reference keeps
    /// the last working version available, so that missing tasks can start from that version.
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

    /// Sets or clears the record that the app's rolling update lost its deployment before a user
    /// approved it, and stores the service. The unapproved configuration is excluded from rollbacks
    /// ("distrusted"). The last approved version is kept in the archive, because missing tasks are
    /// launched from it.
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

    /// Drops the record of an unapproved rolling update if the version that was just activated
    /// makes it obsolete. Otherwise updates which tasks belong to a version that was never
    /// approved.
    ///
    /// While the record exists, missing tasks start from the last approved version instead of the
    /// active one, so the record must not outlive its reason.
    pub(super) fn review_approval(&mut self, cx: &mut Context<'_>) {
        let Some(unapproved) = &self.unapproved else {
            return;
        };
        let is_obsolete = match &self.active {
            // The app was removed.
            None => true,
            // No approval is needed any more: the app has returned to the approved version, or to a
            // version that launches the same tasks.
            Some(active) if active.adopts(&unapproved.approved) => true,
            // The record is also obsolete if the app was suspended and then got a different
            // version, because that version starts like the first version of a new app.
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

    /// Whether `task` is outdated, and was launched from a version that came after the last
    /// approved one and differs from it. An example is a canary whose version was replaced before
    /// its promotion. This is the value for [`Task::is_abandoned`].
    ///
    /// Such a task is replaced even while a rolling update waits for approval, whereas the tasks of
    /// the approved version keep running.
    pub(super) fn abandons(&self, task: &Task) -> bool {
        let Some(Unapproved { approved, .. }) = &self.unapproved else {
            return false;
        };
        task.is_outdated
            && task.definition.last_config_change_at > approved.version
            && !approved.adopts(&task.definition)
    }

    /// Recomputes the flag [`Task::is_abandoned`] of all tasks, which marks outdated tasks of a
    /// version that was never approved. Call this when the active or the approved version changes.
    ///
    /// Such tasks are replaced even while a rolling update waits for approval.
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

    /// Returns the last version that is known to work, if a rolling update waits for approval (it
    /// is paused, or not promoted yet). Missing tasks are launched from it instead of the new
    /// version.
    pub fn fallback(&self) -> Option<&Arc<Definition>> {
        if let Some(rollout) = &self.rollout_tracker {
            return rollout.plan.fallback.as_ref();
        }
        // The app has no running deployment now, but an earlier deployment may have stopped before
        // its rolling update was approved. In that case, fall back to the last approved version.
        let approved = &self.unapproved.as_ref()?.approved;
        // Fall back to the approved version only if the active version differs from it. An app that
        // waits for its step in a deployment may still run the approved version.
        if self.outdates(approved) {
            Some(approved)
        } else {
            None
        }
    }

    /// Returns a message for users if the app's rolling update lost its deployment before it was
    /// approved, so that missing tasks start in the previous version. `None` in any other state.
    pub fn why_unapproved(&self) -> Option<String> {
        if self.action.is_some() || !self.awaits_approval() || self.active.as_ref()?.app.every_agent
        {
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

    /// Excludes a configuration from being the target of a rollback, because it failed or was never
    /// approved. Only the newest `versions_max` exclusions are kept.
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

    /// Marks the active configuration as approved, and allows rollbacks to it again. Call this when
    /// a rolling update has replaced all outdated tasks.
    ///
    /// A *distrusted* configuration is one that rollbacks skip, because it failed or was never
    /// approved.
    pub fn approve(&mut self, cx: &mut Context<'_>) {
        self.set_unapproved(None, cx);
        if let Some(config) = self.config()
            && self.distrusted.contains(&config)
        {
            self.distrusted.retain(|other| *other != config);
            self.store(cx);
        }
    }

    /// Identifies the active configuration by the version of the last change that replaced tasks.
    /// Later versions that only scale the app, for example, have the same configuration.
    pub fn config(&self) -> Option<Version> {
        self.active
            .as_ref()
            .map(|definition| definition.last_config_change_at)
    }
}
