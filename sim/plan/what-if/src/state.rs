//! Reads the state of a simulated cluster from its master: the resources of each role, and which
//! tasks wait and why.

use super::cluster::Cluster;
use super::instances::Standing;
use super::waiting::{Waiting, free_for, waiting};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::model::Quota;
use tepui_core::placement::{Dimension, Shape, on_machine};
use tepui_core::resources::{Quantities, Role};
use tepui_plan::cluster::{offered, shape_in_words};

/// The resources for which roles have shares and quota.
pub(super) const SHARED: [Dimension; 4] = [
    Dimension::Cpu,
    Dimension::Memory,
    Dimension::Disk,
    Dimension::Gpu,
];

/// An application of a role.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ApplicationState {
    /// The role of the tasks.
    pub role: String,
    /// The name of the application; empty for tasks without an application.
    pub application: String,
    /// How many instances the application should run.
    pub wanted: usize,
    /// How many instances of the application run.
    pub runs: usize,
    /// How many instances wait for an offer on which they fit, or were rejected.
    pub waits: usize,
}

/// A role.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RoleState {
    /// Its name.
    pub role: String,
    /// Its weight.
    pub weight: f64,
    /// The largest share of any resource that the role has, in percent, without regard to its
    /// weight.
    pub dominant_share_pct: f64,
    /// The resource of which the role has its largest share.
    pub dominant: Option<&'static str>,
    /// How many tasks of the role and the roles below it run.
    pub runs: usize,
    /// How many tasks of the role and the roles below it wait.
    pub waits: usize,
    /// How much of each resource is missing to meet the role's guarantees; empty if none of its
    /// tasks wait.
    pub lacks: BTreeMap<&'static str, f64>,
    /// Whether the role's guarantees are met, or none of its tasks wait. `None` if it has no
    /// guarantees.
    pub guarantee_met: Option<bool>,
    /// The resources for which the role has reached its limit.
    pub at_limit: Vec<&'static str>,
}

/// How many more tasks of a shape fit.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Room {
    /// The shape as text.
    pub shape: String,
    /// How many more tasks of this shape fit into free, unreserved resources.
    pub fit_more: i64,
}

/// The state of a cluster at rest.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct State {
    /// The number of registered machines.
    pub machines: usize,
    /// The number of running tasks.
    pub runs: usize,
    /// The number of waiting tasks.
    pub waits: usize,
    /// The part of all GPUs that is idle but useless for typical tasks, in percent. `None` without
    /// GPUs.
    pub frag_pct: Option<f64>,
    /// Roles, sorted by name.
    pub roles: Vec<RoleState>,
    /// Applications, sorted by role and name.
    pub applications: Vec<ApplicationState>,
    /// The waiting tasks, and why they wait.
    pub waiting: Vec<Waiting>,
    /// How many more tasks of the requested shapes fit.
    pub headroom: Vec<Room>,
}

impl State {
    /// The current state of a cluster. For each of `shapes`, it includes how many more such tasks
    /// fit.
    #[must_use]
    pub fn of(cluster: &Cluster, shapes: &[Shape]) -> State {
        let applications = applications(cluster);
        let everybody = free_for(cluster, &Role::any());
        let room = |shape: &Shape| Room {
            shape: shape_in_words(shape),
            fit_more: everybody
                .iter()
                .map(|one| on_machine(&one.free, shape).0)
                .sum(),
        };
        let leading = cluster.leading();
        State {
            machines: leading.known_agents().count(),
            runs: applications.iter().map(|one| one.runs).sum(),
            waits: applications.iter().map(|one| one.waits).sum(),
            frag_pct: fragmentation(cluster),
            roles: roles(cluster, &applications),
            waiting: waiting(cluster),
            headroom: shapes.iter().map(room).collect(),
            applications,
        }
    }
}

