//! Collects the changes of a request, and validates each app in it.

use super::Catalog;
use crate::Config;
use crate::api::{AppChange, AppDifference, Error, GroupUpdate, Mode, Problem};
use crate::definition::{App, DEPENDENCIES_MAX, Definition, Group, PathId, Ratio, Version};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::resources::Scalar;
use tepui_workload::{Constraint, Conventions};

/// The maximum number of problems in one response.
const PROBLEMS_MAX: usize = 1_000;
/// The limit on the compiled size of the new patterns in one request. Compiling them blocks the
/// leader.
const PATTERN_BYTES_MAX: usize = 24 << 20;
/// The `place` of an app or group whose problems are reported without a prefix in their JSON paths.
pub(super) const NO_PATH_PREFIX: &str = "";

/// Returns the largest actual size of an app's volume with this index, if that is known.
type Granted<'a> = &'a dyn Fn(&PathId, usize) -> Option<Scalar>;
/// Returns the last definition of a named volume that is unused.
type Unused<'a> = &'a dyn Fn(&PathId) -> Option<Arc<Definition>>;

/// Changes on top of the catalog. `None` removes an app or a group.
pub struct Draft<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) config: &'a Config,
    pub(super) version: Version,
    pub(super) apps: BTreeMap<PathId, Option<Wanted>>,
    /// The named volumes, in their stored form.
    pub(super) volumes: BTreeMap<PathId, Option<Wanted>>,
    /// The dependencies of each group that this draft changes. `None` removes the group.
    pub(super) groups: BTreeMap<PathId, Option<Vec<PathId>>>,
    /// The `enforceRole` values that the request sets for groups.
    pub(super) enforced: BTreeMap<PathId, bool>,
    pub(super) problems: Vec<Problem>,
    pub(super) hints: Vec<String>,
    /// Whether apps revert to earlier versions, which keep their roles regardless of what their
    /// groups enforce.
    pub(super) keeps_roles: bool,
    /// Whether the named volumes revert to earlier versions, which may have smaller sizes.
    pub(super) is_revert: bool,
    pub(super) granted: Granted<'a>,
    pub(super) unused: Unused<'a>,
    /// The index of the intent's change that is being added.
    pub(super) change_index: usize,
    /// See [`super::Proposal::origin`].
    pub(super) origins: BTreeMap<PathId, usize>,
    pattern_bytes: usize,
    /// For each app that reverts to an earlier version, the service ports that were assigned to
    /// that version. See [`Wanted::reclaimed`].
    pub(super) reclaimed: BTreeMap<PathId, Vec<u16>>,
    pub(super) additions: super::releases::Additions,
}

pub(super) struct Wanted {
    pub app: App,
    /// If set, the value to use for the app's [`Definition::restarted_at`], which is the version of
    /// its last restart.
    pub restarted_at: Option<Version>,
    /// The assigned service ports of the earlier version to which the app reverts.
    pub reclaimed: Vec<u16>,
    /// The JSON path of the app in the request, for errors.
    pub place: String,
    /// Set if the app gets a new version even if its definition is the same.
    pub renewal: Option<Renewal>,
    /// Whether the app's tasks already run the digests that it gains.
    pub runs_pins: bool,
}

/// Why an app is part of a deployment, whether or not the request changes it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Renewal {
    /// The [`Definition::run_order`] of a step that must run.
    pub run_order: Option<Version>,
    /// For an app that no change defines: by how many stages it follows the last change. This keeps
    /// the order of the deployment from which the app is taken over.
    pub delay: u32,
}

