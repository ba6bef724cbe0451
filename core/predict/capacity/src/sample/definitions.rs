//! Builds apps, groups and changes for tests.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_apps::{
    Access, App, AppChange, Change, GroupUpdate, GroupVolume, Listener, Mode, PathId, Publication,
    Site, TargetPort, UnreachableStrategy, UpgradeStrategy,
};
use tepui_core::resources::Scalar;
use tepui_workload::{
    Constraint, Container, ContainerKind, DiskKind, Mount, PersistentVolume, Volume, VolumeSource,
};

/// Parses an app's id, and panics if it is invalid.
#[must_use]
pub fn path(id: &str) -> PathId {
    PathId::parse(id).expect("valid")
}

/// An app with one random port.
#[must_use]
pub fn app(id: &str, instances: u32, cpus: f64) -> App {
    App {
        cmd: Some("run".into()),
        instances,
        cpus: Scalar::from_f64(cpus).expect("valid"),
        ..App::new(path(id))
    }
}

/// Adds a constraint such as `rack:MAX_PER:2` to `app`, and returns the app.
#[must_use]
pub fn constrained(mut app: App, constraint: &str) -> App {
    let parts: Vec<&str> = constraint.split(':').collect();
    app.constraints
        .push(Constraint::parse(&parts).expect("valid"));
    app
}

/// Requires this port of the host.
#[must_use]
pub fn with_port(mut app: App, port: u16) -> App {
    app.ports[0].service_port = port;
    app.require_ports = true;
    app
}

/// Publishes a port of the app under a domain.
#[must_use]
pub fn published(app: App, domain: &str) -> App {
    let mut app = with_port(app, 0);
    app.require_ports = false;
    app.routing.published.push(Publication {
        listener: Listener::Domain(Site {
            domain: domain.into(),
            ..Site::default()
        }),
        target: TargetPort::First,
    });
    app
}

/// Adds a persistent volume on the root disk.
#[must_use]
pub fn with_volume(app: App, size_mib: u64) -> App {
    let volume = Volume {
        container_path: "data".into(),
        read_only: false,
        source: VolumeSource::Persistent(PersistentVolume {
            size_mib,
            size_max_mib: None,
            disk: DiskKind::Root,
        }),
    };
    App {
        container: Some(Container {
            kind: ContainerKind::Mesos,
            volumes: Vec::from([volume]),
            ..Container::default()
        }),
        upgrade: UpgradeStrategy::RESIDENT,
        unreachable: UnreachableStrategy::Disabled,
        ..app
    }
}

/// Mounts a named volume.
#[must_use]
pub fn with_mount(mut app: App, volume: &str, access: Access) -> App {
    let container = app.container.get_or_insert_with(|| Container {
        kind: ContainerKind::Mesos,
        ..Container::default()
    });
    container.mounts.push(Mount {
        volume: volume.into(),
        container_path: format!("mount{}", container.mounts.len()),
        read_only: access == Access::Read,
        is_concurrent: access == Access::Concurrent,
    });
    app.unreachable = UnreachableStrategy::Disabled;
    app
}

/// Builds a change that replaces a group. Each named volume has a name, and a size in MiB.
#[must_use]
pub fn group(id: &str, volumes: &[(&str, u64)], apps: &[App]) -> Change {
    let volume = |(name, size_mib): &(&str, u64)| GroupVolume {
        name: String::from(*name),
        size_mib: Some(*size_mib),
        backup: None,
    };
    let group = GroupUpdate {
        id: path(id),
        apps: Some(apps.to_vec()),
        groups: None,
        dependencies: None,
        pods: None,
        enforce_role: None,
        volumes: Some(volumes.iter().map(volume).collect()),
    };
    let mode = Mode::Put;
    Change::Group { group, mode }
}

/// Builds a change that creates or replaces `apps`.
#[must_use]
pub fn put(apps: &[App]) -> Change {
    let whole = |app: &App| (app.id.clone(), AppChange::Replace(Arc::new(app.clone())));
    Change::Apps {
        apps: apps.iter().map(whole).collect(),
        mode: Mode::Put,
    }
}

/// Builds a change that scales the app `id` to `instances` instances.
#[must_use]
pub fn scale(id: &str, instances: u32) -> Change {
    Change::Apps {
        apps: Vec::from([(path(id), AppChange::Scale(instances))]),
        mode: Mode::Update,
    }
}
