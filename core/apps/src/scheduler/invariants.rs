//! The invariants of [`Services`], which hold after every step.

use super::Services;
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
        holds: |state| state.deployments.check_locks(state.apps_for_deployments()),
    },
    Invariant {
        id: "services.wanted-is-deployed",
        why: "An app that no deployment locks launches its latest version.",
        cost: Cost::Linear,
        holds: |state| {
            let apps = state.apps_for_deployments();
            state.deployments.check_active_versions(apps)
        },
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
        why: "A version is stored for exactly as long as a list, a release, a deployment or a task \
              needs it.",
        cost: Cost::Linear,
        holds: versions_are_kept,
    },
    Invariant {
        id: "services.releases-have-deployments",
        why: "A release that has stored its change is open for exactly as long as its deployment.",
        cost: Cost::Linear,
        holds: releases_have_deployments,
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
        holds: |state| state.volumes.check_owners(state.apps_for_volumes()),
    },
    Invariant {
        id: "services.copied-volumes-are-held",
        why: "No task starts on a volume that is being moved, no other volume is held, and an app \
              has at most one operation.",
        cost: Cost::Linear,
        holds: Services::check_procedures,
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
    Invariant {
        id: "services.named-volumes-have-one-writer",
        why: "Two tasks of apps can write to a named volume only if both mount it as concurrent. A \
              task that is stopping or unreachable counts.",
        cost: Cost::Linear,
        holds: Services::check_writers,
    },
    Invariant {
        id: "services.named-volumes-match-records",
        why: "A named volume has no task and at most one reservation, and the stored directory and \
              the list of its tasks match the records.",
        cost: Cost::Linear,
        holds: Services::check_named_volumes,
    },
    Invariant {
        id: "services.image-lists-match-records",
        why: "Each agent's list has exactly the images that are assigned to it, each such agent \
              is called again, and each tag has its image.",
        cost: Cost::Linear,
        holds: |state| state.images.check(),
    },
];

fn network_matches_tasks(state: &Services) -> Result<(), String> {
    // Apps that are still to converge publish their changes in a later step.
    if !state.touched.is_empty() {
        return Ok(());
    }
    state.routing.check_network(state.apps_for_routing())
}

fn releases_have_deployments(state: &Services) -> Result<(), String> {
    for release in state.releases.open().filter(|_| !state.is_new_leader) {
        let is_running = state.deployments.plan(&release.deployment).is_ok();
        if is_running != release.version.is_some() {
            let (project, number) = release.key();
            return Err(format!(
                "release {number} of {project} is {:?}",
                release.state
            ));
        }
    }
    Ok(())
}

fn numbers_are_unique(state: &Services) -> Result<(), String> {
    state.services.values().try_for_each(Service::check_numbers)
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
    let deployments = state.deployments.references();
    let others = deployments
        .chain(tasks)
        .chain(state.releases.references())
        .chain(state.volumes.kept_references());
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
    state.routing.check_indices(state.apps_for_routing())?;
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
