//! Kills containers that use more disk space than they requested.

use super::named::Suspects;
use super::oversize::{self, Kills, Oversized};
use super::usage::UNCOUNTED;
use crate::container::end::limitation;
use crate::container::launch::Containers;
use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::path::PathBuf;
use std::time::Duration;
use tepui_core::agent::{AgentNode, Input};
use tepui_core::ids::ContainerId;
use tepui_core::model::{Reason, Termination};
use tepui_mesos::v1::DiskStatistics;
use tepui_mesos::v1::resource::disk_info::Persistence;
use tepui_process::driver::Handle;

/// Enforces the disk quotas of all containers until the node stops, by checking their disk usage
/// periodically. The usage is measured every `interval`.
pub async fn enforce(interval: Duration, containers: Containers, node: Handle<AgentNode>) {
    // The containers with a volume that appeared to exceed its quota and is being measured again.
    let mut suspects = BTreeSet::new();
    let mut named_suspects = Suspects::new();
    let mut kills = Kills::default();
    loop {
        // Measurements run in the background, so poll for results more often than `interval`.
        tokio::time::sleep(interval / 3).await;
        let measuring = containers.clone();
        let measured = tepui_spawn::spawn_blocking(move || measuring.disk_statistics()).await;
        let previous = mem::take(&mut suspects);
        let measuring = containers.clone();
        let compare = move || measuring.excess_of_named_volumes(&named_suspects);
        let named = tepui_spawn::spawn_blocking(compare)
            .await
            .unwrap_or_default();
        named_suspects = named.suspects;
        let mut oversized = named.tolerated;
        let mut ends = Vec::from_iter(named.forbidden.into_iter().filter_map(end_of_writer));
        for (container_id, disks) in measured.unwrap_or_default() {
            let is_suspect = previous.contains(&container_id);
            let mut volumes = disks.iter().filter(|disk| disk.persistence.is_some());
            if is_suspect {
                if volumes.any(|disk| disk.used_bytes.is_none() || exceeded(disk).is_some()) {
                    suspects.insert(container_id.clone());
                }
            } else if volumes.any(|disk| exceeded(disk).is_some()) {
                // Measure again before killing the container. A volume outlives its tasks, so the
                // measurement may date from before this container started.
                suspects.insert(container_id.clone());
                let measuring = containers.clone();
                let id = container_id.clone();
                let again = move || measuring.measure_volumes_again(&id);
                let _ = tepui_spawn::spawn_blocking(again).await;
            }
            let mut soft = BTreeMap::new();
            if is_suspect {
                let id = container_id.clone();
                let root = containers.settings().work_dir.root().to_owned();
                let find = move |agent: &AgentNode| oversize::soft_volumes(agent, &id, &root);
                let Some(found) = node.inspect(find).await else {
                    return;
                };
                soft = found;
            }
            let mut why = None;
            let is_current = |disk: &&DiskStatistics| is_suspect || disk.persistence.is_none();
            for disk in disks.iter().filter(is_current) {
                match as_oversized(disk, &container_id, &soft) {
                    Some(volume) => oversized.push(volume),
                    None => why = why.or_else(|| exceeded(disk)),
                }
            }
            ends.extend(why.map(|why| (container_id, why)));
        }
        let policy = containers.settings().disk_policy;
        let short = tepui_spawn::spawn_blocking(move || oversize::short_disks(&policy, oversized));
        ends.extend(kills.choose(short.await.unwrap_or_default()));
        for (container_id, why) in ends {
            tracing::info!(%container_id, "killing a container: {}", why.message);
            if !node.input(Input::End { container_id, why }).await {
                return;
            }
        }
    }
}

/// The writer of a named volume whose size is enforced, and the reason for killing it.
fn end_of_writer(volume: Oversized) -> Option<(ContainerId, Termination)> {
    let disk = DiskStatistics {
        persistence: Some(Persistence {
            id: Some(volume.id),
            ..Persistence::default()
        }),
        limit_bytes: Some(volume.size_bytes),
        used_bytes: Some(volume.used_bytes),
        ..DiskStatistics::default()
    };
    Some((volume.container_id, exceeded(&disk)?))
}

/// Describes `disk` if it is larger than its size, and is one of the container's `soft` volumes.
fn as_oversized(
    disk: &DiskStatistics,
    container_id: &ContainerId,
    soft: &BTreeMap<String, PathBuf>,
) -> Option<Oversized> {
    let (id, directory) = soft.get_key_value(disk.persistence.as_ref()?.id.as_ref()?)?;
    let used_bytes = disk.used_bytes?;
    let size_bytes = disk.limit_bytes?;
    (used_bytes > size_bytes).then(|| Oversized {
        container_id: container_id.clone(),
        id: id.clone(),
        directory: directory.clone(),
        used_bytes,
        size_bytes,
    })
}

/// If a container uses more disk space than its quota allows, returns the reason for killing it,
/// with the message that Mesos uses.
fn exceeded(disk: &DiskStatistics) -> Option<Termination> {
    let used = disk.used_bytes?;
    let limit = disk.limit_bytes?;
    if used <= limit {
        return None;
    }
    let megabytes = |bytes: u64| bytes.div_ceil(1 << 20);
    if used == UNCOUNTED {
        let message = format!(
            "There are more files or nested directories than can be measured for the quota ({}MB)",
            megabytes(limit)
        );
        let quota = megabytes(limit) as f64;
        return Some(limitation(
            Reason::ContainerLimitationDisk,
            message,
            "disk",
            quota,
        ));
    }
    let volume = disk
        .persistence
        .as_ref()
        .and_then(|volume| volume.id.as_deref());
    let volume = volume.map_or_else(String::new, |id| format!(" for volume '{id}'"));
    let used = megabytes(used);
    let limit = megabytes(limit);
    let message = format!("Disk usage ({used}MB) exceeds quota ({limit}MB){volume}");
    Some(limitation(
        Reason::ContainerLimitationDisk,
        message,
        "disk",
        used as f64,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_those_above_their_quota_are_ended() {
        let disk = |used_bytes, id: Option<&str>| DiskStatistics {
            limit_bytes: Some(10 << 20),
            used_bytes,
            persistence: id.map(|id| Persistence {
                id: Some(id.to_owned()),
                ..Persistence::default()
            }),
            ..DiskStatistics::default()
        };
        let message = |disk| exceeded(&disk).map(|why| why.message);
        assert_eq!(message(disk(Some(10 << 20), None)), None);
        assert_eq!(message(disk(None, None)), None);
        assert_eq!(
            message(disk(Some((10 << 20) + 1), Some("data"))).unwrap(),
            "Disk usage (11MB) exceeds quota (10MB) for volume 'data'"
        );
        let uncounted = message(disk(Some(UNCOUNTED), None)).unwrap();
        assert!(uncounted.starts_with("There are more files"), "{uncounted}");
    }
}
