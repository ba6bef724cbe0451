//! Starts the apps that wait for a secret, and restarts those whose secret has changed.

use super::{Services, Turn};
use crate::api::{Change, Deployment, Intent};
use crate::catalog::Proposal;
use crate::definition::PathId;
use crate::service::Service;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_workload::SecretVersions;

/// The maximum number of restarts that one step starts. Their launches trigger further steps, which
/// start the rest.
const RESTARTS_PER_STEP_MAX: usize = 100;
const HINTS_MAX: usize = 100;

impl Services {
    /// Handles a new list of secret versions from the masters, and schedules all apps that use
    /// secrets to converge. This lets apps that wait for a missing secret launch, and finds the
    /// apps that must restart because a secret has changed.
    pub(super) fn on_secrets(&mut self, versions: SecretVersions, turn: &mut Turn<'_>) {
        self.shared.secrets = versions;
        self.review_users_of_secrets(Service::uses_secrets, turn);
    }

    /// Like [`Self::on_secrets`], for a list of only the secrets that were set since the last list.
    pub(super) fn on_changed_secrets(&mut self, changes: &SecretVersions, turn: &mut Turn<'_>) {
        self.shared.secrets = self.shared.secrets.updated(changes);
        self.review_users_of_secrets(|service| service.uses_any_secret_of(changes), turn);
    }

    fn review_users_of_secrets(&mut self, is_user: impl Fn(&Service) -> bool, turn: &mut Turn<'_>) {
        let users = self.services.iter().filter(|(_, service)| is_user(service));
        for id in users.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            // The previous value may have caused the failures, so retry without backoff.
            if self.has_old_secret(&id) {
                self.with_service(&id, turn, Service::reset_delay);
            }
            self.touched.insert(id);
        }
    }

    fn has_old_secret(&self, id: &PathId) -> bool {
        let service = self.services.get(id);
        service.is_some_and(|service| service.has_old_secret(&self.shared.secrets))
    }

    /// Starts a rolling restart for each app whose tasks have an outdated value of a secret, within
    /// the limits on deployments. An app that is locked by a deployment waits; that deployment is
    /// not cancelled, because it may include other apps. An app with an unapproved version waits
    /// too, because a restart would roll that version out.
    pub(super) fn restart_for_secrets(&mut self, turn: &mut Turn<'_>) {
        let free_slots = self
            .shared
            .config
            .deployments_max
            .saturating_sub(self.deployments.len());
        let due =
            self.shared.with_old_secrets.iter().filter(|id| {
                self.deployments.plan_locking(id).is_none() && !self.is_unapproved(id)
            });
        let due: Vec<PathId> = due
            .take(free_slots.min(RESTARTS_PER_STEP_MAX))
            .cloned()
            .collect();
        for id in &due {
            self.shared.with_old_secrets.remove(id);
            // If the restart is rejected, it is retried the next time that the app converges.
            if self.has_old_secret(id)
                && self
                    .change(&Intent::of(Change::Restart(id.clone()), false), turn)
                    .is_ok()
            {
                self.with_service(id, turn, Service::begin_secret_restart);
            }
        }
        if !due.is_empty() {
            self.converge(turn);
        }
    }

    /// Whether a restart would deploy a rolling update that a user has cancelled before its
    /// approval.
    fn is_unapproved(&self, id: &PathId) -> bool {
        self.services
            .get(id)
            .and_then(Service::unapproved)
            .is_some()
    }

    /// Pins the apps of a rollback to the secret values that worked. Call this before the rollback
    /// is deployed.
    pub(super) fn roll_back_secrets(&mut self, plan: &Deployment, turn: &mut Turn<'_>) {
        for app in &plan.apps {
            self.with_service(&app.id, turn, |service, cx| {
                service.roll_back_secrets(plan.version, cx);
            });
        }
    }

    /// Returns a hint for each app in the proposal that refers to a secret which does not exist.
    /// The change is still accepted, and the hints warn the user in its response: the app's tasks
    /// will wait until the secret is created.
    pub(super) fn missing_secrets(&self, proposal: &Proposal) -> impl Iterator<Item = String> {
        let apps = proposal.apps.iter().filter_map(|app| app.after.as_ref());
        let known = &self.shared.secrets;
        let hints = apps.filter_map(|definition| {
            known.hint_for(definition.app.id.as_str(), definition.app.secret_names())
        });
        hints.take(HINTS_MAX)
    }
}
