//! The machines and tasks of an input, and the order in which they are processed.

use super::roles::Roles;
use super::{Constraint, Daemons, Demand, Machine, Snapshot, Task};
use crate::PlanError;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::placement::{Class, Free, Measure, Models, Shape, typical};

/// The machines of a cluster, and the tasks to place on them.
#[derive(Clone, Debug)]
pub struct Workload {
    /// The machines, sorted by name.
    pub machines: Vec<Machine>,
    /// The tasks, sorted by name.
    pub tasks: Vec<Task>,
    /// The names of GPU models; bit `n` of [`Models`] is the `n`th.
    pub models: Vec<String>,
    /// The distinct shapes of the tasks. A shape appears several times if its tasks have different
    /// roles or applications that restrict where they may run.
    pub shapes: Vec<Shape>,
    /// For each entry of `shapes`, the full demand: the shape with its role and application. The
    /// role and the application are set only if they restrict where a task may run.
    pub demands: Vec<Demand>,
    /// The shape of each task, as an index into `shapes`.
    pub shape_of: Vec<usize>,
    /// Weights, guarantees and limits of roles.
    pub roles: Roles,
    /// Placement constraints, by the name of the application.
    pub constraints: BTreeMap<Arc<str>, Vec<Constraint>>,
}

impl Workload {
    /// Sorts machines and tasks by name, and collects the shapes. There are no limits and no
    /// constraints.
    #[must_use]
    pub fn new(machines: Vec<Machine>, tasks: Vec<Task>, models: Vec<String>) -> Workload {
        Workload::ruled(machines, tasks, models, Roles::default(), BTreeMap::new())
    }

    /// Like [`Workload::new`], with the settings of roles and the constraints of applications.
    #[must_use]
    pub fn ruled(
        mut machines: Vec<Machine>,
        mut tasks: Vec<Task>,
        models: Vec<String>,
        roles: Roles,
        constraints: BTreeMap<Arc<str>, Vec<Constraint>>,
    ) -> Workload {
        machines.sort_by(|left, right| left.name.cmp(&right.name));
        tasks.sort_by(|left, right| left.name.cmp(&right.name));
        let (demands, shape_of) = Demand::kinds(&tasks, &machines, &roles, &constraints);
        Workload {
            machines,
            tasks,
            models,
            shapes: demands.iter().map(|demand| demand.shape).collect(),
            demands,
            shape_of,
            roles,
            constraints,
        }
    }

    /// A workload with the machines of a cluster, and with its running tasks as arrivals. The `n`th
    /// task is that of the `n`th entry of [`Snapshot::running`].
    #[must_use]
    pub fn of(snapshot: &Snapshot) -> Workload {
        Workload::ruled(
            snapshot.machines.clone(),
            snapshot.tasks().cloned().collect(),
            snapshot.models.clone(),
            snapshot.roles.clone(),
            snapshot.constraints.clone(),
        )
    }

    /// The names of GPU models as the input lists them, `A|B`; empty for any model.
    #[must_use]
    pub fn models_text(&self, models: Models) -> String {
        let named: Vec<&str> = self
            .models
            .iter()
            .enumerate()
            .filter(|(bit, _)| models.0 >> bit & 1 == 1)
            .map(|(_, name)| name.as_str())
            .collect();
        named.join("|")
    }

    /// The typical classes of tasks, against which fragmentation is measured. If few tasks use
    /// GPUs, no class with GPUs may be among them, and all idle GPUs would count as fragments. In
    /// that case, the typical classes are chosen among the tasks with GPUs only.
    #[must_use]
    pub fn classes(&self) -> Vec<Class> {
        let typical_of = |least: u32| {
            let shapes = self
                .tasks
                .iter()
                .map(|task| &task.shape)
                .filter(|shape| shape.gpus >= least);
            typical(shapes, |models| self.models_text(models))
        };
        let classes = typical_of(0);
        let with_gpus = match classes.iter().any(|class| class.gpus > 0) {
            true => Vec::new(),
            false => typical_of(1),
        };
        match with_gpus.is_empty() {
            true => classes,
            false => with_gpus,
        }
    }

