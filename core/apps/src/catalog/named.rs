//! The named volumes in a change, and the rules that only depend on definitions.

use super::draft::{NO_PATH_PREFIX, Wanted};
use super::{Catalog, Draft, Layout, Proposal};
use crate::Writes;
use crate::api::{Error, GroupUpdate, Problem};
use crate::definition::{Access, App, Definition, PathId, UNSIZED_MIB, Version};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::model::AppMount;

/// The most mounts in the directory of volumes. The one-off commands of further apps need the
/// permission on their volumes.
const PUBLISHED_MOUNTS_MAX: usize = 16_384;

impl Catalog {
    /// The named volumes of the group `path` and of its subgroups.
    pub fn volumes(&self, path: &PathId) -> impl Iterator<Item = &Arc<Definition>> + use<'_> {
        let volumes = path.within(&self.volumes);
        volumes.map(|(_, listed)| &listed.definition)
    }

    /// The apps whose latest definitions mount the volume with this full name.
    pub fn apps_mounting(&self, name: &str) -> impl Iterator<Item = &PathId> + use<'_> {
        self.mounted_by.get(name).into_iter().flatten()
    }

    /// The apps whose latest definitions mount any volume.
    pub fn apps_with_mounts(&self) -> BTreeSet<&PathId> {
        self.mounted_by.values().flatten().collect()
    }

    /// What the latest definitions mount, for the directory of volumes.
    pub fn app_mounts(&self) -> Vec<AppMount> {
        let mut mounts = Vec::new();
        for (name, apps) in &self.mounted_by {
            for id in apps.iter().take(PUBLISHED_MOUNTS_MAX - mounts.len()) {
                let access = self.apps[id].definition.app.access_to(name);
                mounts.push(AppMount {
                    app: id.to_string(),
                    volume: name.clone(),
                    read_only: access == Some(Access::Read),
                });
            }
        }
        mounts
    }

    pub(super) fn index_mounts(&mut self, app: &App) {
        if app.is_step() {
            self.steps.insert(app.id.clone());
        }
        for name in app.mounted_names() {
            let apps = self.mounted_by.entry(name.into()).or_default();
            apps.insert(app.id.clone());
        }
    }

    pub(super) fn unindex_mounts(&mut self, app: &App) {
        self.steps.remove(&app.id);
        for name in app.mounted_names() {
            if let Some(apps) = self.mounted_by.get_mut(name) {
                apps.remove(&app.id);
                if apps.is_empty() {
                    self.mounted_by.remove(name);
                }
            }
        }
    }

    /// The volumes whose groups were removed under release 0.3.0, which does not see volumes.
    pub fn volumes_without_group(&self) -> Vec<Arc<Definition>> {
        let has_group = |id: &PathId| id.group().is_some_and(|group| self.has_group(&group));
        let all = self.volumes(&PathId::root());
        all.filter(|one| !has_group(&one.app.id)).cloned().collect()
    }

    /// Completes the removal of the volume's group.
    pub fn drop_volume(&mut self, id: &PathId, writes: &mut Writes) {
        self.set_app(id, None, writes);
    }
}

