//! The definitions of the group with named volumes.

use super::apps::CRASHES;
use crate::operator::model::{
    AppSpec, BACKUPS_KEPT, OWN_PATH, Owner, STEP, SiteFile, Storage, Usage, VolumeSpec,
};
use crate::site::driver::view::{id_of, site_id};
use std::time::Duration;
use tepui_apps::{
    App, Awaited, BackupPolicy, GroupUpdate, GroupVolume, HealthCheck, Listener, Publication,
    Restart, Site, TargetPort, Tls, UnreachableStrategy, UpgradeStrategy, VolumeBackup,
};
use tepui_core::resources::Scalar;
use tepui_workload::{
    Constraint, Container, ContainerKind, Conventions, Mount, PersistentVolume, Volume,
    VolumeSource,
};

pub(crate) const BACKUP_EVERY: Duration = Duration::from_secs(12);

/// The number of a build chooses among these, so a definition changes them only with its build.
const CONVENTIONS: [Option<Conventions>; 5] = [
    None,
    None,
    Some(Conventions::Mesos),
    Some(Conventions::Docker),
    Some(Conventions::MesosIfNew),
];

pub(crate) fn has_health_check(app: &str) -> bool {
    matches!(app, "front" | "db" | "ledger")
}

fn backup_policy(has_command: bool) -> BackupPolicy {
    BackupPolicy {
        keep: BACKUPS_KEPT,
        command: has_command.then(|| "dump".into()),
        ..BackupPolicy::every(BACKUP_EVERY)
    }
}

fn container_of(storage: &Storage) -> Option<Container> {
    let mut container = Container {
        kind: ContainerKind::Mesos,
        ..Container::default()
    };
    match storage {
        Storage::None => return None,
        Storage::Own => container.volumes.push(Volume {
            container_path: OWN_PATH.into(),
            read_only: false,
            source: VolumeSource::Persistent(PersistentVolume {
                size_mib: 10,
                ..PersistentVolume::default()
            }),
        }),
        Storage::Mounts(mounts) => {
            for mount in mounts {
                container.mounts.push(Mount {
                    volume: mount.volume.clone(),
                    container_path: mount.path.clone(),
                    read_only: mount.usage == Usage::Reads,
                    is_concurrent: mount.usage == Usage::Shares,
                });
            }
        }
    }
    Some(container)
}

fn definition(name: &str, spec: &AppSpec) -> App {
    let mut app = App::new(id_of(&Owner::App(name.into())));
    app.instances = spec.instances;
    app.mem = Scalar::from_units(32);
    app.backoff.max = Duration::from_secs(2);
    app.every_agent = name == "proxy";
    app.env.insert("BUILD".into(), spec.build.to_string());
    app.cmd = Some(match spec.is_broken {
        true => CRASHES.into(),
        false => "sleep infinity".into(),
    });
    app.conventions = CONVENTIONS[spec.build as usize % CONVENTIONS.len()];
    app.container = container_of(&spec.storage);
    if spec.storage != Storage::None {
        app.unreachable = UnreachableStrategy::Disabled;
    }
    if spec.storage == Storage::Own {
        app.backup = Some(backup_policy(false));
    }
    if name == STEP {
        (app.instances, app.lifecycle.restart) = (1, Restart::Step);
        app.unreachable = UnreachableStrategy::Disabled;
        app.cmd = Some(if spec.is_broken { CRASHES } else { "sleep 1" }.into());
    }
    // A conversion keeps the strategy.
    if name.starts_with("ledger") {
        app.upgrade = UpgradeStrategy::RESIDENT;
    }
    if has_health_check(name) {
        app.health_checks.push(HealthCheck {
            interval: Duration::from_secs(2),
            timeout: Duration::from_secs(1),
            ..HealthCheck::default()
        });
    }
    if spec.is_routed {
        let site = Site {
            domain: format!("{name}.example"),
            tls: Tls::Off,
            ..Site::default()
        };
        app.routing.published.push(Publication {
            listener: Listener::Domain(site),
            target: TargetPort::First,
        });
    }
    if let Some(host) = &spec.only_on {
        let constraint = Constraint::parse(&["hostname", "IS", host]);
        app.constraints.push(constraint.expect("it is valid"));
    }
    app
}

pub(crate) fn group_of(file: &SiteFile) -> GroupUpdate {
    let volume = |(name, spec): (&String, &VolumeSpec)| GroupVolume {
        name: name.clone(),
        size_mib: spec.size_mib,
        backup: spec.has_backups.then(|| VolumeBackup {
            policy: backup_policy(spec.backup_app.is_some()),
            app: (spec.backup_app.clone()).map(|app| id_of(&Owner::App(app))),
        }),
    };
    let apps = file.apps.iter().map(|(name, spec)| {
        let mut app = definition(name, spec);
        let awaited = match &**name {
            STEP if spec.build % 2 == 0 => Some(("db", Awaited::Started)),
            STEP => Some(("db", Awaited::Healthy)),
            "web" => Some((STEP, Awaited::Completed)),
            _ => None,
        };
        let awaited = awaited.filter(|(other, _)| file.apps.contains_key(*other));
        let awaited = awaited.map(|(other, state)| (id_of(&Owner::App(other.into())), state));
        app.lifecycle.depends_on.extend(awaited);
        app
    });
    GroupUpdate {
        id: site_id(),
        apps: Some(apps.collect()),
        groups: None,
        dependencies: None,
        pods: None,
        enforce_role: None,
        volumes: Some(file.volumes.iter().map(volume).collect()),
    }
}
