//! Reads a cluster from its [`Export`], which also has the rules of its apps.
//!
//! An instance of a pod is one task. A task with a volume of any kind, an idle reservation and
//! anonymous load are pinned, and so is each app with a rule that the planner cannot express.

mod apps;

pub use apps::AppRules;

use super::state::{Left, Pool, shape, stem};
use super::{ClusterState, Unmodelled};
use crate::ReadError;
use crate::cluster::roles::{RoleSettings, Roles, named};
use crate::cluster::{Machine, ModelNames, Snapshot, Task};
use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_apps::PathId;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::MachineMode;
use tepui_core::placement::{Amounts, Dimension};
use tepui_core::resources::{Resource, Resources, Role, Value};
use tepui_export::{Agent, AgentState, Export, Framework};
use tepui_workload::reservation_key;

/// The export from which a cluster was read.
#[derive(Clone, Debug, PartialEq)]
pub struct Exported {
    /// The exported state of the Tepui cluster.
    pub export: Arc<Export>,
    /// The apps of each scheduler, by the id of its framework.
    pub apps: BTreeMap<String, BTreeMap<PathId, AppRules>>,
    /// The names of the placeholder tasks that stand for reservations which no task uses.
    pub placeholders: BTreeSet<String>,
}

// An export has no floating-point number that can be NaN.
impl Eq for Exported {}

/// A task from the export, together with all the resources that it uses on its agent.
#[derive(Default)]
struct Occupant {
    task: Task,
    used: Vec<Resource>,
    is_pinned: bool,
}

/// Converts an export to the planner's input. `labelled` is the same cluster as read from `/state`,
/// or is empty. It supplies the application names and move costs from task labels, which an export
/// lacks.
///
/// # Errors
/// If the export is damaged, or an agent has more GPUs than the planner supports.
pub fn read_export(export: Export, labelled: &Snapshot) -> Result<ClusterState, ReadError> {
    let labels: BTreeMap<&str, &Task> = labelled
        .tasks()
        .map(|task| (task.name.as_str(), task))
        .collect();
    let mut state = ClusterState::default();
    let mut occupants: BTreeMap<&AgentId, Vec<Occupant>> = BTreeMap::new();
    let mut all_apps = BTreeMap::new();
    for framework in &export.frameworks {
        let apps = apps::read(&export, framework, &labels, &mut state)?;
        for ((agent_id, _), occupant) in occupants_of(framework, &apps, &labels) {
            note_other_resources(&occupant, &mut state.unmodelled);
            occupants.entry(agent_id).or_default().push(occupant);
        }
        if let Some(id) = &framework.info.id {
            all_apps.insert(id.to_string(), apps);
        }
    }
    let mut models = ModelNames::default();
    let mut placeholders = BTreeSet::new();
    for (id, agent) in &export.agents {
        if !matches!(agent.state, AgentState::Unreachable(_)) {
            let machine = machine(&export, id, agent);
            let damaged = |why| ReadError::Mismatch(format!("agent {id}: {why}"));
            let total = agent.total().map_err(damaged)?;
            let mut own = occupants.remove(id).unwrap_or_default();
            own.extend(pinned_rest(
                agent,
                &total,
                &own,
                &all_apps,
                &mut placeholders,
            ));
            add_agent(&mut state.snapshot, machine, &total, &own, &mut models)?;
        }
    }
    let snapshot = &mut state.snapshot;
    (snapshot.running).sort_by(|a, b| (&a.task.name, a.machine).cmp(&(&b.task.name, b.machine)));
    snapshot.models = models.0;
    snapshot.roles = roles(&export);
    state.warnings.extend(export.gaps.iter().map(|gap| {
        let sentence = gap.to_string();
        sentence.trim_end_matches('.').to_owned()
    }));
    state.export = Some(Exported {
        export: Arc::new(export),
        apps: all_apps,
        placeholders,
    });
    Ok(state)
}