impl Draft<'_> {
    /// Adds the volumes that `group` lists, and marks its others for removal.
    pub(super) fn put_volumes(&mut self, group: &GroupUpdate, place: &str) {
        let Some(listed) = &group.volumes else {
            return;
        };
        for volume in listed {
            let place = format!("{place}/volumes/{:.64}", volume.name);
            if volume.size_mib.is_some_and(|size| size <= UNSIZED_MIB) {
                let message = format!("must be above {UNSIZED_MIB} MiB, or left out");
                self.report(Problem::new("/size", message), &place);
            }
            match group.id.named_volume(&volume.name) {
                Ok(id) => self.put_volume(volume.to_app(id), &place),
                Err(error) => self.report(Problem::new("/", error.to_string()), &place),
            }
        }
        for (id, _) in group.id.within(&self.catalog.volumes) {
            if id.group().as_ref() == Some(&group.id) {
                self.volumes.entry(id.clone()).or_insert(None);
            }
        }
    }

    /// Validates a volume in its stored form, and adds it to the draft.
    pub(super) fn put_volume(&mut self, mut volume: App, place: &str) {
        let id = volume.id.clone();
        let before = self.catalog.app(&id).cloned();
        if let Some(existing) = before.clone().or_else(|| (self.unused)(&id)) {
            // The data is reserved for this role, whatever its group enforces now.
            volume.role.clone_from(&existing.app.role);
            volume.has_group_role = existing.app.has_group_role;
        } else if !self.keeps_roles && id.group().is_some_and(|group| !group.is_root()) {
            self.choose_role(&mut volume, place);
        }
        for problem in volume.volume_problems(self.config) {
            self.report(problem, place);
        }
        if let Some(before) = &before {
            if self.is_revert {
                // A lower `keep` would delete backups, which no person has ordered.
                if let (Some(earlier), Some(newest)) = (&mut volume.backup, &before.app.backup) {
                    earlier.keep_like(newest);
                }
            } else if !volume.is_unsized_volume() {
                let granted = (self.granted)(&id, 0).map(|size| size.milli().unsigned_abs() / 1000);
                let least = before.app.volume_mib().min(granted.unwrap_or(u64::MAX));
                if volume.volume_mib() < least {
                    let message = format!("can only grow: it must be at least {least} MiB");
                    self.report(Problem::new("/size", message), place);
                }
            }
        }
        let wanted = Wanted {
            app: volume,
            restarted_at: None,
            reclaimed: Vec::new(),
            place: place.into(),
            renewal: None,
            runs_pins: false,
        };
        if let Some(Some(_)) = self.volumes.insert(id, Some(wanted)) {
            self.report(Problem::new("/", "occurs more than once"), place);
        }
    }

    /// Restores the versions that volumes had before a deployment. Call this after its apps were
    /// added.
    pub(super) fn undo_volumes(&mut self, volumes: &[(PathId, Option<Version>)]) {
        let catalog = self.catalog;
        for (id, before) in volumes {
            if let Some(version) = before {
                if let Some(earlier) = catalog.archive.get(id, *version) {
                    self.put_volume(App::clone(&earlier.app), NO_PATH_PREFIX);
                }
                continue;
            }
            // A later change may have added an app that needs the volume.
            let name = id.shown();
            let mut unchanged = catalog.apps_mounting(&name);
            let mut restored = self.apps.values().flatten();
            let is_needed = unchanged.any(|app| !self.apps.contains_key(app))
                || restored.any(|wanted| wanted.app.access_to(&name).is_some());
            if !is_needed {
                self.volumes.insert(id.clone(), None);
            }
        }
    }

    fn has_volume(&self, id: &PathId) -> bool {
        let drafted = self.volumes.get(id).map(Option::is_some);
        drafted.unwrap_or_else(|| self.catalog.app(id).is_some())
    }

    /// The volume that `app` means by `name`: a full name, or a name in the nearest group.
    fn find_volume(&self, app: &PathId, name: &str) -> Option<PathId> {
        if name.starts_with('/') {
            let id = PathId::of_volume_name(name)?;
            let is_in_reach = id.group()?.contains(app);
            return (is_in_reach && self.has_volume(&id)).then_some(id);
        }
        let groups = app.ancestors().filter_map(|path| PathId::parse(path).ok());
        let mut candidates = groups.filter_map(|group| group.named_volume(name).ok());
        candidates.find(|id| self.has_volume(id))
    }

    /// Gives each mount in the draft its volume's full name. A volume that is defined later in a
    /// nearer group then cannot take the place of the one with the app's data.
    pub(super) fn resolve_mounts(&mut self) {
        let mut apps = core::mem::take(&mut self.apps);
        for (id, wanted) in &mut apps {
            let Some(Wanted { app, place, .. }) = wanted else {
                continue;
            };
            for mount in app.container.iter_mut().flat_map(|own| &mut own.mounts) {
                if let Some(volume) = self.find_volume(id, &mount.volume) {
                    mount.volume = volume.shown();
                    continue;
                }
                let message = format!(
                    "No group that contains {id} has the volume {:.64}. Add it to `volumes` of \
                     such a group.",
                    mount.volume
                );
                self.report(Problem::new("/container/volumes", message), place);
            }
        }
        self.apps = apps;
    }

    /// Checks that the app which runs a volume's backup command can do so.
    pub(super) fn check_backup_apps(&mut self) {
        if self.is_revert {
            return;
        }
        let mut problems = Vec::new();
        for wanted in self.volumes.values().flatten() {
            let volume = &wanted.app;
            let Some(id) = volume.backup_app() else {
                continue;
            };
            let app = match self.apps.get(id) {
                Some(drafted) => drafted.as_ref().map(|drafted| &drafted.app),
                None => self.catalog.app(id).map(|stored| &*stored.app),
            };
            let needs_scratch = (volume.backup.iter()).any(crate::BackupPolicy::needs_scratch_task);
            let message = match app.filter(|app| app.access_to(&volume.id.shown()).is_some()) {
                None => format!("must be an app that mounts this volume, but is {id}"),
                // The command's files are in the sandbox, and a task that exceeds `disk` is killed.
                Some(app) if !app.disk.is_zero() && !has_room_for(app, volume) => format!(
                    "{id} must have a `disk` of 0 or of at least the volume's size, to hold the \
                     files of backup.command"
                ),
                Some(app) => match app.obstacle_to_scratch().filter(|_| needs_scratch) {
                    Some(why) => format!("{id} {why}"),
                    None => continue,
                },
            };
            problems.push(Problem::new("/backup/app", message).under(&wanted.place));
        }
        for problem in problems {
            self.report(problem, NO_PATH_PREFIX);
        }
    }
}

