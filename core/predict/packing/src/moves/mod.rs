//! Searches for moves of running tasks that balance the load, or free capacity for waiting tasks.

pub mod balance;
pub mod board;
pub mod room;

use crate::cluster::{Demand, Running, Snapshot};
use crate::fit::Occupied;
use crate::place::Placement;
use alloc::vec::Vec;
use tepui_core::placement::Devices;

/// The default budget of a search for moves: about 1 s up to 500 machines, and 10 s from 2,500 on.
#[must_use]
pub fn usual_steps(snapshot: &Snapshot) -> u64 {
    200_000 * snapshot.machines.len().clamp(500, 2500) as u64
}

/// The move of one task from one machine to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    /// The task's index in [`Snapshot::running`].
    pub task: usize,
    /// The machine that the task leaves, as an index into [`Snapshot::machines`].
    pub from: usize,
    /// The machine to which the task goes, as an index into [`Snapshot::machines`].
    pub to: usize,
    /// The GPUs that the task uses on the new machine.
    pub devices: Devices,
}

impl Move {
    /// The move of `task` from the machine `from` to the placement `at`.
    #[must_use]
    pub fn new(task: usize, from: usize, at: Placement) -> Move {
        Move {
            task,
            from,
            to: at.place,
            devices: at.devices,
        }
    }

    /// Carries out the move if all rules allow the task on the new machine while it still runs on
    /// the old one. Returns whether the move was made.
    pub fn make(&self, running: &Running, Occupied { free, rules }: &mut Occupied) -> bool {
        if self.to == self.from {
            return false;
        }
        let Some(there) = free.get_mut(self.to) else {
            return false;
        };
        let tenant = rules.tenant(&Demand::of(&running.task));
        let shape = tenant.shape();
        let enough = |device: usize| there.devices().get(device) >= Some(&shape.gpu_milli);
        let mut named = (0..u32::BITS as usize).filter(|bit| self.devices.0 >> bit & 1 == 1);
        let asked = self.devices.0.count_ones() == shape.gpus;
        if !asked || !rules.allows(self.to, there, &tenant) || !named.all(enough) {
            return false;
        }
        there.take(shape, self.devices);
        rules.add(self.to, &tenant);
        free[self.from].give_back(shape, running.devices);
        rules.remove(self.from, &tenant);
        true
    }
}

/// Which tasks may be moved, and what that costs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Terms {
    /// Whether each running task may be moved.
    pub movable: Vec<bool>,
    /// Whether each machine accepts tasks.
    pub open: Vec<bool>,
    /// Whether the user excluded each machine from moves.
    pub exempt: Vec<bool>,
    /// The cost of moving each running task, at least 1.
    pub cost: Vec<i64>,
    /// Whether each running task belongs to a per-host daemon. Such a task is not moved: it ends
    /// when its machine is switched off.
    pub ends: Vec<bool>,
}

impl Terms {
    /// The total cost of these moves: the sum of the costs of the tasks that they move.
    #[must_use]
    pub fn cost_of(&self, moves: &[Move]) -> i64 {
        moves.iter().map(|step| self.cost[step.task]).sum()
    }
}
