//! Builds the tree of apps and subgroups below a group, for the group's current version or an
//! earlier one.

use super::Catalog;
use crate::api::Error;
use crate::definition::{Group, GroupInfo, GroupVolume, PathId, Version};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

impl Catalog {
    pub fn has_group(&self, id: &PathId) -> bool {
        self.groups.contains_key(id)
    }

    pub fn group_count(&self) -> usize {
        self.groups.len()
    }

    /// Returns the versions at which the group changed, newest first, as far as they are kept. They
    /// come from the revisions, each of which stores what one change replaced. Returns `None` if
    /// the group does not exist.
    pub fn group_versions(&self, id: &PathId) -> Option<Vec<Version>> {
        let mut versions = vec![self.groups.get(id)?.version];
        for revision in self.revisions.iter().rev() {
            let found = revision.groups.binary_search_by(|(group, _)| group.cmp(id));
            let Ok(index) = found else { continue };
            // Stop at the change that created the group. The root has version 0 before the first
            // change, which is not a real version either.
            match &revision.groups[index].1 {
                Some(before) if before.version != Version::default() => {
                    versions.push(before.version);
                }
                _ => break,
            }
        }
        versions.truncate(self.versions_max);
        Some(versions)
    }

    /// The group as it is now.
    pub fn group(&self, id: &PathId) -> Option<Group> {
        self.group_at(id, self.version()).ok()
    }

    /// Reconstructs the group as it was at `version`, by undoing all later revisions. `version`
    /// must be a version of this group or of the root. The API uses the result to show a version of
    /// the group, or to revert the group to it.
    pub fn group_at(&self, id: &PathId, version: Version) -> Result<Group, Error> {
        let missing = || Error::NoGroupVersion(id.clone(), version);
        let mut infos: BTreeMap<&PathId, &GroupInfo> = id.within(&self.groups).collect();
        let current = self.apps(id).chain(self.volumes(id));
        let current = current.map(|app| (&app.app.id, Arc::clone(app)));
        let mut apps: BTreeMap<_, _> = current.collect();
        // For each app that has changed since, its version at that time; `None` if it did not
        // exist.
        let mut undone = BTreeMap::new();
        let later = self.revisions.iter().rev();
        for revision in later.take_while(|revision| revision.version > version) {
            for (group, before) in revision.groups.iter().filter(|(g, _)| id.contains(g)) {
                match before {
                    Some(info) => infos.insert(group, info),
                    None => infos.remove(group),
                };
            }
            let within = revision.members().filter(|(app, _)| id.contains(app));
            undone.extend(within.map(|(app, before)| (app, *before)));
        }
        let is_revision = self.revisions.iter().any(|r| r.version == version);
        if infos.get(id).ok_or_else(missing)?.version != version && !is_revision {
            return Err(missing());
        }
        for (app, before) in undone {
            match before.and_then(|before| self.archive.get(app, before)) {
                Some(definition) => apps.insert(app, definition),
                None => apps.remove(app),
            };
        }
        let mut groups: BTreeMap<PathId, Group> = BTreeMap::new();
        for (id, info) in infos {
            groups.insert(id.clone(), empty_group(id, info));
        }
        for (app, definition) in apps {
            if app.is_named_volume() {
                if let Some(group) = app.group().and_then(|id| groups.get_mut(&id)) {
                    group.volumes.push(GroupVolume::of(&definition.app));
                }
            } else if let Some(parent) = app.ancestors().next().and_then(|p| groups.get_mut(p)) {
                parent.apps.push(definition);
            }
        }
        nest(groups).ok_or_else(missing)
    }
}

/// Builds a group from its stored settings, without members. The caller adds those.
fn empty_group(id: &PathId, info: &GroupInfo) -> Group {
    Group {
        id: id.clone(),
        dependencies: info.dependencies.clone(),
        version: info.version,
        enforce_role: info.enforce_role,
        apps: Vec::new(),
        groups: Vec::new(),
        volumes: Vec::new(),
    }
}

/// Moves each group into its parent, and returns the outermost group. A group sorts before its
/// members, so the last one in the map already has all its subgroups. This turns the flat map in
/// which groups are stored into the tree that the API returns. Returns `None` if the map is empty.
fn nest(mut groups: BTreeMap<PathId, Group>) -> Option<Group> {
    loop {
        let (id, mut group) = groups.pop_last()?;
        group.groups.reverse();
        match id.ancestors().next().and_then(|p| groups.get_mut(p)) {
            Some(parent) => parent.groups.push(group),
            None => return Some(group),
        }
    }
}
