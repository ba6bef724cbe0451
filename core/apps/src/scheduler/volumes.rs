//! Hosts the [volumes machine](crate::volumes): passes inputs and queries to it, and applies its
//! orders.

use super::apps::AppsMut;
use super::{Services, Turn};
use crate::Writes;
use crate::api::{
    Answer, Backup, BackupStatus, BackupView, DataWarning, Deletion, KillCause, StrayView,
    VolumeView,
};
use crate::catalog::Catalog;
use crate::definition::{App, PathId};
use crate::service::{Detached, Service, Shared};
use crate::volumes::{self, Apps, Host, Input, Order, Request, Volumes};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::UpdateId;
use tepui_core::time::Now;
use tepui_workload::{Agent, Pool};

fn view<'a>(
    catalog: &'a Catalog,
    services: &'a BTreeMap<PathId, Service>,
    shared: &'a Shared,
) -> Apps<'a> {
    Apps {
        catalog,
        services,
        config: &shared.config,
        pool: &shared.pool,
        kills: &shared.kills,
        named: &shared.named,
        term: shared.term,
        is_reconciled: shared.is_reconciled,
    }
}

impl Host for AppsMut<'_> {
    fn apps(&self) -> Apps<'_> {
        view(self.catalog, self.services, self.shared)
    }

    fn apply(&mut self, order: Order<'_>, now: Now, step: &mut Writes) {
        match order {
            // An unused volume has a status, but no service.
            Order::Converge(id) if id.is_named_volume() => {
                self.touched.insert(id.clone());
            }
            Order::Converge(id) => {
                self.touch(id, now, step);
            }
            Order::ConvergeAll => self.touched.extend(self.services.keys().cloned()),
            Order::Hold(id, hold) => {
                if let Some(service) = self.services.get_mut(id) {
                    service.set_data_hold(hold);
                }
            }
            Order::KillTaskOn(id, _) if id.is_named_volume() => {
                let tasks = self.shared.named.tasks(&id.shown());
                let tasks = Vec::from_iter(tasks.map(|(id, task)| (id.clone(), task.app.clone())));
                for (task_id, app) in &tasks {
                    if let Some((service, mut cx)) = self.touch(app, now, step) {
                        service.kill(task_id, KillCause::Requested, &mut cx);
                    }
                }
            }
            Order::KillTaskOn(id, key) => {
                if let Some((service, mut cx)) = self.touch(id, now, step)
                    && let Some(task) = service.task_on(key).cloned()
                {
                    service.kill(&task.id, KillCause::Requested, &mut cx);
                }
            }
            Order::Attach {
                app,
                key,
                detached,
                number,
            } => {
                if let Some((service, mut cx)) = self.touch(&app.id, now, step) {
                    service.attach(key, detached, &mut cx);
                    service.restore_number(key, number, app, &mut cx);
                }
            }
            Order::Forget(id, key) => {
                if let Some((service, mut cx)) = self.open(id, now, step) {
                    service.detach(key, &mut cx);
                }
            }
            Order::SetUnverified(id, key, is_unverified) => {
                if let Some((service, mut cx)) = self.open(id, now, step) {
                    service.set_unverified(key, is_unverified, &mut cx);
                }
            }
            Order::Confirm(id, key, agent_id) => {
                if let Some((service, mut cx)) = self.touch(id, now, step) {
                    service.on_reservation_offered(key, agent_id, &mut cx);
                }
            }
            Order::RetainVersion(id, version) => self.catalog.archive.retain(id, version),
            Order::ReleaseVersion(id, version) => self.catalog.archive.release(id, version, step),
            Order::Sweep => self.shared.sweep(now),
        }
    }

    fn detach(
        &mut self,
        app: &PathId,
        key: &Arc<str>,
        now: Now,
        step: &mut Writes,
    ) -> Option<Detached> {
        let (service, mut cx) = self.touch(app, now, step)?;
        service.detach(key, &mut cx)
    }

    fn volumes_to_reclaim(
        &mut self,
        app: &PathId,
        agent: &Agent,
        kept: &[Arc<str>],
        now: Now,
        step: &mut Writes,
    ) -> Option<Vec<Arc<str>>> {
        let (service, mut cx) = self.open(app, now, step)?;
        service.volumes_to_reclaim(agent, kept, &mut cx)
    }

    fn pool(&mut self) -> &mut Pool {
        &mut self.shared.pool
    }

    fn random_id(&mut self) -> UpdateId {
        UpdateId::draw(&mut self.shared.rng)
    }
}

