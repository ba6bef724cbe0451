//! Reads the state that the leader reports to the operator, and the real state of the hosts.

use super::Context;
use super::apps::build_number;
use crate::operator::model::{
    AppRow, DeploymentRow, HostRow, Overview, TaskRow, VolumeRow, Workload,
};
use std::collections::BTreeSet;
use tepui_core::resources::{Resource, Resources};
use tepui_services::{PathId, Retention, Services, Task, VolumeState};

fn workload(id: &PathId) -> Workload {
    Workload::of(id.as_str()).expect("the operator has made all apps")
}

fn task_row(task: &Task) -> TaskRow {
    TaskRow {
        id: task.id.to_string(),
        build: build_number(&task.definition.app),
        is_serving: task.is_ready(),
        is_leaving: task.kill.is_some() || task.unreachable_since.is_some() || task.is_evacuating,
    }
}

pub(super) fn overview(leader: &Services, hosts: &[HostRow]) -> Overview {
    let mut overview = Overview {
        hosts: hosts.to_vec(),
        ..Overview::default()
    };
    for view in leader.apps(&PathId::root()) {
        overview.apps.push(AppRow {
            workload: workload(&view.definition.app.id),
            instances: view.instances,
            build: build_number(&view.definition.app),
            tasks: view.tasks.values().map(|task| task_row(task)).collect(),
        });
    }
    for view in leader.deployments() {
        let apps = &view.deployment.apps;
        let created = apps.iter().filter(|app| app.before.is_none());
        let actions = view.deployment.steps.iter().flatten();
        let restarts = actions.filter(|action| action.kind == tepui_services::ActionKind::Restart);
        overview.deployments.push(DeploymentRow {
            id: view.deployment.id.to_string(),
            apps: apps.iter().map(|app| workload(&app.id)).collect(),
            creates: created.map(|app| workload(&app.id)).collect(),
            upgrades: restarts.map(|action| workload(&action.app)).collect(),
        });
    }
    for view in leader.volumes() {
        overview.volumes.push(VolumeRow {
            id: view.key.to_string(),
            workload: workload(&view.definition.app.id),
            agent_id: view.agent_id.to_string(),
            host: view.agent.map(|agent| agent.hostname.clone()),
            is_attached: view.state == VolumeState::Attached,
            is_disputed: view.retention == Retention::Disputed,
            task: view.task_id.map(String::from),
        });
    }
    for view in leader.strays() {
        overview.volumes.push(VolumeRow {
            id: view.key.to_string(),
            workload: workload(&view.app),
            agent_id: view.agent.id.to_string(),
            host: Some(view.agent.hostname.clone()),
            is_attached: false,
            is_disputed: view.is_disputed,
            task: None,
        });
    }
    let remaining = leader
        .backups()
        .into_iter()
        .filter(|view| view.deletion.is_none());
    overview.backups = remaining
        .map(|view| view.backup.label.id.to_string())
        .collect();
    overview
}

pub(super) fn update_host(cx: &Context<'_>, host: &mut HostRow) {
    host.is_running = cx.reserved_on(&host.name).is_some();
    if let Some(agent_id) = cx.node(&host.name).and_then(|node| cx.agent_id(node)) {
        host.agent_id = Some(agent_id.to_string());
    }
}

/// The id of the instance's volumes that a reserved resource belongs to. It is read from the
/// reservation's `instance` label.
pub(super) fn volume_id(item: &Resource) -> Option<&str> {
    let mut labels = item.kind.reservations.last()?.labels.iter();
    labels.find_map(|(name, key)| (**name == *"instance").then_some(&**key))
}

pub(super) fn volume_ids(resources: &Resources) -> BTreeSet<&str> {
    let volumes = resources.iter().filter(|item| item.kind.volume().is_some());
    volumes.filter_map(volume_id).collect()
}

/// Whether the host has the volume; `None` while its agent does not run.
pub(super) fn has_volume(cx: &Context<'_>, host: &str, volume: &str) -> Option<bool> {
    Some(volume_ids(cx.reserved_on(host)?).contains(volume))
}

/// Whether the host has the volume, but no other resources that are reserved for the same instance.
pub(super) fn has_only_volume(cx: &Context<'_>, host: &str, volume: &str) -> bool {
    let all = cx.reserved_on(host).into_iter().flatten();
    let parts: Vec<&Resource> = all.filter(|item| volume_id(item) == Some(volume)).collect();
    !parts.is_empty() && parts.iter().all(|item| item.kind.volume().is_some())
}
