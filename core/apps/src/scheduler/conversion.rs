//! The change of definitions that completes the conversion of a volume.
//!
//! The data continues under its new name, so the rules about data that is left behind do not apply.
//! They do apply to a rollback of this change.

use super::{Services, Turn};
use crate::api::{Affected, AppChange, Change, Error, Mode, VolumeWork};
use crate::catalog::Proposal;
use crate::definition::{App, Definition, PathId};
use crate::procedures::{Host, Rewrite, Scope};
use crate::service::outlines;
use crate::volumes::Input as ToVolumes;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::slice;
use tepui_core::time::Now;

impl Services {
    fn propose_rewrite(&self, rewrite: &Rewrite, now: Now) -> Result<(Change, Proposal), Error> {
        let replace = |app: &App| (app.id.clone(), AppChange::Replace(Arc::new(app.clone())));
        let change = Change::Apps {
            apps: rewrite.apps.iter().map(replace).collect(),
            mode: Mode::Update,
        };
        let proposal = self.propose_with(
            slice::from_ref(&change),
            &Default::default(),
            now,
            &|draft| {
                draft.convert_volumes(&rewrite.volumes, rewrite.removed.as_ref());
            },
        )?;
        let apps = self.apps_for_deployments();
        self.deployments
            .admit(slice::from_ref(&change), &proposal, false, apps)?;
        Ok((change, proposal))
    }

    /// See [`Host::check_rewrite`].
    pub(super) fn new_volumes_of(
        &self,
        rewrite: &Rewrite,
        now: Now,
    ) -> Result<Vec<Arc<Definition>>, Error> {
        let (_, proposal) = self.propose_rewrite(rewrite, now)?;
        let defined = |volume: &App| {
            let found = proposal.volumes.iter().find(|one| one.id == volume.id);
            let after = found.and_then(|one| one.after.clone());
            after.ok_or_else(|| Error::AppExists(volume.id.clone()))
        };
        rewrite.volumes.iter().map(defined).collect()
    }

    /// See [`crate::procedures::Order::Convert`].
    pub(super) fn convert(
        &mut self,
        rewrite: &Rewrite,
        source: &Arc<str>,
        spares: &[Arc<str>],
        turn: &mut Turn<'_>,
    ) {
        let proposed = self.propose_rewrite(rewrite, turn.now);
        let (change, proposal) = proposed.expect("it was checked in this step");
        self.with_volumes(turn, |machine, turn| machine.delete_emptied(source, turn));
        let apps = self.apps_for_deployments();
        let changes = &[change];
        let (mut changed, rollout_state) = self.deployments.prepare(changes, &proposal, apps);
        self.commit(
            changes,
            &proposal,
            &mut changed.deployment,
            rollout_state,
            turn,
        );
        for spare in spares {
            let attach = ToVolumes::Attach {
                volumes: &BTreeSet::from([Arc::clone(spare)]),
                replace: &BTreeSet::new(),
                has_same_data: true,
            };
            self.tell_volumes(attach, turn);
        }
    }

    /// Lists what a procedure would affect if it started now, so that the driver can check its
    /// author's permissions. That includes the definitions that a conversion would store.
    #[must_use]
    pub fn affected_by_procedure(&self, work: &VolumeWork, now: Now) -> Vec<Affected> {
        let view = Host::view(self);
        let mut affected = Scope::of(work, view).affected();
        // If there is no valid change, the start is refused.
        if let VolumeWork::Convert {
            from,
            to,
            is_unsized,
        } = work
            && let Ok(rewrite) = Rewrite::of(from, to, *is_unsized, view)
        {
            let proposed = self.propose_rewrite(&rewrite, now);
            if proposed.is_ok_and(|(_, proposal)| proposal.chooses_roles) {
                affected.push(Affected::Roles);
            }
            let changed = rewrite.volumes.iter().map(|volume| &volume.id);
            let mut names = BTreeSet::from_iter(changed.chain(&rewrite.removed).map(PathId::shown));
            for app in &rewrite.apps {
                names.extend(app.mounted_names().into_iter().map(Into::into));
                affected.push(Affected::App {
                    id: app.id.clone(),
                    outlines: outlines(app, &self.shared.config),
                    certificates: app.certificate_secrets().map(Into::into).collect(),
                });
            }
            affected.extend(names.into_iter().map(Affected::Volume));
        }
        affected
    }
}
