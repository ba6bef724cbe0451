//! Tells the agent how to treat the persistent and named volumes of a task or a task group.

use crate::{Placement, TaskSpec};
use alloc::boxed::Box;
use alloc::vec::Vec;
use tepui_core::model::VolumeRef;
use tepui_mesos_v1::v1;

/// The references of a task's mounts. That of an unresolved mount matches no volume, so the task
/// never starts without its data.
pub(crate) fn references(spec: &TaskSpec) -> Vec<VolumeRef> {
    let mut references = Vec::new();
    for (index, mount) in spec.mounts().iter().enumerate() {
        let row = spec.mounted.get(index);
        references.push(VolumeRef {
            name: row.map_or(&mount.volume, |row| &row.name).clone(),
            role: row.map(|row| row.role.clone()).unwrap_or_default(),
            persistence_id: row
                .map(|row| row.persistence_id.clone())
                .unwrap_or_default(),
            read_only: mount.read_only,
        });
    }
    references
}

/// The same references for the agent's runtime, with their paths.
pub(super) fn named(spec: &TaskSpec) -> Vec<v1::NamedVolumeMount> {
    let mut named = Vec::new();
    for (index, reference) in references(spec).into_iter().enumerate() {
        let path = spec.mounts()[index].container_path.trim_end_matches('/');
        named.push(v1::NamedVolumeMount {
            name: Some(reference.name),
            role: Some(reference.role.as_str().into()),
            persistence_id: Some(reference.persistence_id),
            container_path: Some(path.into()),
            read_only: Some(reference.read_only),
            is_unsized: spec.mounted.get(index).map(|row| row.is_unsized),
        });
    }
    named
}

/// Whether the placement includes persistent volumes.
pub(crate) fn has_volumes(placement: &Placement) -> bool {
    let mut items = placement.resources.iter();
    items.any(|item| item.kind.volume().is_some())
}

/// The options for the volumes in `placement`, which all tasks in `specs` share, and for their
/// named volumes. `None` if there are no volumes.
pub(crate) fn volume_options<'a>(
    specs: impl IntoIterator<Item = &'a TaskSpec>,
    placement: &Placement,
) -> Option<v1::VolumeOptions> {
    let mut has_any = has_volumes(placement);
    let mut has_image = false;
    let mut is_enforced = false;
    for spec in specs {
        if let Some(container) = &spec.container {
            has_any |= !container.mounts.is_empty();
            has_image |= container.image.is_some();
            is_enforced |= container.options.enforces_volume_size;
        }
    }
    has_any.then_some(v1::VolumeOptions {
        seed_from_image: Some(has_image),
        soft_size: Some(!is_enforced),
    })
}

/// Adds `options` to a task's `ContainerInfo`, and creates that if it is missing.
pub(super) fn add_options(
    container: &mut Option<Box<v1::ContainerInfo>>,
    options: Option<v1::VolumeOptions>,
) {
    if options.is_some() {
        let container = container.get_or_insert_default();
        container
            .r#type
            .get_or_insert(v1::container_info::Type::Mesos);
        container.volume_options = options;
    }
}
