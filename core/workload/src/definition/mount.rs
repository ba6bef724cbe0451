//! Mounts of named volumes.

use super::Container;
use super::options::is_plain_path;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use serde::{Deserialize, Serialize};
use tepui_core::model::MOUNTS_MAX;

/// The maximum length of a volume's name in a mount, in bytes.
const NAME_BYTES_MAX: usize = 255;

/// A named volume that is mounted into a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// The volume's name. Jobs give the full name, such as `/shop/data`.
    pub volume: String,
    /// The path at which the task sees the volume. A relative path starts in the sandbox.
    pub container_path: String,
    /// Whether the task can only read the volume.
    pub read_only: bool,
    /// Whether an app's tasks may write beside other writers. Jobs always may.
    pub is_concurrent: bool,
}

impl Container {
    /// The first problem with [`Self::mounts`] that does not depend on which volumes exist.
    #[must_use]
    pub fn mount_problem(&self) -> Option<String> {
        if self.mounts.len() > MOUNTS_MAX {
            return Some(format!("mount at most {MOUNTS_MAX} named volumes"));
        }
        let volumes = self.volumes.iter().map(|volume| &volume.container_path);
        let options = &self.options;
        let others = volumes
            .chain(options.tmpfs.keys())
            .chain(options.files.keys());
        let mut paths: BTreeSet<&str> = others.map(|path| path.trim_end_matches('/')).collect();
        for mount in &self.mounts {
            let name = &mount.volume;
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"/.-_".contains(&byte);
            if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_allowed) {
                return Some(format!("'{name:.64}' is not the name of a volume"));
            }
            let path = mount.container_path.trim_end_matches('/');
            let is_of_kernel = path == "/proc" || path.starts_with("/proc/");
            let absolute = format!("/{}", path.trim_prefix('/'));
            if !is_plain_path(&absolute) || is_of_kernel {
                return Some(format!(
                    "the volume {name} needs a path without . and .., other than / and /proc"
                ));
            }
            if !paths.insert(path) {
                return Some(format!(
                    "the volume {name} has the path '{path}' of another mount"
                ));
            }
        }
        None
    }

    /// Like [`Self::mount_problem`], for work that belongs to no group.
    #[must_use]
    pub fn full_mount_problem(&self) -> Option<String> {
        self.mount_problem().or_else(|| {
            let mut names = self.mounts.iter().map(|mount| &mount.volume);
            let name = names.find(|name| !is_plain_path(name))?;
            Some(format!(
                "'{name}' is not the full name of a volume, such as /shop/data"
            ))
        })
    }
}
