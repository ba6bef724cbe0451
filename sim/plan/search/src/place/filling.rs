//! Fills a cluster with arriving tasks.

use super::placer::Placer;
use crate::cluster::{Order, Running, Snapshot, Task, Workload, arrivals_up_to_load};
use tepui_core::placement::{Measure, Policy};

impl Snapshot {
    /// Creates a cluster from the workload's machines, without running tasks, and then places tasks
    /// on it as [`Snapshot::filled_up`] does.
    #[must_use]
    pub fn filled(
        workload: &Workload,
        order: &Order,
        measure: &Measure,
        policy: Policy,
        seeded: (u32, u64),
    ) -> (Snapshot, Vec<Task>) {
        let empty = Snapshot {
            machines: workload.machines.clone(),
            models: workload.models.clone(),
            running: Vec::new(),
            roles: workload.roles.clone(),
            constraints: workload.constraints.clone(),
        };
        empty.filled_up(workload, order, measure, policy, seeded)
    }

    /// The cluster after a policy placed more arriving tasks, and the tasks that did not fit. Tasks
    /// arrive until the GPUs requested by all tasks are `load` percent of the cluster's GPUs.
    /// Without GPUs, all tasks arrive.
    #[must_use]
    pub fn filled_up(
        mut self,
        arrivals: &Workload,
        order: &Order,
        measure: &Measure,
        policy: Policy,
        (load, seed): (u32, u64),
    ) -> (Snapshot, Vec<Task>) {
        let mut placer = Placer::of(arrivals, &order.machines, measure, policy, seed);
        let mut place_of = vec![0; order.machines.len()];
        for (place, machine) in order.machines.iter().enumerate() {
            place_of[*machine] = place;
        }
        let mut running_milli = 0;
        for running in &self.running {
            placer.put_other(&running.task, place_of[running.machine], running.devices);
            running_milli += running.task.shape.gpu_milli_total();
        }
        let mut pending = Vec::new();
        for arrival in arrivals_up_to_load(arrivals, order, running_milli, load) {
            let task = arrivals.tasks[arrival].clone();
            match placer.place(arrivals.shape_of[arrival]) {
                None => pending.push(task),
                Some(at) => {
                    let machine = order.machines[at.place];
                    self.running.push(Running::new(task, machine, at.devices));
                }
            }
        }
        let running = &mut self.running;
        running.sort_by(|left, right| left.task.name.cmp(&right.task.name));
        (self, pending)
    }
}
