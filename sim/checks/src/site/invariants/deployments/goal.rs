//! The state that must be reached after all faults are healed.

use super::placement::broken_constraint;
use crate::site::generator::deployers::apps::build_of;
use crate::site::generator::deployers::pods::processes;
use crate::site::{Context, services};
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_apps::{AppView, PathId, Services};
use tepui_core::time::{Now, Time};
use tepui_workload::Agent;

/// Describes a difference between the app definitions and the processes that really run.
pub(crate) fn difference(cx: &Context<'_>, leader: &Services) -> Option<String> {
    let agents = cx.connected_agents().len();
    let mut owned = BTreeSet::new();
    for view in leader.apps(&PathId::root()) {
        if let Some(found) = app_difference(cx, &view, agents) {
            let id = &view.definition.app.id;
            // The leader's monotonic clock is not accessible here. Use the largest possible time,
            // at which every backoff has expired.
            let now = Now {
                mono: Time::ZERO + Duration::MAX,
                wall: cx.wall(),
            };
            let why = leader.why(now, id).unwrap_or_default();
            return Some(format!("{id}: {found}. {why}"));
        }
        owned.extend(view.tasks.values().flat_map(|task| task.mesos_ids()));
    }
    if let Some(task_id) = cx.processes().keys().find(|id| !owned.contains(*id)) {
        return Some(format!("{task_id} runs without an owner"));
    }
    let deployment = leader.deployments().pop();
    deployment.map(|view| format!("deployment {} has not ended", view.deployment.id))
}

fn app_difference(cx: &Context<'_>, view: &AppView, agents: usize) -> Option<String> {
    let app = &view.definition.app;
    let wanted = match app.every_agent && app.instances > 0 {
        true => agents,
        false => view.instances as usize,
    };
    let tasks: Vec<_> = view.tasks.values().filter(|t| !t.is_inactive).collect();
    let serving = tasks
        .iter()
        .filter(|t| t.is_ready() && processes(cx, t).is_some())
        .count();
    if (serving, tasks.len()) != (wanted, wanted) {
        return Some(format!(
            "{serving} of {} tasks are ready, {wanted} are wanted",
            tasks.len()
        ));
    }
    let mut others: Vec<&Agent> = Vec::new();
    for task in tasks.iter().filter(|task| !task.is_outdated) {
        let variables = &processes(cx, task)?[0].task.command.as_ref()?.environment;
        if !variables.contains(&("BUILD".into(), build_of(app).into())) {
            return Some(format!("{} runs another build", task.id));
        }
        if let Some(found) = broken_constraint(app, &task.agent, &others) {
            return Some(found);
        }
        others.push(&task.agent);
    }
    None
}

/// Describes anything that is left over after all apps were removed.
pub(crate) fn remains(cx: &Context<'_>) -> Option<String> {
    if let Some(task_id) = cx.processes().keys().next() {
        return Some(format!("{task_id} outlives its app"));
    }
    let Some(stored) = cx.stored() else {
        return Some("no master leads".into());
    };
    // Some stored entries rightly remain after all apps were removed: the last versions of the root
    // group, the results of requests, and the registrations of subscribers.
    let is_history = |key: &&String| {
        let mut kinds = [
            "definition:",
            "revision:",
            "group:",
            "request:",
            "balancer:",
            "callbacks",
        ]
        .into_iter();
        kinds.any(|kind| key.starts_with(kind))
    };
    // Ignore pending deletions of volumes that are on no connected agent, because their records are
    // kept for a day or more.
    let leader = services(cx)?;
    let mut deletions = leader.pending_deletions();
    let connected = cx.connected_agents();
    deletions.retain(|one| {
        one.host
            .iter()
            .any(|host| connected.contains(&host.as_str()))
    });
    let has_stray_record = stored.keys().any(|key| key.starts_with("stray:"));
    let is_unreachable_volume = |key: &&String| {
        (key.starts_with("deletion:") && deletions.is_empty())
            || (key.starts_with("stray:") && leader.strays().is_empty())
            || (key.starts_with("absent:") && has_stray_record)
    };
    let left = (stored.keys()).find(|key| !is_history(key) && !is_unreachable_volume(key));
    left.map(|key| format!("the entry {key} is still stored"))
}
