//! The invariants of [`Services`], which hold after every step.

use super::Services;
use crate::api::ActionKind;
use crate::definition::PathId;
use crate::deployments::Running;
use crate::service::Service;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use tepui_core::invariant::{Cost, Invariant};

pub(super) const INVARIANTS: &[Invariant<Services>] = &[
    Invariant {
        id: "services.one-deployment-per-app",
        why: "At most one deployment changes an app, and it leads to the app's latest version.",
        cost: Cost::Linear,
        holds: one_deployment_per_app,
    },
    Invariant {
        id: "services.wanted-is-deployed",
        why: "An app that no deployment locks launches its latest version.",
        cost: Cost::Linear,
        holds: wanted_is_deployed,
    },
    Invariant {
        id: "services.tasks-have-owners",
        why: "Every task belongs to an app that exists, or is being killed.",
        cost: Cost::Linear,
        holds: tasks_have_owners,
    },
    Invariant {
        id: "services.kills-are-sent",
        why: "The kill of a task is repeated until the task has ended or is unreachable.",
        cost: Cost::Linear,
        holds: kills_are_sent,
    },
    Invariant {
        id: "services.versions-are-kept",
        why: "A version is stored for exactly as long as a list, a deployment or a task needs it.",
        cost: Cost::Linear,
        holds: versions_are_kept,
    },
    Invariant {
        id: "services.counts-are-exact",
        why: "The counts that decisions use are those of the tasks, and no volume has two tasks.",
        cost: Cost::Linear,
        holds: counts_are_exact,
    },
    Invariant {
        id: "services.volumes-have-one-owner",
        why: "A volume belongs to an app, is kept, or is to be deleted, and never two of these.",
        cost: Cost::Linear,
        holds: Services::volumes_have_one_owner,
    },
    Invariant {
        id: "services.network-matches-tasks",
        why: "Only tasks that accept traffic are published as ready, and all of them are. No two \
              apps have the same virtual address.",
        cost: Cost::Linear,
        holds: network_matches_tasks,
    },
    Invariant {
        id: "services.numbers-are-unique",
        why: "No two tasks of an app have the same number, even while one of them is stopping, and \
              a task has the number of its volume.",
        cost: Cost::Linear,
        holds: numbers_are_unique,
    },
];

fn numbers_are_unique(state: &Services) -> Result<(), String> {
    state.services.values().try_for_each(Service::check_numbers)
}

/// Checks the incrementally published view of the cluster network against the tasks.
fn network_matches_tasks(state: &Services) -> Result<(), String> {
    let network = &state.shared.network;
    let view = network.view();
    // Apps that are still to converge publish their changes in a later step.
    if view.settings().is_none() || !state.touched.is_empty() {
        return Ok(());
    }
    let mut newest = BTreeMap::new();
    let services = state.services.values();
    for task in services.flat_map(|service| service.tasks().all().values()) {
        if let Some(address) = network.address_of(task) {
            let known = newest.entry(address).or_insert(task);
            if (task.staged_at, &task.id) > (known.staged_at, &known.id) {
                *known = task;
            }
        }
    }
    for (address, instance) in view.instances() {
        let task = newest.remove(&address);
        let actual = task.map(|task| (task.app_id().as_str(), task.accepts_traffic(), task.number));
        if actual != Some((&*instance.app, instance.is_ready, instance.number)) {
            return Err(format!(
                "{address} is published as {instance:?}, but is {actual:?}"
            ));
        }
    }
    if let Some((address, task)) = newest.first_key_value() {
        return Err(format!("{} has {address}, and is not published", task.id));
    }
    let addresses: BTreeSet<u32> = view.apps().values().map(|app| app.address).collect();
    if addresses.len() != view.apps().len() {
        return Err("two apps have the same virtual address".into());
    }
    Ok(())
}

/// Checks that each deployment holds the locks of its apps and deploys their latest versions, and
/// that there are no other locks. Also checks that each app for which a deployment waits has an
/// action in progress. This invariant lets the simulator detect conflicting or stuck deployments.
fn one_deployment_per_app(state: &Services) -> Result<(), String> {
    let mut locked = 0;
    for running in state.deployments.iter() {
        let id = &running.plan.id;
        for app in &running.plan.apps {
            locked += 1;
            if state
                .deployments
                .locking(&app.id)
                .map(|running| &running.plan.id)
                != Some(id)
            {
                return Err(format!("{id} changes {} without its lock", app.id));
            }
            if state.catalog.app(&app.id) != app.after.as_ref() {
                return Err(format!("{id} deploys an earlier version of {}", app.id));
            }
        }
        let is_idle = |app: &&PathId| {
            state
                .services
                .get(*app)
                .is_none_or(|s| s.action().is_none())
        };
        if let Some(app) = running.open().find(is_idle) {
            return Err(format!("{id} waits for {app}, which does nothing"));
        }
    }
    match state.deployments.locks() {
        locks if locks == locked => Ok(()),
        locks => Err(format!("there are {locks} locks for {locked} apps")),
    }
}

