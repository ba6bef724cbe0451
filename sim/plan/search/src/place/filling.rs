//! Fills a cluster with arriving tasks.

use super::placer::Placer;
use crate::cluster::{Order, Running, Snapshot, Task, Workload, arrivals_up_to_load};
use tepui_core::placement::{Measure, Policy};

impl Workload {
    /// Creates a cluster from the workload's machines, without running tasks, and then places tasks
    /// on it as [`Workload::placed_on`] does.
    #[must_use]
    pub fn filled(
        &self,
        order: &Order,
        measure: &Measure,
        policy: Policy,
        seeded: (u32, u64),
    ) -> (Snapshot, Vec<Task>) {
        let empty = Snapshot {
            machines: self.machines.clone(),
            models: self.models.clone(),
            running: Vec::new(),
            roles: self.roles.clone(),
            constraints: self.constraints.clone(),
        };
        self.placed_on(empty, order, measure, policy, seeded)
    }

    /// The cluster after a policy placed these arriving tasks, and the tasks that did not fit.
    /// Tasks arrive until the GPUs requested by all tasks are `load` percent of the cluster's GPUs.
    /// Without GPUs, all tasks arrive.
    #[must_use]
    pub fn placed_on(
        &self,
        mut snapshot: Snapshot,
        order: &Order,
        measure: &Measure,
        policy: Policy,
        (load, seed): (u32, u64),
    ) -> (Snapshot, Vec<Task>) {
        let mut placer = Placer::of(self, &order.machines, measure, policy, seed);
        let mut place_of = vec![0; order.machines.len()];
        for (place, machine) in order.machines.iter().enumerate() {
            place_of[*machine] = place;
        }
        let mut running_milli = 0;
        for running in &snapshot.running {
            placer.put_other(&running.task, place_of[running.machine], running.devices);
            running_milli += running.task.shape.gpu_milli_total();
        }
        let mut pending = Vec::new();
        for arrival in arrivals_up_to_load(self, order, running_milli, load) {
            let task = self.tasks[arrival].clone();
            match placer.place(self.shape_of[arrival]) {
                None => pending.push(task),
                Some(at) => {
                    let machine = order.machines[at.place];
                    snapshot
                        .running
                        .push(Running::new(task, machine, at.devices));
                }
            }
        }
        let running = &mut snapshot.running;
        running.sort_by(|left, right| left.task.name.cmp(&right.task.name));
        (snapshot, pending)
    }
}
