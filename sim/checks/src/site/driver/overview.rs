//! Reads what the leaders show of the operator's apps, and of the agents.

use crate::operator::model::{
    AppRow, DeploymentRow, HostRow, Overview, TaskRow, VolumeRow, Workload,
};
use crate::site::Context;
use crate::site::generator::apps::build_number;
use std::sync::Arc;
use tepui_apps::{
    ActionKind, AgentReport, PathId, Presence, Retention, Services, Task, UnusedResources,
    VolumeState,
};
use tepui_core::ids::AgentId;
use tepui_workload::Agent;

/// With these, an agent never refuses a volume for lack of resources before its offer does.
pub(crate) const PLENTY: UnusedResources = UnusedResources {
    cpus: 1 << 40,
    mem: 1 << 40,
    disk: 1 << 40,
    gpus: 0,
};

fn workload(id: &PathId) -> Option<Workload> {
    Workload::of(id.as_str())
}

fn task_row(task: &Task) -> TaskRow {
    TaskRow {
        id: task.id.to_string(),
        build: build_number(&task.definition.app),
        is_serving: task.is_ready(),
        is_leaving: task.kill.is_some() || task.unreachable_since.is_some() || task.is_evacuating,
    }
}

/// The operator's view of the cluster, without the group with named volumes.
#[must_use]
pub fn overview(leader: &Services, hosts: &[HostRow]) -> Overview {
    let mut overview = Overview {
        hosts: hosts.to_vec(),
        ..Overview::default()
    };
    for view in leader.apps(&PathId::root()) {
        let Some(workload) = workload(&view.definition.app.id) else {
            continue;
        };
        overview.apps.push(AppRow {
            workload,
            instances: view.instances,
            build: build_number(&view.definition.app),
            tasks: view.tasks.values().map(|task| task_row(task)).collect(),
        });
    }
    for view in leader.deployments() {
        let apps = &view.deployment.apps;
        // Each order changes either the group or these apps.
        if apps.iter().any(|app| workload(&app.id).is_none()) {
            continue;
        }
        let created = apps.iter().filter(|app| app.before.is_none());
        let actions = view.deployment.steps.iter().flatten();
        let restarts = actions.filter(|action| action.kind == ActionKind::Restart);
        overview.deployments.push(DeploymentRow {
            id: view.deployment.id.to_string(),
            apps: apps.iter().filter_map(|app| workload(&app.id)).collect(),
            creates: created.filter_map(|app| workload(&app.id)).collect(),
            upgrades: restarts
                .filter_map(|action| workload(&action.app))
                .collect(),
        });
    }
    for view in leader.volumes() {
        let Some(workload) = workload(&view.definition.app.id) else {
            continue;
        };
        overview.volumes.push(VolumeRow {
            id: view.key.to_string(),
            workload,
            agent_id: view.agent_id.to_string(),
            host: view.agent.map(|agent| agent.hostname.clone()),
            is_attached: view.state == VolumeState::Attached,
            is_disputed: view.retention == Retention::Disputed,
            task: view.task_id.map(String::from),
        });
    }
    for view in leader.strays() {
        let Some(workload) = workload(view.owner.id()) else {
            continue;
        };
        overview.volumes.push(VolumeRow {
            id: view.key.to_string(),
            workload,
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
        .filter(|view| view.deletion.is_none() && workload(view.backup.owner.id()).is_some());
    overview.backups = remaining
        .map(|view| view.backup.label.id.to_string())
        .collect();
    overview
}

/// What the leading master says about its agents.
pub(crate) fn agent_reports(cx: &Context<'_>, unused: UnusedResources) -> Option<Vec<AgentReport>> {
    let leading = cx.leading()?;
    let admitted = cx.leading_master()?.registry().admitted();
    let mut reports = Vec::new();
    for (id, is_connected) in leading.known_agents() {
        let Some(admission) = admitted.get(id) else {
            continue;
        };
        let (presence, state) = match leading.operator_state().marks.contains_key(id) {
            _ if !is_connected => (Presence::Absent, "disconnected"),
            true => (Presence::Inactive, "deactivated"),
            false => (Presence::InUse, "in use"),
        };
        let agent = Agent {
            id: AgentId::clone(id),
            hostname: admission.info.hostname.clone(),
            port: admission.info.port,
            attributes: Vec::new(),
            domain: None,
            is_remote: false,
        };
        reports.push(AgentReport {
            name: agent.hostname.clone(),
            agent: Arc::new(agent),
            presence,
            state: state.into(),
            unused,
        });
    }
    Some(reports)
}