/// Checks that each app has a service, and that an unlocked app launches its latest version. Also
/// checks that an app with an action has no active version exactly if that action is `Stop`. This
/// invariant lets the simulator detect an accepted change that would never take effect.
fn wanted_is_deployed(state: &Services) -> Result<(), String> {
    for wanted in state.catalog.apps(&PathId::root()) {
        if !state.services.contains_key(&wanted.app.id) {
            return Err(format!("{} has no service", wanted.app.id));
        }
    }
    for (id, service) in &state.services {
        let is_settled = service.active() == state.catalog.app(id) && service.action().is_none();
        if !is_settled && state.deployments.locking(id).is_none() {
            return Err(format!(
                "{id} is not locked, and does not launch its latest version"
            ));
        }
        let is_stop = service.action() == Some(ActionKind::Stop);
        if service.action().is_some() && is_stop != service.active().is_none() {
            let action = service.action().map_or("", ActionKind::name);
            return Err(format!("{id} has the action {action}"));
        }
    }
    Ok(())
}

/// Checks that all tasks of removed apps are being killed. This invariant lets the simulator detect
/// tasks that would run forever without an app.
fn tasks_have_owners(state: &Services) -> Result<(), String> {
    for (id, service) in &state.services {
        // Skip apps that still exist. Also skip a removed app that is still in `touched`: the tasks
        // of a large app are killed over several steps, and the app stays in that set until the
        // last one.
        if state.catalog.app(id).is_some() || state.touched.contains(id) {
            continue;
        }
        let mut tasks = service.tasks().all().values();
        let is_ending = |state| state == tepui_core::model::TaskState::Killing;
        if let Some(task) = tasks.find(|task| task.kill.is_none() && !is_ending(task.reported)) {
            return Err(format!("{} outlives its app", task.id));
        }
    }
    Ok(())
}

/// Checks that a reachable task has a pending kill if and only if it has a kill cause. This
/// invariant lets the simulator detect kills that are forgotten, or sent without a reason.
fn kills_are_sent(state: &Services) -> Result<(), String> {
    let services = state.services.values();
    for task in services.flat_map(|service| service.tasks().all().values()) {
        let is_listed = state.shared.kills.contains(&task.id);
        if task.unreachable_since.is_none() && task.kill.is_some() != is_listed {
            return Err(if is_listed {
                format!("{} is sent kills without a cause", task.id)
            } else {
                format!("{} is to be killed, but is sent no kill", task.id)
            });
        }
    }
    Ok(())
}

/// Checks that the archive's reference counts match the actual references. The archive stores each
/// version of an app for as long as the catalog, a deployment, a task or an unattached ("kept")
/// volume refers to it. A count that is too low would delete a definition in use, and one that is
/// too high would leak it.
fn versions_are_kept(state: &Services) -> Result<(), String> {
    let mut needed: BTreeMap<_, u32> = BTreeMap::new();
    let services = state.services.iter();
    let tasks = services.flat_map(|(id, service)| service.references().map(move |v| (id, v)));
    let deployments = state.deployments.iter().flat_map(Running::references);
    let others = deployments.chain(tasks).chain(state.kept_references());
    for reference in state.catalog.references().chain(others) {
        *needed.entry(reference).or_default() += 1;
    }
    for ((id, version), counted) in state.catalog.archive.references() {
        let found = needed.remove(&(id, version)).unwrap_or(0);
        if found != counted || found == 0 {
            return Err(format!(
                "{id} at {version} has {found} references, not {counted}"
            ));
        }
    }
    match needed.first_key_value() {
        Some(((id, version), _)) => Err(format!("{id} at {version} is needed and not stored")),
        None => Ok(()),
    }
}

/// Checks the cached counts, reservations and per-agent index against the tasks. The scheduler
/// updates these incrementally, so this invariant lets the simulator detect a missed update.
fn counts_are_exact(state: &Services) -> Result<(), String> {
    state.check_indices_of_ingress()?;
    let mut tasks = 0;
    for (id, service) in &state.services {
        tasks += service.tasks().all().len();
        if !service.tasks().is_consistent() {
            return Err(format!("the counts of {id} differ from its tasks"));
        }
        if !service.has_consistent_reservations() {
            return Err(format!("the reservations of {id} differ from its tasks"));
        }
    }
    match state
        .shared
        .by_agent
        .values()
        .map(BTreeSet::len)
        .sum::<usize>()
    {
        listed if listed == tasks => Ok(()),
        listed => Err(format!("the agents list {listed} of {tasks} tasks")),
    }
}