impl<'a> Draft<'a> {
    /// Starts an empty set of changes on top of `catalog`, which will get `version`. `granted`
    /// returns the actual size of an app's volume, so that validation can reject shrinking it.
    pub fn new(
        catalog: &'a Catalog,
        config: &'a Config,
        version: Version,
        granted: Granted<'a>,
        unused: Unused<'a>,
    ) -> Draft<'a> {
        Draft {
            catalog,
            config,
            version,
            apps: BTreeMap::new(),
            volumes: BTreeMap::new(),
            groups: BTreeMap::new(),
            enforced: BTreeMap::new(),
            problems: Vec::new(),
            hints: Vec::new(),
            keeps_roles: false,
            is_revert: false,
            granted,
            unused,
            change_index: 0,
            origins: BTreeMap::new(),
            pattern_bytes: 0,
            reclaimed: BTreeMap::new(),
            additions: Default::default(),
        }
    }

    /// Call this before each change of an intent, with its index.
    pub fn begin_change(&mut self, index: usize) {
        self.change_index = index;
    }

    /// Returns the app of an `earlier` version, for reverting to it. Service ports that it cannot
    /// get back are reset to 0. Also records which of its ports the scheduler had assigned, so that
    /// [`Self::put`] does not treat them as chosen by the user.
    pub(super) fn prepare_revert(&mut self, earlier: &Definition) -> App {
        let id = &earlier.app.id;
        self.reclaimed
            .insert(id.clone(), earlier.assigned_ports.clone());
        let current = self.catalog.app(id).map(|current| &**current);
        let mut app = self.catalog.ports.reclaim(earlier, current);
        app.conventions.get_or_insert(Conventions::Docker);
        app
    }

    /// Converts an earlier version of a group into the update that restores it. The update lists
    /// all apps, pods and subgroups of that version, so applying it also removes the members that
    /// were added since.
    fn prepare_group_revert(&mut self, group: &Group) -> GroupUpdate {
        let all = group.apps.iter().map(|app| self.prepare_revert(app));
        let (pods, apps) = all.partition(|app| app.pod.is_some());
        GroupUpdate {
            id: group.id.clone(),
            apps: Some(apps),
            pods: Some(pods),
            enforce_role: None,
            volumes: Some(group.volumes.clone()),
            groups: Some(
                group
                    .groups
                    .iter()
                    .map(|g| self.prepare_group_revert(g))
                    .collect(),
            ),
            dependencies: Some(group.dependencies.clone()),
        }
    }

    fn existing(&self, id: &PathId) -> Result<&'a Arc<Definition>, Error> {
        let listed = self.catalog.apps.get(id);
        let definition = listed.map(|listed| &listed.definition);
        definition.ok_or_else(|| Error::NoApp(id.clone()))
    }

    pub(super) fn report(&mut self, problem: Problem, place: &str) {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(problem.under(place));
        }
    }

    /// Normalises and validates an app, and adds it to the draft as created or updated. Problems
    /// are collected under the JSON path `place`. `restarted_at` overrides the version of the app's
    /// last restart, before which all tasks count as outdated.
    pub(super) fn put(&mut self, mut app: App, restarted_at: Option<Version>, place: &str) {
        self.complete(&mut app);
        app.normalise();
        self.choose_role(&mut app, place);
        let role = app.group_role().unwrap_or(&self.config.role).clone();
        self.replace_foreign_roles(&mut app, &role);
        let before = self.catalog.app(&app.id).map(|before| &*before.app);
        self.settle_conventions(&mut app, before, place);
        let is_revert = self.reclaimed.contains_key(&app.id);
        let mut trimmed = None;
        if is_revert && let Some(current) = before {
            let granted = |index| (self.granted)(&current.id, index);
            trimmed = super::volumes::keep_created(&mut app, current, granted);
            // A lower `keep` would delete backups, which no person has ordered.
            if let (Some(earlier), Some(newest)) = (&mut app.backup, &current.backup) {
                earlier.keep_like(newest);
            }
        }
        let before = trimmed.as_ref().or(before);
        // Compiling regular expressions blocks the leader, so limit their total in one request.
        let stored = before.map_or(&[][..], |before| &before.constraints);
        let new = app
            .constraints
            .iter()
            .filter(|constraint| !stored.contains(constraint));
        let of_disks = app
            .disk_constraints
            .iter()
            .map(|(_, constraint)| constraint);
        let cost: usize = new.chain(of_disks).map(Constraint::cost).sum();
        self.pattern_bytes += cost;
        if cost > 0 && self.pattern_bytes > PATTERN_BYTES_MAX {
            let message = "The request has too many regular expressions. Use fewer or simpler \
                           ones, or send it in several parts.";
            self.report(Problem::new("/constraints", message), place);
            // Keep the validation below from compiling these patterns.
            app.constraints.clear();
            app.disk_constraints.clear();
        }
        for problem in app.problems(before, self.config) {
            self.report(problem, place);
        }
        // Skip the check for shrinking volumes if the app is being reverted. A revert may specify a
        // smaller volume, in which case the volume keeps its size.
        if !is_revert
            && let Some(before) = before
            && let Some(problem) = app.shrinkage(before, |index| (self.granted)(&app.id, index))
        {
            self.report(problem, place);
        }
        let id = app.id.clone();
        self.origins.insert(id.clone(), self.change_index);
        let wanted = Wanted {
            app,
            restarted_at,
            reclaimed: self.reclaimed.remove(&id).unwrap_or_default(),
            place: place.into(),
            renewal: None,
            runs_pins: false,
        };
        // `Some(Some(_))` means that the draft already creates or updates this app.
        if let Some(Some(_)) = self.apps.insert(id.clone(), Some(wanted)) {
            let message = format!("'{id}' occurs more than once");
            self.report(Problem::new("/id", message), place);
        }
    }

    fn settle_conventions(&mut self, app: &mut App, before: Option<&App>, place: &str) {
        for path in app.inherit_conventions(before) {
            self.hints.push(format!(
                "{}: {path} is not mounted, because a volume that is listed after it has its \
                 files. Remove it, or move it to /unused{path} if it is a persistent volume.",
                app.id
            ));
        }
        if let Some(problem) = before.and_then(|before| app.uncovered_mount(before)) {
            self.report(problem, place);
        }
    }

    /// Adds one app's change to the draft. Fails if the app's existence contradicts `mode`; other
    /// problems are collected under the JSON path `place`.
    pub fn change_app(
        &mut self,
        id: &PathId,
        change: &AppChange,
        mode: Mode,
        place: &str,
    ) -> Result<(), Error> {
        let before = self.catalog.app(id).map(|before| &*before.app);
        match (mode, before) {
            (Mode::Create, Some(_)) => return Err(Error::AppExists(id.clone())),
            (Mode::Update, None) => return Err(Error::NoApp(id.clone())),
            _ => {}
        }
        let result = match change {
            AppChange::Replace(app) => Ok(App::clone(app)),
            AppChange::Invalid(problems) => Err(problems.clone()),
            AppChange::Scale(instances) => Ok(scaled(&self.existing(id)?.app, *instances)),
            AppChange::Revert(version) => {
                self.existing(id)?;
                let earlier = self
                    .catalog
                    .archive
                    .get(id, *version)
                    .ok_or_else(|| Error::NoAppVersion(id.clone(), *version))?;
                Ok(self.prepare_revert(&earlier))
            }
        };
        match result {
            Ok(mut app) => {
                app.id = id.clone();
                self.put(app, None, place);
            }
            Err(problems) => problems.into_iter().for_each(|p| self.report(p, place)),
        }
        Ok(())
    }

    pub fn delete_app(&mut self, id: &PathId) -> Result<(), Error> {
        self.existing(id)?;
        self.apps.insert(id.clone(), None);
        Ok(())
    }

    /// Recreates a removed app or named volume from its `earlier` definition. Does nothing if the
    /// id is in use.
    pub fn revive(&mut self, earlier: &Definition) {
        self.keeps_roles = true;
        self.is_revert = true;
        if self.catalog.app(&earlier.app.id).is_some() {
            return;
        }
        if earlier.app.id.is_named_volume() {
            self.put_volume(App::clone(&earlier.app), NO_PATH_PREFIX);
        } else {
            let app = self.prepare_revert(earlier);
            self.put(app, None, NO_PATH_PREFIX);
        }
    }

    /// Adds a new version of an app that replaces all its tasks. Does nothing for a suspended app.
    pub fn restart(&mut self, id: &PathId, place: &str) -> Result<(), Error> {
        let app = &self.existing(id)?.app;
        if app.instances > 0 {
            self.put(App::clone(app), Some(self.version), place);
        }
        Ok(())
    }

    /// Makes an app part of the deployment, unless the draft removes it.
    pub fn renew(&mut self, id: &PathId, renewal: Renewal) {
        if !self.apps.contains_key(id)
            && let Some(current) = self.catalog.app(id)
        {
            let unchanged = Wanted {
                app: App::clone(&current.app),
                restarted_at: None,
                reclaimed: Vec::new(),
                place: NO_PATH_PREFIX.into(),
                renewal: None,
                runs_pins: false,
            };
            self.apps.insert(id.clone(), Some(unchanged));
        }
        if let Some(Some(wanted)) = self.apps.get_mut(id) {
            wanted.renewal = Some(renewal);
        }
    }

    fn existing_group(&self, id: &PathId) -> Result<(), Error> {
        if self.catalog.has_group(id) {
            Ok(())
        } else {
            Err(Error::NoGroup(id.clone()))
        }
    }

    /// Multiplies the instances of all apps in a group by `factor`, rounded up and within each
    /// app's limits. This implements the API's `scaleBy`. The changes are only added to the draft,
    /// and take effect when it is committed.
    pub fn scale_group(&mut self, id: &PathId, factor: Ratio, place: &str) -> Result<(), Error> {
        self.existing_group(id)?;
        for definition in self.catalog.apps(id) {
            let instances = factor.ceil(u64::from(definition.app.instances));
            let mut instances = u32::try_from(instances).unwrap_or(u32::MAX);
            if definition.app.every_agent {
                instances = instances.min(1);
            }
            if instances > 0
                && let Some(rules) = definition.app.autoscale
            {
                instances = rules.bounded(instances);
            }
            self.put(scaled(&definition.app, instances), None, place);
        }
        Ok(())
    }

    pub fn delete_group(&mut self, id: &PathId) -> Result<(), Error> {
        self.existing_group(id)?;
        self.remove_group(id);
        Ok(())
    }

    /// Marks a group and all apps and groups below it for removal, except those that the draft
    /// already changes.
    ///
    /// In the draft's maps, the value `None` marks a removal.
    fn remove_group(&mut self, id: &PathId) {
        for (app, _) in id.within(&self.catalog.apps) {
            self.apps.entry(app.clone()).or_insert(None);
        }
        for (volume, _) in id.within(&self.catalog.volumes) {
            self.volumes.entry(volume.clone()).or_insert(None);
        }
        for (group, _) in id.within(&self.catalog.groups) {
            // The root group cannot be removed, so it only loses its dependencies.
            let emptied = if group.is_root() {
                Some(Vec::new())
            } else {
                None
            };
            self.groups.entry(group.clone()).or_insert(emptied);
        }
    }

    /// Adds the creation or update of a group to the draft, with all its members. With
    /// `Mode::Create`, fails if a group or an app has that id. With `Mode::Update`, fails if the
    /// group does not exist.
    pub fn change_group(
        &mut self,
        group: &GroupUpdate,
        mode: Mode,
        place: &str,
    ) -> Result<(), Error> {
        let id = &group.id;
        // The root group always exists, but may be "created" while it is the catalog's only entry.
        let has_only_root = self.catalog.apps.len() + self.catalog.groups.len() == 1;
        let is_new_root = id.is_root() && has_only_root && self.catalog.volumes.is_empty();
        match mode {
            Mode::Create if self.catalog.has_group(id) && !is_new_root => {
                return Err(Error::GroupExists(id.clone()));
            }
            Mode::Create if self.catalog.app(id).is_some() => {
                return Err(Error::AppExists(id.clone()));
            }
            Mode::Update => self.existing_group(id)?,
            _ => {}
        }
        self.put_group(group, place);
        Ok(())
    }

    /// Validates a group and adds it to the draft, with its apps, pods and subgroups. Each level of
    /// the recursion has a longer id, which limits its depth.
    ///
    /// Problems are collected under the JSON path `place`.
    pub(super) fn put_group(&mut self, group: &GroupUpdate, place: &str) {
        let id = &group.id;
        // The API would read `/a/versions` as the versions of `/a`.
        if id.parts().any(|part| part == "versions") {
            let message = "must not contain the reserved keyword versions: rename that group";
            self.report(Problem::new("/id", message), place);
        }
        // An update without dependencies keeps the stored ones.
        let before = self.catalog.groups.get(id).map(|info| &info.dependencies);
        let dependencies: BTreeSet<PathId> = group
            .dependencies
            .as_ref()
            .or(before)
            .into_iter()
            .flatten()
            .cloned()
            .collect();
        if dependencies.len() > DEPENDENCIES_MAX {
            let message = format!("must not have more than {DEPENDENCIES_MAX} entries");
            self.report(Problem::new("/dependencies", message), place);
        }
        let dependencies = Some(dependencies.into_iter().collect());
        // `Some(Some(_))` means that the draft already creates or updates this group.
        if let Some(Some(_)) = self.groups.insert(id.clone(), dependencies) {
            let message = format!("'{id}' occurs more than once");
            self.report(Problem::new("/id", message), place);
        }
        self.set_enforcement(group, place);
        self.put_volumes(group, place);
        for (key, list) in [("apps", &group.apps), ("pods", &group.pods)] {
            for (index, app) in list.iter().flatten().enumerate() {
                let place = format!("{place}/{key}({index})");
                if self.require_member(id, &app.id, &place) {
                    self.put(app.clone(), None, &place);
                }
            }
        }
        for (index, inner) in group.groups.iter().flatten().enumerate() {
            let place = format!("{place}/groups({index})");
            if self.require_member(id, &inner.id, &place) {
                self.put_group(inner, &place);
            }
        }
        self.remove_unlisted(group);
    }

    /// Whether `id` lies below `group`. Reports a problem if it does not. This validates the apps
    /// and subgroups that a request lists in a group. The caller skips a member if the result is
    /// false. `place` is the member's JSON path in the request.
    fn require_member(&mut self, group: &PathId, id: &PathId, place: &str) -> bool {
        let is_member = group != id && group.contains(id);
        if !is_member {
            let message = format!("Identifier {id} is not child of {group}. Use a relative path.");
            self.report(Problem::new("/id", message), place);
        }
        is_member
    }

    /// Marks for removal the direct members of a group that its update omits. An update's lists of
    /// apps, pods and subgroups are complete, but a list that is `None` removes nothing.
    fn remove_unlisted(&mut self, group: &GroupUpdate) {
        let id = &group.id;
        let is_child = |other: &PathId| other.ancestors().next() == Some(id.as_str());
        for (app, stored) in id.within(&self.catalog.apps).filter(|(a, _)| is_child(a)) {
            let is_pod = stored.definition.app.pod.is_some();
            let list = if is_pod { &group.pods } else { &group.apps };
            if list.is_some() {
                // Mark the app as removed, unless the request lists it. A listed app is already in
                // the draft, and stays as it is.
                self.apps.entry(app.clone()).or_insert(None);
            }
        }
        let Some(listed) = &group.groups else { return };
        let listed: BTreeSet<&PathId> = listed.iter().map(|inner| &inner.id).collect();
        for (inner, _) in id.within(&self.catalog.groups) {
            if is_child(inner) && !listed.contains(inner) {
                self.remove_group(inner);
            }
        }
    }

    /// Adds the changes that restore a group, with all its members, to an earlier version.
    pub fn revert_group(&mut self, id: &PathId, version: Version) -> Result<(), Error> {
        let earlier = self.catalog.group_at(id, version)?;
        self.is_revert = true;
        let update = self.prepare_group_revert(&earlier);
        self.put_group(&update, NO_PATH_PREFIX);
        Ok(())
    }

    /// Adds the changes that roll a deployment back: each of `apps` returns to its `before`
    /// version, or is removed if it had none. `groups` and `enforced` contain the previous
    /// dependencies and `enforceRole` values of the groups that the deployment changed, and
    /// `volumes` the previous versions of its named volumes.
    pub fn undo(
        &mut self,
        apps: &[AppDifference],
        volumes: &[(PathId, Option<Version>)],
        groups: &[(PathId, Option<Vec<PathId>>)],
        enforced: &[(PathId, bool)],
    ) {
        // The restored apps keep their earlier roles, regardless of what their groups enforce.
        self.keeps_roles = true;
        self.is_revert = true;
        self.enforced.extend(enforced.iter().cloned());
        for difference in apps {
            if let Some(before) = &difference.before {
                // Restore the time of the last restart too, so that the rollback does not outdate
                // the tasks of that version.
                let app = self.prepare_revert(before);
                self.put(app, Some(before.restarted_at), NO_PATH_PREFIX);
            } else {
                self.apps.insert(difference.id.clone(), None);
            }
        }
        self.undo_volumes(volumes);
        // Handle inner groups first. A group that the deployment created stays if later changes
        // have added members to it.
        for (id, before) in groups.iter().rev() {
            let mut apps = id.within(&self.catalog.apps);
            let mut volumes = id.within(&self.catalog.volumes);
            let mut inner = id.within(&self.catalog.groups).skip(1);
            // In the draft's maps, the value `None` marks a removal. So `Some(None)` from `get`
            // means that the draft removes that member.
            let is_empty = apps.all(|(app, _)| matches!(self.apps.get(app), Some(None)))
                && volumes.all(|(volume, _)| matches!(self.volumes.get(volume), Some(None)))
                && inner.all(|(group, _)| matches!(self.groups.get(group), Some(None)));
            let dependencies = match before {
                Some(dependencies) => Some(dependencies.clone()),
                None if is_empty => None,
                None => Some(Vec::new()),
            };
            self.groups.insert(id.clone(), dependencies);
        }
    }
}

fn scaled(app: &App, instances: u32) -> App {
    App {
        instances,
        ..app.clone()
    }
}
