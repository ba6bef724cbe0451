//! Rolls an app back to the secret values that worked, if a restart for new values fails.
//!
//! The app's tasks are then *pinned* to the previous versions by a label, which the masters read
//! when an agent fetches the values. Every later rolling update or restart tries the current values
//! again, and removes the pins if it succeeds.

use super::tasks::Condition;
use super::{Context, Service};
use crate::definition::{Definition, Version};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::SECRET_VERSION_LABEL;
use tepui_core::model::Label;
use tepui_workload::SecretVersions;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SecretState {
    /// The version of each secret with which all instances were last ready.
    worked: BTreeMap<String, u64>,
    /// The last restart that changed secrets caused. It is remembered until tasks are known to work
    /// with the new values.
    restart: Option<SecretRestart>,
    failed: BTreeMap<String, FailedSecret>,
    /// The app version that the last rollback created. Configurations up to this version use the
    /// pinned values of their secrets, and later ones use the current values.
    pinned_until: Version,
    /// The configuration that the last rollback replaced, if its tasks have other secret values
    /// than the pinned ones.
    rejected: Option<Version>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct SecretRestart {
    config: Version,
    changed: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct FailedSecret {
    version: u64,
    /// The previous version of the secret that the app was rolled back to.
    pinned: Option<u64>,
}

impl SecretState {
    /// Whether tasks of `definition` must be replaced because they got secret values that were
    /// rolled back since. A rollback would otherwise keep them, because a restart for changed
    /// secrets does not change the definition.
    pub fn rejects(&self, definition: &Definition, active: &Definition) -> bool {
        let config = definition.last_config_change_at;
        self.rejected == Some(config) && config != active.last_config_change_at
    }

    /// Returns the previous version of the secret `name` that tasks of `definition` receive in
    /// place of the current one, because the current one made the app fail and was rolled back.
    /// Returns `None` if there was no such rollback, `definition` is newer than it, or the masters
    /// no longer have that version.
    fn pin(&self, name: &str, definition: &Definition, known: &SecretVersions) -> Option<u64> {
        let version = self.failed.get(name)?.pinned?;
        // `pinned_until` is the version of the last rollback.
        let applies = definition.last_config_change_at <= self.pinned_until;
        if applies && known.has_previous(name, version) {
            Some(version)
        } else {
            None
        }
    }
}

impl Service {
    /// Returns the labels that make the masters give a task of `definition` the previous values of
    /// secrets whose new values were rolled back. Usually there are none. The caller adds them to
    /// the task at its launch. `known` has the versions that the masters store.
    pub(super) fn secret_pins(
        &self,
        definition: &Definition,
        known: &SecretVersions,
    ) -> Vec<Label> {
        let mut labels = Vec::new();
        for name in self.secret_state.failed.keys() {
            if let Some(version) = self.secret_state.pin(name, definition, known) {
                labels.push(Label {
                    key: format!("{SECRET_VERSION_LABEL}{name}"),
                    value: Some(version.to_string()),
                });
            }
        }
        labels
    }

    /// Records which secrets caused the restart that was just activated, so that they can be rolled
    /// back if it fails. Then records their new versions as the ones that tasks receive.
    pub fn begin_secret_restart(&mut self, cx: &mut Context<'_>) {
        let mut changed = BTreeSet::new();
        for (name, version) in &self.secrets {
            if cx.shared.secrets.get(name) > Some(*version) {
                changed.insert(name.clone());
            }
        }
        self.secret_state.restart = self
            .config()
            .map(|config| SecretRestart { config, changed });
        self.record_secret_versions(true, cx);
    }

    /// Whether the active configuration began with a restart for changed secrets.
    pub fn is_secret_restart(&self) -> bool {
        let restart = self.secret_state.restart.as_ref();
        restart.is_some_and(|restart| Some(restart.config) == self.config())
    }

    /// Whether a restart for changed secrets has no outcome yet, but tasks have crashed and no new
    /// one is ready. The app may have no action, if a deployment has taken over the restart for a
    /// later step.
    pub fn crashes_with_new_secrets(&self) -> bool {
        let mut failed = self.secret_state.failed.iter();
        let has_outcome = failed.any(|(name, one)| self.secrets.get(name) == Some(&one.version));
        let is_crashing = self.delay.is_some() && self.new_ready_count() == 0;
        self.is_secret_restart() && !has_outcome && is_crashing
    }

    /// Forgets the last restart for changed secrets, unless it created the active configuration.
    /// Call this when the secret versions that tasks receive have changed.
    pub(super) fn forget_earlier_secret_restart(&mut self) {
        if !self.is_secret_restart() {
            self.secret_state.restart = None;
        }
    }

    /// Updates the records that a rollback of secrets relies on, each time the app converges.
    /// Forgets the failure of a secret that was since corrected, deleted or removed from the app.
    /// If all instances are ready, records their secret versions as the last ones that worked.
    ///
    /// A *pin* makes tasks receive the previous value of a secret whose new value has failed.
    pub fn review_secrets(&mut self, cx: &mut Context<'_>) {
        if self.secrets.is_empty() && self.secret_state == SecretState::default() {
            return;
        }
        let before = self.secret_state.clone();
        let known = &cx.shared.secrets;
        // Keep the records of failed secrets while a restart for changed secrets is running: the
        // tasks that it has not replaced yet may still need the previous values to which those
        // records pin them.
        let is_retrying = self.action.is_some() && self.is_secret_restart();
        self.secret_state.failed.retain(|name, failed| {
            let is_deleted = known.is_known() && known.get(name).is_none();
            match self.secrets.get(name) {
                Some(received) if !is_deleted => *received <= failed.version || is_retrying,
                _ => false,
            }
        });
        if self.is_ready_with_recorded_secrets(known) {
            if self.restarts_for_secrets() {
                self.secret_state.worked.clone_from(&self.secrets);
            } else {
                // This app does not restart for secrets, so its tasks keep their first values until
                // a rolling update replaces them.
                for (name, version) in &self.secrets {
                    let worked = self.secret_state.worked.entry(name.clone());
                    worked.or_insert(*version);
                }
            }
        }
        if self.secret_state != before {
            self.store(cx);
        }
    }

    /// Whether all instances are ready with the recorded secret versions, and no secret restart or
    /// failure is pending. If so, the caller remembers those versions as the last ones that worked,
    /// to which a later rollback can return. `known` has the masters' current version of each
    /// secret.
    fn is_ready_with_recorded_secrets(&self, known: &SecretVersions) -> bool {
        let state = &self.secret_state;
        let ready = self
            .tasks
            .count(|c| c.condition == Condition::Ready && !c.is_outdated);
        state.restart.is_none()
            && state.failed.is_empty()
            // `has_old_secret` cannot tell while a secret is missing from the list.
            && (self.has_its_secrets(known) || !self.restarts_for_secrets())
            && !self.has_old_secret(known)
            && ready >= self.wanted().max(1)
    }

    /// Records the current secret versions as working, and stops giving tasks previous values
    /// (pins). Call this when a rolling update has replaced all outdated tasks. Does nothing if
    /// that update was a rollback, whose tasks use the pinned values.
    pub fn confirm_secrets(&mut self, cx: &mut Context<'_>) {
        // `pinned_until` is the version of the last rollback.
        let is_rollback = self.config() <= Some(self.secret_state.pinned_until);
        let mut worked = self.secrets.clone();
        for (name, version) in &mut worked {
            // If the secret changed again during the update, the tasks may work only because they
            // received that newer value. So prefer a value that is known to have worked.
            if self.restarts_for_secrets()
                && cx.shared.secrets.get(name) != Some(*version)
                && let Some(earlier) = self.secret_state.worked.get(name)
            {
                *version = *earlier;
            }
        }
        let confirmed = SecretState {
            worked,
            ..SecretState::default()
        };
        if !is_rollback && self.secret_state != confirmed {
            self.secret_state = confirmed;
            self.store(cx);
        }
    }

    /// Returns the secrets that may have caused the failure of the active configuration: those with
    /// a newer version than the last one that worked, and those for which the app was restarted.
    /// The names appear in the message of a failed deployment, and select the secrets to roll back.
    pub fn changed_secrets(&self) -> BTreeSet<String> {
        let state = &self.secret_state;
        let mut names = BTreeSet::new();
        for (name, version) in &self.secrets {
            if state.worked.get(name).is_some_and(|old| old < version) {
                names.insert(name.clone());
            }
        }
        if let Some(restart) = &state.restart
            && self.is_secret_restart()
        {
            names.extend(restart.changed.iter().cloned());
        }
        names
    }

    /// Marks the changed secrets as failed. If `reverts` is set, also pins each to the version that
    /// last worked, so that the tasks of the rollback receive that value. Call this when a restart
    /// for changed secrets has failed, before its rollback.
    pub fn mark_secrets_failed(&mut self, reverts: bool, cx: &mut Context<'_>) {
        for name in self.changed_secrets() {
            let Some(version) = self.secrets.get(&name).copied() else {
                continue;
            };
            let pinned = match self.secret_state.worked.get(&name) {
                Some(old) if reverts && cx.shared.secrets.has_previous(&name, *old) => Some(*old),
                _ => None,
            };
            let failed = FailedSecret { version, pinned };
            self.secret_state.failed.insert(name, failed);
        }
        self.store(cx);
    }

    /// Prepares the app's secrets for the rollback with this `version`: its tasks will receive the
    /// previous values of secrets that have failed (their pins), and tasks that got the failed
    /// values become outdated. Call this before the rollback is activated.
    pub fn roll_back_secrets(&mut self, version: Version, cx: &mut Context<'_>) {
        if self.secrets.is_empty() {
            return;
        }
        let config = self.config();
        let state = &mut self.secret_state;
        let has_pins = state.failed.values().any(|secret| secret.pinned.is_some());
        if has_pins && config > Some(state.pinned_until) {
            // Mark the current configuration as rejected. Its tasks received the secret values that
            // failed, so the rollback must replace those tasks.
            state.rejected = config;
        }
        state.pinned_until = version;
        self.store(cx);
    }

    /// Whether tasks of `definition` receive the previous value of every secret that has failed.
    pub fn has_reverted_secrets(&self, definition: &Definition, known: &SecretVersions) -> bool {
        let state = &self.secret_state;
        let mut names = state.failed.keys();
        names.all(|name| state.pin(name, definition, known).is_some())
    }

    /// Returns a warning for users about each secret whose new value kept the app from starting,
    /// with what its tasks receive now. Returns `None` if no secret has failed, or while a restart
    /// tries new values. `latest` is the app's latest version.
    pub fn secret_warning(&self, latest: &Definition, known: &SecretVersions) -> Option<String> {
        let state = &self.secret_state;
        let is_retrying = self.action.is_some() && self.is_secret_restart();
        if state.failed.is_empty() || is_retrying {
            return None;
        }
        let sentence = |name: &String| {
            let effect = match state.pin(name, latest, known) {
                Some(_) => "its tasks get the previous value",
                None if !known.is_known() => "no task starts without the masters' list of secrets",
                None => "the secret was not reverted, so new tasks may fail",
            };
            format!(
                "The app did not start with the new value of the secret {name}: {effect}. \
                 Correct it with `tepui secret set {name}`."
            )
        };
        Some(Vec::from_iter(state.failed.keys().map(sentence)).join(" "))
    }
}
