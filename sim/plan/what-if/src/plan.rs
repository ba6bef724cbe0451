//! Everything that a what-if simulation starts with: the snapshot, and what the changes add to it.

use super::change::{Addition, Changes, Growth};
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::placement::{Devices, Measure, Policy, Shape};
use tepui_core::resources::Resources;
use tepui_plan::PlanError;
use tepui_plan::cluster::roles::{self, Roles};
use tepui_plan::cluster::{Constraint, Daemons, Machine, Snapshot, Task, offered};

/// The most machines of a simulation. Larger simulations take minutes, and more memory than most
/// computers have.
pub const AGENTS_MAX: usize = 5_000;
/// The most tasks of a simulation, for the same reason.
pub const TASKS_MAX: usize = 50_000;
/// With more applications than this, the applications of a role share a framework, because every
/// framework is offered every machine.
pub const FRAMEWORKS_MAX: usize = 200;

/// A task.
#[derive(Clone, Debug)]
pub struct Unit {
    /// Its name.
    pub name: String,
    /// The application of which the task is an instance.
    pub application: Arc<str>,
    /// Its role.
    pub role: Arc<str>,
    /// The resources that it requests.
    pub shape: Shape,
    /// The requested resources in the form in which a framework takes them from an offer.
    pub amounts: Resources,
    /// The machine and the GPUs of the task in the snapshot; `None` if it waits there.
    pub home: Option<(usize, Devices)>,
    /// Whether the change adds it.
    pub to_come: bool,
    /// Whether the task ends with its machine, because it belongs to a per-host daemon.
    pub ends: bool,
}

impl Unit {
    fn new(task: &Task, home: Option<(usize, Devices)>) -> Result<Unit, PlanError> {
        Ok(Unit {
            name: task.name.clone(),
            application: task.application.clone(),
            role: Arc::from(roles::named(&task.role)),
            shape: task.shape,
            amounts: offered::task(&task.shape)?,
            home,
            to_come: false,
            ends: false,
        })
    }
}

/// A framework of the plan.
#[derive(Clone, Debug)]
pub struct Framework {
    /// The name that is shown to users.
    pub name: String,
    /// Its role.
    pub role: Arc<str>,
    /// The indices of the framework's tasks in [`Plan::units`].
    pub units: Vec<usize>,
}

/// Everything that a what-if simulation needs.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The machines of the snapshot, followed by those that the change adds.
    pub machines: Vec<Machine>,
    /// How many of the machines are in the snapshot.
    pub present: usize,
    /// All tasks, including those that the change adds.
    pub units: Vec<Unit>,
    /// Whether any task uses GPUs.
    pub has_gpus: bool,
    /// Frameworks, sorted by role and name.
    pub frameworks: Vec<Framework>,
    /// The quotas and weights of roles in the snapshot.
    pub roles: Roles,
    /// The constraints of each application.
    pub constraints: BTreeMap<Arc<str>, Vec<Constraint>>,
    /// The measure of fragmentation.
    pub measure: Measure,
    /// How frameworks choose among the offered machines.
    pub policy: Policy,
    /// The names of GPU models.
    pub models: Vec<String>,
    /// Notes for the reader.
    pub notes: Vec<String>,
}

impl Plan {
    /// Makes the plan from a snapshot, the waiting tasks, and the changes.
    ///
    /// # Errors
    /// If the plan is too large, or a change names something that does not exist.
    pub fn new(
        (snapshot, pending): (&Snapshot, &[Task]),
        changes: &Changes,
        policy: Policy,
    ) -> Result<Plan, PlanError> {
        let mut plan = Plan {
            present: snapshot.machines.len(),
            machines: snapshot.machines.clone(),
            units: Vec::new(),
            has_gpus: false,
            frameworks: Vec::new(),
            roles: snapshot.roles.clone(),
            constraints: snapshot.constraints.clone(),
            measure: snapshot.workload().measure(),
            models: snapshot.models.clone(),
            policy,
            notes: Vec::new(),
        };
        let daemons = Daemons::of(snapshot, pending);
        for running in &snapshot.running {
            let home = (running.machine, running.devices);
            plan.units.push(Unit {
                ends: daemons.contains(&running.task.application),
                ..Unit::new(&running.task, Some(home))?
            });
        }
        for task in daemons.without_surplus(pending) {
            plan.units.push(Unit::new(&task, None)?);
        }
        for addition in &changes.add {
            plan.add(addition, &daemons)?;
        }
        for growth in &changes.grow {
            plan.grow(growth)?;
        }
        plan.leave_out_nothing();
        plan.has_gpus = plan.units.iter().any(|unit| unit.shape.gpus > 0);
        let (agents, tasks) = (plan.machines.len(), plan.units.len());
        if agents > AGENTS_MAX || tasks > TASKS_MAX {
            return Err(PlanError::Mismatch(format!(
                "{agents} machines with {tasks} tasks are too many to simulate: at most \
                 {AGENTS_MAX} and {TASKS_MAX}; take a part of the cluster"
            )));
        }
        plan.make_frameworks();
        Ok(plan)
    }

