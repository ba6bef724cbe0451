//! Everything that a what-if simulation starts with: the snapshot, and what the changes add to it.

use super::change::{Addition, Changes, Growth};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_core::frameworks::Room;
use tepui_core::placement::{Devices, Measure};
use tepui_core::resources::{Resources, Role};
use tepui_plan::PlanError;
use tepui_plan::cluster::{
    Daemons, Demand, Machine, Running, Snapshot, Task, Workload, offered, roles,
};
use tepui_plan::input::Platform;

/// The maximum number of machines in a simulation. Larger simulations take minutes, and need
/// several GiB of memory.
const MACHINES_MAX: usize = 20_000;
/// The maximum number of tasks in a simulation. Larger simulations take minutes, and several GiB of
/// memory.
const TASKS_MAX: usize = 200_000;
/// If there are more applications than this, all applications of a role share one simulated
/// framework. That limits the work, because every framework is offered every machine.
const FRAMEWORKS_MAX: usize = 200;

/// A task in the simulation.
#[derive(Clone, Debug, Default)]
pub(super) struct Unit {
    pub(super) name: Arc<str>,
    /// The index of the task's request in [`Plan::requests`].
    pub(super) request: usize,
    /// The machine and the GPUs of the task in the snapshot; `None` if it waits there.
    pub(super) home: Option<(usize, Devices)>,
    /// Whether the task's role may use the resources that the task needs on its `home` machine. If
    /// not, the task starts out waiting.
    pub(super) fits_home: bool,
    /// Whether the task is added by the simulated change, rather than being in the snapshot.
    pub(super) to_come: bool,
    /// Whether the task belongs to a per-host daemon, and therefore disappears with its machine
    /// instead of moving to another one.
    pub(super) ends: bool,
    /// Whether the task cannot be moved to another machine while its own machine runs.
    pub(super) pinned: bool,
}

/// A resource request, which is shared by all tasks with the same demand.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) demand: Demand,
    /// The resources in the form in which a framework takes them from an offer.
    pub(super) amounts: Resources,
    pub(super) framework: usize,
    /// The index of this request's (role, application) pair in the sorted list of all such pairs.
    pub(super) application: usize,
}

/// Everything that a what-if simulation needs.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    /// The snapshot without its tasks. Machines that the change adds come after the snapshot's
    /// machines.
    pub(super) empty: Snapshot,
    /// How many of the machines are in the snapshot.
    pub(super) present: usize,
    /// All tasks, including those that the change adds.
    pub(super) units: Vec<Unit>,
    pub(super) requests: Vec<Request>,
    /// The role of each framework.
    pub(super) frameworks: Vec<Role>,
    /// The total resources of each machine, both used and free.
    pub(super) totals: Vec<Resources>,
    /// For each machine of the snapshot, the resources that each framework uses on it.
    pub(super) used: Arc<Vec<BTreeMap<usize, Resources>>>,
    pub(super) measure: Measure,
    pub(super) daemons: Daemons,
    pub(super) notes: Vec<String>,
}

impl Plan {
    /// The plan without changes, for a snapshot and the waiting tasks.
    pub(super) fn new((snapshot, pending): (&Snapshot, &[Task])) -> Result<Plan, PlanError> {
        let daemons = Daemons::of(snapshot, pending);
        let pending = daemons.without_surplus(pending);
        let totals = snapshot.machines.iter().map(offered::machine);
        let mut plan = Plan {
            empty: Snapshot {
                machines: snapshot.machines.clone(),
                models: snapshot.models.clone(),
                running: Vec::new(),
                roles: snapshot.roles.clone(),
                constraints: snapshot.constraints.clone(),
            },
            present: snapshot.machines.len(),
            units: Vec::new(),
            requests: Vec::new(),
            frameworks: Vec::new(),
            totals: totals.collect::<Result<_, _>>()?,
            used: Arc::default(),
            measure: Workload::of(snapshot).measure(),
            daemons,
            notes: Vec::new(),
        };
        let running = snapshot.running.iter().map(|one| (&one.task, Some(one)));
        let mut known = BTreeMap::new();
        let mut previous: Option<(&Task, usize)> = None;
        for (task, running) in running.chain(pending.iter().map(|task| (task, None))) {
            let request = match previous {
                Some((other, request)) if task.has_demand_of(other) => request,
                _ => {
                    let key = (roles::named(&task.role), &*task.application, task.shape);
                    let next = known.len();
                    *known.entry(key).or_insert(next)
                }
            };
            previous = Some((task, request));
            plan.units.push(Unit {
                name: Arc::from(task.name.as_str()),
                request,
                home: running.map(|one| (one.machine, one.devices)),
                fits_home: false,
                to_come: false,
                ends: running.is_some() && plan.daemons.contains(&task.application),
                pinned: running.is_some_and(|one| one.pinned),
            });
        }
        let demands = known.into_iter().map(|((role, application, shape), n)| {
            let role = Arc::from(role);
            let application = Arc::from(application);
            let demand = Demand {
                shape,
                role,
                application,
            };
            (demand, n)
        });
        plan.make_frameworks(&demands.collect::<Vec<_>>())?;
        plan.take_homes();
        Ok(plan)
    }