fn applications(cluster: &Cluster) -> Vec<ApplicationState> {
    let mut all: BTreeMap<(Arc<str>, Arc<str>), ApplicationState> = BTreeMap::new();
    for (unit, standing) in cluster.standings() {
        let unit = &cluster.plan.units[unit];
        let entry = all.entry((unit.role.clone(), unit.application.clone()));
        let state = entry.or_insert_with(|| ApplicationState {
            role: unit.role.to_string(),
            application: unit.application.to_string(),
            wanted: 0,
            runs: 0,
            waits: 0,
        });
        match standing {
            Standing::ToCome | Standing::Ended => continue,
            Standing::Launched { runs: true, .. } => state.runs += 1,
            _ => state.waits += 1,
        }
        state.wanted += 1;
    }
    all.into_values().collect()
}

/// The fragmented part of all GPUs, in percent.
fn fragmentation(cluster: &Cluster) -> Option<f64> {
    let plan = &cluster.plan;
    let leading = cluster.leading();
    let (mut fragment, mut capacity) = (0, 0);
    for (id, _) in leading.known_agents() {
        let view = leading.known_agent(id)?;
        let machine = &plan.machines[plan.machine_of(&view.info.hostname)?];
        capacity += machine.capacity.gpu_milli();
        fragment += plan.measure.of(&offered::free(&view.free, machine));
    }
    let count = plan.measure.count;
    (capacity > 0 && count > 0).then(|| 100.0 * fragment as f64 / count as f64 / capacity as f64)
}

fn roles(cluster: &Cluster, applications: &[ApplicationState]) -> Vec<RoleState> {
    let leading = cluster.leading();
    let mut totals = Quantities::ZERO;
    for (id, _) in leading.known_agents() {
        if let Some(view) = leading.known_agent(id) {
            totals.add(&view.total.quantities());
        }
    }
    let all = leading.roles().into_iter().map(|view| {
        let covered = applications.iter().filter(|one| {
            let role = Role::new(&one.role);
            role.is_ok_and(|role| view.role.covers(&role))
        });
        let (runs, waits) = covered.fold((0, 0), |(runs, waits), one| {
            (runs + one.runs, waits + one.waits)
        });
        let share = |resource: &Dimension| {
            let (own, total) = (
                view.allocated.milli(resource.name()),
                totals.milli(resource.name()),
            );
            let percent = 100.0 * own as f64 / total.max(1) as f64;
            (own > 0 && total > 0).then_some((percent, resource.name()))
        };
        let dominant = SHARED.iter().filter_map(share);
        let dominant = dominant.max_by(|left, right| left.0.total_cmp(&right.0));
        let lacks = lacks(&view.quota, &view.consumed);
        let guaranteed = !view.quota.guarantees.is_zero();
        RoleState {
            role: view.role.as_str().to_owned(),
            weight: view.weight.to_f64(),
            dominant_share_pct: dominant.map_or(0.0, |(percent, _)| percent),
            dominant: dominant.map(|(_, name)| name),
            runs,
            waits,
            guarantee_met: guaranteed.then_some(lacks.is_empty() || waits == 0),
            lacks: if waits > 0 { lacks } else { BTreeMap::new() },
            at_limit: at_limit(&view.quota, &view.consumed),
        }
    });
    all.collect()
}

fn lacks(quota: &Quota, consumed: &Quantities) -> BTreeMap<&'static str, f64> {
    let unmet = quota.guarantees.saturating_sub(consumed);
    let lacking = |resource: &Dimension| {
        let amount = offered::amount(*resource, unmet.milli(resource.name()));
        (resource.name(), resource.shown(amount))
    };
    let all = SHARED.iter().map(lacking);
    all.filter(|(_, lacking)| *lacking > 0.0).collect()
}

fn at_limit(quota: &Quota, consumed: &Quantities) -> Vec<&'static str> {
    let all = SHARED.iter().map(|resource| resource.name());
    all.filter(|name| {
        let limit = quota.limits.milli(name);
        limit.is_some_and(|limit| consumed.milli(name) >= limit)
    })
    .collect()
}
