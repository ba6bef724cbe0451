//! The records of named volumes.
//!
//! A named volume that leaves its group's definition is *unused*: kept without expiry, and attached
//! again when it is defined again. Only a wipe deletes it.

use super::kept::{Keeping, Kept};
use super::{Apps, Order, Turn, Volumes, of_app, volume_error};
use crate::api::{DataWarning, Error, NamedSet, Retention, Task, VolumeState};
use crate::catalog::Layout;
use crate::definition::{Definition, PathId, Version};
use crate::service::{DataHold, Service, Site};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

/// The id of the named volume that has or had the reservation `key`.
pub(super) fn named_volume_of(key: &str) -> Option<PathId> {
    if PathId::is_about_named_volume(key) {
        PathId::of_volume(key)
    } else {
        None
    }
}

impl<'a> Apps<'a> {
    /// The set of a named volume.
    pub fn set_of(self, volume: &PathId) -> NamedSet {
        let connected = Layout::new(self.catalog, &[]).set_of(&volume.shown());
        let mut set = NamedSet::default();
        set.apps.extend(connected.apps.into_keys().cloned());
        for name in &connected.volumes {
            set.volumes.extend(PathId::of_volume_name(name));
            let tasks = self.named.tasks(name);
            set.apps.extend(tasks.map(|(_, task)| task.app.clone()));
        }
        set
    }

    /// Whether no task of any framework mounts a named volume, and none can until it is opened.
    pub fn is_unmounted(self, volume: &PathId) -> bool {
        let name = volume.shown();
        if self.named.tasks_on_current_copy(&name).next().is_some() {
            return false;
        }
        if self.named.directory().find(&name).is_none() {
            return self.named.site(&name).is_none();
        }
        let users = self.named.last_foreign_users(&name);
        users.is_some_and(|users| users.is_complete && users.count == 0)
    }

    /// The tasks of apps that mount the named volume with this full name.
    pub fn mounting_tasks(self, name: &str) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        let tasks = self.named.tasks(name);
        tasks.filter_map(move |(id, task)| self.services.get(&task.app)?.tasks().all().get(id))
    }

    /// Whether a task mounts this reservation of the named volume `id`.
    pub(super) fn is_mounted(self, id: &PathId, key: &str) -> bool {
        let name = id.shown();
        if let Some(site) = self.named.site(&name)
            && *site.key == *key
        {
            let others = self.named.foreign_users(&name);
            return self.named.tasks_on_current_copy(&name).next().is_some()
                || others.is_some_and(|users| users.count > 0);
        }
        // Tasks do not record their reservation, but those on a replaced one were killed.
        let mut tasks = self.mounting_tasks(&name);
        tasks.any(|task| task.kill.is_some() && task.unreachable_since.is_none())
    }

    /// Whether a task mounts the reservation, or the master may still have let one mount it.
    pub(super) fn may_be_mounted(self, key: &str) -> bool {
        let Some(id) = named_volume_of(key) else {
            return false;
        };
        let row = self.named.directory().find(&id.shown());
        row.is_some_and(|row| row.persistence_id.strip_suffix(".0") == Some(key))
            || self.is_mounted(&id, key)
    }

    /// Whether the data of an attached named volume can change, so that it needs new backups. Jobs
    /// may be too short to be noticed, so this holds for every volume without apps.
    pub(super) fn is_in_use(self, id: &PathId) -> bool {
        let name = id.shown();
        self.named.is_mounted(&name) || self.catalog.apps_mounting(&name).next().is_none()
    }

    /// The task in which the backup command for the volume `key` of an app or of a named volume
    /// would run.
    pub(super) fn task_for_command(self, id: &PathId, key: &Arc<str>) -> Option<&'a Arc<Task>> {
        if !id.is_named_volume() {
            return self.services.get(id)?.task_on(key);
        }
        let app = self.catalog.app(id)?.app.backup_app()?;
        let tasks = self.mounting_tasks(&id.shown());
        let own = tasks.filter(|task| task.app_id() == app && task.kill.is_none());
        own.max_by_key(|task| task.is_ready())
    }

    /// Refuses to wipe a named volume that is in use.
    pub(super) fn check_wipe(self, id: &PathId, key: &str) -> Result<(), Error> {
        let name = id.shown();
        if self.attached_agent(key).is_some() && self.catalog.apps_mounting(&name).next().is_some()
        {
            return Err(volume_error(format!(
                "An app's definition mounts the volume {name}: remove that app or its mount first."
            )));
        }
        if self.is_mounted(id, key) {
            return Err(volume_error(format!(
                "A task mounts the volume {name}: stop it first. `tepui volumes` shows it."
            )));
        }
        Ok(())
    }

    /// Refuses to replace the current copy of a named volume under a reachable job, which would
    /// continue to write to it. The tasks of apps restart on the replacement.
    pub fn check_no_job_mounts(self, key: &str) -> Result<(), Error> {
        let Some(name) = named_volume_of(key).map(|id| id.shown()) else {
            return Ok(());
        };
        let is_current = self.named.site(&name).is_some_and(|site| *site.key == *key);
        let others = self.named.foreign_users(&name);
        if is_current && others.is_some_and(|users| users.is_complete && users.count > 0) {
            return Err(volume_error(format!(
                "A job or command mounts the volume {name}: wait for it, or stop it. `tepui \
                 volumes` shows it."
            )));
        }
        Ok(())
    }

    /// Refuses to set a named volume aside while a reachable task uses it.
    pub(super) fn check_set_aside(self, id: &PathId, key: &str) -> Result<(), Error> {
        let name = id.shown();
        if self.named.site(&name).is_none_or(|site| *site.key != *key) {
            return Ok(());
        }
        let mut own = self.mounting_tasks(&name);
        let others = self.named.foreign_users(&name);
        if own.any(|task| task.unreachable_since.is_none())
            || others.is_some_and(|users| users.is_complete && users.count > 0)
        {
            return Err(volume_error(format!(
                "A task mounts the volume {name}: scale its apps down, and stop its jobs first."
            )));
        }
        Ok(())
    }
}

