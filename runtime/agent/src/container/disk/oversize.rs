//! Protects a disk from the volumes that may outgrow their size. When the disk runs short, the
//! tasks that write to the volume that is furthest over its size are killed.

use super::policy::{Policy, Space};
use super::usage::UNCOUNTED;
use crate::container::end::limitation;
use crate::container::kind::decode;
use crate::container::volumes::directory_of;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use tepui_core::agent::AgentNode;
use tepui_core::ids::ContainerId;
use tepui_core::model::{Reason, Termination};
use tepui_mesos::v1;

/// A disk is short while less than this many times its margin is free. Volumes are measured only
/// every few seconds, so waiting for the margin itself would let the disk fill up.
const MARGINS: u64 = 4;

/// By how much the free space of a short disk must shrink after a kill, to justify another one.
const SHRINK_BYTES: u64 = 1 << 20;

/// The volumes of a container that may outgrow their size: the directory for each persistence id.
/// Empty if the container's launch has not asked for that.
pub(super) fn soft_volumes(
    agent: &AgentNode,
    id: &ContainerId,
    root: &Path,
) -> BTreeMap<String, PathBuf> {
    let checkpoint = agent.checkpoint();
    let mut executors = checkpoint.executors();
    let Some((framework_id, executor_id, executor)) =
        executors.find(|(_, _, record)| record.container_id == *id)
    else {
        return BTreeMap::new();
    };
    let tasks = checkpoint.tasks().filter(|(of, ..)| *of == framework_id);
    let launched = tasks.filter_map(|(_, _, task)| task.launched.as_ref());
    let own = Vec::from_iter(launched.filter(|task| task.executor_id == *executor_id));
    let container = match own.first() {
        Some(task) if executor.command => {
            decode::<v1::TaskInfo>(&task.info.verbatim).map(|info| info.container)
        }
        _ => decode::<v1::ExecutorInfo>(&executor.info.verbatim).map(|info| info.container),
    };
    let options = container.ok().flatten().and_then(|own| own.volume_options);
    if options.is_none_or(|options| options.soft_size != Some(true)) {
        return BTreeMap::new();
    }
    let of_tasks = own.iter().flat_map(|task| task.info.resources.iter());
    let items = of_tasks.chain(executor.info.resources.iter());
    let volumes = items.filter_map(|item| {
        Some((
            item.kind.volume()?.id.to_string(),
            directory_of(root, item)?,
        ))
    });
    volumes.collect()
}

/// A volume that is larger than its size, and one container that writes to it.
#[derive(Clone, Debug)]
pub(super) struct Oversized {
    pub(super) container_id: ContainerId,
    pub(super) id: String,
    pub(super) directory: PathBuf,
    pub(super) used_bytes: u64,
    /// Zero for a volume without a size.
    pub(super) size_bytes: u64,
}

/// A disk that runs short, with the oversized volumes on it.
#[derive(Debug)]
pub(super) struct ShortDisk {
    free_bytes: u64,
    volumes: Vec<Oversized>,
}

/// Finds the disks of `volumes` that run short, by their device numbers. Blocks.
pub(super) fn short_disks(policy: &Policy, volumes: Vec<Oversized>) -> BTreeMap<u64, ShortDisk> {
    let mut disks = BTreeMap::new();
    for volume in volumes {
        let directory = &volume.directory;
        let (Ok(found), Ok(space)) = (fs::metadata(directory), Space::measure(directory)) else {
            continue;
        };
        if space.free_bytes < policy.margin(&space).saturating_mul(MARGINS) {
            let disk = disks.entry(found.dev()).or_insert(ShortDisk {
                free_bytes: space.free_bytes,
                volumes: Vec::new(),
            });
            disk.volumes.push(volume);
        }
    }
    disks
}

/// The disks for which a task was killed, by their device numbers. An entry stays while the task
/// restarts, so that a task that no longer writes is not killed again.
#[derive(Debug, Default)]
pub(super) struct Kills(BTreeMap<u64, AfterKill>);

#[derive(Clone, Copy, Debug)]
enum AfterKill {
    /// The task may still have written since the disk was measured.
    Unmeasured,
    /// The most bytes that have been free since the kill.
    Free(u64),
}

