//! Tells the agent how to treat the persistent volumes of a task or a task group.

use crate::{Placement, TaskSpec};
use alloc::boxed::Box;
use tepui_mesos_v1::v1;

/// Whether the placement includes persistent volumes.
pub(crate) fn has_volumes(placement: &Placement) -> bool {
    let mut items = placement.resources.iter();
    items.any(|item| item.kind.volume().is_some())
}

/// The options for the volumes in `placement`, which all tasks in `specs` share. `None` leaves the
/// volumes to Mesos' conventions.
pub(crate) fn volume_options<'a>(
    specs: impl IntoIterator<Item = &'a TaskSpec>,
    placement: &Placement,
) -> Option<v1::VolumeOptions> {
    if !has_volumes(placement) {
        return None;
    }
    let mut has_image = false;
    let mut is_enforced = false;
    for spec in specs {
        if !spec.defaults.has_0_4() {
            return None;
        }
        if let Some(container) = &spec.container {
            has_image |= container.image.is_some();
            is_enforced |= container.options.enforces_volume_size;
        }
    }
    Some(v1::VolumeOptions {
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
