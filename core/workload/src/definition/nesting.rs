//! Volumes that are mounted inside other volumes.
//!
//! Mesos mounts an image's volumes in the order of their list, so `/data` hides a `/data/db` that
//! comes before it. The files below `/data/db` are then in the outer volume. If the inner mount
//! ever became visible, a database would start empty.

use super::{Container, Conventions};
use alloc::format;
use alloc::string::String;

/// Whether a mount at `outer` covers the path `inner`.
fn covers(outer: &str, inner: &str) -> bool {
    let rest = inner.strip_prefix(outer.trim_end_matches('/'));
    let is_below = |rest: &str| rest.starts_with('/') && !rest.trim_matches('/').is_empty();
    outer.starts_with('/') && rest.is_some_and(is_below)
}

impl Container {
    /// The paths in the image that are below a mount which is listed after them.
    pub fn covered_mounts(&self) -> impl Iterator<Item = &str> {
        let all = match self.image {
            Some(_) => &self.volumes[..],
            None => &[],
        };
        all.iter().enumerate().filter_map(move |(index, inner)| {
            let inner = inner.container_path.as_str();
            let mut later = all[index + 1..].iter();
            let is_covered = later.any(|outer| covers(&outer.container_path, inner));
            is_covered.then_some(inner)
        })
    }

    /// Whether the agent sorts the mounts, so that none hides another.
    #[must_use]
    pub fn sorts_mounts(&self, conventions: Conventions) -> bool {
        conventions == Conventions::Docker
            || !self.mounts.is_empty()
            || !self.options.tmpfs.is_empty()
            || self.options.sealed.is_some()
    }

    /// The covered mounts that a task with these conventions does not see.
    pub fn hidden_mounts(&self, conventions: Conventions) -> impl Iterator<Item = &str> {
        let is_sorted = self.sorts_mounts(conventions);
        self.covered_mounts().filter(move |_| !is_sorted)
    }

    /// Says why a change that would uncover the mount at `path` is refused, and what to do.
    #[must_use]
    pub fn why_hidden(path: &str) -> String {
        // An app can neither lose a persistent volume, nor reorder it. The last part of its path is
        // its name, so that must stay too.
        format!(
            "{path} was hidden by a volume that is listed after it, so its files are in that \
             volume. Remove {path}, or move it to /unused{path} if it is a persistent volume. If \
             you list it last instead, it is mounted over those files."
        )
    }
}
