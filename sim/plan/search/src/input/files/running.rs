//! Places tasks that run already on the machines that a list names for them.
//!
//! Limits and constraints are ignored, and so is whether a machine accepts more tasks: all of these
//! may have changed since the tasks started.

use super::table::Table;
use crate::PlanError;
use crate::cluster::roles::Roles;
use crate::cluster::{
    Demand, Machine, Rules, Running, Snapshot, Task, amount_alone, amount_in_words,
};
use crate::input::given::Lifetime;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tepui_core::placement::{Amounts, Capacity, Devices, Dimension, Free, Shape};

/// If a machine has more tasks than this, only one way to assign its GPUs to them is tried.
const SEARCHED_MAX: usize = 64;

/// The maximum number of steps in the search for an assignment of a machine's GPUs to its tasks.
const TRIES_MAX: usize = 100_000;

/// A task from an input list of running tasks, with its agent and its line number in that list.
#[derive(Clone, Debug)]
pub(super) struct Listed {
    pub(super) task: Task,
    /// The machine on which the task runs; empty if the list does not name one.
    pub(super) agent: String,
    pub(super) line: usize,
    pub(super) lifetime: Option<Lifetime>,
}

/// Places each task on the machine that its line names.
///
/// # Errors
/// If this machine does not exist, or is too small for all of its tasks.
pub(super) fn placed(
    snapshot: &Snapshot,
    table: &Table,
    listed: &[Listed],
) -> Result<Vec<Running>, PlanError> {
    if listed.is_empty() {
        return Ok(Vec::new());
    }
    let mut places: BTreeMap<&str, usize> = BTreeMap::new();
    for (place, machine) in snapshot.machines.iter().enumerate() {
        places.insert(machine.host(), place);
        places.insert(&machine.name, place);
    }
    // Some inventories write `host.example.com` where others write `host`.
    for (place, machine) in snapshot.machines.iter().enumerate() {
        if let Some((short, _)) = machine.host().split_once('.') {
            places.entry(short).or_insert(place);
        }
    }
    let mut tasks = Vec::with_capacity(listed.len());
    for Listed {
        task, agent, line, ..
    } in listed
    {
        let Some(machine) = places.get(agent.as_str()) else {
            let problem = format!(
                "'{}' runs on '{agent}', which is not a machine of --nodes",
                task.name
            );
            return Err(table.wrong_at(*line, problem));
        };
        tasks.push((task, *machine));
    }
    let mut running = on_machines(&snapshot.machines, &tasks).map_err(|number| {
        let Listed {
            task, agent, line, ..
        } = &listed[number];
        let problem = format!(
            "'{}' does not fit on '{agent}' beside the tasks of the lines before{}",
            task.name,
            shortage(&snapshot.machines, &tasks[..=number])
        );
        table.wrong_at(*line, problem)
    })?;
    running.sort_by(|left, right| left.task.name.cmp(&right.task.name));
    Ok(running)
}

/// Describes, for an error message, why the last of `tasks` does not fit on its machine: the first
/// resource of which the earlier tasks leave too little. Empty if there is enough of every
/// resource, which means that reservations are the cause.
fn shortage(machines: &[Machine], tasks: &[(&Task, usize)]) -> String {
    let Some(((task, machine), before)) = tasks.split_last() else {
        return String::new();
    };
    let all = Amounts::of_capacity(&machines[*machine].capacity);
    let mut left = all;
    for (other, _) in before.iter().filter(|(_, other)| other == machine) {
        left -= Amounts::of_shape(&other.shape);
    }
    let asked = Amounts::of_shape(&task.shape);
    let mut short = Dimension::ALL.into_iter();
    let short = short.find(|resource| asked[*resource] > left[*resource]);
    short.map_or_else(String::new, |resource| {
        format!(
            ": it asks for {}, and {} of {} are left",
            amount_in_words(resource, asked[resource]),
            amount_alone(resource, left[resource]),
            amount_alone(resource, all[resource])
        )
    })
}

/// A note for the user if several lines have the same task name.
pub(super) fn repeated(table: &Table, placed: &[Listed], arrivals: &[Listed]) -> Option<String> {
    let mut lines: BTreeMap<&str, usize> = BTreeMap::new();
    let mut first = None;
    let mut repeated = 0;
    for one in placed.iter().chain(arrivals) {
        if let Some(line) = lines.insert(&one.task.name, one.line) {
            repeated += 1;
            first.get_or_insert((line.min(one.line), line.max(one.line), &one.task.name));
        }
    }
    let (line, again, name) = first?;
    let others = match repeated {
        1 => String::new(),
        repeated => format!(", and {} more lines repeat names", repeated - 1),
    };
    Some(format!(
        "{}: '{name}' is on line {line} and again on line {again}{others}. Each line counts as a \
         task of its own",
        table.path
    ))
}

