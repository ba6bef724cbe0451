//! Plans and applies a [`VolumeChange`]. The plan runs every check of the requests that carry it
//! out, so a change of several volumes or backups cannot fail halfway.

mod copies;
mod steps;

use super::{Services, Turn};
use crate::api::{
    Affected, Availability, BackupRequest, CHANGED_VOLUMES_MAX, Change, Command, Effect, Error,
    Force, Intent, Plan, ProcedureControl, ProcedureOrder, ProcedureRequest, RefusalReason,
    Request, VolumeChange, VolumeEffect,
};
use crate::definition::PathId;
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use alloc::{format, vec};
use tepui_core::access::Rights;
use tepui_core::procedure::ProcedureId;
use tepui_core::time::Now;
use tepui_workload::Basis;

fn check_count(ids: &BTreeSet<Arc<str>>) -> Result<(), Error> {
    let count = ids.len();
    if (1..=CHANGED_VOLUMES_MAX).contains(&count) {
        return Ok(());
    }
    let message =
        format!("the change has {count} IDs: name 1 to {CHANGED_VOLUMES_MAX} volumes or backups");
    Err(Error::Refused(RefusalReason::Unfit, message))
}

fn no_backup(id: &str) -> Error {
    let id = crate::plain_text(id);
    let message = format!("there is no backup {id}: `tepui volumes backups` lists them");
    Error::Refused(RefusalReason::Missing, message)
}

fn data_of(id: &PathId) -> Affected {
    Affected::Data {
        id: id.clone(),
        effect: "manage the data",
    }
}

fn without_new_tasks(id: &PathId) -> Affected {
    Affected::App {
        id: id.clone(),
        outlines: Vec::new(),
        certificates: Vec::new(),
    }
}

/// The intent that carries out a planned [`VolumeChange::TakeBack`].
fn attachment<'a>(effects: impl Iterator<Item = &'a VolumeEffect>, force: bool) -> Intent {
    let mut volumes = BTreeSet::new();
    let mut replace = BTreeSet::new();
    for effect in effects {
        if let VolumeEffect::Recover(copy) = effect {
            volumes.insert(Arc::clone(&copy.key));
        } else if let VolumeEffect::Replace(old) = effect {
            replace.insert(Arc::clone(&old.key));
        }
    }
    Intent::of(Change::Attach { volumes, replace }, force)
}

/// The basis of a plan that has these effects.
fn basis(effects: &[VolumeEffect]) -> Basis {
    let mut facts = effects.to_vec();
    for fact in &mut facts {
        if let VolumeEffect::Start(plan) = fact {
            // The advice quotes definitions. The warnings do not change what the procedure does.
            let plan = Arc::make_mut(plan);
            plan.advice = None;
            plan.warnings.clear();
        }
    }
    Basis::of(&facts)
}

impl Intent {
    pub(super) const fn starts_procedure(&self) -> bool {
        matches!(self.command, Some(Command::Volumes(VolumeChange::Start(_))))
    }
}

impl Plan {
    /// The effects of a [`VolumeChange`].
    pub fn volume_effects(&self) -> impl Iterator<Item = &VolumeEffect> {
        self.effects.iter().filter_map(|effect| match effect {
            Effect::Volume(effect) => Some(&**effect),
            _ => None,
        })
    }
}

impl Services {
    /// Like [`Self::affected`], for a change of volumes. The driver checks that the caller may
    /// launch the tasks of an app that is recreated or converted.
    #[must_use]
    pub fn affected_by_volume_change(&self, change: &VolumeChange, now: Now) -> Vec<Affected> {
        match change {
            VolumeChange::TakeBack { owner, volumes, .. } => {
                let mut affected = vec![data_of(owner)];
                // A missing app has no volume to replace. If the change is invalid, the plan fails.
                let is_own = |key: &Arc<str>| PathId::of_volume(key).as_ref() == Some(owner);
                if self.catalog.app(owner).is_none() && volumes.iter().all(is_own) {
                    let attach = Change::Attach {
                        volumes: volumes.clone(),
                        replace: BTreeSet::new(),
                    };
                    let further = self.affected(&Intent::of(attach, false), now);
                    affected.extend(further.unwrap_or_default());
                }
                affected
            }
            VolumeChange::Delete { owner, .. }
            | VolumeChange::SetAside { owner, .. }
            | VolumeChange::DeleteBackups { owner, .. } => vec![data_of(owner)],
            // A requested backup replaces no other, so the permission to deploy suffices.
            VolumeChange::BackUp(id) if id.is_named_volume() => vec![Affected::Volume(id.shown())],
            VolumeChange::BackUp(id) => vec![without_new_tasks(id)],
            VolumeChange::VerifyBackups(ids) => {
                let backups = ids.iter().filter_map(|id| self.backup(id));
                let owners = BTreeSet::from_iter(backups.map(|backup| backup.owner.id()));
                owners.into_iter().map(data_of).collect()
            }
            VolumeChange::Start(order) => {
                let mut affected = self.affected_by_procedure(&order.work, now);
                // A restore may read the backup of another app.
                let backup = order.work.backup_id().and_then(|id| self.backup(id));
                affected.extend(backup.map(|backup| data_of(backup.owner.id())));
                affected
            }
            VolumeChange::Control(id, _) => {
                let Some(found) = self.procedure(now, id) else {
                    return Vec::new();
                };
                let of_backup = found.backup.iter().map(|backup| backup.owner.id());
                let owners = of_backup.chain(&found.apps).map(data_of);
                let mounting = found.mounting.iter().map(without_new_tasks);
                owners.chain(mounting).collect()
            }
        }
    }

