//! Watches the size of named volumes. Only their writers are ever killed for it.

use super::oversize::Oversized;
use crate::container::kind::decode;
use crate::container::launch::Containers;
use crate::container::statistics::size_of_disk;
use crate::container::volumes::{directory_of, named};
use crate::node::history::{ExecutorEntry, TaskEntry};
use std::collections::BTreeSet;
use std::path::PathBuf;
use tepui_core::ids::ContainerId;
use tepui_mesos::v1;

/// A container that may write to a named volume.
struct Writer {
    container_id: ContainerId,
    mount: v1::NamedVolumeMount,
    /// Whether the volume may outgrow its size.
    is_soft: bool,
}

/// The named volumes that exceed their size, once for each writer.
#[derive(Debug, Default)]
pub(super) struct Excess {
    /// Those that may, while their disk has space.
    pub(super) tolerated: Vec<Oversized>,
    /// Those that must not.
    pub(super) forbidden: Vec<Oversized>,
    /// The writers for which such a volume has been measured again, or is being measured.
    pub(super) suspects: Suspects,
}

/// Writers, each with the directory of a volume.
pub(super) type Suspects = BTreeSet<(ContainerId, PathBuf)>;

fn has_soft_size(executor: &ExecutorEntry, task: &TaskEntry) -> bool {
    let of_task = decode::<v1::TaskInfo>(&task.info.verbatim).map(|info| info.container);
    let of_group = decode::<v1::ExecutorInfo>(&executor.info.verbatim).map(|info| info.container);
    let containers = [of_task, of_group].into_iter().flatten().flatten();
    let mut options = containers.filter_map(|container| container.volume_options);
    options.any(|options| options.soft_size == Some(true))
}

impl Containers {
    fn writers(&self) -> Vec<Writer> {
        let history = self.settings().history.lock();
        let mut writers = Vec::new();
        for executor in history
            .frameworks
            .values()
            .flat_map(|f| f.executors.values())
        {
            for task in executor.mounting_tasks() {
                let mounts = task.mounts().iter();
                for mount in mounts.filter(|mount| mount.read_only != Some(true)) {
                    writers.push(Writer {
                        container_id: executor.container_id.clone(),
                        mount: mount.clone(),
                        is_soft: mount.is_unsized == Some(true) || has_soft_size(executor, task),
                    });
                }
            }
        }
        writers
    }

    /// Compares the last measurements of the named volumes that have writers with their sizes.
    /// `previous` comes from the last call.
    pub(super) fn excess_of_named_volumes(&self, previous: &Suspects) -> Excess {
        let settings = self.settings();
        let kept = settings.volumes.kept();
        let mut excess = Excess::default();
        for writer in self.writers() {
            let Some(item) = named::find(&kept, &writer.mount) else {
                continue;
            };
            let Some(directory) = directory_of(settings.work_dir.root(), item) else {
                continue;
            };
            let size_bytes = match writer.mount.is_unsized {
                Some(true) => 0,
                _ => size_of_disk(item),
            };
            let suspect = (writer.container_id.clone(), directory.clone());
            let is_suspect = previous.contains(&suspect);
            let sizes = self.disk_usage().of_paths(std::slice::from_ref(&directory));
            let used_bytes = match sizes.get(&directory) {
                Some(used) if *used > size_bytes => *used,
                None if is_suspect => {
                    excess.suspects.insert(suspect);
                    continue;
                }
                _ => continue,
            };
            let volume = Oversized {
                container_id: writer.container_id,
                id: named::name_of(&writer.mount).to_owned(),
                directory,
                used_bytes,
                size_bytes,
            };
            if writer.is_soft {
                excess.tolerated.push(volume);
                continue;
            }
            excess.suspects.insert(suspect);
            if is_suspect {
                excess.forbidden.push(volume);
            } else {
                // The measurement may date from before this container started.
                self.disk_usage().forget(&volume.directory);
            }
        }
        excess
    }
}
