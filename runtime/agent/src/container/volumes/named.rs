//! Named volumes: persistent volumes that tasks mount by reference, without having them as a
//! resource. Any number of containers may mount one, and none of them changes its owners.

use super::{Directories, VOLUMES, VolumeMount, relative_path, required_directory, seeds};
use crate::container::user::User;
use std::path::Path;
use tepui_core::model::VolumeRef;
use tepui_core::resources::{Resource, Resources};
use tepui_isolation::launch::Numbering;
use tepui_isolation::spec::Persistent;
use tepui_mesos::v1::NamedVolumeMount;

/// The maximum number of mounts of named volumes in one container.
const MOUNTS_MAX: usize = 256;

/// A named volume that is ready to be mounted.
#[derive(Clone, Debug)]
pub(crate) struct Opened<'a> {
    pub(crate) mount: VolumeMount<'a>,
    is_empty: bool,
}

impl Opened<'_> {
    /// How an image uses this volume.
    pub(crate) fn persistent(&self) -> Persistent {
        Persistent {
            is_named: true,
            is_empty: self.is_empty,
            ..self.mount.persistent(None)
        }
    }
}

/// What users call the volume.
pub(crate) fn name_of(mount: &NamedVolumeMount) -> &str {
    mount.name.as_deref().unwrap_or_default()
}

/// Whether `mount` refers to the volume with this role and persistence id.
pub(crate) fn is_of(mount: &NamedVolumeMount, role: &str, id: &str) -> bool {
    mount.role.as_deref() == Some(role) && mount.persistence_id.as_deref() == Some(id)
}

/// Whether `mount` refers to the volume in `volume_dir`, which may have been destroyed.
pub(super) fn leads_to(mount: &NamedVolumeMount, volume_dir: &Path) -> bool {
    let role = mount.role.as_deref().unwrap_or_default();
    let id = mount.persistence_id.as_deref().unwrap_or_default();
    volume_dir.ends_with(Path::new(VOLUMES).join(relative_path(role, id)))
}

/// The volume among the agent's `resources` to which `mount` refers.
pub(crate) fn find<'a>(resources: &'a Resources, mount: &NamedVolumeMount) -> Option<&'a Resource> {
    resources.iter().find(|item| {
        let both = item.kind.reserved_role().zip(item.kind.volume());
        both.is_some_and(|(role, volume)| is_of(mount, role.as_str(), &volume.id))
    })
}

/// Checks that the mounts in a task's message are among those that the master has `authorized`. A
/// scheduler of the native protocol sends the two lists independently.
pub(crate) fn check(mounts: &[NamedVolumeMount], authorized: &[VolumeRef]) -> Result<(), String> {
    if mounts.len() > MOUNTS_MAX {
        return Err(format!("it mounts more than {MOUNTS_MAX} named volumes"));
    }
    for mount in mounts {
        let allows = |allowed: &VolumeRef| {
            is_of(mount, allowed.role.as_str(), &allowed.persistence_id)
                && (mount.read_only == Some(true) || !allowed.read_only)
        };
        if !authorized.iter().any(allows) {
            let name = name_of(mount).escape_debug();
            return Err(format!(
                "volume {name}: the master has not authorized this mount"
            ));
        }
    }
    Ok(())
}

/// Finds the volume of `mount`, and creates its directory on first use. `user` is the container's
/// user and group, unless its helper process looks them up in an image. Blocks.
///
/// # Errors
/// If the agent has no such volume, its data is missing, or an I/O operation fails.
pub(crate) fn open<'a>(
    directories: &Directories,
    numbering: Numbering,
    mount: &'a NamedVolumeMount,
    user: Option<(u32, u32)>,
) -> Result<Opened<'a>, String> {
    let failed = |why: String| format!("volume {}: {why}", name_of(mount).escape_debug());
    let kept = directories.kept();
    let found = find(&kept, mount).and_then(|item| Some((item, item.kind.volume()?)));
    let Some((item, volume)) = found else {
        let id = mount.persistence_id.as_deref().unwrap_or_default();
        return Err(failed(format!(
            "this agent has no volume '{}': it was moved or wiped",
            id.escape_debug()
        )));
    };
    let directory = required_directory(directories.root(), item, volume).map_err(failed)?;
    directories.request_seed(&directory).map_err(failed)?;
    let provided = directories.provide(&directory, &User::default());
    provided.map_err(failed)?;
    let read_only = mount.read_only == Some(true);
    let writer = if read_only { None } else { user };
    let is_empty = seeds::staging_of(&directory)
        .and_then(|staging| numbering.prepare(&directory, &staging, writer))
        .map_err(|error| failed(format!("cannot prepare {}: {error}", directory.display())))?;
    Ok(Opened {
        mount: VolumeMount {
            directory,
            path: mount.container_path.as_deref().unwrap_or_default(),
            read_only,
        },
        is_empty,
    })
}
