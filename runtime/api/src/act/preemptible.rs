//! Previews what marking a role as preemptible allows the leader to stop.

use super::Preview;
use crate::link;
use crate::model::{Amounts, Cluster, FrameworkState};
use crate::query::start;
use crate::schedulers::Api;
use crate::text::{counted, resources};
use crate::view::named;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::model::ClaimState;
use tepui_core::placement::may_preempt;
use tepui_core::resources::Role;

pub(super) fn preview(name: &str, preemptible: bool, cluster: &Cluster) -> Result<Preview, String> {
    let short = start(name, 80);
    let role =
        Role::new(name).map_err(|error| format!("'{short}' is not a valid role: {error}."))?;
    let page = match cluster.roles().contains_key(name) || preemptible {
        true => link::role(name),
        false => link::to(&["roles"]),
    };
    if preemptible {
        return Ok(Preview {
            title: format!("Mark role {short} as preemptible?"),
            button: String::from("Mark"),
            effects: effects_of_marking(&role, cluster),
            page,
            ..Preview::default()
        });
    }
    let mut parents = cluster.marked.iter();
    let effect = match parents.find(|marked| marked.is_ancestor_of(&role)) {
        Some(parent) => format!("Warning: it stays preemptible, because role {parent} is marked."),
        None if cluster.marked.contains(&role) => String::from(
            "No more of its tasks are stopped for other work. Those that are already stopping \
             still end.",
        ),
        None => String::from("It is not marked, so nothing changes."),
    };
    Ok(Preview {
        title: format!("Stop preempting role {short}?"),
        button: String::from("Unmark"),
        effects: vec![effect],
        page,
        ..Preview::default()
    })
}

/// Whether `name` is `role` or one of its child roles.
fn is_within(role: &Role, name: &str) -> bool {
    let rest = name.strip_prefix(role.as_str());
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn effects_of_marking(role: &Role, cluster: &Cluster) -> Vec<String> {
    let mut effects = vec![String::from(
        "When work of an unmarked role fits nowhere, tasks of this role and its child roles are \
         stopped for it, with their grace period.",
    )];
    effects.extend(exposed_tasks(role, cluster));
    if let Some(known) = cluster.roles().get(role.as_str())
        && !known.guarantee.is_zero()
    {
        let guarantee = resources(&known.guarantee);
        effects.push(format!("The role keeps its guarantee of {guarantee}."));
    }
    let mut tasks = cluster.tasks().iter();
    if tasks.any(|task| task.state.is_live() && !task.has_volume && is_within(role, &task.role)) {
        effects.extend(waiting_work(role, cluster));
    }
    if !cluster.roles().keys().any(|name| is_within(role, name)) {
        effects.push(String::from(
            "Warning: the cluster has no such role yet. Check the name with `tepui roles`.",
        ));
    }
    let has_apps = cluster.frameworks().values().any(|framework| {
        framework.api == Some(Api::Marathon)
            && framework.state != FrameworkState::Ended
            && framework.roles.iter().any(|own| is_within(role, own))
    });
    if has_apps {
        effects.push(String::from(
            "Warning: apps use this role. They could be stopped too, and could not take capacity \
             from other work in it. Give batch work a role of its own, with --mesos_role.",
        ));
    }
    effects
}

fn exposed_tasks(role: &Role, cluster: &Cluster) -> Vec<String> {
    let mut by_framework: BTreeMap<&str, usize> = BTreeMap::new();
    let mut used = Amounts::ZERO;
    let mut with_volumes = 0;
    for task in cluster.tasks().iter() {
        if !task.state.is_live() || !is_within(role, &task.role) {
            continue;
        }
        if task.has_volume {
            with_volumes += 1;
        } else {
            used += task.resources;
            *by_framework
                .entry(cluster.framework_name(&task.framework_id))
                .or_default() += 1;
        }
    }
    let count: usize = by_framework.values().sum();
    let mut effects = Vec::new();
    if count == 0 {
        effects.push(String::from(
            "No task that could be stopped runs in it now.",
        ));
    } else {
        let each = by_framework
            .iter()
            .map(|(name, count)| format!("{count} of {name}"));
        let each: Vec<String> = each.collect();
        effects.push(format!(
            "Up to {} with {} could be stopped: {}.",
            counted(count, "task"),
            resources(&used),
            named(each.iter().map(String::as_str), each.len())
        ));
    }
    if with_volumes > 0 {
        effects.push(format!(
            "Tasks with volumes are never stopped. The role has {with_volumes}."
        ));
    }
    effects
}

/// Names the work that already waits, and that the mark would allow to preempt.
fn waiting_work(role: &Role, cluster: &Cluster) -> Option<String> {
    let mut marked: BTreeSet<Role> = cluster.marked.clone();
    marked.insert(role.clone());
    let waiting = cluster.claims().iter().filter(|claim| {
        let is_unmet = matches!(
            claim.state,
            ClaimState::Pending | ClaimState::Waiting | ClaimState::Holding | ClaimState::Resting
        );
        is_unmet && Role::new(&claim.role).is_ok_and(|own| may_preempt(&marked, &own, role))
    });
    let names: Vec<&str> = waiting.map(|claim| &*claim.name).collect();
    if names.is_empty() {
        return None;
    }
    Some(format!(
        "Tasks may be stopped at once, because this work is waiting: {}.",
        named(names.iter().copied(), names.len())
    ))
}