fn has_room_for(app: &App, volume: &App) -> bool {
    !volume.is_unsized_volume() && app.disk.to_f64() >= volume.volume_mib() as f64
}

impl Proposal {
    /// Whether the proposal changes a named volume, or an app that mounts one before or afterwards.
    pub fn concerns_named_volumes(&self) -> bool {
        let apps = self.apps.iter();
        let mut definitions = apps.flat_map(|app| app.before.iter().chain(&app.after));
        !self.volumes.is_empty() || definitions.any(|one| one.app.has_mounts())
    }

    /// The names of the volumes that the changed apps mount afterwards.
    pub fn mounted_names(&self) -> BTreeSet<&str> {
        let afters = self.apps.iter().filter_map(|app| app.after.as_ref());
        afters.flat_map(|one| one.app.mounted_names()).collect()
    }
}

fn refuse(message: String) -> Result<(), Error> {
    Err(Error::invalid("/volumes", message))
}

/// Checks the rules about several apps of one volume. The messages name no app outside the change,
/// because the caller may not be allowed to see it.
pub(super) fn check_mounts(catalog: &Catalog, proposal: &Proposal) -> Result<(), Error> {
    if !proposal.concerns_named_volumes() {
        return Ok(());
    }
    let layout = Layout::new(catalog, &proposal.apps);
    for removed in proposal.volumes.iter().filter(|one| one.after.is_none()) {
        let name = removed.id.shown();
        if !layout.apps_of(&name).is_empty() {
            return refuse(format!(
                "The volume {name} cannot be removed while an app mounts it. `tepui volumes` \
                 lists its apps."
            ));
        }
    }
    for name in proposal.mounted_names() {
        check_writers(name, &layout, proposal)?;
        check_steps(name, &layout, catalog, proposal)?;
    }
    Ok(())
}

fn check_writers(name: &str, layout: &Layout<'_>, proposal: &Proposal) -> Result<(), Error> {
    let mut writers = Vec::new();
    let mut has_exclusive = false;
    // Steps take turns with each other, and `check_steps` compares them with the services.
    let apps = layout.apps_of(name).into_iter();
    for definition in apps.filter(|one| !one.app.is_step()) {
        let access = definition.app.running_access_to(name);
        has_exclusive |= access == Some(Access::Exclusive);
        if access > Some(Access::Read) {
            writers.push(definition);
        }
    }
    if writers.len() < 2 || !has_exclusive {
        return Ok(());
    }
    refuse(format!(
        "Both {} and {} would write to the volume {name}. Set `readOnly: true` in the mount of an \
         app that only reads. If the apps can write at the same time, set `concurrent: true` in \
         the mounts of all writers, and `upgradeStrategy.maximumOverCapacity: 0` in each one that \
         must not run beside its own replacement, such as a database.",
        describe(writers[0], proposal),
        describe(writers[1], proposal)
    ))
}

fn describe(definition: &Definition, proposal: &Proposal) -> String {
    if definition.version == proposal.version {
        definition.app.id.to_string()
    } else {
        String::from("another app")
    }
}

/// A step may take a volume from a service only if that service waits for the step.
fn check_steps(
    name: &str,
    layout: &Layout<'_>,
    catalog: &Catalog,
    proposal: &Proposal,
) -> Result<(), Error> {
    let apps = layout.apps_of(name).into_iter();
    let (steps, services): (Vec<_>, Vec<_>) = apps.partition(|one| one.app.is_step());
    for step in steps {
        let Some(wanted) = step.app.running_access_to(name) else {
            continue;
        };
        for service in &services {
            let access = service.app.running_access_to(name);
            if !access.is_some_and(|access| access.conflicts_with(wanted)) {
                continue;
            }
            let awaited = catalog.all_dependencies(&service.app, &proposal.apps);
            if !awaited.contains(&step.app.id) {
                return refuse(format!(
                    "Both {} and {} would write to the volume {name}. To stop the app while the \
                     step runs, add the step to the app's `dependsOn`. If both can write at the \
                     same time, set `concurrent: true` in both mounts, and make the step depend on \
                     the app.",
                    describe(service, proposal),
                    describe(step, proposal)
                ));
            }
        }
    }
    Ok(())
}