impl Services {
    pub(super) fn apps_for_volumes(&self) -> Apps<'_> {
        view(&self.catalog, &self.services, &self.shared)
    }

    pub(super) fn with_volumes<T>(
        &mut self,
        turn: &mut Turn<'_>,
        act: impl FnOnce(&mut Volumes, &mut volumes::Turn<'_>) -> T,
    ) -> T {
        let (mut apps, _, machine) = self.split();
        let mut own = volumes::Turn {
            now: turn.now,
            step: turn.step,
            host: &mut apps,
        };
        act(machine, &mut own)
    }

    pub(super) fn tell_volumes(&mut self, input: Input<'_>, turn: &mut Turn<'_>) {
        self.with_volumes(turn, |machine, turn| machine.handle(input, turn));
    }

    pub(super) fn ask_volumes(&mut self, request: Request, turn: &mut Turn<'_>) -> Answer {
        self.with_volumes(turn, |machine, turn| machine.request(request, turn))
    }

    /// Lists the volumes that have a definition: first the attached ones, ordered by app, then the
    /// "kept" ones, which are not attached to an app: those of removed apps, replaced ones, and
    /// spares.
    #[must_use]
    pub fn volumes(&self) -> Vec<VolumeView> {
        self.volumes.volumes(self.apps_for_volumes())
    }

    /// Lists the strays for users: volumes that exist on an agent, but have no stored definition.
    /// Abandoned ones, which were requested but never appeared, are left out.
    #[must_use]
    pub fn strays(&self) -> Vec<StrayView> {
        self.volumes.strays()
    }

    /// Lists all problems with volumes that need an operator's attention, critical ones first.
    #[must_use]
    pub fn data_warnings(&self) -> Vec<DataWarning> {
        let mut warnings = self.volumes.data_warnings(self.apps_for_volumes());
        let view = crate::procedures::Host::view(self);
        warnings.extend(self.procedures.test_warnings(view));
        warnings
    }

    /// The deletions that agents have not carried out yet.
    #[must_use]
    pub fn pending_deletions(&self) -> Vec<Arc<Deletion>> {
        self.volumes.pending_deletions()
    }

    /// Whether agents are still being searched for volumes after a rescue of the masters. Apps with
    /// volumes start no task until the search is over.
    #[must_use]
    pub fn is_searching(&self) -> bool {
        self.volumes.is_searching()
    }

    /// Whether the driver must send [`crate::BackupRequest::Poll`]. After a rescue of the masters,
    /// agents may have backups of apps that the records do not contain.
    #[must_use]
    pub fn has_backup_work(&self) -> bool {
        self.volumes.has_backup_work(self.apps_for_volumes())
    }

    /// Lists all backups, ordered by volume, the newest first.
    #[must_use]
    pub fn backups(&self) -> Vec<BackupView> {
        self.volumes.backups()
    }

    /// The backup with this id.
    #[must_use]
    pub fn backup(&self, id: &str) -> Option<&Arc<Backup>> {
        self.volumes.backup(id)
    }

    /// Whether changing an app from `before` to `after` can make its existing backups expire
    /// sooner, or lets backups of other contents take their place. Removing the setting cannot:
    /// without it nothing expires.
    #[must_use]
    pub fn endangers_backups(&self, before: Option<&App>, after: &App) -> bool {
        self.volumes
            .endangers_backups(before, after, self.apps_for_volumes())
    }

    /// Lists the attached volumes that have or need backups.
    #[must_use]
    pub fn backup_statuses(&self) -> Vec<BackupStatus> {
        let mut statuses = self.volumes.backup_statuses(self.apps_for_volumes());
        let view = crate::procedures::Host::view(self);
        self.procedures.add_test_results(&mut statuses, view);
        statuses
    }
}