    /// Creates the frameworks for `demands`. These must be sorted by role and application; each is
    /// paired with the index of its request.
    fn make_frameworks(&mut self, demands: &[(Demand, usize)]) -> Result<(), PlanError> {
        let applications = demands.chunk_by(|(left, _), (right, _)| {
            (&left.role, &left.application) == (&right.role, &right.application)
        });
        let count = applications.clone().count();
        if count > FRAMEWORKS_MAX {
            self.notes.push(format!(
                "{count} applications are more than {FRAMEWORKS_MAX}: those of a role share a \
                 framework"
            ));
        }
        let mut requests = BTreeMap::new();
        for (application, demands) in applications.enumerate() {
            let role = offered::role(&demands[0].0.role)?;
            if count <= FRAMEWORKS_MAX || self.frameworks.last() != Some(&role) {
                self.frameworks.push(role);
            }
            for (demand, number) in demands {
                let request = Request {
                    demand: demand.clone(),
                    amounts: offered::task(&demand.shape)?,
                    framework: self.frameworks.len() - 1,
                    application,
                };
                requests.insert(number, request);
            }
        }
        self.requests = requests.into_values().collect();
        Ok(())
    }

    /// Subtracts the resources of each running task from the free resources of the machine that it
    /// runs on.
    fn take_homes(&mut self) {
        let mut left = self.totals.clone();
        let mut used = vec![BTreeMap::<usize, Resources>::new(); self.present];
        let mut homes = Vec::new();
        for (number, unit) in self.units.iter().enumerate() {
            homes.extend(unit.home.map(|home| (number, home)));
        }
        // One machine at a time, so that its lists of resources stay in the CPU cache.
        homes.sort_by_key(|(_, (machine, _))| *machine);
        for (number, (machine, devices)) in homes {
            let unit = &mut self.units[number];
            let request = &self.requests[unit.request];
            let usable = left[machine].allocatable_to(&self.frameworks[request.framework]);
            let mut room = Room::new(&usable);
            let shape = &request.demand.shape;
            if let Some(taken) = offered::cut(&mut room, &request.amounts, shape, devices) {
                left[machine] = left[machine].checked_sub(&taken).expect("it was free");
                let sum = used[machine].entry(request.framework).or_default();
                *sum = sum.checked_add(&taken).expect("parts of one machine");
                unit.fits_home = true;
            }
        }
        self.used = Arc::new(used);
    }

    /// The plan with the machines and tasks that the changes add.
    pub(super) fn with(&self, changes: &Changes, platform: Platform) -> Result<Plan, PlanError> {
        let mut plan = self.clone();
        for addition in &changes.add {
            plan.add(addition, platform)?;
        }
        for growth in &changes.grow {
            plan.grow(growth)?;
        }
        plan.leave_out_nothing();
        let machines = plan.empty.machines.len();
        let tasks = plan.units.len();
        if machines > MACHINES_MAX || tasks > TASKS_MAX {
            return Err(PlanError::Mismatch(format!(
                "{machines} machines with {tasks} tasks are too many to simulate: at most \
                 {MACHINES_MAX} and {TASKS_MAX}; take a part of the cluster"
            )));
        }
        // An added machine may have GPUs of another model.
        let models = plan.empty.machines.iter().map(|one| one.capacity.model);
        plan.measure = Measure::new(self.measure.classes(), models);
        Ok(plan)
    }

