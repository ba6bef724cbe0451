//! What all apps can see of the named volumes: where each one is, whether it is open, and which
//! tasks mount it. The [`VolumeDirectory`] that the master enforces is derived from this.
//!
//! Only that directory is stored. A new leader derives the rest from its reservations and tasks.

use crate::Writes;
use crate::api::Task;
use crate::definition::{Access, App, Definition, PathId};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::{
    AppMount, MountReport, NamedVolume, TaskStatus, VolumeDirectory, VolumeUsers,
};
use tepui_core::procedure::ProcedureId;
use tepui_core::resources::{Role, Scalar};
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Now;
use tepui_core::wire::{self, DecodeError};
use tepui_workload::{Agent, Waiting};

/// The name under which apps watch the volumes that have no status.
const ANY_OTHER: &str = "";

/// The reservation with a named volume's current data.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Site {
    pub key: Arc<str>,
    pub agent: Arc<Agent>,
    pub role: Role,
    /// The reserved size.
    pub size_mib: u64,
    /// Whether the volume was created empty, and no task is known to have written to it.
    pub is_blank: bool,
}

/// Whether tasks may mount a volume, and otherwise why not.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Gate {
    Open,
    /// The volume has no agent yet, or no offer has shown that it exists.
    Creating,
    Held(ProcedureId),
    /// After a rescue of the masters, there may be a newer copy.
    Undecided,
    /// The volume has left its group's definition.
    Unused,
    /// The data in this row was wiped. The row stays until the master has confirmed that no task
    /// mounted it at the last moment.
    Wiped(NamedVolume),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct VolumeStatus {
    pub site: Option<Site>,
    pub gate: Gate,
    pub is_unsized: bool,
    /// Whether the volume must be created, enlarged or verified, or its creation may be lost.
    pub wants_offers: bool,
}

/// A task of an app that mounts a named volume, and has not ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MountingTask {
    pub app: PathId,
    pub agent_id: AgentId,
    pub access: Access,
}

