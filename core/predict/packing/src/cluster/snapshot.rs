//! The state of a cluster at one moment: its machines, and the tasks on each.
//!
//! All inputs are converted to this: the state of a live master, a saved one, a YAML file, or a
//! list of machines to which a policy added tasks.

use super::constraints::Constraint;
use super::machine::Machine;
use super::roles::Roles;
use super::rules::{Demand, Rules, Tenant};
use super::task::Task;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::placement::{Devices, Free};

/// A task on its machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Running {
    /// The task that runs on the machine.
    pub task: Task,
    /// The machine's index in [`Snapshot::machines`].
    pub machine: usize,
    /// The GPUs that the task uses on this machine.
    pub devices: Devices,
    /// Whether the task cannot be moved, because it uses a persistent volume or a reservation of
    /// this machine.
    pub pinned: bool,
}

impl Running {
    /// Creates a running task that the planner may move to another machine.
    #[must_use]
    pub fn new(task: Task, machine: usize, devices: Devices) -> Running {
        Running {
            task,
            machine,
            devices,
            pinned: false,
        }
    }
}

/// A cluster at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// The machines, sorted by name.
    pub machines: Vec<Machine>,
    /// The names of GPU models, in the order of their bits.
    pub models: Vec<String>,
    /// The running tasks, sorted by name.
    pub running: Vec<Running>,
    /// The settings of roles.
    pub roles: Roles,
    /// The placement constraints of each application, by its name.
    pub constraints: BTreeMap<Arc<str>, Vec<Constraint>>,
}

impl Snapshot {
    /// The running tasks.
    pub fn tasks(&self) -> impl Iterator<Item = &Task> + Clone {
        self.running.iter().map(|running| &running.task)
    }

    /// Splits the running tasks into runs of neighbours with the same demand.
    pub fn alike(&self) -> impl Iterator<Item = &[Running]> {
        let is_alike = |left: &Running, right: &Running| left.task.has_demand_of(&right.task);
        self.running.chunk_by(is_alike)
    }

    /// The constraints of an application.
    #[must_use]
    pub fn constraints_of(&self, application: &str) -> &[Constraint] {
        self.constraints.get(application).map_or(&[], Vec::as_slice)
    }

    /// Whether any machine has GPUs.
    #[must_use]
    pub fn has_gpus(&self) -> bool {
        self.machines
            .iter()
            .any(|machine| machine.capacity.gpus > 0)
    }

    /// The free resources of each machine, without regard to reservations.
    #[must_use]
    pub fn free(&self) -> Vec<Free> {
        let mut free: Vec<Free> = self.machines.iter().map(Machine::free).collect();
        for running in &self.running {
            free[running.machine].take(&running.task.shape, running.devices);
        }
        free
    }

    /// The rules, with all running tasks counted. Machines have the same indices as in the
    /// snapshot.
    #[must_use]
    pub fn rules(&self) -> Rules {
        let mut rules = Rules::new(&self.machines, &self.roles, &self.constraints);
        if rules.is_plain() {
            return rules;
        }
        let mut tenants: BTreeMap<Demand, Tenant> = BTreeMap::new();
        for alike in self.alike() {
            let demand = Demand::of(&alike[0].task);
            let tenant = tenants
                .entry(demand)
                .or_insert_with_key(|of| rules.tenant(of));
            for running in alike {
                rules.add(running.machine, tenant);
            }
        }
        rules
    }
}
