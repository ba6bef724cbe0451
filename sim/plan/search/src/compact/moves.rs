//! Moves of tasks: which tasks may be moved, what that costs, and whether a list of moves can be
//! carried out in order.

pub use tepui_packing::moves::{Move, Terms};

use crate::PlanError;
use crate::cluster::{Daemons, Snapshot, Task, roles};
use crate::fit::Occupied;
use std::collections::BTreeSet;
use thiserror::Error;

/// Why a list of moves cannot be carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Blocked {
    /// The task does not run on the machine that it should leave.
    #[error("move {0}: the task does not run there")]
    NotThere(usize),
    /// The task does not fit on its new machine, or may not run there.
    #[error("move {0}: the task does not fit there, or may not go there")]
    NoRoom(usize),
}

/// Carries out moves in order. Each task starts on its new machine before it ends on the old one,
/// so that there are never fewer instances than before.
///
/// # Errors
/// The first move that cannot be carried out.
pub fn carry_out(snapshot: &Snapshot, moves: &[Move]) -> Result<Snapshot, Blocked> {
    let mut after = snapshot.clone();
    let mut occupied = Occupied::of(snapshot);
    for (number, step) in moves.iter().enumerate() {
        let running = after.running.get_mut(step.task);
        let running = running
            .filter(|running| running.machine == step.from)
            .ok_or(Blocked::NotThere(number))?;
        if !step.make(running, &mut occupied) {
            return Err(Blocked::NoRoom(number));
        }
        running.machine = step.to;
        running.devices = step.devices;
    }
    Ok(after)
}

/// How the cost of moving a task is determined.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CostBy {
    /// Moving any task costs 1, so the total cost is the number of moves.
    #[default]
    Tasks,
    /// A task costs as much as it has MiB of memory, because the new instance must fill its memory
    /// again.
    Memory,
    /// The cost of moving each task is taken from the input. Tasks for which the input gives no
    /// cost have a cost of 1.
    Given,
}

/// Tasks and machines that the user excludes from moves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exempt {
    /// Applications whose tasks are not moved.
    pub applications: Vec<String>,
    /// Roles whose tasks are not moved.
    pub roles: Vec<String>,
    /// The names of machines that neither lose nor gain a task.
    pub machines: Vec<String>,
}

impl Exempt {
    /// Computes for each running task whether it may be moved, and what moving it costs.
    ///
    /// # Errors
    /// If an exempt application, role or machine does not exist: its name may be misspelt.
    pub fn terms(&self, snapshot: &Snapshot, by: CostBy) -> Result<Terms, PlanError> {
        let known = |what: &str, wanted: &[String], there: BTreeSet<&str>| match wanted
            .iter()
            .find(|name| !there.contains(name.as_str()))
        {
            None => Ok(()),
            Some(name) if there.iter().all(|name| name.is_empty()) => {
                Err(PlanError::Mismatch(format!(
                    "no {what} is called '{name}': the tasks name none; in a list, a column \
                     '{what}' does, or another one with --column {what}=NAME"
                )))
            }
            Some(name) => Err(PlanError::Mismatch(format!(
                "no {what} is called '{name}': there are {}",
                some_of(&there)
            ))),
        };
        let distinct = || snapshot.alike().map(|alike| &alike[0].task);
        let applications = distinct().map(|task| &*task.application);
        known("application", &self.applications, applications.collect())?;
        let named = distinct().map(|task| roles::named(&task.role));
        known("role", &self.roles, named.collect())?;
        let machines = snapshot
            .machines
            .iter()
            .map(|machine| machine.name.as_str());
        known("agent", &self.machines, machines.collect())?;
        let holds = |list: &[String], name: &str| list.iter().any(|one| one == name);
        let machines = snapshot.machines.iter();
        let left_alone: Vec<bool> = machines
            .map(|machine| holds(&self.machines, &machine.name))
            .collect();
        let takes = snapshot
            .machines
            .iter()
            .zip(&left_alone)
            .map(|(machine, left_alone)| !machine.closed && !left_alone);
        let movable = snapshot.running.iter().map(|running| {
            !running.pinned
                && !left_alone[running.machine]
                && !holds(&self.applications, &running.task.application)
                && !holds(&self.roles, roles::named(&running.task.role))
        });
        let cost = snapshot.tasks().map(|task| match by {
            CostBy::Tasks => 1,
            CostBy::Memory => task.shape.memory_mib.max(1),
            CostBy::Given => task.cost.max(1),
        });
        let daemons = Daemons::of(snapshot, &[]);
        let ends = |task: &Task| daemons.contains(&task.application);
        Ok(Terms {
            ends: snapshot.tasks().map(ends).collect(),
            movable: movable.collect(),
            cost: cost.collect(),
            open: takes.collect(),
            exempt: left_alone,
        })
    }
}

/// The first few names, for an error message.
fn some_of(names: &BTreeSet<&str>) -> String {
    const SHOWN: usize = 5;
    // Tasks without an application or a role have the empty name.
    let names = Vec::from_iter(names.iter().copied().filter(|name| !name.is_empty()));
    let mut text = names[..names.len().min(SHOWN)].join(", ");
    if names.len() > SHOWN {
        text += &format!(" and {} more", names.len() - SHOWN);
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_empty_name_is_not_counted_among_the_others() {
        let names = ["", "a", "b", "c", "d", "e", "f"].into();
        assert_eq!(super::some_of(&names), "a, b, c, d, e and 1 more");
    }
}
