//! The rules for the use of free resources: reservations, quota limits, constraints, and machines
//! that accept no more tasks. They apply in addition to the check that a task fits into the free
//! resources.
//!
//! **Reservations.** A task of role `a/b` uses first what is reserved for `a/b`, then what is
//! reserved for `a`, then unreserved resources. Reserved amounts are not bound to single tasks.
//! What is left of each reservation depends only on the total that each role uses on the machine,
//! not on the order in which tasks started and ended. So a machine can be checked without its
//! history.
//!
//! **Limits.** A role's limit counts all that is reserved for the role and the roles below it, used
//! or not, and all that these roles use beyond their reservations. The allocator counts in the same
//! way.

use super::constraints::{Columns, Constraint, Spread};
use super::machine::Machine;
use super::roles::{Roles, covers, named};
use super::room::Room;
use super::task::Task;
use crate::lists::{numbered, total};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;
use tepui_core::placement::{Amounts, Capacity, Dimension, Free, Shape, times};

/// The properties of a task that decide where it may run.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Demand {
    /// The resources that the task requests.
    pub shape: Shape,
    /// The task's role; empty for `*`.
    pub role: Arc<str>,
    /// The application that the task is an instance of; empty if there is none.
    pub application: Arc<str>,
}

/// A demand with this shape, and with neither a role nor an application.
impl From<Shape> for Demand {
    fn from(shape: Shape) -> Demand {
        Demand {
            shape,
            ..Demand::default()
        }
    }
}

impl Demand {
    /// Returns what a task demands of a machine, which is given by its shape, its role and its
    /// application.
    #[must_use]
    pub fn of(task: &Task) -> Demand {
        Demand {
            shape: task.shape,
            role: Arc::clone(&task.role),
            application: Arc::clone(&task.application),
        }
    }

    /// Returns the distinct demands of `tasks`, and for each task the index of its demand. A demand
    /// has a role and an application only if they restrict where a task may run.
    pub fn kinds<'a>(
        tasks: impl IntoIterator<Item = &'a Task>,
        machines: &[Machine],
        roles: &Roles,
        constraints: &BTreeMap<Arc<str>, Vec<Constraint>>,
    ) -> (Vec<Demand>, Vec<usize>) {
        let only = |text: &Arc<str>, decides: bool| match decides {
            true => Arc::clone(text),
            false => Arc::default(),
        };
        let is_limited = roles.0.values().any(|set| !set.limits.is_empty());
        let roles_decide = is_limited || machines.iter().any(|m| !m.reserved.is_empty());
        let demand = |task: &Task| Demand {
            shape: task.shape,
            role: only(&task.role, roles_decide),
            application: only(
                &task.application,
                constraints.contains_key(&task.application),
            ),
        };
        let tasks = Vec::from_iter(tasks);
        let runs = Vec::from_iter(tasks.chunk_by(|left, right| left.has_demand_of(right)));
        let (demands, numbers) = numbered(runs.iter().map(|alike| demand(alike[0])));
        let mut kind_of = Vec::with_capacity(tasks.len());
        for (alike, number) in runs.into_iter().zip(numbers) {
            kind_of.extend(core::iter::repeat_n(number, alike.len()));
        }
        (demands, kind_of)
    }
}

/// Why a task may not run on a machine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// The machine accepts no more tasks.
    Closed,
    /// Too little of the resource is free on the machine.
    Short(Dimension),
    /// The machine has GPUs of a model that the task does not accept.
    Model,
    /// Enough of the resource is free, but it is reserved for other roles.
    Reserved(Dimension),
    /// A constraint of the task's application forbids the machine.
    Constraint(String),
    /// The task would exceed the limit of this role for this resource.
    Limit(Arc<str>, Dimension),
}

/// The obstacle's name in tables and in JSON.
impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::Closed => f.write_str("closed"),
            Obstacle::Short(resource) => write!(f, "{resource}"),
            Obstacle::Model => f.write_str("gpu_model"),
            Obstacle::Reserved(resource) => write!(f, "reserved {resource}"),
            Obstacle::Constraint(constraint) => write!(f, "constraint {constraint}"),
            Obstacle::Limit(role, resource) => write!(f, "limit of {role} on {resource}"),
        }
    }
}

/// A demand in the form in which rules are checked: its role and its application are resolved to
/// indices.
#[derive(Clone, Debug)]
pub struct Tenant {
    shape: Shape,
    asked: Amounts,
    /// The roles whose reservations the task may use, the nearest first, as indices into
    /// `Rules::reserving`.
    chain: Vec<u32>,
    limit: Option<usize>,
    spread: Option<usize>,
}