impl Volumes {
    /// Detaches the reservations of a named volume that leaves the definition, or of an app whose
    /// own volumes are replaced by named ones, and keeps them until a user wipes them.
    pub(super) fn keep_without_expiry(
        &mut self,
        definition: &Definition,
        since: Version,
        turn: &mut Turn<'_>,
    ) {
        let id = &definition.app.id;
        for key in turn.apps().attached_keys(id) {
            let retention = if turn.apps().services[id].is_unverified(&key) {
                Retention::Unverified(None)
            } else {
                Retention::Indefinite
            };
            let keeping = Keeping {
                state: VolumeState::Kept,
                since,
                time: Duration::ZERO,
                retention,
                is_undecided: false,
            };
            self.keep(&key, definition, keeping, turn);
        }
    }

    /// The record that a named volume gets back when it is defined again.
    pub(super) fn unused_record<'a>(&'a self, id: &'a PathId) -> Option<(&'a Arc<str>, &'a Kept)> {
        let kept = of_app(&self.kept, id).filter(|(_, kept)| {
            kept.state == VolumeState::Kept && kept.retention != Retention::Disputed
        });
        kept.max_by_key(|(_, kept)| kept.since)
    }

    /// The last definition of an unused volume.
    pub fn unused_definition(&self, id: &PathId, apps: Apps<'_>) -> Option<Arc<Definition>> {
        let (_, kept) = self.unused_record(id)?;
        apps.catalog.archive.get(id, kept.version)
    }

    pub fn unused_site(&self, id: &PathId, apps: Apps<'_>) -> Option<Site> {
        let (key, kept) = self.unused_record(id)?;
        let definition = apps.catalog.archive.get(id, kept.version)?;
        Some(Site {
            key: Arc::clone(key),
            agent: kept.agent.clone()?,
            role: apps.role_of(Some(&definition.app)),
            size_mib: Site::size_of(&kept.past.sizes, &definition),
            is_blank: kept.past.is_blank,
        })
    }

    /// The named volumes that have unattached reservations.
    pub fn kept_named_volumes(&self) -> BTreeSet<PathId> {
        let ids = self.kept.values().map(|kept| kept.owner.id());
        ids.filter(|id| id.is_named_volume()).cloned().collect()
    }

    /// Attaches the data that a volume had when it left the definition.
    pub(super) fn return_unused(&mut self, id: &PathId, turn: &mut Turn<'_>) {
        let Some((key, kept)) = self.unused_record(id) else {
            return;
        };
        let key = Arc::clone(key);
        let is_unverified = matches!(kept.retention, Retention::Unverified(_));
        self.attach(&key, turn);
        turn.order(Order::SetUnverified(id, &key, is_unverified));
    }

    /// Whether a rollback of the change `since` gives an app its volumes back.
    pub fn has_kept_since(&self, app: &PathId, since: Version) -> bool {
        let mut own = of_app(&self.kept, app);
        own.any(|(_, kept)| kept.state == VolumeState::Kept && kept.since == since)
    }

    pub fn is_deleted(&self, key: &str) -> bool {
        self.deletions.contains(key)
    }

    /// Release 0.3.0 does not see the records of named volumes, and takes their reservations for
    /// strays. This drops those strays, and follows a user who has wiped one.
    pub(super) fn merge_records_of_earlier_release(&mut self, turn: &mut Turn<'_>) {
        let mut recorded: Vec<(PathId, Arc<str>)> = Vec::new();
        for definition in turn.apps().catalog.volumes(&PathId::root()) {
            let id = &definition.app.id;
            let keys = turn.apps().attached_keys(id);
            recorded.extend(keys.into_iter().map(|key| (id.clone(), key)));
        }
        for (key, kept) in self
            .kept
            .iter()
            .filter(|(_, one)| one.owner.volume().is_some())
        {
            recorded.push((kept.owner.id().clone(), Arc::clone(key)));
        }
        for (id, key) in &recorded {
            self.remove_stray(key, turn);
            if self.deletions.contains(key) && self.remove_kept(key, turn).is_none() {
                turn.detach(id, key);
            }
        }
    }

    /// Whether a named volume is on an absent agent, whose host may return under a new id.
    pub fn misses_named_volume(&self, apps: Apps<'_>) -> bool {
        let all = apps.named.statuses().values();
        let mut sites = all.filter_map(|status| status.site.as_ref());
        self.hosts.has_absent() && sites.any(|site| self.hosts.absence(&site.agent.id).is_some())
    }

    /// Returns a warning if an app cannot run because of the data in a named volume.
    pub(super) fn wait_for_mounts(&self, service: &Service, apps: Apps<'_>) -> Option<DataWarning> {
        let app = &service.launch_version()?.app;
        if !app.has_mounts() || service.wanted() == 0 {
            return None;
        }
        for id in app.mounted_volumes() {
            let name = id.shown();
            let warning = |is_critical, since, text: String| DataWarning {
                app: app.id.clone(),
                is_critical,
                is_about_backups: false,
                is_note: false,
                since,
                text: format!("It mounts the volume {name}. {text}"),
            };
            if service.missing() > 0
                && let Some(hold) = self.hold_of_volumes(&id)
                && let Some((since, text)) = hold.explain(&id)
            {
                let is_disputed = matches!(hold, DataHold::Disputed { .. });
                return Some(warning(is_disputed, since, text));
            }
            if let Some(site) = apps.named.site(&name)
                && let Some(absence) = self.hosts.absence(&site.agent.id)
                && let Some(volume) = apps.services.get(&id)
            {
                let advice = self.restore_advice(&id, &site.key, apps);
                let advice = advice.unwrap_or_else(|| volume.recovery_advice(&site.key));
                let text = Service::explain_absence(self, &site.key, &site.agent, absence, &advice);
                return Some(warning(true, absence.since, text));
            }
        }
        None
    }

    /// Returns a warning if the agent of a named volume lacks the space to enlarge it.
    pub(super) fn cannot_grow(id: &PathId, apps: Apps<'_>) -> Option<DataWarning> {
        let definition = apps.catalog.app(id).filter(|_| id.is_named_volume())?;
        let site = apps.named.site(&id.shown())?;
        let wanted = definition.app.volume_mib();
        let is_cramped = apps.services.get(id)?.lacks_capacity(&site.key);
        (is_cramped && site.size_mib < wanted).then(|| DataWarning {
            app: id.clone(),
            is_critical: false,
            is_about_backups: false,
            is_note: false,
            since: definition.last_config_change_at.0,
            text: format!(
                "It has {} of {wanted} MiB, because {} lacks free disk space. Free some, or use \
                 `tepui volumes move`.",
                site.size_mib, site.agent.hostname
            ),
        })
    }
}
