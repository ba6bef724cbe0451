//! Converts between the model of the site and the scheduler's definitions and views.

use crate::operator::model::{
    AppSpec, BACKUPS_KEPT, CopyRow, CopyState, MountSpec, OWN_PATH, Owner, SITE, STEP, SiteFile,
    SiteTask, SiteView, Storage, Usage, VolumeSpec,
};
use std::time::Duration;
use tepui_core::resources::Scalar;
use tepui_services::{
    App, Awaited, BackupPolicy, GroupUpdate, GroupVolume, HealthCheck, Listener, NamedVolumeView,
    PathId, Publication, Restart, Retention, Services, Site, TargetPort, Tls, UnreachableStrategy,
    UpgradeStrategy, VolumeBackup, VolumeState, VolumeView,
};
use tepui_workload::{
    Constraint, Container, ContainerKind, Mount, PersistentVolume, Volume, VolumeSource,
};

pub(super) const BACKUP_EVERY: Duration = Duration::from_secs(12);
const CRASHES: &str = "sleep 0.3; exit 1";

pub(super) fn site_id() -> PathId {
    PathId::parse(SITE).expect("it is a valid id")
}

pub(super) fn id_of(owner: &Owner) -> PathId {
    let id = match owner {
        Owner::Volume(name) => site_id().named_volume(name),
        Owner::App(name) => site_id().join(name),
    };
    id.expect("the operator's names are valid")
}

/// The last part of an id or of a volume's full name.
pub(super) fn short_name(full_name: &str) -> String {
    full_name.rsplit('/').next().unwrap_or_default().to_owned()
}

pub(super) fn owner_of(id: &PathId) -> Owner {
    match id.is_named_volume() {
        true => Owner::Volume(short_name(id.as_str())),
        false => Owner::App(short_name(id.as_str())),
    }
}

pub(super) fn owner_of_key(key: &str) -> Owner {
    owner_of(&PathId::of_volume(key).expect("the scheduler has made the key"))
}

/// The key of the reservation that has the volume with this persistence id.
pub(super) fn key_of(persistence_id: &str) -> &str {
    let parts = persistence_id.rsplit_once('.');
    parts.map_or(persistence_id, |(key, _)| key)
}

pub(super) fn has_health_check(app: &str) -> bool {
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

pub(super) fn group_of(file: &SiteFile) -> GroupUpdate {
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

pub(super) fn spec_of(app: &App) -> AppSpec {
    let mount = |mount: &Mount| MountSpec {
        volume: short_name(&mount.volume),
        path: mount.container_path.clone(),
        usage: match (mount.read_only, mount.is_concurrent) {
            (true, _) => Usage::Reads,
            (false, true) => Usage::Shares,
            (false, false) => Usage::WritesAlone,
        },
    };
    let storage = if !app.mounts().is_empty() {
        Storage::Mounts(app.mounts().iter().map(mount).collect())
    } else if app.is_resident() {
        Storage::Own
    } else {
        Storage::None
    };
    AppSpec {
        build: app.env["BUILD"].parse().expect("the operator has set it"),
        is_broken: app.cmd.as_deref() == Some(CRASHES),
        instances: if app.is_step() { 0 } else { app.instances },
        is_routed: !app.routing.published.is_empty(),
        only_on: app.constraints.first().and_then(|one| one.value.clone()),
        storage,
    }
}

pub(super) fn file_of(leader: &Services) -> SiteFile {
    let mut file = SiteFile::default();
    for view in leader.apps(&PathId::root()) {
        let app = &view.definition.app;
        file.apps.insert(short_name(app.id.as_str()), spec_of(app));
    }
    for view in leader.named_volumes() {
        if let Some(definition) = view.definition {
            let volume = GroupVolume::of(&definition.app);
            let app = volume.backup.as_ref().and_then(|one| one.app.as_ref());
            let spec = VolumeSpec {
                size_mib: volume.size_mib,
                has_backups: volume.backup.is_some(),
                backup_app: app.map(|id| short_name(id.as_str())),
            };
            file.volumes.insert(volume.name, spec);
        }
    }
    file
}

fn copy_row(view: &VolumeView) -> CopyRow {
    let app = &view.definition.app;
    let confirmed = (view.sizes.first()).map(|size| size.milli().unsigned_abs() / 1000);
    let defined = || app.persistent_volumes().first().map(|one| one.1.size_mib);
    CopyRow {
        key: view.key.to_string(),
        owner: owner_of(&app.id),
        state: match view.state {
            _ if view.retention == Retention::Disputed => CopyState::Disputed,
            VolumeState::Attached => CopyState::Current,
            VolumeState::Kept => CopyState::Unused,
            VolumeState::Replaced => CopyState::Replaced,
            VolumeState::Spare => CopyState::Spare,
        },
        agent_id: view.agent_id.to_string(),
        host: view.agent.as_ref().map(|agent| agent.hostname.clone()),
        size_mib: confirmed.or_else(defined).unwrap_or(0),
        is_confirmed: confirmed.is_some(),
    }
}

pub(super) fn site_view(leader: &Services, limit_mib: Option<u64>) -> SiteView {
    let mut site = SiteView {
        file: file_of(leader),
        copies: leader.volumes().iter().map(copy_row).collect(),
        limit_mib,
        ..SiteView::default()
    };
    // Only one of the unused copies of a named volume returns with its definition.
    let named = leader.named_volumes();
    for copy in &mut site.copies {
        let is_chosen = |view: &NamedVolumeView| view.key.as_deref() == Some(&*copy.key);
        if copy.state == CopyState::Unused
            && matches!(copy.owner, Owner::Volume(_))
            && named.iter().any(|view| owner_of(&view.id) == copy.owner)
            && !named.iter().any(is_chosen)
        {
            copy.state = CopyState::Replaced;
        }
    }
    for view in leader.strays() {
        site.copies.push(CopyRow {
            key: view.key.to_string(),
            owner: owner_of(&view.app),
            state: match view.is_disputed {
                true => CopyState::Disputed,
                false => CopyState::Replaced,
            },
            agent_id: view.agent.id.to_string(),
            host: Some(view.agent.hostname.clone()),
            size_mib: 0,
            is_confirmed: false,
        });
    }
    for view in leader.apps(&PathId::root()) {
        let app = short_name(view.definition.app.id.as_str());
        for task in view.tasks.values() {
            site.tasks.push(SiteTask {
                id: task.id.to_string(),
                app: app.clone(),
                host: task.agent.hostname.clone(),
                is_serving: task.is_ready(),
            });
        }
    }
    for view in leader.deployments() {
        for app in &view.deployment.apps {
            let id = view.deployment.id.to_string();
            site.deployments.insert(short_name(app.id.as_str()), id);
        }
    }
    for view in leader.backups().iter().filter(|one| one.deletion.is_none()) {
        let id = view.backup.label.id.to_string();
        site.backups.push((id, owner_of(&view.backup.app)));
    }
    site
}
