//! The definitions of the apps that have volumes of their own, or none.

use crate::operator::model::{BACKUPS_KEPT, Build, Workload};
use crate::site::generator::publishers::requests::draw_routing;
use std::time::Duration;
use tepui_apps::{
    App, Awaited, BackupPolicy, HealthCheck, PathId, Pod, PodContainer, PodMount, PodVolume,
    PodVolumeSource, Restart, UnreachableStrategy, UpgradeStrategy,
};
use tepui_core::resources::Scalar;
use tepui_core::rng::Rng;
use tepui_workload::{
    Container, ContainerKind, Conventions, Network, PersistentVolume, Volume, VolumeSource,
};

const PATH: &str = "data";
pub(crate) const CRASHES: &str = "sleep 0.3; exit 1";
const CONVENTIONS: [Option<Conventions>; 3] =
    [None, Some(Conventions::Mesos), Some(Conventions::Docker)];
const SEGMENTS: [&[&str]; 4] = [&[], &["front"], &["back"], &["back", "front"]];

/// Whether an app or a pod has a broken build.
#[must_use]
pub fn is_broken(app: &App) -> bool {
    app.program() == Some(CRASHES)
}

pub(crate) fn build_number(app: &App) -> u64 {
    app.env["BUILD"].parse().expect("the operator has set it")
}

pub(crate) fn group() -> PathId {
    PathId::parse(Workload::GROUP).expect("the id of the group is valid")
}

pub(crate) fn path(workload: Workload) -> PathId {
    PathId::parse(workload.id()).expect("the ids of workloads are valid")
}

/// The app that the operator deploys for a build.
#[must_use]
pub fn definition(build: &Build) -> App {
    let mut app = App::new(path(build.workload));
    app.instances = build.instances;
    app.mem = Scalar::from_units(build.memory);
    app.backoff.max = Duration::from_secs(10);
    app.env.insert("BUILD".into(), build.number.to_string());
    app.conventions = CONVENTIONS[build.number as usize % CONVENTIONS.len()];
    app.cmd = Some(match build.is_broken {
        true => CRASHES.into(),
        false => "sleep infinity".into(),
    });
    match build.workload {
        Workload::Web => {
            app.health_checks = vec![health_check()];
            app.dependencies = vec![path(Workload::Database)];
            app.rollout.canaries = build.canaries;
        }
        Workload::Migration => {
            app.lifecycle.restart = Restart::Step;
            app.unreachable = UnreachableStrategy::Disabled;
            if !build.is_broken {
                app.cmd = Some(format!("sleep {}", 1 + build.number % 4));
            }
        }
        Workload::Daemon => app.every_agent = true,
        Workload::Database => {
            give_volume(&mut app, build.volume_size.into());
            app.health_checks = vec![health_check()];
            app.rollout.deadline = Some(Duration::from_secs(15));
            app.rollout.auto_revert = true;
        }
        Workload::Pair => give_volume(&mut app, build.volume_size.into()),
        Workload::Pod => {
            give_volume(&mut app, build.volume_size.into());
            make_pod(&mut app);
        }
    }
    if build.awaits {
        let awaited = match build.workload {
            Workload::Web => (Workload::Migration, Awaited::Completed),
            _ if build.number.is_multiple_of(2) => (Workload::Database, Awaited::Started),
            _ => (Workload::Database, Awaited::Healthy),
        };
        app.lifecycle.depends_on.insert(path(awaited.0), awaited.1);
    }
    if build.has_backups && app.is_resident() && app.pod.is_none() {
        app.backup = Some(backup_policy(build.number));
    }
    if build.is_on_network {
        app.network = Network::cluster();
        let segments = SEGMENTS[build.number as usize % SEGMENTS.len()];
        app.naming.segments = segments.iter().copied().collect();
        app.ports[0].container_port = 80;
        app.ports[0].host_port = Some(0);
    }
    if build.is_on_network && app.is_resident() {
        app.naming.has_identity = true;
        app.upgrade = UpgradeStrategy::ONE_AT_A_TIME;
    }
    if let Some(seed) = build.routing_seed {
        app.routing = draw_routing(&mut Rng::from_seed(seed, "routing"), build.is_on_network);
    }
    app
}

fn backup_policy(build_number: u64) -> BackupPolicy {
    // With a short period, backups expire. With a long one, the next period cannot hide that a
    // failed or lost backup is not repeated.
    let seconds = [4, 8, 30, 600][(build_number % 4) as usize];
    BackupPolicy {
        every: Duration::from_secs(seconds),
        at: Duration::from_secs(build_number % 5),
        keep: BACKUPS_KEPT + [0, 0, 1][(build_number % 3) as usize],
        command: (build_number % 7 < 3).then(|| "dump".into()),
        timeout: Duration::from_secs(5),
        ..BackupPolicy::every(Duration::ZERO)
    }
}

pub(crate) fn health_check() -> HealthCheck {
    HealthCheck {
        grace_period: Duration::from_secs(5),
        interval: Duration::from_secs(2),
        timeout: Duration::from_secs(1),
        ..HealthCheck::default()
    }
}

pub(crate) fn give_volume(app: &mut App, size_mib: u64) {
    let space = PersistentVolume {
        size_mib,
        ..PersistentVolume::default()
    };
    app.container = Some(Container {
        kind: ContainerKind::Mesos,
        volumes: vec![Volume {
            container_path: PATH.into(),
            read_only: false,
            source: VolumeSource::Persistent(space),
        }],
        ..Container::default()
    });
    app.upgrade = UpgradeStrategy::RESIDENT;
    app.unreachable = UnreachableStrategy::Disabled;
}

fn make_pod(app: &mut App) {
    let mut main = PodContainer::new("main");
    main.cmd = app.cmd.take();
    main.amounts.mem = app.mem;
    main.port_count = 1;
    main.mounts.push(PodMount {
        volume: PATH.into(),
        path: PATH.into(),
        read_only: false,
    });
    let mut side = PodContainer::new("side");
    side.cmd = Some("sleep infinity".into());
    let mut pod = Pod::new(vec![main, side]);
    for container in &mut pod.containers {
        container.amounts.cpus = pod.executor.cpus;
    }
    pod.volumes.push(PodVolume {
        name: PATH.into(),
        source: PodVolumeSource::Persistent,
    });
    app.ports[0].name = Some("www".into());
    app.pod = Some(Box::new(pod));
}
