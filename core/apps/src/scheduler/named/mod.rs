//! Hosts the named volumes.
//!
//! A named volume has a [`Service`] with one reservation and no task, so the volumes machine treats
//! it like an app's instance. It is not part of any deployment: a change applies to it at once.
//! When it converges, the scheduler updates its status in [`crate::service::NamedVolumes`], which
//! decides when and where its apps start.
//!
//! | module | contents |
//! |---|---|
//! | [`checks`] | the rules for changes that depend on hosts and sizes |
//! | [`data`] | which data a change leaves behind, and which volumes start empty |
//! | [`placing`] | the choice of an agent for new volumes |

mod checks;
mod data;
mod placing;

use super::{Services, Turn};
use crate::api::{Change, NamedSet, NamedVolumeView};
use crate::catalog::Proposal;
use crate::definition::{Definition, PathId};
use crate::service::{Gate, MountWait, MountingTask, Service, Site, VolumeStatus};
use crate::volumes::Input as ToVolumes;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::NamedVolume;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Now;
use tepui_core::wire::DecodeError;

fn agent_id_of(status: Option<&VolumeStatus>) -> Option<&AgentId> {
    Some(&status?.site.as_ref()?.agent.id)
}

impl Services {
    /// Completes a scheduler that was restored from `entries`.
    pub(super) fn restore_named(&mut self, now: Now, entries: &Entries) -> Result<(), DecodeError> {
        self.shared.named.restore(entries)?;
        self.shared.named.set_app_mounts(self.catalog.app_mounts());
        let mut ids = self.volumes.kept_named_volumes();
        let defined = self.catalog.volumes(&PathId::root());
        ids.extend(defined.map(|definition| definition.app.id.clone()));
        let rows = self.shared.named.directory().volumes.iter();
        ids.extend(rows.filter_map(|row| PathId::of_volume_name(&row.name)));
        for id in ids {
            let status = self.status_of(&id);
            self.shared.named.set_status(&id, status, now);
            self.touched.insert(id);
        }
        Ok(())
    }

    /// In a leader's first step: repairs what release 0.3.0 has done without seeing named volumes.
    pub(super) fn recover_named(&mut self, turn: &mut Turn<'_>) {
        if !core::mem::take(&mut self.is_new_leader) {
            return;
        }
        self.tell_volumes(ToVolumes::Elected, turn);
        for definition in self.catalog.volumes_without_group() {
            let id = &definition.app.id;
            let since = self.catalog.version();
            self.tell_volumes(ToVolumes::Leaving(&definition, since), turn);
            self.catalog.drop_volume(id, turn.step);
            self.activate_volume(id, None, turn);
        }
        self.catalog.archive.drop_unreferenced_volumes(turn.step);
    }

    /// Detaches the data that an accepted change leaves behind for good. Call this before the
    /// catalog changes.
    pub(super) fn leave_volumes(&mut self, proposal: &Proposal, turn: &mut Turn<'_>) {
        let removed = proposal.volumes.iter().filter(|one| one.after.is_none());
        let apps = proposal.apps.iter();
        let mounting = apps.filter(|app| app.after.iter().any(|after| after.app.has_mounts()));
        for before in removed
            .chain(mounting)
            .filter_map(|one| one.before.as_ref())
        {
            self.tell_volumes(ToVolumes::Leaving(before, proposal.version), turn);
        }
    }

    /// Applies the named volumes of a change that the catalog has committed.
    pub(super) fn define_volumes(
        &mut self,
        changes: &[Change],
        proposal: &Proposal,
        turn: &mut Turn<'_>,
    ) {
        for volume in &proposal.volumes {
            self.activate_volume(&volume.id, volume.after.clone(), turn);
            // A user who attaches a volume has chosen which data returns.
            if volume.before.is_none() && !matches!(changes, [Change::Attach { .. }]) {
                self.tell_volumes(ToVolumes::Defined(&volume.id), turn);
            }
        }
        if proposal.concerns_named_volumes() {
            self.shared.named.set_app_mounts(self.catalog.app_mounts());
        }
        // A change of its apps may let a set fit an agent whose offer was declined.
        if !proposal.volumes.is_empty() || !self.shared.named.unplaced.is_empty() {
            self.shared.pool.wake();
        }
    }

