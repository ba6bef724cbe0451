//! The state of a purchase plan: the existing machines, the machines that the plan adds, and the
//! tasks on both.

use super::question::Question;
use crate::cluster::{Machine, Running, Snapshot, Sums, Task};
use crate::compact::moves::Move;
use crate::place::Placement;
use tepui_core::placement::{Amounts, Free};

/// What a plan adds to the snapshot. Bought machines are numbered after the existing ones.
#[derive(Clone, Debug, Default)]
pub(super) struct Site {
    /// The type of each bought machine.
    pub(super) bought: Vec<usize>,
    /// How many machines of each type were bought.
    pub(super) mix: Vec<usize>,
    /// The placements of the waiting and added tasks that have been placed so far.
    pub(super) placed: Vec<Placement>,
    /// The moves of running tasks that must happen before the new tasks start, in order.
    pub(super) moved: Vec<Move>,
    /// The remaining moves of running tasks, in which each task must be stopped before it starts on
    /// its new machine.
    pub(super) stopped: Vec<Move>,
}

impl Site {
    pub(super) fn new(question: &Question<'_>) -> Site {
        Site {
            mix: vec![0; question.types.len()],
            ..Site::default()
        }
    }

    /// Adds machines of a type.
    pub(super) fn buy(&mut self, kind: usize, count: usize) {
        self.mix[kind] += count;
        self.bought.extend(std::iter::repeat_n(kind, count));
    }

    /// The bought machines.
    pub(super) fn machines(&self, question: &Question<'_>) -> impl Iterator<Item = Machine> {
        let mut numbers = vec![0; self.mix.len()];
        self.bought.iter().map(move |kind| {
            numbers[*kind] += 1;
            Machine {
                name: format!("{}-{}", question.types[*kind].name, numbers[*kind]),
                ..question.types[*kind].machine()
            }
        })
    }

    /// The cluster with the bought machines, and with those of `tasks` that have been placed.
    pub(super) fn snapshot(&self, question: &Question<'_>, tasks: &[&Task]) -> Snapshot {
        let mut all = question.snapshot.clone();
        all.machines.extend(self.machines(question));
        let placed = self
            .placed
            .iter()
            .zip(tasks)
            .map(|(at, task)| Running::new((*task).clone(), at.place, at.devices));
        all.running.extend(placed);
        all
    }
}

/// The free resources of the machines that accept tasks.
pub(super) fn open(snapshot: &Snapshot) -> Vec<Free> {
    let all = snapshot.free().into_iter().zip(&snapshot.machines);
    let open = all.filter(|(_, machine)| !machine.closed);
    open.map(|(free, _)| free).collect()
}

/// Returns the total resources and the free resources, each summed over all machines that accept
/// tasks.
pub(super) fn sums(snapshot: &Snapshot) -> (Sums, Sums) {
    let mut capacity = Sums::default();
    let mut free = Sums::default();
    let machines = snapshot.machines.iter().filter(|machine| !machine.closed);
    for (machine, left) in machines.zip(open(snapshot)) {
        capacity.add(Amounts::of_capacity(&machine.capacity));
        free.add(Amounts::of_free(&left));
    }
    (capacity, free)
}
