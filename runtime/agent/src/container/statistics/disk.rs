//! The disk usage and disk quotas of containers' sandboxes and volumes.

use super::Subject;
use crate::container::disk::deleted::Holders;
use crate::container::disk::usage::UNCOUNTED;
use crate::container::isolation::Isolator;
use crate::container::launch::Containers;
use crate::container::share::Share;
use crate::container::volumes::{directory_of, named};
use crate::node::history::{ExecutorEntry, TaskEntry};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::PathBuf;
use tepui_core::agent::ContainerLaunch;
use tepui_core::ids::ContainerId;
use tepui_core::resources::{Resource, Resources, Value};
use tepui_mesos::convert::resources::{Form, resource_to_v1};
use tepui_mesos::v1;

impl Subject {
    fn requested(&self) -> impl Iterator<Item = &Resource> + Clone {
        self.share.iter().flat_map(|share| share.requested.iter())
    }
}

/// The state of a persistent volume, as `GET /volumes` shows it.
#[derive(Debug, Serialize)]
pub struct VolumeStatus {
    pub(crate) id: String,
    role: String,
    pub(crate) size_bytes: u64,
    /// `None` before the first measurement, and for a volume that is missing or has too many files.
    pub(crate) used_bytes: Option<u64>,
    /// If the volume's data is missing, a message that explains what is wrong with its directory.
    missing: Option<String>,
    /// Whether the task for which this was requested regards the volume as having no size.
    #[serde(skip)]
    pub(crate) is_unsized: bool,
}

impl Containers {
    /// The last known state of these volumes. Does not block: they are measured in the background.
    #[must_use]
    pub fn volume_statuses(&self, volumes: &Resources) -> Vec<VolumeStatus> {
        let settings = self.settings();
        let root = settings.work_dir.root();
        let directories = volumes.iter().filter_map(|item| directory_of(root, item));
        let sizes = self.disk_usage().of_paths(&Vec::from_iter(directories));
        let statuses = volumes.iter().filter_map(|item| {
            let directory = directory_of(root, item)?;
            let missing = settings.volumes.problem(&directory);
            let mut used_bytes = sizes
                .get(&directory)
                .copied()
                .filter(|used| *used < UNCOUNTED);
            if missing.is_some() {
                // Forget the size, so that the volume is measured again as soon as it reappears.
                self.disk_usage().forget(&directory);
                used_bytes = None;
            }
            Some(VolumeStatus {
                id: item.kind.volume()?.id.to_string(),
                role: item.kind.reserved_role()?.to_string(),
                size_bytes: bytes(item),
                used_bytes,
                missing,
                is_unsized: false,
            })
        });
        statuses.collect()
    }

    /// Like [`Containers::volume_statuses`], for the named volumes that an executor's tasks mount.
    pub(crate) fn statuses_of_mounts(&self, executor: &ExecutorEntry) -> Vec<VolumeStatus> {
        let mut statuses: Vec<VolumeStatus> = Vec::new();
        for mount in executor
            .mounting_tasks()
            .into_iter()
            .flat_map(TaskEntry::mounts)
        {
            let kept = self.settings().volumes.kept();
            let Some(item) = named::find(&kept, mount) else {
                continue;
            };
            for mut status in self.volume_statuses(&kept.filter(|other| other == item)) {
                status.is_unsized = mount.is_unsized == Some(true);
                if statuses.iter().all(|other| other.id != status.id) {
                    statuses.push(status);
                }
            }
        }
        statuses
    }

    /// The disk usage and the disk quota of each container. Lists only the containers that have
    /// requested disk space. Blocks.
    pub(in crate::container) fn disk_statistics(
        &self,
    ) -> Vec<(ContainerId, Vec<v1::DiskStatistics>)> {
        let ids = self.table().ids().into_iter();
        let subjects: Vec<(Subject, ContainerId)> = ids
            .filter_map(|id| {
                let has_disk =
                    |share: &Share| share.requested.iter().any(|item| item.name() == "disk");
                self.table().granted(&id).filter(has_disk)?;
                Some((self.executor_to_measure(id.as_str())?, id))
            })
            .collect();
        let directories = subjects
            .iter()
            .flat_map(|(subject, _)| self.directories_of(subject));
        let sizes = self.disk_usage().of(&directories.collect::<Vec<_>>());
        let measured = subjects.into_iter().map(|(subject, id)| {
            let mut statistics = v1::ResourceStatistics::default();
            self.add_disk(&subject, &sizes, &mut statistics);
            (id, statistics.disk_statistics)
        });
        measured.collect()
    }

