//! Predictions, and what the real scheduler then does on a [`bench::Cluster`].

mod bench;
mod cases;
mod random;

use crate::{Capacity, Outage, Verdict};
use alloc::sync::Arc;
use alloc::vec::Vec;
use bench::{Cluster, agent_id, framework_id};
use tepui_core::resources::Scalar;
use tepui_export::Export;
use tepui_services::{App, AppChange, Change, Mode, PathId, UnreachableStrategy, UpgradeStrategy};
use tepui_workload::{Constraint, Container, DiskKind, PersistentVolume, Volume, VolumeSource};

fn path(id: &str) -> PathId {
    PathId::parse(id).expect("valid")
}

fn app(id: &str, instances: u32, cpus: f64) -> App {
    App {
        cmd: Some("run".into()),
        instances,
        cpus: Scalar::from_f64(cpus).expect("valid"),
        ..App::new(path(id))
    }
}

fn constrained(mut app: App, constraint: &str) -> App {
    let parts: Vec<&str> = constraint.split(':').collect();
    app.constraints
        .push(Constraint::parse(&parts).expect("valid"));
    app
}

fn with_port(mut app: App, port: u16) -> App {
    app.ports[0].service_port = port;
    app.require_ports = true;
    app
}

fn with_volume(app: App, size_mib: u64) -> App {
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
            volumes: Vec::from([volume]),
            ..Container::default()
        }),
        upgrade: UpgradeStrategy::RESIDENT,
        unreachable: UnreachableStrategy::Disabled,
        ..app
    }
}

fn put(apps: &[App]) -> Change {
    let whole = |app: &App| (app.id.clone(), AppChange::Replace(Arc::new(app.clone())));
    Change::Apps {
        apps: apps.iter().map(whole).collect(),
        mode: Mode::Put,
    }
}

fn scale(id: &str, instances: u32) -> Change {
    Change::Apps {
        apps: Vec::from([(path(id), AppChange::Scale(instances))]),
        mode: Mode::Update,
    }
}

fn predict(export: &Export, change: &Change) -> Verdict {
    let mut capacity = Capacity::of(export).expect("whole");
    (capacity.change(&framework_id(), change, false)).expect("accepted")
}

fn predict_outage(export: &Export, agent: usize, outage: Outage) -> Verdict {
    let capacity = Capacity::of(export).expect("whole");
    capacity.outage(&[agent_id(agent)], outage)
}