/// The tasks, sorted by agent and name. An executor's resources count for its first task, because
/// they move with it.
fn occupants_of<'e>(
    framework: &'e Framework,
    apps: &BTreeMap<PathId, AppRules>,
    labels: &BTreeMap<&str, &Task>,
) -> BTreeMap<(&'e AgentId, TaskId), Occupant> {
    let mut executors: BTreeMap<_, _> = framework
        .executors
        .iter()
        .map(|one| ((&one.agent_id, &one.id), &one.resources))
        .collect();
    let mut all: BTreeMap<_, Occupant> = BTreeMap::new();
    for task in &framework.tasks {
        let app = PathId::of_task(&task.id).and_then(|id| apps.get(&id));
        let labelled = labels.get(task.id.as_str());
        let (id, application) = match (app, labelled) {
            (Some(app), _) => (
                tepui_apps::Task::instance_of(&task.id),
                Arc::clone(&app.application),
            ),
            (None, Some(labelled)) => (task.id.clone(), Arc::clone(&labelled.application)),
            (None, None) => {
                let name = format!("{}/{}", framework.info.name, stem(&task.name));
                (task.id.clone(), name.into())
            }
        };
        let name = id.to_string();
        let occupant = all.entry((&task.agent_id, id)).or_default();
        occupant.task = Task {
            name,
            application,
            cost: labelled.map_or(0, |task| task.cost),
            ..Task::default()
        };
        occupant.used.extend(task.resources.iter().cloned());
        let executor = task.executor_id.as_ref();
        if let Some(more) = executor.and_then(|id| executors.remove(&(&task.agent_id, id))) {
            occupant.used.extend(more.iter().cloned());
        }
        let has_disk = occupant.used.iter().any(|item| item.kind.disk.is_some());
        occupant.is_pinned |=
            has_disk || !task.mounts.is_empty() || app.is_some_and(|app| app.is_pinned);
    }
    all
}

fn dimension(item: &Resource) -> Option<Dimension> {
    let mut all = Dimension::ALL.into_iter();
    all.find(|resource| resource.name() == item.name())
}

fn note_other_resources(occupant: &Occupant, unmodelled: &mut Unmodelled) {
    let others = occupant.used.iter().filter(|one| dimension(one).is_none());
    for name in others.map(Resource::name).collect::<BTreeSet<_>>() {
        let rule = format!("the resource {name}");
        unmodelled.add(&rule, &occupant.task.application, 1);
    }
}

/// The amount of a resource, in thousandths. Additional disks are ignored, because only volumes can
/// use them.
fn exact(item: &Resource) -> Amounts {
    let mut amounts = Amounts::default();
    let is_further_disk = (item.kind.disk.as_ref()).is_some_and(|disk| disk.source.is_some());
    if is_further_disk || item.kind.revocable {
        return amounts;
    }
    let Some(resource) = dimension(item) else {
        return amounts;
    };
    amounts[resource] = match &item.value {
        Value::Scalar(scalar) => scalar.milli(),
        Value::Ranges(ranges) => {
            let lengths = ranges.as_slice().iter().map(|one| one.end - one.begin);
            lengths
                .map(|length| 1000 * (length.min(u64::from(u16::MAX)) as i64 + 1))
                .sum()
        }
        _ => 0,
    };
    amounts
}

fn machine(export: &Export, id: &AgentId, agent: &Agent) -> Machine {
    let info = &agent.info;
    let mut attributes: BTreeMap<String, String> = info
        .attributes
        .iter()
        .map(|one| (one.name.to_string(), one.value.to_string()))
        .collect();
    if let Some(domain) = &info.domain {
        for (part, name) in [("region", &domain.region), ("zone", &domain.zone)] {
            // Store the fault domain as the attributes `region` and `zone`; a constraint on `@zone`
            // falls back to `zone`. If the agent already has such an attribute, use the name with
            // `@`, which takes precedence.
            let mark = if attributes.contains_key(part) {
                "@"
            } else {
                ""
            };
            attributes.insert(format!("{mark}{part}"), name.clone());
        }
    }
    let scheduled = export.operator.machine_of(&info.hostname, &info.ip);
    Machine {
        name: id.to_string(),
        hostname: info.hostname.clone(),
        alias: export.host_name(id).into(),
        attributes,
        closed: agent.state != AgentState::Connected
            || export.operator.marks.contains_key(id)
            || scheduled.is_some_and(|(_, machine)| machine.mode == MachineMode::Down),
        ..Machine::default()
    }
}

