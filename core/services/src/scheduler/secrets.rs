//! Starts the apps that wait for a secret, and restarts those whose secret has changed.

use super::{Services, Turn};
use crate::api::{Change, Deployment};
use crate::catalog::Proposal;
use crate::definition::PathId;
use crate::service::Service;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_workload::SecretVersions;

/// How many restarts one step begins. Their launches cause further steps.
const RESTARTS_PER_STEP_MAX: usize = 100;
const HINTS_MAX: usize = 100;

impl Services {
    pub(super) fn on_secrets(&mut self, versions: SecretVersions, turn: &mut Turn<'_>) {
        self.shared.secrets = versions;
        let users = self.services.iter().filter(|(_, one)| one.uses_secrets());
        for id in users.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            // The former value may have been the cause of the failures.
            if self.has_old_secret(&id) {
                self.with(&id, turn, Service::reset_delay);
            }
            self.touched.insert(id);
        }
    }

    fn has_old_secret(&self, id: &PathId) -> bool {
        let service = self.services.get(id);
        service.is_some_and(|service| service.has_old_secret(&self.shared.secrets))
    }

    /// A running deployment is awaited and not cancelled, because it may include other apps.
    pub(super) fn restart_for_secrets(&mut self, turn: &mut Turn<'_>) {
        let room = (self.shared.config.deployments_max).saturating_sub(self.deployments.len());
        let due = self
            .shared
            .with_old_secrets
            .iter()
            .filter(|id| self.deployments.locking(id).is_none() && !self.is_unapproved(id));
        let due: Vec<PathId> = (due.take(room.min(RESTARTS_PER_STEP_MAX)).cloned()).collect();
        for id in &due {
            self.shared.with_old_secrets.remove(id);
            // If the restart is rejected, it is tried again when the app is next steered.
            if self.has_old_secret(id)
                && (self.change(&Change::Restart(id.clone()), false, false, turn)).is_ok()
            {
                self.with(id, turn, Service::begin_secret_restart);
            }
        }
        if !due.is_empty() {
            self.steer(turn);
        }
    }

    /// Whether a restart would deploy an upgrade that a user has cancelled before its approval.
    fn is_unapproved(&self, id: &PathId) -> bool {
        self.services
            .get(id)
            .and_then(Service::unapproved)
            .is_some()
    }

    /// Call this before a rollback is deployed.
    pub(super) fn roll_back_secrets(&mut self, plan: &Deployment, turn: &mut Turn<'_>) {
        for app in &plan.apps {
            self.with(&app.id, turn, |service, cx| {
                service.roll_back_secrets(plan.version, cx);
            });
        }
    }

    pub(super) fn has_reverted_secrets(&self, id: &PathId) -> bool {
        let (Some(service), Some(latest)) = (self.services.get(id), self.catalog.app(id)) else {
            return false;
        };
        service.has_reverted_secrets(latest, &self.shared.secrets)
    }

    pub(super) fn missing_secrets(&self, proposal: &Proposal) -> impl Iterator<Item = String> {
        let apps = proposal.apps.iter().filter_map(|app| app.after.as_ref());
        let known = &self.shared.secrets;
        let hints =
            apps.filter_map(|one| known.hint_for(one.app.id.as_str(), one.app.secret_names()));
        hints.take(HINTS_MAX)
    }
}
