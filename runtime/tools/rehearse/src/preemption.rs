//! Preemption in a rehearsal: the simulated master stops the snapshot's preemptible tasks itself.
//! These tasks run without a scheduler, so nothing replaces them.

use crate::change::Change;
use crate::cluster::{Cluster, Service};
use crate::words::some;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_api::text::counted;
use tepui_apps::placement::needs_by_default;
use tepui_apps::{App, PathId};
use tepui_capacity::Preempted;
use tepui_commands::code;
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::model::Reason;
use tepui_core::resources::Role;
use tepui_core_master::leading::{EndedTaskPart, TaskPart};
use tepui_export::{Claim, Export, Framework, Task};
use tepui_process::cli::Failure;
use tepui_sim::machine::SimNode;
use tepui_sim::world::World;

/// At most this many preemptible tasks are simulated, because each costs time in every run.
const TASKS_MAX: usize = 2_000;

/// At most this many roles are tried as a remedy.
const ROLES_MAX: usize = 4;

/// Assumes that the `roles` are preemptible.
///
/// # Errors
/// If no framework has such a role, which is probably a typo.
pub fn mark(cluster: &mut Cluster, roles: &[Role]) -> Result<(), Failure> {
    for role in roles {
        let frameworks = cluster.export.frameworks.iter();
        let mut known = frameworks.flat_map(|one| &one.info.roles);
        if !known.any(|other| role.covers(other)) {
            return Err(Failure {
                message: format!("no framework has the role {role}: `tepui frameworks` lists them"),
                code: code::MISSING,
            });
        }
        if cluster.export.operator.preemptible.insert(role.clone()) {
            let note = format!("Role {role} is made preemptible first (--preemptible).");
            cluster.notes.push(note);
        }
    }
    Ok(())
}

/// The apps whose instances the change may have to start.
fn starting<'a>(cluster: &'a Cluster, change: &'a Change) -> impl Iterator<Item = &'a App> {
    let existing = cluster.apps.iter();
    let moved =
        existing.filter(|(id, _)| change.removes_hosts() || change.concerns(id, cluster, 1));
    let moved = moved.map(|(_, service)| service.app());
    moved.chain(change.orders.after.values())
}

/// New named volumes only use free capacity.
fn can_claim(cluster: &Cluster, app: &App) -> bool {
    let current = cluster.apps.get(app.id.as_str()).map(Service::app);
    let mounted = current.map(App::mounted_volumes).unwrap_or_default();
    let needs = needs_by_default(&Arc::new(app.clone()));
    needs.claimed_amounts().is_some() && app.mounted_volumes().is_subset(&mounted)
}

/// Whether all work that the change may have to start can take capacity from preemptible roles.
/// `export` has the marks.
fn preempts_freely(export: &Export, cluster: &Cluster, change: &Change) -> bool {
    let is_unmarked =
        |role: Option<&Role>| role.is_some_and(|role| !export.operator.is_preemptible(role));
    starting(cluster, change)
        .all(|app| is_unmarked(cluster.role_of(app)) && can_claim(cluster, app))
        && (change.orders.jobs.is_empty() || is_unmarked(cluster.jobs_role()))
}

/// The claims without the holds whose capacity the master would give to the change.
pub fn firm_claims(export: &Export, cluster: &Cluster, change: &Change) -> Vec<Claim> {
    let mut claims = export.claims.clone();
    if claims.is_empty() {
        return claims;
    }
    if preempts_freely(export, cluster, change) {
        claims.retain(|claim| !export.always_yields(&claim.role));
    }
    if change.orders.jobs.is_empty() && starting(cluster, change).all(|app| can_claim(cluster, app))
    {
        let of_apps = cluster.framework_of_apps().map(|one| &one.info.id);
        let others = claims.iter_mut();
        for claim in others.filter(|claim| Some(&claim.framework_id) != of_apps) {
            claim.held.retain(|id, _| !claim.gathering.contains(id));
        }
    }
    claims
}

/// Leaves only the scheduler of apps and the preemptible tasks in a copy of the cluster. Apps that
/// `is_simulated` rejects give their preemptible tasks to a framework without a scheduler.
pub fn retain_victims(export: &mut Export, is_simulated: &dyn Fn(&PathId) -> bool) {
    let of_apps = export
        .frameworks
        .iter()
        .position(|one| one.apps().is_some());
    let id = of_apps.and_then(|index| export.frameworks[index].info.id.clone());
    export.retain_claims(&|claim| {
        let app = PathId::parse(&claim.name);
        id.is_some() && claim.framework_id == id && app.is_ok_and(|app| is_simulated(&app))
    });
    if let Some(index) = of_apps {
        split_off_apps(export, index, is_simulated);
    }
    let agents = agents_with_victims(export);
    let mut kept = BTreeSet::new();
    for framework in export.frameworks.iter().filter(|one| one.info.id != id) {
        let tasks = framework.tasks.iter();
        let victims =
            tasks.filter(|one| export.is_preemptible(one) && agents.contains(&one.agent_id));
        kept.extend(victims.map(|task| (framework.info.id.clone(), task.id.clone())));
    }
    export.retain_tasks(&|info, task| {
        info.id == id || kept.contains(&(info.id.clone(), task.id.clone()))
    });
    export.retain_frameworks(&|one| one.info.id == id || !one.tasks.is_empty());
    for other in export.frameworks.iter_mut().filter(|one| one.info.id != id) {
        other.scheduler = None;
    }
}