/// Places each task on the machine whose index is paired with it in `tasks`.
///
/// # Errors
/// The index of the first task that does not fit on its machine together with the tasks placed
/// before it.
pub fn on_machines(machines: &[Machine], tasks: &[(&Task, usize)]) -> Result<Vec<Running>, usize> {
    let open: Vec<Machine> = machines
        .iter()
        .map(|machine| Machine {
            closed: false,
            ..machine.clone()
        })
        .collect();
    let mut rules = Rules::new(&open, &Roles::default(), &BTreeMap::new());
    let mut free: Vec<Free> = open.iter().map(Machine::free).collect();
    let devices = devices(machines, tasks);
    let mut running = Vec::with_capacity(tasks.len());
    for (number, (task, machine)) in tasks.iter().enumerate() {
        let tenant = rules.tenant(&Demand::of(task));
        let free = &mut free[*machine];
        if !rules.allows(*machine, free, &tenant) {
            return Err(number);
        }
        let usual = || free.usual_devices(&task.shape);
        let devices = devices.get(&number).copied().unwrap_or_else(usual);
        free.take(&task.shape, devices);
        rules.add(*machine, &tenant);
        running.push(Running {
            task: (*task).clone(),
            machine: *machine,
            devices,
            pinned: false,
        });
    }
    Ok(running)
}

/// Assigns the GPUs of each machine to its tasks. If a machine has too few GPUs, its tasks are left
/// out.
fn devices(machines: &[Machine], tasks: &[(&Task, usize)]) -> BTreeMap<usize, Devices> {
    let mut by_machine: BTreeMap<usize, Vec<(usize, Shape)>> = BTreeMap::new();
    for (number, (task, machine)) in tasks.iter().enumerate() {
        if task.shape.gpus > 0 {
            let gpus_only = Shape {
                gpus: task.shape.gpus,
                gpu_milli: task.shape.gpu_milli,
                ..Shape::default()
            };
            let own = by_machine.entry(*machine).or_default();
            own.push((number, gpus_only));
        }
    }
    let mut devices = BTreeMap::new();
    for (machine, mut own) in by_machine {
        own.sort_by_key(|(number, shape)| (Reverse((shape.gpu_milli, shape.gpus)), *number));
        let free = Free::all_of(&Capacity {
            gpus: machines[machine].capacity.gpus,
            ..Capacity::default()
        });
        devices.extend(shared(free, &own).into_iter().flatten());
    }
    devices
}

/// Assigns the GPUs of a machine to its tasks, which are sorted by size, the largest first. `None`
/// if no way was found.
fn shared(free: Free, tasks: &[(usize, Shape)]) -> Option<Vec<(usize, Devices)>> {
    let mut left = free;
    let usual = tasks.iter().map(|(number, shape)| {
        let devices = left.fits(shape).then(|| left.usual_devices(shape))?;
        left.take(shape, devices);
        Some((*number, devices))
    });
    if let Some(found) = usual.collect() {
        return Some(found);
    }
    let mut found = Vec::new();
    let mut tries = if tasks.len() <= SEARCHED_MAX {
        TRIES_MAX
    } else {
        0
    };
    search(free, tasks, &mut found, &mut tries).then_some(found)
}

/// Searches by backtracking for an assignment of a machine's GPUs to `tasks`, and stores it in
/// `found`. Returns `false` if none exists, or if the remaining number of `tries` runs out first.
fn search(
    free: Free,
    tasks: &[(usize, Shape)],
    found: &mut Vec<(usize, Devices)>,
    tries: &mut usize,
) -> bool {
    let Some(((number, shape), rest)) = tasks.split_first() else {
        return true;
    };
    if !free.fits(shape) {
        return false;
    }
    let mut choices = vec![free.usual_devices(shape)];
    if shape.is_share() {
        let gpus = free.devices();
        // For GPUs with the same amount free, it is enough to try the first one.
        let first = |gpu: &usize| !gpus[..*gpu].contains(&gpus[*gpu]);
        let all = (0..gpus.len()).filter(|gpu| gpus[*gpu] >= shape.gpu_milli);
        choices = all.filter(first).map(|gpu| Devices(1 << gpu)).collect();
    }
    for devices in choices {
        if *tries == 0 {
            return false;
        }
        *tries -= 1;
        let mut after = free;
        after.take(shape, devices);
        found.push((*number, devices));
        if search(after, rest, found, tries) {
            return true;
        }
        found.pop();
    }
    false
}
