//! Experiments on named volumes. This file has their helpers.

pub(super) mod changes;
pub(super) mod hosts;
pub(super) mod writers;

use super::super::apps::path;
use super::super::bench::{Bench, Checked, MINUTE, require};
use super::super::requests::forced;
use super::volumes::Key;
use tepui_apps::{
    Access, App, Change, Changed, Error, GroupUpdate, GroupVolume, Mode, NamedVolumeView,
    UnreachableStrategy,
};
use tepui_workload::{Container, ContainerKind, Mount};

/// An app with one instance that mounts each volume at `/srv/INDEX`.
fn mounting(bench: &mut Bench, id: &str, volumes: &[&str], access: Access) -> App {
    let mounts = volumes.iter().enumerate().map(|(index, volume)| Mount {
        volume: (*volume).into(),
        container_path: format!("/srv/{index}"),
        read_only: access == Access::Read,
        is_concurrent: access == Access::Concurrent,
    });
    App {
        container: Some(Container {
            kind: ContainerKind::Mesos,
            mounts: mounts.collect(),
            ..Container::default()
        }),
        unreachable: UnreachableStrategy::Disabled,
        ..bench.app(id, 1)
    }
}

fn writer(bench: &mut Bench, id: &str, volume: &str) -> App {
    mounting(bench, id, &[volume], Access::Exclusive)
}

fn sized(name: &str, size_mib: Option<u64>) -> GroupVolume {
    GroupVolume {
        name: name.into(),
        size_mib,
        backup: None,
    }
}

/// Puts a group. Its subgroups stay as they are, and so do its volumes or apps if they are `None`.
fn group(id: &str, volumes: Option<Vec<GroupVolume>>, apps: Option<&[&App]>) -> Change {
    let group = GroupUpdate {
        id: path(id),
        apps: apps.map(|apps| apps.iter().copied().cloned().collect()),
        groups: None,
        dependencies: None,
        pods: None,
        enforce_role: None,
        volumes,
    };
    let mode = Mode::Put;
    Change::Group { group, mode }
}

/// Puts the group `/shop` with these apps, and with volumes of 100 MiB.
fn shop(volumes: &[&str], apps: &[&App]) -> Change {
    let volumes = volumes.iter().map(|name| sized(name, Some(100)));
    group("/shop", Some(volumes.collect()), Some(apps))
}

/// Applies a change, and waits until all deployments have ended.
fn deploy(bench: &mut Bench, change: Change) -> Checked<Changed> {
    let changed = bench.change(change)?;
    bench.maybe_fail_over()?;
    bench.within(2 * MINUTE, "the deployments end", |b| {
        b.services.deployments().is_empty()
    })?;
    Ok(changed)
}

/// Asserts that even a forced change is refused as invalid.
fn refuse(bench: &mut Bench, change: Change, rule: &str) -> Checked {
    let error = bench.refuse(forced(change), rule)?;
    require(matches!(error, Error::Invalid(_)), rule)
}

fn named(bench: &Bench, name: &str) -> Option<NamedVolumeView> {
    let mut all = bench.services.named_volumes().into_iter();
    all.find(|view| view.id.shown() == name)
}

fn is_defined(bench: &Bench, name: &str) -> bool {
    named(bench, name).is_some_and(|view| view.definition.is_some())
}

fn key_of(bench: &Bench, name: &str) -> Checked<Key> {
    let key = named(bench, name).and_then(|view| view.key);
    key.ok_or_else(|| format!("{name} has a host"))
}

fn host_of(bench: &Bench, name: &str) -> Option<usize> {
    bench.cluster.index_of(&named(bench, name)?.agent?.id)
}

/// Whether all instances of the app are ready, and mount the volume with this key.
fn runs_on(bench: &Bench, app: &App, key: &Key) -> bool {
    let tasks = bench.instances(app);
    let ready = tasks.iter().filter(|task| task.is_ready());
    let processes = ready.filter_map(|task| bench.cluster.processes.get(&task.id));
    let mounts = processes.flat_map(|process| &process.info.mounts);
    let matching = mounts.filter(|mount| mount.persistence_id.starts_with(&**key));
    matching.count() == app.instances as usize
}
