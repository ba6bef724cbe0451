//! Tests of the whole scheduler, with a minimal fake master.

mod agent_jobs;
mod approval;
mod autoscale;
mod backups;
mod bench;
mod certificates;
mod changes;
mod claims;
mod data;
mod data_rule;
mod drain;
mod evacuation;
mod groups;
mod health;
mod hosts;
mod images;
mod ingress;
mod intents;
mod migration;
mod min_uptime;
mod named;
mod network;
mod network_hosts;
mod pod_checks;
mod pods;
mod ports;
mod procedures;
mod proven;
mod published_ports;
mod rescue;
mod roles;
mod rollout;
mod secret_history;
mod secret_rollback;
mod secrets;
mod shared;
mod stored;
mod tasks;
mod timeouts;
mod upgrades;
mod uptime;
mod validation;
mod volumes;

use crate::*;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use alloc::{format, vec};
use bench::Bench;
use core::time::Duration;
use tepui_core::model::TaskState;
use tepui_workload::{
    Constraint, Container, ContainerKind, PersistentVolume, Volume, VolumeSource,
};

const SECOND: Duration = Duration::from_secs(1);

fn path(text: &str) -> PathId {
    PathId::parse(text).expect("valid")
}

fn app(id: &str, instances: u32) -> App {
    App {
        cmd: Some("one".into()),
        instances,
        ..App::new(path(id))
    }
}

fn with_cmd(app: &App, cmd: &str) -> App {
    App {
        cmd: Some(cmd.into()),
        ..app.clone()
    }
}

fn constraint(parts: &[&str]) -> Vec<Constraint> {
    vec![Constraint::parse(parts).expect("valid")]
}

fn resident(id: &str, instances: u32) -> App {
    let volume = Volume {
        container_path: "data".into(),
        read_only: false,
        source: VolumeSource::Persistent(PersistentVolume {
            size_mib: 100,
            ..PersistentVolume::default()
        }),
    };
    App {
        container: Some(Container {
            kind: ContainerKind::Mesos,
            volumes: vec![volume],
            ..Container::default()
        }),
        upgrade: UpgradeStrategy::RESIDENT,
        unreachable: UnreachableStrategy::Disabled,
        ..app(id, instances)
    }
}

fn put(app: &App) -> Change {
    Change::Apps {
        apps: vec![(app.id.clone(), AppChange::Replace(Arc::new(app.clone())))],
        mode: Mode::Put,
    }
}

fn paths(error: &Error) -> Vec<&str> {
    let Error::Invalid(problems) = error else {
        panic!("{error:?} has no problems");
    };
    problems.iter().map(|problem| &*problem.path).collect()
}