    fn activate_volume(
        &mut self,
        id: &PathId,
        definition: Option<Arc<Definition>>,
        turn: &mut Turn<'_>,
    ) {
        let entry = self.services.entry(id.clone());
        entry.or_insert_with(|| Service::new(id.clone()));
        self.touch_service(id, turn, |service, cx| {
            service.activate(definition, None, cx);
        });
    }

    /// The published row of a volume whose data was wiped, until the master has confirmed that no
    /// task mounts it.
    fn wiped_row(&self, name: &str) -> Option<NamedVolume> {
        let named = &self.shared.named;
        let row = named.directory().find(name)?;
        let key = row.persistence_id.strip_suffix(".0")?;
        let users = named.last_foreign_users(name);
        // An absent agent must not block the name forever, even if a job may still run there.
        let is_released = users.is_some_and(|users| users.count == 0 || !users.is_complete);
        (self.volumes.is_deleted(key) && !is_released).then(|| NamedVolume {
            is_open: false,
            ..row.clone()
        })
    }

    /// Derives the status of a named volume. `None` if it is neither defined nor unused.
    fn status_of(&self, id: &PathId) -> Option<VolumeStatus> {
        let apps = self.apps_for_volumes();
        let wiped = self.wiped_row(&id.shown()).map(Gate::Wiped);
        let Some((definition, service)) = self.catalog.app(id).zip(self.services.get(id)) else {
            let site = self.volumes.unused_site(id, apps);
            return Some(VolumeStatus {
                gate: wiped.or_else(|| site.as_ref().map(|_| Gate::Unused))?,
                site,
                is_unsized: false,
                wants_offers: false,
            });
        };
        let site = service.reservations().next().map(|(key, agent)| Site {
            key: Arc::clone(key),
            agent: Arc::clone(agent),
            role: apps.role_of(Some(&definition.app)),
            size_mib: Site::size_of(service.sizes_of(key), definition),
            is_blank: service.is_blank(key),
        });
        let key = site.as_ref().map(|site| &site.key);
        let exists = key.is_some_and(|key| service.exists(key));
        let is_unverified = key.is_some_and(|key| service.is_unverified(key));
        let gate = if let Some(wiped) = wiped {
            wiped
        } else if is_unverified || self.volumes.hold_of_volumes(id).is_some() {
            Gate::Undecided
        } else if let Some(procedure) = service.held_by() {
            Gate::Held(procedure.clone())
        } else if exists {
            Gate::Open
        } else {
            Gate::Creating
        };
        let must_grow = |site: &Site| site.size_mib < definition.app.volume_mib();
        Some(VolumeStatus {
            wants_offers: gate == Gate::Creating
                || is_unverified
                || service.may_be_uncreated()
                || site.as_ref().is_some_and(must_grow),
            is_unsized: definition.app.is_unsized_volume(),
            site,
            gate,
        })
    }

    /// Updates the status of a named volume, which may have no service any more.
    pub(super) fn converge_volume(&mut self, id: &PathId, turn: &mut Turn<'_>) {
        let name = id.shown();
        if self.shared.named.has_writer(&name) {
            self.with_service(id, turn, Service::mark_written);
        }
        let status = self.status_of(id);
        let previous = self.shared.named.set_status(id, status.clone(), turn.now);
        if status != previous {
            if status.as_ref().is_some_and(|one| one.wants_offers) {
                self.shared.pool.wake();
            }
            if previous
                .iter()
                .any(|one| matches!(one.gate, Gate::Wiped(_)))
            {
                // The next offer can destroy the data.
                self.shared.sweep(turn.now);
            }
        }
        if agent_id_of(status.as_ref()) != agent_id_of(previous.as_ref()) {
            let tasks = self.shared.named.tasks(&name);
            let tasks = Vec::from_iter(tasks.map(|(id, task)| (id.clone(), task.app.clone())));
            for (task_id, app) in &tasks {
                self.with_service(app, turn, |service, cx| {
                    service.review_absent_task(task_id, cx);
                });
            }
        }
        if self.catalog.app(id).is_none() {
            self.with_service(id, turn, Service::terminate);
            self.services.remove(id);
        }
    }