    /// Discards the cached disk usage of a container's persistent volumes, and starts a new
    /// measurement. This call blocks the thread.
    pub(in crate::container) fn measure_volumes_again(&self, id: &ContainerId) {
        let Some(subject) = self.executor_to_measure(id.as_str()) else {
            return;
        };
        let root = self.settings().work_dir.root();
        let requested = subject.requested();
        for directory in requested.filter_map(|item| directory_of(root, item)) {
            self.disk_usage().forget(&directory);
        }
        self.disk_usage().of(&self.directories_of(&subject));
    }

    /// Adds the sizes and limits of the sandbox and of the persistent volumes to the statistics.
    /// `sizes` holds the directories that have been measured so far.
    pub(super) fn add_disk(
        &self,
        subject: &Subject,
        sizes: &BTreeMap<PathBuf, u64>,
        statistics: &mut v1::ResourceStatistics,
    ) {
        let Some(sandbox) = &subject.sandbox else {
            return;
        };
        let root = self.settings().work_dir.root();
        let mut limit = None;
        let requested = subject.requested();
        for item in requested.filter(|item| item.name() == "disk") {
            let Some(directory) = directory_of(root, item) else {
                limit = Some(limit.unwrap_or(0) + bytes(item));
                continue;
            };
            let disk = resource_to_v1(item, Form::Refined).disk.unwrap_or_default();
            statistics.disk_statistics.push(v1::DiskStatistics {
                source: disk.source,
                persistence: disk.persistence,
                limit_bytes: Some(bytes(item)),
                used_bytes: sizes.get(&directory).copied(),
            });
        }
        statistics.disk_limit_bytes = limit;
        let written = subject
            .written
            .iter()
            .filter_map(|directory| sizes.get(directory));
        let used = sizes.get(sandbox).map(|own| {
            let parts = written.copied();
            parts.fold(*own, u64::saturating_add)
        });
        // `UNCOUNTED` only exists to exceed any quota. Without a quota, report such a size as
        // unknown.
        statistics.disk_used_bytes = used.filter(|used| limit.is_some() || *used < UNCOUNTED);
        if limit.is_some() {
            statistics.disk_statistics.push(v1::DiskStatistics {
                limit_bytes: limit,
                used_bytes: statistics.disk_used_bytes,
                ..v1::DiskStatistics::default()
            });
        }
    }

    /// The maximum number of bytes in the sandbox of an executor or a command task. `None` if it
    /// has requested no disk space, or if the agent enforces no quotas.
    pub(in crate::container) fn sandbox_quota(&self, launch: &ContainerLaunch) -> Option<u64> {
        let settings = self.settings();
        if !settings.isolation.has(Isolator::Disk) {
            return None;
        }
        let root = settings.work_dir.root();
        let quota = |resources: &Resources| {
            let disks = resources.iter().filter(|item| item.name() == "disk");
            let own = disks.filter(|item| directory_of(root, item).is_none());
            own.map(bytes).reduce(u64::saturating_add)
        };
        // Also consider the executor's current tasks, because tasks that arrived after its launch
        // raise its disk quota.
        let needed = self.needed(&launch.executor);
        quota(&launch.resources).max(needed.and_then(|share| quota(&share.requested)))
    }

    /// The directories whose sizes a container's statistics need.
    pub(super) fn directories_of(&self, subject: &Subject) -> Vec<(PathBuf, Holders)> {
        let Some(sandbox) = &subject.sandbox else {
            return Vec::new();
        };
        let root = self.settings().work_dir.root();
        let requested = subject.requested();
        // Searching for deleted open files is slow, so do it only for containers with a disk quota.
        let has_quota = requested.clone().any(|item| item.name() == "disk");
        let holders = |with_images| Holders {
            roots: if has_quota {
                Vec::from_iter(subject.roots.iter().copied())
            } else {
                Vec::new()
            },
            with_images,
        };
        let volumes =
            requested.filter_map(|item| Some((directory_of(root, item)?, holders(false))));
        let written = subject
            .written
            .iter()
            .map(|directory| (directory.clone(), Holders::default()));
        let sandbox = (sandbox.clone(), holders(true));
        volumes.chain([sandbox]).chain(written).collect()
    }
}

/// The size of a disk resource, in bytes.
pub(in crate::container) fn bytes(item: &Resource) -> u64 {
    match &item.value {
        Value::Scalar(megabytes) => (megabytes.to_f64() * f64::from(1 << 20)) as u64,
        _ => 0,
    }
}
