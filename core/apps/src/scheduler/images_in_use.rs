//! Which images the scheduler still needs.

use super::Services;
use crate::api::ImageId;
use crate::definition::PathId;
use crate::images::ImagesInUse;
use alloc::collections::{BTreeMap, BTreeSet};

impl Services {
    /// This reads all tasks, so do not call it in each step.
    pub(super) fn images_in_use(&self) -> ImagesInUse {
        let mut in_use = ImagesInUse {
            current: self.apps_by_image().into_keys().collect(),
            of_releases: BTreeSet::new(),
        };
        for (project, all) in self.releases(&PathId::root()) {
            // Only a release knows the images of the project's jobs.
            let current = self.current_release(project).map(|one| one.number);
            // One that has never begun cannot be restored.
            let kept = all
                .iter()
                .filter(|one| one.state.is_open() || one.version.is_some());
            for release in kept {
                let images = match release.state.is_open() || current == Some(release.number) {
                    true => &mut in_use.current,
                    false => &mut in_use.of_releases,
                };
                images.extend(release.images.iter().map(|(used, digest)| used.id(digest)));
            }
        }
        in_use
    }

    /// For each image, the apps whose definitions or tasks use it.
    pub(super) fn apps_by_image(&self) -> BTreeMap<ImageId, BTreeSet<PathId>> {
        let tasks = self
            .services
            .values()
            .flat_map(|one| one.tasks().all().values());
        let root = PathId::root();
        let definitions = tasks.map(|task| &task.definition);
        let mut seen = BTreeSet::new();
        let mut users: BTreeMap<ImageId, BTreeSet<PathId>> = BTreeMap::new();
        for definition in definitions.chain(self.catalog.apps(&root)) {
            let app = &definition.app;
            if !seen.insert((&app.id, definition.version)) {
                continue;
            }
            let mut uses = app.image_uses();
            uses.retain(|used| !app.pins.contains_key(&used.name));
            let unpinned = uses.iter().filter_map(|used| self.pushed_image(&used.name));
            for id in app.pinned_images().into_iter().chain(unpinned) {
                let apps = users.entry(id.canonical()).or_default();
                apps.insert(app.id.clone());
            }
        }
        users
    }
}