impl Kills {
    /// Chooses the writers of at most one volume on each disk. A kill frees no space, so a further
    /// one is only of use if the disk keeps filling up.
    pub(super) fn choose(
        &mut self,
        disks: BTreeMap<u64, ShortDisk>,
    ) -> Vec<(ContainerId, Termination)> {
        let mut chosen = Vec::new();
        for (device, disk) in disks {
            let free = disk.free_bytes;
            let after = match self.0.get(&device) {
                Some(AfterKill::Unmeasured) => AfterKill::Free(free),
                Some(AfterKill::Free(most)) if most.saturating_sub(free) < SHRINK_BYTES => {
                    AfterKill::Free(free.max(*most))
                }
                None | Some(AfterKill::Free(_)) => {
                    let volumes = disk.volumes.iter();
                    let furthest = volumes.max_by_key(|one| one.used_bytes - one.size_bytes);
                    let writers = (disk.volumes.iter())
                        .filter(|one| furthest.is_some_and(|far| far.directory == one.directory));
                    chosen.extend(writers.map(|one| (one.container_id.clone(), why(one, free))));
                    AfterKill::Unmeasured
                }
            };
            self.0.insert(device, after);
        }
        chosen
    }
}

fn why(volume: &Oversized, free_bytes: u64) -> Termination {
    let size = volume.size_bytes.div_ceil(1 << 20);
    let used = volume.used_bytes.div_ceil(1 << 20);
    let (usage, amount) = match volume.used_bytes {
        UNCOUNTED => (format!("too many files to measure for {size}MB"), size),
        _ => (format!("{used}MB of {size}MB"), used),
    };
    let problem = match (volume.size_bytes, volume.used_bytes) {
        (0, UNCOUNTED) => String::from(
            "has too many files to measure: free space on the host, or move the volume",
        ),
        (0, _) => format!(
            "uses the most unreserved space ({used}MB): free space on the host, or move the volume"
        ),
        _ => format!(
            "is furthest over its size ({usage}): free space on the host, or raise the size and \
             move the volume"
        ),
    };
    let message = format!(
        "The host's disk is nearly full ({}MB free), and volume '{}' {problem}",
        free_bytes >> 20,
        volume.id
    );
    limitation(
        Reason::ContainerLimitationDisk,
        message,
        "disk",
        amount as f64,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The containers that are killed when this many MiB are free. Each volume has a name, its use
    /// and its size. Digits at the end of a name distinguish the writers of one volume.
    fn killed(kills: &mut Kills, free: u64, volumes: &[(&str, u64, u64)]) -> Vec<String> {
        let volume = |(name, used, size): &(&str, u64, u64)| Oversized {
            container_id: ContainerId::new(name).unwrap(),
            id: String::from(*name),
            directory: PathBuf::from(name.trim_end_matches(char::is_numeric)),
            used_bytes: used << 20,
            size_bytes: size << 20,
        };
        let disk = ShortDisk {
            free_bytes: free << 20,
            volumes: volumes.iter().map(volume).collect(),
        };
        let chosen = kills.choose(BTreeMap::from([(1, disk)]));
        chosen.iter().map(|(id, _)| id.to_string()).collect()
    }

    #[test]
    fn the_furthest_is_killed_and_the_next_only_if_the_disk_keeps_filling_up() {
        let kills = &mut Kills::default();
        let both = [("large", 1010, 1000), ("far", 60, 10)];
        assert_eq!(killed(kills, 100, &both), ["far"]);
        for free in [90, 90, 95] {
            assert!(killed(kills, free, &both[..1]).is_empty());
        }
        assert_eq!(killed(kills, 93, &both[..1]), ["large"]);
    }

    #[test]
    fn all_writers_of_a_volume_without_a_size_are_killed() {
        let all = [("named1", 60, 0), ("sized", 1050, 1000), ("named2", 60, 0)];
        assert_eq!(killed(&mut Kills::default(), 9, &all), ["named1", "named2"]);
    }

    #[test]
    fn a_restarted_task_that_writes_nothing_is_not_killed_again() {
        let kills = &mut Kills::default();
        let only = [("only", 60, 10)];
        assert_eq!(killed(kills, 100, &only), ["only"]);
        assert!(kills.choose(BTreeMap::new()).is_empty());
        assert!(killed(kills, 100, &only).is_empty());
        assert!(killed(kills, 100, &only).is_empty());
    }
}
