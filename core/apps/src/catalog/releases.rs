//! What a release adds to a draft: digests, the volumes of images, and earlier definitions.

use super::Draft;
use super::draft::NO_PATH_PREFIX;
use crate::api::GroupUpdate;
use crate::definition::{App, Definition, Group, GroupVolume, PathId, UnreachableStrategy};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_workload::Mount;

/// What the scheduler adds to the definitions of apps.
#[derive(Default)]
pub(super) struct Additions {
    pins: BTreeMap<PathId, BTreeMap<String, String>>,
    /// The paths that get an [`App::image_volume`].
    volumes: BTreeMap<PathId, Vec<String>>,
}

impl Group {
    /// The update that restores this group, with empty lists of apps and pods. It has only the
    /// lists of `later`, the update to undo. Any other would remove what that has left alone.
    pub(crate) fn outline(&self, later: Option<&GroupUpdate>) -> GroupUpdate {
        let has = |list: fn(&GroupUpdate) -> bool| later.is_none_or(list);
        let outline_inner = |inner: &Group| {
            let mut listed = later
                .into_iter()
                .flat_map(|one| one.groups.iter().flatten());
            inner.outline(listed.find(|one| one.id == inner.id))
        };
        GroupUpdate {
            id: self.id.clone(),
            apps: has(|one| one.apps.is_some()).then(Vec::new),
            pods: has(|one| one.pods.is_some()).then(Vec::new),
            groups: has(|one| one.groups.is_some())
                .then(|| self.groups.iter().map(outline_inner).collect()),
            dependencies: Some(self.dependencies.clone()),
            enforce_role: None,
            volumes: has(|one| one.volumes.is_some()).then(|| self.volumes.clone()),
        }
    }
}

impl Draft<'_> {
    /// Sets the digests of apps that the draft will get, and the paths that get volumes.
    pub fn complete_with(
        &mut self,
        pins: BTreeMap<PathId, BTreeMap<String, String>>,
        volumes: BTreeMap<PathId, Vec<String>>,
    ) {
        self.additions = Additions { pins, volumes };
    }

    /// Gives an app its digests and the volumes of its image. An image that keeps its name keeps
    /// its digest by default, so that no change of another setting changes what runs.
    pub(super) fn complete(&mut self, app: &mut App) {
        let is_revert = self.reclaimed.contains_key(&app.id);
        if let Some(pins) = self.additions.pins.remove(&app.id) {
            app.pins = pins;
        } else if !is_revert && let Some(before) = self.catalog.app(&app.id) {
            app.pins.clone_from(&before.app.pins);
        }
        if !app.pins.is_empty() {
            let uses = app.image_uses();
            (app.pins).retain(|name, _| uses.iter().any(|used| used.name == *name));
        }
        for path in self.additions.volumes.remove(&app.id).unwrap_or_default() {
            let (Some(id), Some(container)) = (app.image_volume(&path), &mut app.container) else {
                continue;
            };
            container.mounts.push(Mount {
                volume: id.shown(),
                container_path: path,
                ..Mount::default()
            });
            app.unreachable = UnreachableStrategy::Disabled;
        }
    }

    /// Defines the volumes of images that the draft's apps mount, and that no group lists.
    pub fn define_image_volumes(&mut self) {
        let mut needed = Vec::new();
        for wanted in self.apps.values().flatten() {
            let app = &wanted.app;
            let mounts = app.mounts().iter().filter(|one| app.is_image_volume(one));
            needed.extend(mounts.filter_map(|one| PathId::of_volume_name(&one.volume)));
        }
        for id in needed {
            if matches!(self.volumes.get(&id), Some(Some(_))) {
                continue;
            }
            // A stored one stays as it is.
            self.volumes.remove(&id);
            if self.catalog.app(&id).is_none() {
                self.put_volume(GroupVolume::default().to_app(id), NO_PATH_PREFIX);
            }
        }
    }

    /// Lets the tasks of an app keep running if it only gains digests.
    pub fn pin_in_place(&mut self, id: &PathId) {
        if let Some(Some(wanted)) = self.apps.get_mut(id) {
            wanted.runs_pins = true;
        }
    }

    /// Adds the definitions of a kept release. Its `groups` remove the apps that it lacks.
    pub fn restore(&mut self, definitions: &[Arc<Definition>], groups: &[GroupUpdate]) {
        self.keeps_roles = true;
        self.is_revert = true;
        for definition in definitions {
            let app = self.prepare_revert(definition);
            self.put(app, None, NO_PATH_PREFIX);
        }
        for group in groups {
            self.put_group(group, NO_PATH_PREFIX);
        }
    }
}