impl Tenant {
    /// Whether the task has constraints, or its role has a limit. If so, tasks on other machines
    /// affect whether it may run on a given machine.
    #[must_use]
    pub fn is_bound_elsewhere(&self) -> bool {
        self.limit.is_some() || self.spread.is_some()
    }

    /// Whether the task's role has a limit.
    #[must_use]
    pub fn is_limited(&self) -> bool {
        self.limit.is_some()
    }

    /// Whether the task has constraints.
    #[must_use]
    pub fn is_constrained(&self) -> bool {
        self.spread.is_some()
    }

    /// Whether the task has no constraints, is not subject to a role's limit, and has no
    /// reservations that it may use. The shape of such a task alone decides where it fits.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.chain.is_empty() && !self.is_bound_elsewhere()
    }

    /// Whether this task and `other` are instances of the same application, and that application
    /// has constraints.
    #[must_use]
    pub fn shares_constraints(&self, other: &Tenant) -> bool {
        self.spread.is_some() && self.spread == other.spread
    }

    /// Identifies the reservations that the task may use.
    #[must_use]
    pub fn chain(&self) -> &[u32] {
        &self.chain
    }

    /// The resources that the task requests.
    #[must_use]
    pub fn shape(&self) -> &Shape {
        &self.shape
    }
}

/// A role's limit, and how much of it is used.
#[derive(Clone, Debug)]
struct Limit {
    role: Arc<str>,
    limits: BTreeMap<Dimension, i64>,
    used: Amounts,
}

/// The placement rules of a cluster (reservations, role limits and constraints), together with what
/// the running tasks already use under each rule.
#[derive(Clone, Debug)]
pub struct Rules {
    closed: Vec<bool>,
    /// The state of each machine's reservations; `None` for machines without reservations.
    rooms: Vec<Option<Box<Room>>>,
    /// All roles with reservations, sorted.
    reserving: Vec<Arc<str>>,
    limits: Vec<Limit>,
    /// The constraints of each application. Clones share them until they are changed.
    spreads: Vec<Arc<Spread>>,
    spread_of: Arc<BTreeMap<Arc<str>, usize>>,
}