    /// See [`Self::plan`].
    pub(super) fn plan_volumes(
        &self,
        change: &VolumeChange,
        force: Force,
        rights: &Rights,
        now: Now,
    ) -> Result<Plan, Error> {
        // The permissions come first, so that no other error describes another team's data.
        if !rights.is_admin() {
            for affected in self.affected_by_volume_change(change, now) {
                self.permit(&affected, rights)?;
            }
        }
        let mut effects = self.volume_effects(change, force == Force::Always, rights, now)?;
        // Steps start and end without a user, and do not change what is done to the data.
        let basis = basis(&effects);
        effects.extend(self.effect_on_steps(change, &effects, rights, now.wall));
        Ok(Plan {
            basis,
            effects: effects
                .into_iter()
                .map(Box::new)
                .map(Effect::Volume)
                .collect(),
            changed: None,
            blocked_by: None,
        })
    }

    fn volume_effects(
        &self,
        change: &VolumeChange,
        force: bool,
        rights: &Rights,
        now: Now,
    ) -> Result<Vec<VolumeEffect>, Error> {
        match change {
            VolumeChange::TakeBack {
                owner,
                volumes,
                replace,
                agents,
            } => {
                check_count(volumes)?;
                let copies = self.copies_of(owner);
                let mut effects = copies.plan_take_back(volumes, replace, agents)?;
                // The app's deployment may be waiting for the choice among its unknown volumes.
                let force = force || copies.has_unknown(volumes);
                let intent = attachment(effects.iter(), force);
                effects.extend(self.plan_attachment(owner, &intent, rights, now)?);
                Ok(effects)
            }
            VolumeChange::Delete { owner, volumes } => {
                check_count(volumes)?;
                let effects = self.copies_of(owner).plan_deletion(volumes)?;
                for key in volumes {
                    self.procedures.check_wipe(key)?;
                    self.volumes.check_wipe(key, self.apps_for_volumes())?;
                }
                Ok(effects)
            }
            VolumeChange::SetAside { owner, volume } => {
                let effects = self.copies_of(owner).plan_setting_aside(volume)?;
                let apps = self.apps_for_volumes();
                self.volumes.check_set_aside(volume, apps)?;
                Ok(effects)
            }
            VolumeChange::BackUp(id) => {
                self.refuse_in_trial(&Request::Backups(BackupRequest::Make(id.clone())))?;
                self.volumes.check_backup(id, self.apps_for_volumes())?;
                Ok(vec![VolumeEffect::BackUp])
            }
            VolumeChange::VerifyBackups(ids) => {
                check_count(ids)?;
                for id in ids {
                    let view = self.volumes.backup_view(id);
                    if view.is_none_or(|view| view.deletion.is_some()) {
                        return Err(no_backup(id));
                    }
                }
                Ok(vec![VolumeEffect::VerifyBackups(ids.len())])
            }
            VolumeChange::DeleteBackups { owner, backups } => {
                self.plan_backup_deletion(owner, backups)
            }
            VolumeChange::Start(order) => self.plan_start(order, force, now),
            VolumeChange::Control(id, control) => {
                let procedure = self.procedures.check_control(id, *control)?;
                Ok(vec![VolumeEffect::Control {
                    kind: procedure.kind,
                    subjects: procedure.subjects.clone(),
                    started_at: procedure.started_at,
                }])
            }
        }
    }

    /// Validates an [`attachment`], and returns its effects on definitions.
    fn plan_attachment(
        &self,
        owner: &PathId,
        intent: &Intent,
        rights: &Rights,
        now: Now,
    ) -> Result<Vec<VolumeEffect>, Error> {
        let (_, prepared) = self.prepare(intent, rights, now)?;
        match prepared.blocked_by {
            Some(Error::Locked(_)) => {
                let message = format!("{} is being deployed: wait, or add --force", owner.shown());
                return Err(Error::Refused(RefusalReason::Deploying, message));
            }
            Some(error) => return Err(error),
            None => {}
        }
        let mut effects = Vec::new();
        if self.catalog.app(owner).is_none() {
            effects.push(VolumeEffect::Recreate);
        }
        if !prepared.cancelled.is_empty() {
            effects.push(VolumeEffect::OverrideDeployment);
        }
        Ok(effects)
    }

