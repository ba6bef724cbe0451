//! Queries that a driver uses to prepare a change: the current definitions, and everything that the
//! change would affect.

use super::Services;
use crate::api::{Affected, AppDifference, DeploymentId, Error, Intent};
use crate::catalog::Proposal;
use crate::definition::{App, PathId};
use crate::service::outlines;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use tepui_core::time::Now;

impl Services {
    /// The definition to which a partial update of this app applies.
    #[must_use]
    pub fn stored_app(&self, id: &PathId) -> Option<&App> {
        let definition = self.catalog.app(id).filter(|_| !id.is_named_volume());
        Some(&definition?.app)
    }

    /// Lists everything that the changes of `intent` would affect if it were the next request. That
    /// is each changed app, with the specs of its new tasks unless it is only scaled or removed,
    /// the apps of deployments that it would cancel, the data that it puts at risk, and the choice
    /// of roles.
    ///
    /// The driver checks that the caller may launch those tasks. The scheduler checks the rest.
    ///
    /// # Errors
    /// If a change is invalid.
    pub fn affected(&self, intent: &Intent, now: Now) -> Result<Vec<Affected>, Error> {
        let (proposal, _) = self.propose(intent, now)?;
        Ok(self.affected_by(&proposal, &self.cancelled_by(intent, &proposal)))
    }

    pub(super) fn affected_by(
        &self,
        proposal: &Proposal,
        cancelled: &BTreeSet<DeploymentId>,
    ) -> Vec<Affected> {
        let mut affected = Vec::new();
        if proposal.chooses_roles {
            affected.push(Affected::Roles);
        }
        for app in &proposal.apps {
            let before = app.before.as_ref().map(|definition| &*definition.app);
            let id = app.id.clone();
            affected.push(match &app.after {
                Some(after) if !only_scales(before, &after.app) => Affected::App {
                    id,
                    outlines: outlines(&after.app, &self.shared.config),
                    certificates: after.app.certificate_secrets().map(Into::into).collect(),
                },
                _ => without_new_tasks(id),
            });
            let after = app.after.as_ref().map(|definition| &*definition.app);
            if let Some(after) = after.filter(|after| !only_scales(before, after)) {
                let names = after.mounted_names().into_iter();
                affected.extend(names.map(|name| Affected::Volume(name.into())));
            }
            if let Some(effect) = self.effect_on_data(before, after) {
                let id = app.id.clone();
                affected.push(Affected::Data { id, effect });
            }
        }
        // The other apps of a cancelled deployment may belong to other teams.
        for plan in cancelled.iter().flat_map(|id| self.deployments.plan(id)) {
            let others = plan.apps.iter();
            affected.extend(others.map(|other| without_new_tasks(other.id.clone())));
        }
        for volume in &proposal.volumes {
            self.add_effects_of_volume(volume, proposal, &mut affected);
        }
        affected
    }

    /// Removing a named volume does not put its data at risk, because it never expires.
    fn add_effects_of_volume(
        &self,
        volume: &AppDifference,
        proposal: &Proposal,
        affected: &mut Vec<Affected>,
    ) {
        affected.push(Affected::Volume(volume.id.shown()));
        let before = volume.before.as_ref().map(|definition| &*definition.app);
        let Some(after) = volume.after.as_ref().map(|definition| &*definition.app) else {
            return;
        };
        if let Some(effect) = self.effect_on_data(before, Some(after)) {
            let id = volume.id.clone();
            affected.push(Affected::Data { id, effect });
        }
        let Some(id) = after.backup_app() else { return };
        if before.is_some_and(|old| old.backup == after.backup && old.backup_app() == Some(id)) {
            return;
        }
        // The command gets the user, the secrets and the host paths of that app's task.
        let runner = match proposal.apps.iter().find(|app| app.id == *id) {
            Some(changed) => changed.after.as_ref(),
            None => self.catalog.app(id),
        };
        affected.extend(runner.map(|runner| Affected::App {
            id: id.clone(),
            outlines: outlines(&runner.app, &self.shared.config),
            certificates: Vec::new(),
        }));
    }

    /// How the change of an app from `before` to `after` can lead to the deletion of its data.
    /// Volumes that are kept for a while count too, because they expire without a further order.
    fn effect_on_data(&self, before: Option<&App>, after: Option<&App>) -> Option<&'static str> {
        let present = before.map(App::persistent_volumes).unwrap_or_default();
        let wanted = after.map(App::persistent_volumes).unwrap_or_default();
        for (path, _) in &present {
            if !wanted.iter().any(|(other, _)| other == path) {
                return Some("remove a persistent volume");
            }
        }
        if self.endangers_backups(before, after?) {
            return Some("expire or replace existing backups");
        }
        None
    }
}

fn without_new_tasks(id: PathId) -> Affected {
    Affected::App {
        id,
        outlines: Vec::new(),
        certificates: Vec::new(),
    }
}

/// Whether the app exists, and `after` differs from it only in the number of instances. The
/// permission check uses this: a caller who only scales an app does not choose what its tasks run,
/// so their user, secrets and host paths are not checked again.
fn only_scales(before: Option<&App>, after: &App) -> bool {
    before.is_some_and(|before| before.differs_only_in_instances(after))
}
