//! Reads the state of a simulated cluster: the resources of each role, and which tasks wait.

use super::cluster::{Cluster, Standing, amount};
use super::waiting::{Waiting, free_for, waiting};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::allocator::FrameworkIndex;
use tepui_core::placement::{Dimension, Shape, on_machine};
use tepui_core::resources::{Quantities, Role};
use tepui_plan::cluster::offered::SCALARS;
use tepui_plan::cluster::roles::covers;
use tepui_plan::cluster::shape_in_words;

/// How many instances of one application in one role are wanted, running and waiting.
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
    /// How many instances wait for an offer on which they fit.
    pub waits: usize,
}

/// The state of one role in the simulated cluster.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RoleState {
    /// The role's name.
    pub role: String,
    /// The role's weight in the fair sharing of resources.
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
    /// A description of the task's shape, which is the resources that the task needs.
    pub shape: String,
    /// How many more tasks of this shape fit into free, unreserved resources.
    pub fit_more: i64,
}

/// A summary of the simulated cluster after it has settled.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct State {
    /// The number of registered machines.
    pub machines: usize,
    /// The number of running tasks.
    pub runs: usize,
    /// The number of tasks that are waiting to be placed on a machine.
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
    pub(super) fn of(cluster: &Cluster, shapes: &[Shape]) -> State {
        let applications = applications(cluster);
        let empty = &cluster.plan.empty;
        // The constraints of the application without a name apply to all new tasks.
        let usual = empty.constraints_of("");
        let room = |shape: &Shape| {
            let mut all = free_for(cluster, &Role::any());
            all.retain(|one| {
                usual
                    .iter()
                    .all(|it| it.admits(&empty.machines[one.machine]))
            });
            Room {
                shape: shape_in_words(shape),
                fit_more: all.iter().map(|one| on_machine(&one.free, shape).0).sum(),
            }
        };
        State {
            machines: cluster.allocator.agents(),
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
    let plan = &cluster.plan;
    let mut all = vec![None; plan.requests.len()];
    for (unit, standing) in plan.units.iter().zip(&cluster.standings) {
        let request = &plan.requests[unit.request];
        let state = all[request.application].get_or_insert_with(|| ApplicationState {
            role: request.demand.role.to_string(),
            application: request.demand.application.to_string(),
            wanted: 0,
            runs: 0,
            waits: 0,
        });
        state.runs += usize::from(matches!(standing, Standing::Runs(_)));
        state.waits += usize::from(*standing == Standing::Waiting);
        state.wanted = state.runs + state.waits;
    }
    all.into_iter().flatten().collect()
}

/// The fragmented part of all GPUs, in percent.
fn fragmentation(cluster: &Cluster) -> Option<f64> {
    let measure = &cluster.plan.measure;
    let fragment: i64 = cluster
        .free
        .iter()
        .flatten()
        .map(|one| measure.of(one))
        .sum();
    let capacity = amount(cluster.allocator.totals(), Dimension::Gpu);
    let count = measure.count;
    (capacity > 0 && count > 0).then(|| 100.0 * fragment as f64 / count as f64 / capacity as f64)
}

/// The roles that have frameworks, settings or reservations, and the roles above them.
fn roles(cluster: &Cluster, applications: &[ApplicationState]) -> Vec<RoleState> {
    let plan = &cluster.plan;
    let machines = plan
        .empty
        .machines
        .iter()
        .zip(&cluster.free)
        .filter(|(_, free)| free.is_some());
    let reserving = machines.flat_map(|(machine, _)| machine.reserved.keys());
    let named: BTreeSet<_> = reserving.chain(cluster.roles.0.keys()).collect();
    let named = named.into_iter().filter_map(|name| Role::new(name).ok());
    let all: BTreeSet<Role> = named
        .chain(plan.frameworks.iter().cloned())
        .flat_map(|role| std::iter::successors(Some(role), Role::parent))
        .collect();
    let state = |one| role(cluster, one, applications);
    all.iter().map(state).collect()
}

fn role(cluster: &Cluster, role: &Role, applications: &[ApplicationState]) -> RoleState {
    let allocator = &cluster.allocator;
    let name = role.as_str();
    let covered = applications.iter().filter(|one| covers(name, &one.role));
    let (runs, waits) = covered.fold((0, 0), |sum, one| (sum.0 + one.runs, sum.1 + one.waits));
    let mut allocated = Quantities::ZERO;
    let frameworks = cluster.plan.frameworks.iter().enumerate();
    for (number, own) in frameworks.filter(|(_, own)| role.covers(own)) {
        let held = allocator.held(FrameworkIndex::nth(number), own);
        allocated.add(held.expect("it is subscribed"));
    }
    let share = |resource: Dimension| {
        let own = amount(&allocated, resource);
        let total = amount(allocator.totals(), resource);
        (own > 0).then(|| (100.0 * own as f64 / total as f64, resource.name()))
    };
    let dominant = SCALARS.into_iter().filter_map(share);
    let dominant = dominant.max_by(|left, right| left.0.total_cmp(&right.0));
    let settings = cluster.roles.0.get(name).cloned().unwrap_or_default();
    let consumed = |resource: &Dimension| amount(&allocator.consumed(role), *resource);
    // An unmet guarantee is not reported while no task is waiting.
    let guarantees = settings.guarantees.iter().filter(|_| waits > 0);
    let lacks: BTreeMap<_, _> = guarantees
        .map(|(one, least)| (one.name(), one.shown(least - consumed(one))))
        .filter(|(_, lacking)| *lacking > 0.0)
        .collect();
    let is_guaranteed = settings.guarantees.values().any(|least| *least > 0);
    let at_limit = settings
        .limits
        .iter()
        .filter(|(one, most)| consumed(one) >= **most);
    RoleState {
        role: name.to_owned(),
        weight: settings.weight_milli as f64 / 1000.0,
        dominant_share_pct: dominant.map_or(0.0, |(percent, _)| percent),
        dominant: dominant.map(|(_, name)| name),
        runs,
        waits,
        guarantee_met: is_guaranteed.then_some(lacks.is_empty()),
        lacks,
        at_limit: at_limit.map(|(one, _)| one.name()).collect(),
    }
}