    fn plan_backup_deletion(
        &self,
        owner: &PathId,
        ids: &BTreeSet<Arc<str>>,
    ) -> Result<Vec<VolumeEffect>, Error> {
        check_count(ids)?;
        let mut views = Vec::new();
        for id in ids {
            self.refuse_in_trial(&Request::Backups(BackupRequest::Wipe(Arc::clone(id))))?;
            // A backup that has expired is accepted, because a wipe makes its deletion final.
            match self.volumes.backup_view(id) {
                Some(view) if view.backup.owner.id() == owner => views.push(view),
                _ => return Err(no_backup(id)),
            }
        }
        views.sort_by_key(|view| core::cmp::Reverse(view.backup.label.taken_at));
        let deletions = views.into_iter().map(|view| VolumeEffect::DeleteBackup {
            is_unreachable: view.availability == Availability::Unreachable,
            backup: view.backup,
        });
        let mut remaining = self.volumes.backups_of_app(owner);
        remaining.retain(|backup| !ids.contains(&backup.label.id));
        let kept = VolumeEffect::KeepBackups(remaining.len());
        Ok(deletions.chain([kept]).collect())
    }

    fn plan_start(
        &self,
        order: &ProcedureOrder,
        force: bool,
        now: Now,
    ) -> Result<Vec<VolumeEffect>, Error> {
        if !order.dry_run && self.procedures.has_started(order)? {
            return Ok(vec![VolumeEffect::AlreadyStarted(order.start.id.clone())]);
        }
        let start = |force| {
            let order = ProcedureOrder {
                force,
                ..order.clone()
            };
            let plan = self.procedures.plan(&order, self, now)?;
            Ok(VolumeEffect::Start(Arc::new(plan)))
        };
        // Try without force first, so that the plan says whether it overrides a deployment.
        match start(false) {
            Err(Error::Refused(RefusalReason::Deploying, _)) if force => {
                Ok(vec![start(true)?, VolumeEffect::OverrideDeployment])
            }
            effect => Ok(vec![effect?]),
        }
    }

    /// Carries out a change, for which this step has made `plan`.
    pub(super) fn apply_volumes(
        &mut self,
        change: &VolumeChange,
        plan: &Plan,
        rights: &Rights,
        turn: &mut Turn<'_>,
    ) {
        let mut effects = plan.volume_effects();
        let force = effects.any(|effect| *effect == VolumeEffect::OverrideDeployment);
        let each = |ids: &BTreeSet<Arc<str>>, request: fn(Arc<str>) -> Request| {
            Vec::from_iter(ids.iter().cloned().map(request))
        };
        let requests = match change {
            VolumeChange::TakeBack { .. } => {
                let intent = attachment(plan.volume_effects(), force);
                vec![Request::apply_as(intent, rights.clone())]
            }
            VolumeChange::Delete { volumes, .. } => each(volumes, Request::Wipe),
            VolumeChange::SetAside { volume, .. } => vec![Request::SetAside(Arc::clone(volume))],
            VolumeChange::BackUp(id) => vec![Request::Backups(BackupRequest::Make(id.clone()))],
            VolumeChange::VerifyBackups(ids) => {
                each(ids, |id| Request::Backups(BackupRequest::Verify(id)))
            }
            VolumeChange::DeleteBackups { backups, .. } => {
                each(backups, |id| Request::Backups(BackupRequest::Wipe(id)))
            }
            VolumeChange::Start(order) => {
                let order = ProcedureOrder {
                    force,
                    ..ProcedureOrder::clone(order)
                };
                let request = ProcedureRequest::Start(Arc::new(order));
                vec![Request::Procedures(request)]
            }
            VolumeChange::Control(id, control) => vec![Request::Procedures(control.request(id))],
        };
        for request in requests {
            let answer = self.handle_request(request, turn);
            assert!(answer.is_ok(), "the plan has missed a check: {answer:?}");
        }
    }
}

impl ProcedureControl {
    fn request(self, id: &ProcedureId) -> ProcedureRequest {
        match self {
            ProcedureControl::Cancel => ProcedureRequest::Cancel(id.clone()),
            ProcedureControl::Abandon => ProcedureRequest::Abandon(id.clone()),
            ProcedureControl::Renew => ProcedureRequest::Renew(id.clone()),
            ProcedureControl::Uploaded => ProcedureRequest::Uploaded(id.clone()),
        }
    }
}