impl Rules {
    /// The rules for these machines, without any tasks. Machines are numbered in the order of
    /// `machines`.
    #[must_use]
    pub fn new<'a>(
        machines: impl IntoIterator<Item = &'a Machine>,
        roles: &Roles,
        constraints: &BTreeMap<Arc<str>, Vec<Constraint>>,
    ) -> Rules {
        let machines: Vec<&Machine> = machines.into_iter().collect();
        let mut reserving: Vec<Arc<str>> = machines
            .iter()
            .flat_map(|machine| machine.reserved.keys().cloned())
            .collect();
        reserving.sort_unstable();
        reserving.dedup();
        let limited = roles.0.iter().filter(|(_, set)| !set.limits.is_empty());
        let limits = limited.map(|(role, set)| Limit {
            role: Arc::clone(role),
            limits: set.limits.clone(),
            used: reserved_for(&machines, role),
        });
        let mut spreads = Vec::new();
        let mut spread_of = BTreeMap::new();
        let mut columns = Columns::default();
        for (application, constraints) in constraints {
            if !constraints.is_empty() {
                spread_of.insert(Arc::clone(application), spreads.len());
                let spread = Spread::sharing(constraints, &machines, &mut columns);
                spreads.push(Arc::new(spread));
            }
        }
        let room = |machine: &Machine| {
            let has = !machine.reserved.is_empty();
            has.then(|| Box::new(Room::new(machine, &reserving)))
        };
        Rules {
            closed: machines.iter().map(|machine| machine.closed).collect(),
            rooms: machines.iter().copied().map(room).collect(),
            limits: limits.collect(),
            spreads,
            spread_of: Arc::new(spread_of),
            reserving,
        }
    }

    /// Whether no placement rules apply, other than that closed machines accept no tasks.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.reserving.is_empty() && self.limits.is_empty() && self.spreads.is_empty()
    }

    /// Drops the role and the application from a demand if the cluster has no rules, because they
    /// then do not affect placement.
    #[must_use]
    pub fn relevant(&self, demand: Demand) -> Demand {
        match self.is_plain() {
            true => Demand::from(demand.shape),
            false => demand,
        }
    }

    /// Whether a machine accepts no more tasks.
    #[must_use]
    pub fn is_closed(&self, machine: usize) -> bool {
        self.closed[machine]
    }

    /// Converts a demand to a `Tenant`, by resolving the names of its role and application to the
    /// indices that the rules use.
    #[must_use]
    pub fn tenant(&self, demand: &Demand) -> Tenant {
        let role = named(&demand.role);
        let mut chain: Vec<u32> = (0..self.reserving.len() as u32)
            .filter(|name| covers(&self.reserving[*name as usize], role))
            .collect();
        // Names are sorted, so a role comes after the roles above it. The nearest role must be
        // first.
        chain.reverse();
        Tenant {
            asked: Amounts::of_shape(&demand.shape),
            shape: demand.shape,
            chain,
            limit: self
                .limits
                .iter()
                .position(|limit| covers(&limit.role, role)),
            spread: self.spread_of.get(&demand.application).copied(),
        }
    }

    /// The free resources of a machine that the task may use, given its role and the machine's
    /// reservations. Constraints and limits are not checked.
    #[must_use]
    pub fn view(&self, machine: usize, free: &Free, tenant: &Tenant) -> Free {
        let mut view = *free;
        if self.closed[machine] {
            view = Free::all_of(&Capacity::default());
            view.model = free.model;
            return view;
        }
        if let Some(room) = &self.rooms[machine] {
            let most = room.available(&tenant.chain);
            view.cpu_milli = view.cpu_milli.min(most[Dimension::Cpu]);
            view.memory_mib = view.memory_mib.min(most[Dimension::Memory]);
            view.disk_mib = view.disk_mib.min(most[Dimension::Disk]);
            view.ports = view.ports.min(most[Dimension::Ports]);
            view.gpu_milli = view.gpu_milli.min(most[Dimension::Gpu]);
        }
        view
    }

    /// Whether one more task may run on a machine with these free resources.
    #[must_use]
    pub fn allows(&self, machine: usize, free: &Free, tenant: &Tenant) -> bool {
        self.has_room(machine, free, tenant) && !self.waits(machine, tenant)
    }

    /// Whether one more task may run on a machine, without regard to constraints.
    #[must_use]
    pub fn has_room(&self, machine: usize, free: &Free, tenant: &Tenant) -> bool {
        self.has_free(machine, free, tenant) && self.beyond(machine, tenant).is_none()
    }

    /// Like [`Rules::has_room`], but also ignores limits. Tasks on other machines do not affect the
    /// result.
    #[must_use]
    pub fn has_free(&self, machine: usize, free: &Free, tenant: &Tenant) -> bool {
        let suffices = |room: &Room| room.available(&tenant.chain).contains(&tenant.asked);
        free.fits(&tenant.shape)
            && !self.closed[machine]
            && self.rooms[machine].as_deref().is_none_or(suffices)
    }

    /// Whether anything on a machine is reserved.
    #[must_use]
    pub fn is_reserved(&self, machine: usize) -> bool {
        self.rooms[machine].is_some()
    }

    /// Whether reservations or limits can forbid a task that fits into the machine's free
    /// resources.
    #[must_use]
    pub fn is_restricted(&self, machine: usize) -> bool {
        self.is_reserved(machine) || !self.limits.is_empty()
    }

    /// All reasons why one more task of `tenant` may not run on `machine`. Empty if it may run
    /// there.
    #[must_use]
    pub fn obstacles(&self, machine: usize, free: &Free, tenant: &Tenant) -> Vec<Obstacle> {
        if self.closed[machine] {
            return vec![Obstacle::Closed];
        }
        let mut all = short_of(free, &tenant.shape);
        if let Some(room) = &self.rooms[machine] {
            let most = room.available(&tenant.chain);
            for (resource, asked) in tenant.asked.iter() {
                let short = Obstacle::Short(resource);
                if asked > most[resource] && asked > 0 && !all.contains(&short) {
                    all.push(Obstacle::Reserved(resource));
                }
            }
        }
        let forbids = self.spread(tenant).and_then(|all| all.forbids(machine));
        all.extend(forbids.map(|one| Obstacle::Constraint(one.to_string())));
        let beyond = self.beyond(machine, tenant);
        all.extend(beyond.map(|(role, resource)| Obstacle::Limit(role, resource)));
        all
    }

    /// The placement constraints of the tenant's application, with its counts of running instances.
    /// `None` if it has no constraints.
    #[must_use]
    pub fn spread(&self, tenant: &Tenant) -> Option<&Spread> {
        Some(&self.spreads[tenant.spread?])
    }

    /// How many more such tasks the role's limit allows. Returns `None` if the role can use
    /// reservations. The answer then depends on where the tasks run, because reserved resources
    /// already count towards the limit.
    #[must_use]
    pub fn within_limit(&self, tenant: &Tenant) -> Option<i64> {
        let Some(limit) = tenant.limit.map(|limit| &self.limits[limit]) else {
            return Some(i64::MAX);
        };
        let each = limit
            .limits
            .iter()
            .map(|(one, most)| times(most - limit.used[*one], tenant.asked[*one]));
        if tenant.chain.is_empty() {
            each.min()
        } else {
            None
        }
    }

    /// Whether a constraint forbids one more task on a machine. A task that starts or ends on
    /// another machine can change this.
    #[must_use]
    pub fn waits(&self, machine: usize, tenant: &Tenant) -> bool {
        self.waits_to_move(machine, tenant, None)
    }

    /// Like [`Rules::waits`], but for a task that is being moved: it stops on `from` once it runs
    /// on `to`.
    #[must_use]
    pub fn waits_to_move(&self, to: usize, tenant: &Tenant, from: Option<usize>) -> bool {
        let spread = self.spread(tenant);
        spread.is_some_and(|spread| spread.forbids_move(to, from).is_some())
    }

    /// The limit that one more task on this machine would exceed.
    fn beyond(&self, machine: usize, tenant: &Tenant) -> Option<(Arc<str>, Dimension)> {
        let limit = &self.limits[tenant.limit?];
        let more = self.beyond_reservations(machine, tenant);
        let broken = limit.limits.iter().find(|(resource, most)| {
            more[**resource] > 0 && limit.used[**resource] + more[**resource] > **most
        });
        broken.map(|(resource, _)| (Arc::clone(&limit.role), *resource))
    }

    /// The unreserved resources that one more task would use on a machine.
    fn beyond_reservations(&self, machine: usize, tenant: &Tenant) -> Amounts {
        let mut more = tenant.asked;
        if let Some(room) = &self.rooms[machine] {
            more -= room.reserved_left(&tenant.chain).min(&more);
        }
        more
    }

    /// Counts a task that was added to a machine.
    pub fn add(&mut self, machine: usize, tenant: &Tenant) {
        if let Some(limit) = tenant.limit {
            let more = self.beyond_reservations(machine, tenant);
            self.limits[limit].used += more;
        }
        if let Some(room) = &mut self.rooms[machine] {
            room.add(&tenant.chain, &tenant.asked);
        }
        if let Some(spread) = tenant.spread {
            Arc::make_mut(&mut self.spreads[spread]).add(machine);
        }
    }

    /// Updates the counts after a task of `tenant` was removed from `machine`.
    pub fn remove(&mut self, machine: usize, tenant: &Tenant) {
        if let Some(spread) = tenant.spread {
            Arc::make_mut(&mut self.spreads[spread]).remove(machine);
        }
        if let Some(room) = &mut self.rooms[machine] {
            room.remove(&tenant.chain, &tenant.asked);
        }
        if let Some(limit) = tenant.limit {
            let less = self.beyond_reservations(machine, tenant);
            self.limits[limit].used -= less;
        }
    }
}

/// The sum of all machines' reservations for a role and the roles below it.
fn reserved_for(machines: &[&Machine], role: &str) -> Amounts {
    let all = machines.iter().flat_map(|machine| &machine.reserved);
    total(all.filter_map(|(reserved, amounts)| covers(role, reserved).then_some(*amounts)))
}

/// The resources of which too little is free for a shape, without regard to reservations.
fn short_of(free: &Free, shape: &Shape) -> Vec<Obstacle> {
    let have = Amounts::of_free(free);
    let asked = Amounts::of_shape(shape);
    let short = |resource: &Dimension| match resource {
        Dimension::Gpu if shape.gpus == 0 => false,
        Dimension::Gpu => {
            let enough = free.devices().iter().filter(|d| **d >= shape.gpu_milli);
            enough.count() < shape.gpus as usize
        }
        resource => have[*resource] < asked[*resource],
    };
    let mut all: Vec<Obstacle> = Vec::new();
    if shape.gpus > 0 && !shape.models.allow(free.model) {
        all.push(Obstacle::Model);
    }
    let all_short = Dimension::ALL.into_iter().filter(short);
    all.extend(all_short.map(Obstacle::Short));
    all
}