fn split_off_apps(export: &mut Export, index: usize, is_simulated: &dyn Fn(&PathId) -> bool) {
    let moves = |task: &Task| {
        export.is_preemptible(task)
            && PathId::of_task(&task.id).is_some_and(|id| !is_simulated(&id))
    };
    let (moved, stay): (Vec<_>, _) = export.frameworks[index]
        .tasks
        .iter()
        .cloned()
        .partition(moves);
    if moved.is_empty() {
        return;
    }
    let apps = &mut export.frameworks[index];
    apps.tasks = stay;
    let used: BTreeSet<_> = moved
        .iter()
        .filter_map(|task| Some((&task.agent_id, task.executor_id.as_ref()?)))
        .collect();
    let executors = (apps.executors).extract_if(.., |one| used.contains(&(&one.agent_id, &one.id)));
    let executors = Vec::from_iter(executors);
    let mut info = Arc::clone(&apps.info);
    Arc::make_mut(&mut info).id = FrameworkId::new("preemptible-apps").ok();
    export.frameworks.push(Framework {
        info,
        is_connected: false,
        tasks: moved,
        executors,
        scheduler: None,
    });
}

/// The agents whose preemptible tasks are simulated: the first ones, up to [`TASKS_MAX`] tasks.
fn agents_with_victims(export: &Export) -> BTreeSet<AgentId> {
    let tasks = export.frameworks.iter().flat_map(|one| &one.tasks);
    let victims = tasks.filter(|task| export.is_preemptible(task));
    let mut agents = Vec::from_iter(victims.map(|task| &task.agent_id));
    agents.sort_unstable();
    agents.into_iter().take(TASKS_MAX).cloned().collect()
}

/// The tasks of the snapshot that the master of a run has preempted.
pub fn stopped(cluster: &Cluster, world: &World) -> Vec<Preempted> {
    let Some(SimNode::Master(master)) = &world.node(world.masters()[0]).machine else {
        return Vec::new();
    };
    let Some(leading) = master.leading().filter(|one| one.preemptions() > 0) else {
        return Vec::new();
    };
    let snapshot = leading.snapshot();
    let mut ids = BTreeSet::new();
    for framework in &snapshot.frameworks {
        let listed = framework.tasks.iter().map(TaskPart::statuses);
        let ended = framework.tasks_ended.iter().map(EndedTaskPart::statuses);
        for status in listed.chain(ended).flatten() {
            if status.reason == Some(Reason::ContainerPreempted) {
                ids.insert((status.agent_id.as_ref(), &status.task_id));
            }
        }
    }
    let mut all = Vec::new();
    for framework in &cluster.export.frameworks {
        let tasks = framework.tasks.iter();
        for task in tasks.filter(|task| ids.contains(&(Some(&task.agent_id), &task.id))) {
            all.push(Preempted::of(&cluster.export, framework, task));
        }
    }
    all
}

/// Returns one candidate remedy for each role whose tasks could give way to the change.
pub fn marks(cluster: &Cluster, change: &Change) -> Vec<(String, Change)> {
    let export = &cluster.export;
    let apps = cluster.apps.values().map(Service::app);
    let apps = apps.chain(change.orders.after.values());
    let of_apps: BTreeSet<&Role> = apps.filter_map(|app| cluster.role_of(app)).collect();
    let others = export.frameworks.iter().filter(|one| one.apps().is_none());
    let roles: BTreeSet<&Role> = others
        .flat_map(|one| &one.tasks)
        .filter_map(Task::role)
        .collect();
    let candidates = roles.into_iter().filter(|role| {
        !role.is_any()
            && !export.operator.is_preemptible(role)
            && !of_apps.iter().any(|own| role.covers(own))
    });
    let trial = |role: &Role| {
        let text = format!(
            "Make role {role} preemptible, so that its tasks are stopped for the change; rehearse \
             that with --preemptible {role}"
        );
        let mut other = change.clone();
        other.marked = Some(role.clone());
        (text, other)
    };
    candidates.take(ROLES_MAX).map(trial).collect()
}

/// What the runs assume about preemptible tasks and held capacity.
pub fn assumed(cluster: &Cluster, change: &Change) -> Vec<String> {
    let export = &cluster.export;
    let mut all = Vec::new();
    let tasks = export.frameworks.iter().flat_map(|one| &one.tasks);
    let count = tasks.filter(|task| export.is_preemptible(task)).count();
    if count > 0 {
        all.push(format!(
            "The master may stop {}. Each stops at once, and is not replaced.",
            counted(count, "preemptible task")
        ));
    }
    if count > TASKS_MAX {
        all.push(format!(
            "Only about {TASKS_MAX} of them are simulated. The others keep their resources."
        ));
    }
    let mut tasks = export.frameworks.iter().flat_map(|one| &one.tasks);
    if change.removes_hosts() && tasks.any(|task| task.group.is_some()) {
        all.push("If a gang loses a host, its other tasks keep their resources.".to_owned());
    }
    if change.orders.jobs.iter().any(|job| job.revocable) {
        all.push("Agents lend no revocable resources to the job.".to_owned());
    }
    let of_apps = cluster.framework_of_apps().map(|one| &one.info.id);
    let mut holding = Vec::new();
    for claim in &firm_claims(export, cluster, change) {
        if claim.has_holds() && Some(&claim.framework_id) != of_apps {
            holding.push(export.claimant(claim));
        }
    }
    holding.dedup();
    if !holding.is_empty() {
        all.push(format!(
            "The capacity that the master holds for {} stays held, and the change waits for other \
             capacity.",
            some(&Vec::from_iter(holding.iter().map(String::as_str)))
        ));
    }
    all
}