    fn add(&mut self, addition: &Addition, daemons: &Daemons) -> Result<(), PlanError> {
        let model = daemons.beside(addition.like(&self.machines[..self.present])?);
        for _ in 0..addition.count {
            let number = self.machines.len() - self.present + 1;
            self.machines.push(Machine {
                name: format!("added-{number}"),
                hostname: String::new(),
                closed: false,
                reserved: BTreeMap::new(),
                ..model.clone()
            });
        }
        Ok(())
    }

    fn grow(&mut self, growth: &Growth) -> Result<(), PlanError> {
        let instances = self.units.iter().filter(|unit| !unit.to_come);
        let instances: Vec<Unit> = instances
            .filter(|unit| unit.application == growth.application)
            .cloned()
            .collect();
        let more = growth.more(instances.len());
        let (Some(more), false) = (more, instances.is_empty()) else {
            return Err(PlanError::Mismatch(format!(
                "no application '{}' runs that could grow: {}",
                growth.application,
                self.known_applications()
            )));
        };
        for (number, like) in instances.iter().cycle().take(more).enumerate() {
            self.units.push(Unit {
                name: format!("{}+{}", growth.application, number + 1),
                home: None,
                to_come: true,
                ends: false,
                ..like.clone()
            });
        }
        Ok(())
    }

    fn known_applications(&self) -> String {
        let all = self.units.iter().map(|unit| &*unit.application);
        let all: std::collections::BTreeSet<&str> = all.filter(|name| !name.is_empty()).collect();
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
        self.units
            .retain(|unit| !unit.amounts.is_empty() || unit.shape.ports > 0);
        let left_out = before - self.units.len();
        if left_out > 0 {
            let note = match left_out {
                1 => String::from("1 task asks for nothing and is left out"),
                _ => format!("{left_out} tasks ask for nothing and are left out"),
            };
            self.notes.push(note);
        }
    }

    fn make_frameworks(&mut self) {
        let applications: std::collections::BTreeSet<_> = self
            .units
            .iter()
            .map(|unit| (unit.role.clone(), unit.application.clone()))
            .collect();
        let together = applications.len() > FRAMEWORKS_MAX;
        if together {
            self.notes.push(format!(
                "{} applications are more than {FRAMEWORKS_MAX}: those of a role share a \
                 framework",
                applications.len()
            ));
        }
        let mut frameworks: BTreeMap<(Arc<str>, Arc<str>), Vec<usize>> = BTreeMap::new();
        for (number, unit) in self.units.iter().enumerate() {
            let application = match together {
                true => Arc::from(""),
                false => unit.application.clone(),
            };
            let units = frameworks.entry((unit.role.clone(), application));
            units.or_default().push(number);
        }
        self.frameworks = frameworks
            .into_iter()
            .map(|((role, application), units)| Framework {
                name: format!("{role}.{application}"),
                role,
                units,
            })
            .collect();
    }

    /// The host name of a machine in the simulation.
    #[must_use]
    pub fn hostname(machine: usize) -> String {
        format!("machine-{machine}")
    }

    /// The index of the machine with this host name.
    #[must_use]
    pub fn machine_of(&self, hostname: &str) -> Option<usize> {
        let number: usize = hostname.strip_prefix("machine-")?.parse().ok()?;
        (number < self.machines.len()).then_some(number)
    }
}