/// Why a task with mounts cannot start.
#[derive(Clone, Copy, Debug)]
pub enum MountWait<'a> {
    /// The volume with this name is not open.
    Closed(&'a str),
    /// These volumes are on different agents.
    Split(&'a str, &'a str),
    /// No master enforces the directory.
    Unenforced,
    /// The task writes to this volume.
    Writer(&'a str, &'a TaskId, &'a MountingTask),
    /// A task on the agent has no record, so it may write to any volume there.
    UnknownTask,
    /// The master has not reported all tasks yet.
    Reconciliation,
    /// The master may not have a record of every task that mounts this volume.
    Unlisted(&'a str),
}

/// All maps with string keys are by the volumes' full names.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct NamedVolumes {
    statuses: BTreeMap<String, VolumeStatus>,
    tasks: BTreeMap<String, BTreeMap<TaskId, MountingTask>>,
    /// The running tasks without a record, which are being killed.
    unknown_tasks: BTreeMap<TaskId, AgentId>,
    /// The volumes that wait for an agent, by id.
    pub unplaced: BTreeMap<PathId, Waiting>,
    wanting_offers: BTreeSet<String>,
    /// The apps that converge when the volume or its tasks change.
    watchers: BTreeMap<String, BTreeSet<PathId>>,
    /// The apps and volumes that must converge because of such a change.
    pub woken: BTreeSet<PathId>,
    app_mounts: Vec<AppMount>,
    /// As it is stored.
    directory: VolumeDirectory,
    is_directory_outdated: bool,
    /// For each closed row, a revision since which it has been closed.
    closed_in: BTreeMap<String, u64>,
    report: Option<Arc<MountReport>>,
}

impl Site {
    /// The size of a reservation with these recorded `sizes`, which was made for `definition`.
    pub fn size_of(sizes: &[Scalar], definition: &Definition) -> u64 {
        match sizes.first() {
            Some(size) => size.milli().unsigned_abs() / 1000,
            None => definition.app.volume_mib(),
        }
    }
}

impl VolumeStatus {
    fn row(&self, name: &str) -> Option<NamedVolume> {
        if let Gate::Wiped(row) = &self.gate {
            return Some(row.clone());
        }
        let site = self.site.as_ref()?;
        Some(NamedVolume {
            name: name.into(),
            agent_id: site.agent.id.clone(),
            role: site.role.clone(),
            persistence_id: format!("{}.0", site.key),
            is_open: self.gate == Gate::Open,
            is_unsized: self.is_unsized,
        })
    }
}

impl NamedVolumes {
    /// Loads the stored directory. The caller sets the status of each volume.
    pub fn restore(&mut self, entries: &Entries) -> Result<(), DecodeError> {
        let Some(bytes) = entries.get(VolumeDirectory::KEY) else {
            return Ok(());
        };
        self.directory = wire::decode(bytes)?;
        let revision = self.directory.revision;
        let closed = self.directory.volumes.iter().filter(|row| !row.is_open);
        self.closed_in = closed.map(|row| (row.name.clone(), revision)).collect();
        self.is_directory_outdated = true;
        Ok(())
    }

    pub fn directory(&self) -> &VolumeDirectory {
        &self.directory
    }

    pub fn statuses(&self) -> &BTreeMap<String, VolumeStatus> {
        &self.statuses
    }

    pub fn site(&self, name: &str) -> Option<&Site> {
        self.statuses.get(name)?.site.as_ref()
    }

    /// The row with which a task mounts the volume.
    pub fn row(&self, name: &str) -> Option<NamedVolume> {
        self.statuses.get(name)?.row(name)
    }

    pub fn wants_offers(&self) -> bool {
        !self.wanting_offers.is_empty()
    }

    /// Replaces the status of a volume, and returns the previous one.
    pub fn set_status(
        &mut self,
        id: &PathId,
        status: Option<VolumeStatus>,
        now: Now,
    ) -> Option<VolumeStatus> {
        let name = id.shown();
        if self.statuses.get(&name) == status.as_ref() {
            return status;
        }
        self.is_directory_outdated = true;
        self.wake_watchers(&name);
        self.wake_watchers(ANY_OTHER);
        let is_unplaced = |one: &VolumeStatus| one.site.is_none() && one.gate == Gate::Creating;
        if status.as_ref().is_some_and(is_unplaced) {
            let entry = self.unplaced.entry(id.clone());
            entry.or_insert_with(|| Waiting::new(now));
        } else {
            self.unplaced.remove(id);
        }
        if status.as_ref().is_some_and(|one| one.wants_offers) {
            self.wanting_offers.insert(name.clone());
        } else {
            self.wanting_offers.remove(&name);
        }
        match status {
            Some(status) => self.statuses.insert(name, status),
            None => self.statuses.remove(&name),
        }
    }

    /// Sets what the apps' latest definitions mount.
    pub fn set_app_mounts(&mut self, mounts: Vec<AppMount>) {
        self.is_directory_outdated |= mounts != self.app_mounts;
        self.app_mounts = mounts;
    }

    /// Stores the directory if it has changed. Launches of the same step are sent afterwards.
    pub fn publish(&mut self, writes: &mut Writes) {
        if !core::mem::take(&mut self.is_directory_outdated) {
            return;
        }
        let mut next = self.current_directory();
        if next == self.directory {
            return;
        }
        next.revision += 1;
        let mut closed_in = BTreeMap::new();
        for row in next.volumes.iter().filter(|row| !row.is_open) {
            let since = match self.closed_in.get(&row.name) {
                Some(since) if self.directory.find(&row.name) == Some(row) => *since,
                _ => next.revision,
            };
            closed_in.insert(row.name.clone(), since);
        }
        self.closed_in = closed_in;
        writes.put(VolumeDirectory::KEY.into(), wire::encode(&next));
        self.directory = next;
    }

    /// What the directory should contain, with the stored revision.
    pub fn current_directory(&self) -> VolumeDirectory {
        let mut directory = VolumeDirectory {
            revision: self.directory.revision,
            app_mounts: self.app_mounts.clone(),
            ..VolumeDirectory::default()
        };
        for (name, status) in &self.statuses {
            match status.row(name) {
                Some(row) => directory.volumes.push(row),
                None => directory.unplaced.push(name.clone()),
            }
        }
        directory
    }

    /// Takes in what the master reports about the tasks of other frameworks.
    pub fn set_report(&mut self, report: Option<&Arc<MountReport>>) {
        if self.report.as_ref() == report {
            return;
        }
        if self.report.is_none() || report.is_none() {
            self.wake_all_watchers();
        }
        let previous = core::mem::replace(&mut self.report, report.cloned());
        for users in previous.iter().flat_map(|report| &report.volumes) {
            if !users.is_complete && !self.has_unlisted_users(&users.name) {
                self.wake_watchers(&users.name);
            }
        }
        let mut affected = Vec::new();
        for (name, status) in &self.statuses {
            let is_blank = status.site.as_ref().is_some_and(|site| site.is_blank);
            if matches!(status.gate, Gate::Wiped(_)) || (is_blank && self.has_writer(name)) {
                affected.extend(PathId::of_volume_name(name));
            }
        }
        self.woken.extend(affected);
    }

    /// The tasks of other frameworks that mount a volume, as last reported.
    pub fn foreign_users(&self, name: &str) -> Option<&VolumeUsers> {
        self.report.as_ref()?.users(name, 0)
    }

    /// Whether the master has reported that further tasks may mount the volume.
    fn has_unlisted_users(&self, name: &str) -> bool {
        self.foreign_users(name).is_some_and(|all| !all.is_complete)
    }

    /// Like [`Self::foreign_users`], but only if the volume is closed and the report was made
    /// after that, so that no further task can follow.
    pub fn last_foreign_users(&self, name: &str) -> Option<&VolumeUsers> {
        self.report
            .as_ref()?
            .users(name, *self.closed_in.get(name)?)
    }

    /// The tasks of apps that mount a volume.
    pub fn tasks(&self, name: &str) -> impl Iterator<Item = (&TaskId, &MountingTask)> + use<'_> {
        self.tasks.get(name).into_iter().flatten()
    }

    /// The names of the volumes that tasks of apps mount.
    pub fn mounted_names(&self) -> impl Iterator<Item = &String> {
        self.tasks.keys()
    }

    /// Whether a task of any framework is known to mount the volume.
    pub fn is_mounted(&self, name: &str) -> bool {
        self.tasks.contains_key(name) || self.foreign_users(name).is_some_and(|all| all.count > 0)
    }

    /// Like [`Self::is_mounted`], for the tasks that can write.
    pub fn has_writer(&self, name: &str) -> bool {
        self.tasks(name)
            .any(|(_, task)| task.access != Access::Read)
            || self.foreign_users(name).is_some_and(|all| all.writers > 0)
    }

    pub(super) fn add_task(&mut self, task: &Task) {
        let app = &task.definition.app;
        for name in app.mounted_names() {
            let mounting = MountingTask {
                app: app.id.clone(),
                agent_id: task.agent.id.clone(),
                access: app.access_to(name).expect("the app mounts it"),
            };
            let tasks = self.tasks.entry(name.into()).or_default();
            tasks.insert(task.id.clone(), mounting);
            if self.site(name).is_some_and(|site| site.is_blank) {
                self.woken.extend(PathId::of_volume_name(name));
            }
        }
    }

    pub(super) fn remove_task(&mut self, task: &Task) {
        for name in task.definition.app.mounted_names() {
            if let Some(tasks) = self.tasks.get_mut(name) {
                tasks.remove(&task.id);
                if tasks.is_empty() {
                    self.tasks.remove(name);
                }
            }
            self.wake_watchers(name);
        }
    }

    /// Like [`Self::tasks`], without those on other agents. They mount an earlier copy, and may be
    /// unreachable for good.
    pub fn tasks_on_current_copy(
        &self,
        name: &str,
    ) -> impl Iterator<Item = (&TaskId, &MountingTask)> + use<'_> {
        let site = self.site(name);
        let all = self.tasks(name);
        all.filter(move |(_, task)| site.is_none_or(|site| site.agent.id == task.agent_id))
    }

    /// Notes the status of a task that no app has.
    pub fn on_unknown_task(&mut self, status: &TaskStatus, is_running: bool) {
        if !is_running {
            if self.unknown_tasks.remove(&status.task_id).is_some() {
                self.wake_all_watchers();
            }
        } else if let Some(agent_id) = &status.agent_id {
            let task_id = status.task_id.clone();
            self.unknown_tasks.insert(task_id, agent_id.clone());
        }
    }

    /// Makes the app converge at the next change of a volume that `app` mounts, or of its tasks.
    pub(super) fn watch(&mut self, app: &App) {
        for name in app.mounted_names() {
            // A name that is never defined again would stay in the map forever.
            let is_known = self.statuses.contains_key(name);
            let name = if is_known { name } else { ANY_OTHER };
            let watchers = self.watchers.entry(name.into()).or_default();
            watchers.insert(app.id.clone());
        }
    }

    fn wake_watchers(&mut self, name: &str) {
        self.woken
            .extend(self.watchers.remove(name).into_iter().flatten());
    }

    fn wake_all_watchers(&mut self) {
        let all = core::mem::take(&mut self.watchers);
        self.woken.extend(all.into_values().flatten());
    }

    /// The agent on which the tasks of `app` must run, once one of its volumes has one.
    pub fn host_of(&self, app: &App) -> Option<&Arc<Agent>> {
        let mut mounts = app.mounts().iter();
        mounts.find_map(|mount| Some(&self.site(&mount.volume)?.agent))
    }

    /// Checks that the volumes of `app` are open and on one agent.
    pub fn check_volumes<'a>(&'a self, app: &'a App) -> Result<(), MountWait<'a>> {
        let mut first: Option<(&str, &Site)> = None;
        for mount in app.mounts() {
            let name = mount.volume.as_str();
            let open = self.statuses.get(name).filter(|one| one.gate == Gate::Open);
            let Some(site) = open.and_then(|status| status.site.as_ref()) else {
                return Err(MountWait::Closed(name));
            };
            let (first_name, first_site) = *first.get_or_insert((name, site));
            if first_site.agent.id != site.agent.id {
                return Err(MountWait::Split(first_name, name));
            }
        }
        // The master drops a task whose volumes are not in the directory that it enforces.
        if app.has_mounts() && self.report.is_none() {
            return Err(MountWait::Unenforced);
        }
        Ok(())
    }

    /// Checks that one more task of `app` may start now.
    pub fn check_launch<'a>(
        &'a self,
        app: &'a App,
        is_reconciled: bool,
    ) -> Result<(), MountWait<'a>> {
        self.check_volumes(app)?;
        if !app.writes_named_volume() {
            return Ok(());
        }
        for mount in app.mounts() {
            let mut tasks = self.tasks_on_current_copy(&mount.volume);
            let access = Access::of(mount);
            if let Some((id, task)) = tasks.find(|(_, task)| task.access.conflicts_with(access)) {
                return Err(MountWait::Writer(&mount.volume, id, task));
            }
        }
        if !is_reconciled {
            return Err(MountWait::Reconciliation);
        }
        // A teardown of this scheduler's framework reports its tasks as killed before they stop.
        let mut names = app.mounts().iter().map(|mount| &mount.volume);
        if let Some(name) = names.find(|name| self.has_unlisted_users(name)) {
            return Err(MountWait::Unlisted(name));
        }
        let host = self.host_of(app).map(|agent| &agent.id);
        if self.unknown_tasks.values().any(|on| Some(on) == host) {
            return Err(MountWait::UnknownTask);
        }
        Ok(())
    }

    /// The strongest access of a task to the current data of its volumes. `None` if all of them
    /// have been replaced, or their host has another agent id.
    pub(super) fn current_access(&self, task: &Task) -> Option<Access> {
        let is_there = |name: &str| {
            self.site(name)
                .is_some_and(|site| site.agent.id == task.agent.id)
        };
        let mounts = task.definition.app.mounts().iter();
        let current = mounts.filter(|mount| is_there(&mount.volume));
        current.map(Access::of).max()
    }
}