    /// The measure of fragmentation for the mix of all tasks.
    #[must_use]
    pub fn measure(&self) -> Measure {
        let models = self.machines.iter().map(|machine| machine.capacity.model);
        Measure::new(&self.classes(), models)
    }

    /// The resources of these machines without their tasks, in this order.
    #[must_use]
    pub fn free(&self, machines: &[usize]) -> Vec<Free> {
        let machines = machines.iter().map(|place| &self.machines[*place]);
        machines.map(Machine::free).collect()
    }

    /// Removes per-host daemons from the workload, for computing how many machines are needed:
    /// daemons need no machines of their own. Their resources are subtracted from each machine, and
    /// their tasks are removed from `order`.
    pub fn leave_out(&mut self, daemons: &Daemons, order: &mut Order) {
        for machine in &mut self.machines {
            *machine = daemons.beside(std::mem::take(machine));
        }
        let tasks = &self.tasks;
        let is_daemon = |task: &usize| daemons.contains(&tasks[*task].application);
        order.arrivals.retain(|task| !is_daemon(task));
    }

    /// All GPUs of all machines, in thousandths of a GPU.
    #[must_use]
    pub fn gpu_milli(&self) -> i64 {
        self.machines
            .iter()
            .map(|machine| machine.capacity.gpu_milli())
            .sum()
    }
}

/// The order in which tasks arrive, and in which machines win ties. Both are lists of indices into
/// [`Workload::tasks`] and [`Workload::machines`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    /// The indices of the tasks, in the order of their arrival. A task that is listed twice arrives
    /// as two separate tasks.
    pub arrivals: Vec<usize>,
    /// The indices of the machines, in the order in which they are tried.
    pub machines: Vec<usize>,
}

impl Order {
    /// Tasks and machines sorted by name.
    #[must_use]
    pub fn by_name(workload: &Workload) -> Order {
        Order {
            arrivals: (0..workload.tasks.len()).collect(),
            machines: (0..workload.machines.len()).collect(),
        }
    }

    /// Checks that the order belongs to this workload.
    ///
    /// # Errors
    /// If a task does not exist, or if a machine is missing or listed twice.
    pub fn check(&self, workload: &Workload) -> Result<(), PlanError> {
        let tasks = workload.tasks.len();
        if let Some(wrong) = self.arrivals.iter().find(|task| **task >= tasks) {
            return Err(PlanError::Mismatch(format!(
                "the order names task {wrong}, but there are {tasks}: is it another trace's?"
            )));
        }
        let mut sorted = self.machines.clone();
        sorted.sort_unstable();
        if sorted.iter().copied().eq(0..workload.machines.len()) {
            return Ok(());
        }
        Err(PlanError::Mismatch(format!(
            "the order does not name each of the {} machines once: is it another cluster's?",
            workload.machines.len()
        )))
    }
}

/// The first arrivals, as indices into the list of tasks, up to the point where all tasks together
/// request `load` percent of all GPUs. `there` is the amount that running tasks already request, in
/// thousandths of a GPU.
pub fn arrivals_up_to_load<'a>(
    workload: &'a Workload,
    order: &'a Order,
    there: i64,
    load: u32,
) -> impl Iterator<Item = usize> + 'a {
    let bound = workload.gpu_milli() * i64::from(load);
    order
        .arrivals
        .iter()
        .copied()
        .scan(there, move |arrived, task| {
            // Check the bound before adding this task, so that the task with which the target load
            // is reached is still included.
            let should_continue = bound == 0 || 100 * *arrived < bound;
            let shape = workload.shape_of[task];
            *arrived += workload.shapes[shape].gpu_milli_total();
            should_continue.then_some(task)
        })
}
