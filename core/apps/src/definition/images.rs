//! The images that an app names, and the digests to which a release has fixed them.

use super::{App, PathId};
use crate::api::{ImageId, ImageUse};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_workload::{Container, ContainerKind, Mount};

/// With the value `missing`, a release keeps the digest that the app's tag already has.
pub const PULL_POLICY_LABEL: &str = "TEPUI_PULL_POLICY";

impl App {
    /// The images of the app's container, or of the containers of its pod.
    #[must_use]
    pub fn image_uses(&self) -> BTreeSet<ImageUse> {
        let used = |name: &str, alias: Option<&String>| {
            let login = alias.and_then(|alias| self.secrets.sources.get(alias));
            ImageUse {
                name: name.into(),
                login: login.map(|name| name.trim_prefix('/').into()),
            }
        };
        let mut uses = BTreeSet::new();
        let alias = self.secrets.pull_config.as_ref();
        uses.extend(self.image().map(|name| used(name, alias)));
        for member in self.pod.iter().flat_map(|pod| &pod.containers) {
            let alias = member.pull_config.as_ref();
            uses.extend(member.image.as_ref().map(|name| used(name, alias)));
        }
        uses
    }

    /// The images whose digests are fixed.
    #[must_use]
    pub fn pinned_images(&self) -> BTreeSet<ImageId> {
        if self.pins.is_empty() {
            return BTreeSet::new();
        }
        let uses = self.image_uses().into_iter();
        let pinned = uses.filter_map(|used| Some(used.id(self.pins.get(&used.name)?)));
        pinned.collect()
    }

    /// Whether any of its containers has `forcePullImage`.
    #[must_use]
    pub fn always_pulls(&self) -> bool {
        let mut members = self.pod.iter().flat_map(|pod| &pod.containers);
        self.container.iter().any(|own| own.force_pull) || members.any(|own| own.force_pull)
    }

    /// See [`PULL_POLICY_LABEL`].
    pub(crate) fn keeps_pins(&self) -> bool {
        let policy = self.labels.get(PULL_POLICY_LABEL);
        policy.is_some_and(|policy| policy == "missing")
    }

    /// Whether agents that have Docker Engine run the app's tasks with it.
    pub(crate) fn prefers_engine(&self) -> bool {
        let is_engine = |own: &Container| own.kind == ContainerKind::Docker && own.image.is_some();
        self.container.iter().any(is_engine)
    }

    /// The container with which a task starts.
    pub(crate) fn pinned_container(&self) -> Option<Container> {
        let mut container = self.container.clone()?;
        if let Some(digest) = self.image().and_then(|name| self.pins.get(name)) {
            container.pin(digest);
        }
        Some(container)
    }

    /// The named volume for a path that the app's image declares with `VOLUME`. Compose's anonymous
    /// volumes have the same names, so a file that lists the path later keeps the data.
    pub(crate) fn image_volume(&self, path: &str) -> Option<PathId> {
        let text = format!("{} {path}", self.id.parts().next_back()?).to_ascii_lowercase();
        let words = text.split(|c: char| !c.is_ascii_alphanumeric());
        let name = Vec::from_iter(words.filter(|word| !word.is_empty())).join("-");
        self.id.parent()?.named_volume(&name).ok()
    }

    /// Whether a stored mount is that of an [`Self::image_volume`].
    pub(crate) fn is_image_volume(&self, mount: &Mount) -> bool {
        let volume = self.image_volume(&mount.container_path);
        volume.is_some_and(|id| id.shown() == mount.volume)
    }
}