    /// Lists the named volumes that are defined or unused, ordered by their full names.
    #[must_use]
    pub fn named_volumes(&self) -> Vec<NamedVolumeView> {
        let named = &self.shared.named;
        let mut views = Vec::new();
        for (name, status) in named.statuses() {
            let Some(id) = PathId::of_volume_name(name) else {
                continue;
            };
            let definition = self.catalog.app(&id).cloned();
            let site = status.site.as_ref();
            if definition.is_some() || site.is_some() {
                views.push(NamedVolumeView {
                    id,
                    definition,
                    key: site.map(|site| Arc::clone(&site.key)),
                    agent: site.map(|site| Arc::clone(&site.agent)),
                    apps: self.catalog.apps_mounting(name).cloned().collect(),
                    tasks: named.tasks(name).map(|(id, _)| id.clone()).collect(),
                    other_users: named.foreign_users(name).cloned(),
                });
            }
        }
        views
    }

    /// The volumes that are placed and moved together with a named volume, and their apps.
    #[must_use]
    pub fn set_of(&self, volume: &PathId) -> NamedSet {
        self.apps_for_volumes().set_of(volume)
    }

    /// Explains why a named volume, or a volume that an app waits for, has no agent.
    pub(super) fn why_unplaced(&self, now: Now, id: &PathId) -> Option<String> {
        if id.is_named_volume() {
            return self.explain_placement(now, id);
        }
        let MountWait::Closed(name) = self.services.get(id)?.mount_wait(&self.shared)? else {
            return None;
        };
        let why = self.explain_placement(now, &PathId::of_volume_name(name)?)?;
        Some(format!("It waits for the volume {name}. {why}"))
    }

    /// Checks that no two tasks of apps write to a named volume unless both allow that.
    pub(super) fn check_writers(&self) -> Result<(), String> {
        // Records from a backup can list a task that has ended, beside its adopted successor.
        if !self.shared.is_reconciled {
            return Ok(());
        }
        let named = &self.shared.named;
        for name in named.mounted_names() {
            let mut tasks: Vec<(&TaskId, &MountingTask)> =
                named.tasks_on_current_copy(name).collect();
            tasks.sort_by_key(|(_, task)| task.access);
            if let [.., (one, weaker), (other, stronger)] = tasks[..]
                && weaker.access.conflicts_with(stronger.access)
            {
                return Err(format!("{one} and {other} write to {name}"));
            }
        }
        Ok(())
    }

    /// Checks what the scheduler derives about named volumes against their records and tasks.
    pub(super) fn check_named_volumes(&self) -> Result<(), String> {
        let named = &self.shared.named;
        let mut mounts = BTreeSet::new();
        for (id, service) in &self.services {
            for task in service.tasks().all().values() {
                let names = task.definition.app.mounted_names().into_iter();
                mounts.extend(names.map(|name| (name, &task.id)));
            }
            let has_too_many = service.reservations().nth(1).is_some();
            if id.is_named_volume() && (has_too_many || !service.tasks().all().is_empty()) {
                return Err(format!("{id} has a task, or several reservations"));
            }
        }
        let mut listed = BTreeSet::new();
        for name in named.mounted_names() {
            listed.extend(named.tasks(name).map(|(id, _)| (name.as_str(), id)));
        }
        if listed != mounts {
            return Err(format!("{listed:?} are listed, but {mounts:?} are mounted"));
        }
        // A volume that is still to converge is updated in a later step.
        if !self.touched.is_empty() {
            return Ok(());
        }
        let mut ids = self.volumes.kept_named_volumes();
        let defined = self.catalog.volumes(&PathId::root());
        ids.extend(defined.map(|definition| definition.app.id.clone()));
        let names = named.statuses().keys();
        ids.extend(names.filter_map(|name| PathId::of_volume_name(name)));
        for id in &ids {
            if self.status_of(id).as_ref() != named.statuses().get(&id.shown()) {
                return Err(format!("the status of {id} is outdated"));
            }
        }
        let stored = named.directory();
        if named.current_directory() != *stored || self.catalog.app_mounts() != stored.app_mounts {
            return Err("the stored directory is outdated".into());
        }
        Ok(())
    }
}
