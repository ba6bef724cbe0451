//! Whether an app's secrets exist, and whether its tasks have their current values.

use super::{Context, Service};
use crate::definition::SECRET_RESTART_LABEL;
use alloc::collections::{BTreeMap, BTreeSet};
use tepui_workload::SecretVersions;

impl Service {
    pub(super) fn secret_names(&self) -> BTreeSet<&str> {
        let active = self.active.as_ref();
        active.map_or_else(BTreeSet::new, |active| active.app.secret_names())
    }

    pub fn uses_secrets(&self) -> bool {
        self.active
            .as_ref()
            .is_some_and(|active| !active.app.secrets.sources.is_empty())
    }

    pub fn uses_any_secret_of(&self, list: &SecretVersions) -> bool {
        let is_listed = |name: &str| list.get(name).is_some();
        self.uses_secrets() && self.secret_names().into_iter().any(is_listed)
    }

    /// Whether the app has opted in to restarts when a secret changes.
    pub(super) fn restarts_for_secrets(&self) -> bool {
        let label = self
            .active
            .as_ref()
            .and_then(|definition| definition.app.labels.get(SECRET_RESTART_LABEL));
        label.is_some_and(|value| value == "true")
    }

    pub(super) fn has_its_secrets(&self, known: &SecretVersions) -> bool {
        !self.uses_secrets() || known.has_all(self.secret_names())
    }

    /// Whether tasks may have an outdated value of a secret, and all secrets exist so that they can
    /// be restarted.
    pub fn has_old_secret(&self, known: &SecretVersions) -> bool {
        let mut received = self.secrets.iter();
        received.any(|(name, version)| known.get(name) > Some(*version))
            && self.has_its_secrets(known)
    }

    /// Records and stores the version of each secret that the app's tasks receive. A restart is due
    /// when the masters have a newer version than the recorded one.
    ///
    /// For an app that restarts when a secret changes, the older version therefore stays recorded
    /// while the app has tasks, unless `are_replaced` says that a restart is replacing them. Other
    /// apps always record the newest version.
    pub fn record_secret_versions(&mut self, are_replaced: bool, cx: &mut Context<'_>) {
        if !self.uses_secrets() && self.secrets.is_empty() {
            return;
        }
        let keeps_older =
            self.restarts_for_secrets() && !are_replaced && !self.tasks.all().is_empty();
        let version = |name: &str| {
            let before = self.secrets.get(name).copied();
            let now = cx.shared.secrets.get(name);
            let version = if keeps_older {
                before.or(now)
            } else {
                before.max(now)
            };
            Some((name.into(), version?))
        };
        let versions: BTreeMap<_, _> = self
            .secret_names()
            .into_iter()
            .filter_map(version)
            .collect();
        if versions != self.secrets {
            self.secrets = versions;
            self.forget_earlier_secret_restart();
            self.store(cx);
        }
    }
}
