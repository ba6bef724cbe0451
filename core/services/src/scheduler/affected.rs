//! Queries that a driver uses to prepare a change: the current definitions, and everything that the
//! change would affect.

use super::Services;
use crate::api::{Affected, AppDifference, Change, Error};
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

    /// Lists everything that `change` would affect if it were the next request, so that the driver
    /// can check the caller's permissions. That is each changed app, with the specs of its new
    /// tasks unless it is only scaled or removed, the apps of deployments that it would cancel, the
    /// data that it puts at risk, and the choice of roles.
    ///
    /// # Errors
    /// If the change is invalid.
    pub fn affected(&self, change: &Change, force: bool, now: Now) -> Result<Vec<Affected>, Error> {
        let cancels = force || matches!(change, Change::Rollback(_));
        let proposal = self.propose(change, now)?;
        let mut affected = Vec::new();
        if proposal.chooses_roles {
            affected.push(Affected::Roles);
        }
        let mut cancelled = BTreeSet::new();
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
            // If the change cancels a running deployment, all apps of that deployment are affected
            // too. They may belong to other teams.
            if cancels
                && let Some(plan) = self.deployments.plan_locking(&app.id)
                && cancelled.insert(&plan.id)
            {
                let others = plan.apps.iter();
                affected.extend(others.map(|other| without_new_tasks(other.id.clone())));
            }
        }
        for volume in &proposal.volumes {
            self.add_effects_of_volume(volume, &proposal, &mut affected);
        }
        Ok(affected)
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
    let Some(before) = before else {
        return false;
    };
    let scaled = App {
        instances: after.instances,
        ..before.clone()
    };
    scaled == *after
}