/// Resources that no listed task uses, but that are unavailable to others: anonymous load, and idle
/// reservations. Adds the names of the latter to `placeholders`.
fn pinned_rest(
    agent: &Agent,
    total: &Resources,
    listed: &[Occupant],
    apps: &BTreeMap<String, BTreeMap<PathId, AppRules>>,
    placeholders: &mut BTreeSet<String>,
) -> Vec<Occupant> {
    let pinned = |name: String, application: Option<Arc<str>>, used| Occupant {
        task: Task {
            name,
            application: application.unwrap_or_default(),
            ..Task::default()
        },
        used,
        is_pinned: true,
    };
    let mut rest = Vec::new();
    if !agent.load.is_empty() {
        let name = format!("in use on {}", agent.info.hostname);
        rest.push(pinned(name, None, agent.load.iter().cloned().collect()));
    }
    let used = listed.iter().flat_map(|one| &one.used).chain(&agent.load);
    let occupied: BTreeSet<_> = used.filter_map(reservation_key).collect();
    let mut idle: BTreeMap<&str, Vec<Resource>> = BTreeMap::new();
    for item in total {
        if let Some(key) = reservation_key(item).filter(|key| !occupied.contains(key)) {
            idle.entry(key).or_default().push(item.clone());
        }
    }
    for (key, used) in idle {
        // Assign the placeholder task to the app that owns the reservation, because the app's
        // constraints count idle reservations like instances.
        let id = PathId::of_volume(key);
        let app = id.and_then(|id| apps.values().find_map(|own| own.get(&id)));
        let application = app.map(|app| Arc::clone(&app.application));
        let name = format!("idle volume {key}");
        placeholders.insert(name.clone());
        rest.push(pinned(name, application, used));
    }
    rest
}

fn add_agent(
    snapshot: &mut Snapshot,
    mut machine: Machine,
    total: &Resources,
    occupants: &[Occupant],
    models: &mut ModelNames,
) -> Result<(), ReadError> {
    let mut pools: BTreeMap<&str, Pool> = BTreeMap::new();
    for item in total {
        let role = item.kind.reserved_role().map_or("", Role::as_str);
        pools.entry(role).or_default().left += exact(item);
    }
    let mut tasks = Vec::new();
    for occupant in occupants {
        let mut sum = Amounts::default();
        for item in &occupant.used {
            let pool = pools.entry(item.kind.reserved_role().map_or("", Role::as_str));
            let pool = pool.or_default();
            pool.used += exact(item);
            pool.left -= exact(item);
            sum += exact(item);
        }
        let mut kinds = occupant.used.iter().map(|item| &item.kind);
        let role = kinds.find_map(|kind| kind.allocation.as_ref().or(kind.reserved_role()));
        tasks.push(Task {
            role: named(role.map_or("", Role::as_str)).into(),
            shape: shape(&sum),
            ..occupant.task.clone()
        });
    }
    let pinned: BTreeSet<&str> = occupants
        .iter()
        .filter(|one| one.is_pinned)
        .map(|one| one.task.name.as_str())
        .collect();
    let left = Left::by_reservations(pools, &tasks);
    for mut running in left.fill(&mut machine, tasks, snapshot.machines.len(), models)? {
        running.pinned = pinned.contains(running.task.name.as_str());
        snapshot.running.push(running);
    }
    snapshot.machines.push(machine);
    Ok(())
}

fn roles(export: &Export) -> Roles {
    let mut roles: BTreeMap<Arc<str>, RoleSettings> = BTreeMap::new();
    for (role, weight) in &export.operator.weights {
        roles.entry(role.as_str().into()).or_default().weight_milli = weight.milli();
    }
    for (role, quota) in &export.operator.quotas {
        let settings = roles.entry(role.as_str().into()).or_default();
        for resource in Dimension::ALL {
            let unit = 1000 / resource.units();
            if let guarantee @ 1.. = quota.guarantees.milli(resource.name()) {
                (settings.guarantees).insert(resource, (guarantee + unit - 1) / unit);
            }
            if let Some(limit) = quota.limits.milli(resource.name()) {
                settings.limits.insert(resource, limit / unit);
            }
        }
    }
    Roles(roles)
}