    fn add(&mut self, addition: &Addition, platform: Platform) -> Result<(), PlanError> {
        let mut model = addition.like(&self.empty.machines[..self.present])?;
        platform.equip(&mut model);
        let model = self.daemons.beside(model);
        for _ in 0..addition.count {
            let machine = Machine {
                name: format!("added-{}", self.totals.len() - self.present + 1),
                hostname: String::new(),
                closed: false,
                reserved: BTreeMap::new(),
                ..model.clone()
            };
            self.totals.push(offered::machine(&machine)?);
            self.empty.machines.push(machine);
        }
        Ok(())
    }

    fn grow(&mut self, growth: &Growth) -> Result<(), PlanError> {
        let is_like = |one: &&Unit| self.demand(one).application == growth.application;
        let instances: Vec<usize> = self
            .units
            .iter()
            .filter(|unit| !unit.to_come)
            .filter(is_like)
            .map(|one| one.request)
            .collect();
        let (Some(more), false) = (growth.more(instances.len()), instances.is_empty()) else {
            return Err(PlanError::Mismatch(format!(
                "no application '{}' runs that could grow: {}",
                growth.application,
                self.known_applications()
            )));
        };
        for (number, request) in instances.into_iter().cycle().take(more).enumerate() {
            self.units.push(Unit {
                name: format!("{}+{}", growth.application, number + 1).into(),
                request,
                to_come: true,
                ..Unit::default()
            });
        }
        Ok(())
    }

    fn known_applications(&self) -> String {
        let all: BTreeSet<&str> = self
            .requests
            .iter()
            .map(|one| &*one.demand.application)
            .filter(|name| !name.is_empty())
            .collect();
        let some: Vec<&str> = all.iter().take(10).copied().collect();
        match some.is_empty() {
            true => "the tasks name none; in a list, a column 'application' does, or another one \
                     with --column application=NAME"
                .to_owned(),
            false => format!("there are {}, such as {}", all.len(), some.join(", ")),
        }
    }

    /// Removes tasks that request no resources, because a master rejects such tasks.
    fn leave_out_nothing(&mut self) {
        let before = self.units.len();
        self.units.retain(|unit| {
            let request = &self.requests[unit.request];
            !request.amounts.is_empty() || request.demand.shape.ports > 0
        });
        self.notes.extend(match before - self.units.len() {
            0 => None,
            1 => Some(String::from("1 task asks for nothing and is left out")),
            many => Some(format!("{many} tasks ask for nothing and are left out")),
        });
    }

    pub(super) fn demand(&self, unit: &Unit) -> &Demand {
        &self.requests[unit.request].demand
    }

    /// The cluster after the changes with the tasks that still run, and the tasks that wait.
    pub(super) fn after(&self, changes: &Changes) -> Result<(Snapshot, Vec<Task>), PlanError> {
        let lost = changes.lost(&self.empty.machines)?;
        let mut snapshot = self.empty.clone();
        let mut place_of = vec![None; snapshot.machines.len()];
        let machines = std::mem::take(&mut snapshot.machines);
        for (number, machine) in machines.into_iter().enumerate() {
            if lost.binary_search(&number).is_err() {
                place_of[number] = Some(snapshot.machines.len());
                snapshot.machines.push(machine);
            }
        }
        for quota in &changes.quotas {
            let role = snapshot.roles.0.entry(quota.role.as_str().into());
            role.or_default().limits.clone_from(&quota.limits);
        }
        let mut waiting = Vec::new();
        for unit in &self.units {
            let demand = self.demand(unit);
            let task = Task {
                name: unit.name.to_string(),
                application: demand.application.clone(),
                role: demand.role.clone(),
                shape: demand.shape,
                cost: 0,
            };
            match unit.home.map(|(home, devices)| (place_of[home], devices)) {
                Some((Some(machine), devices)) => snapshot.running.push(Running {
                    task,
                    machine,
                    devices,
                    pinned: unit.pinned || unit.ends,
                }),
                _ if unit.ends => {}
                _ => waiting.push(task),
            }
        }
        Ok((snapshot, waiting))
    }
}
