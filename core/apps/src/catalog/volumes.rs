//! What a rollback does with persistent volumes that were added after its version.

use crate::definition::App;
use alloc::vec::Vec;
use tepui_core::resources::Scalar;
use tepui_workload::{Container, ContainerKind, Volume, VolumeSource};

/// Adapts a rollback from `current` to `earlier`, which may have fewer persistent volumes. An added
/// volume that any instance has received may contain data, so `earlier` gets that volume too. The
/// other added volumes are dropped. `granted` returns the largest actual size of the volume with an
/// index, or `None` if that is unknown.
///
/// Returns `current` without the dropped volumes, as the definition to validate `earlier` against.
/// Returns `None` if no volume was added.
pub(super) fn keep_created(
    earlier: &mut App,
    current: &App,
    granted: impl Fn(usize) -> Option<Scalar>,
) -> Option<App> {
    let shared = earlier.persistent_volumes().len();
    let all = current.persistent_volumes();
    // An app cannot have both kinds, so a rollback to named volumes keeps its own ones detached.
    if all.len() <= shared || earlier.has_mounts() || !current.can_use_volumes_of(earlier) {
        return None;
    }
    let last_created = (shared..all.len()).rfind(|index| granted(*index) != Some(Scalar::ZERO));
    let count = last_created.map_or(shared, |index| index + 1);
    if shared == 0 && count > 0 {
        // The earlier settings are those of an app without volumes, which can move between agents.
        earlier.upgrade = current.upgrade;
        earlier.unreachable = current.unreachable;
    }
    for (path, space) in &all[shared..count] {
        let container = earlier.container.get_or_insert_with(|| Container {
            kind: ContainerKind::Mesos,
            ..Container::default()
        });
        container.volumes.push(Volume {
            container_path: path.clone(),
            read_only: false,
            source: VolumeSource::Persistent(*space),
        });
        let constraints = current.disk_constraints.iter();
        let own = constraints.filter(|(of, _)| of == path);
        earlier.disk_constraints.extend(own.cloned());
    }
    let dropped: Vec<_> = all[count..].iter().map(|(path, _)| path).collect();
    let mut trimmed = current.clone();
    let volumes = &mut trimmed.container.as_mut()?.volumes;
    volumes.retain(|volume| !dropped.contains(&&volume.container_path));
    Some(trimmed)
}
