//! Finds the idle resources on each machine that no mix of tasks can use, and the reason for that.
//!
//! The measure of fragmentation covers only GPUs, and averages over all typical tasks. This module
//! answers a simpler question for every resource: how much stays idle if the machine is filled with
//! the mix of tasks that uses the most of this resource? That remainder is called stranded.
//!
//! The mix may contain any number of tasks of each kind that is running or has yet to arrive. Rare
//! kinds count as much as frequent ones, because a cluster may have its GPUs for just a few tasks.
//! Constraints, limits and reservations apply: a task that may not run on a machine cannot use its
//! idle resources. The reported reason is the resource that runs out first when the machine is
//! filled with this mix.

use super::asks_for_nothing;
use super::fitting::{Fitter, Fitting};
use crate::cluster::{Demand, Rules, Snapshot, Tenant, Workload};
use crate::lists::{evenly, numbered, tally};
use crate::parallel::in_parallel;
use crate::place::{Item, fill};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_core::placement::{Amounts, Free, Shape};
use tepui_packing::fit::{Cause, Fits, Occupied, on_full_machine};

/// The resources' names. All lists of amounts have this order. The units are thousandths of a cpu
/// or GPU, MiB, and whole ports.
pub const RESOURCES: [&str; 5] = ["cpus", "mem", "disk", "ports", "gpus"];

/// The index of GPUs in all lists of amounts.
pub const GPUS: usize = 4;

/// The number of resource types.
pub const COUNT: usize = RESOURCES.len();

/// The step limit of the search for the best mix of tasks on one machine is `STEPS` divided by the
/// number of machines, clamped to the range `STEPS_EACH`.
const STEPS: usize = 20_000_000;
const STEPS_EACH: (usize, usize) = (1000, 100_000);

/// The maximum number of task kinds that are combined on one machine. If more kinds fit there, some
/// are left out in such a way that large, medium and small kinds all remain.
const MIXED_MAX: usize = 200;

/// Machines are searched in parallel, in groups of this size. Each group needs its own copy of the
/// rules.
const FILLED_TOGETHER: usize = 64;

fn asked(shape: &Shape) -> [i64; COUNT] {
    Amounts::of_shape(shape).to_array()
}

/// The stranded resources of one machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stranded {
    /// The stranded amount of each resource.
    pub amounts: [i64; COUNT],
    /// For each resource with a stranded amount, why no more tasks that request this resource fit.
    pub because: [Option<Cause>; COUNT],
}

/// Tasks of one kind. They all request the same resources, and may run on the same machines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kind {
    /// What each task requests.
    pub shape: Shape,
    /// The applications to which tasks of this kind belong.
    pub applications: BTreeSet<Arc<str>>,
    /// How many tasks of this kind are running or are expected to arrive.
    pub tasks: usize,
    /// On how many machines one more task of this kind fits.
    pub machines: usize,
}

/// The stranded resources of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OfCluster {
    /// The stranded resources of each machine.
    pub machines: Vec<Stranded>,
    /// The kinds of tasks that could use idle resources, the most frequent kind first.
    pub kinds: Vec<Kind>,
}

impl OfCluster {
    /// For each resource, whether any task requests it.
    #[must_use]
    pub fn asked(&self) -> [bool; COUNT] {
        let is_asked = |resource| {
            let mut kinds = self.kinds.iter();
            kinds.any(|kind| asked(&kind.shape)[resource] > 0)
        };
        std::array::from_fn(is_asked)
    }
}

/// Kinds of tasks that have the same shape and role. The search for the best mix treats them as a
/// single item.
struct Alike {
    tenant: Tenant,
    /// The index of the counter that limits how many such tasks a machine may get. Items of the
    /// same constrained application share a counter, because its limit applies to all of them
    /// together.
    stock: usize,
    /// The kinds, grouped by the number of the result that they share.
    groups: BTreeMap<usize, Group>,
}

/// Kinds of tasks of which equally many fit on each machine, with few exceptions.
#[derive(Default)]
struct Group {
    kinds: usize,
    tasks: usize,
    /// How many tasks of a kind each machine may accept. Empty if only resources limit them.
    each: Vec<u32>,
    /// By machine, the kinds of which it accepts fewer: their tasks, and how many it accepts.
    exceptions: BTreeMap<usize, Vec<(usize, i64)>>,
}

/// Kinds of which a machine accepts equally many tasks.
struct Accepted {
    kinds: usize,
    /// How many tasks of these kinds are running or are expected to arrive.
    tasks: usize,
    /// How many tasks of each kind may start on the machine.
    allowed: i64,
}

/// The kinds of tasks from which the best mix for each machine is chosen, with the rules for where
/// they may run.
struct Mixed<'a> {
    occupied: &'a Occupied,
    items: Vec<Alike>,
    /// For each resource, the entries of `items` that request it, as pairs of index and requested
    /// amount. The largest request comes first.
    useful: [Vec<(usize, i64)>; COUNT],
    /// For each machine: a hash of how many tasks of each kind the rules allow there.
    allowed: Vec<u64>,
}

/// Groups a workload's tasks into one kind for each distinct demand, in the order of
/// `workload.demands`.
fn kinds(workload: &Workload) -> Vec<(&Demand, Kind)> {
    let kind = |demand: &Demand| Kind {
        shape: demand.shape,
        applications: BTreeSet::new(),
        tasks: 0,
        machines: 0,
    };
    let mut all: Vec<_> = (workload.demands.iter().map(|one| (one, kind(one)))).collect();
    for (task, number) in workload.tasks.iter().zip(&workload.shape_of) {
        let (_, kind) = &mut all[*number];
        kind.tasks += 1;
        kind.applications.insert(Arc::clone(&task.application));
    }
    all.retain(|(_, kind)| kind.tasks > 0 && !asks_for_nothing(&kind.shape));
    all.sort_by_key(|(demand, _)| *demand);
    all
}

impl<'a> Mixed<'a> {
    /// Prepares the search that packs tasks of several `kinds` together, and counts for each kind
    /// the machines on which it fits.
    fn new(occupied: &'a Occupied, kinds: &mut [(&Demand, Kind)]) -> Mixed<'a> {
        let shapes = tally(kinds.iter().map(|one| &*one.0.application));
        let mut items = Vec::new();
        let mut numbers = BTreeMap::new();
        let mut stocks = BTreeMap::new();
        let mut allowed = vec![0_u64; occupied.free.len()];
        let mut fitter = Fitter::new(occupied);
        for (number, (demand, kind)) in kinds.iter_mut().enumerate() {
            let tenant = occupied.tenant(demand);
            let alike = Some((demand.shape, &demand.role));
            let name = &*demand.application;
            let name = (tenant.is_constrained() && shapes[name] > 1).then_some(name);
            let item = *numbers.entry((alike, name)).or_insert(items.len());
            if item == items.len() {
                let stock = name.map_or(item, |name| *stocks.entry(name).or_insert(item));
                items.push(Alike {
                    tenant,
                    stock,
                    groups: BTreeMap::new(),
                });
            }
            let fitting = fitter.of(demand);
            kind.machines = fitting.machines();
            items[item].add(kind.tasks, &fitting, |machine, fit| {
                let hash = allowed[machine].rotate_left(29) ^ ((number as u64 + 1) << 32);
                allowed[machine] = (hash ^ fit as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            });
        }
        let useful = std::array::from_fn(|resource| {
            let worths = items.iter().map(|one| asked(one.tenant.shape())[resource]);
            let mut all: Vec<_> = worths.enumerate().filter(|one| one.1 > 0).collect();
            all.sort_by_key(|(_, worth)| Reverse(*worth));
            all
        });
        Mixed {
            occupied,
            items,
            useful,
            allowed,
        }
    }

    /// Computes which free resources of a machine are stranded.
    fn on(&self, rules: &mut Rules, machine: usize, steps: usize) -> Stranded {
        let free = &self.occupied.free[machine];
        let idle = Amounts::of_free(free).to_array();
        let mut stocks = vec![0; self.items.len()];
        let mut fits = Vec::new();
        let mut alone = Vec::new();
        for item in &self.items {
            let (fit, lacks) = self.occupied.fits_on(machine, &item.tenant);
            let mut sum = 0;
            let mut most = 0;
            for one in item.each(machine, fit) {
                sum += one.kinds as i64 * one.allowed;
                most = most.max(one.allowed);
            }
            stocks[item.stock] = fit.min(sum).max(stocks[item.stock]);
            fits.push((fit, lacks));
            alone.push(most);
        }
        let mut stranded = Stranded::default();
        for resource in (0..COUNT).filter(|resource| idle[*resource] > 0) {
            let useful: Vec<_> = self.useful[resource]
                .iter()
                .copied()
                .filter(|(item, _)| alone[*item] > 0)
                .collect();
            let most = useful.iter().map(|one| alone[one.0] * one.1).max();
            // Skip the search if tasks of a single kind can already use up the resource. That is
            // common when there are many kinds.
            if most >= Some(idle[resource]) {
                continue;
            }
            let mut useful: Vec<_> = evenly(useful, MIXED_MAX).collect();
            useful.sort_by_key(|(item, worth)| Reverse((*worth, alone[*item])));
            let items: Vec<Item<'_>> = useful
                .into_iter()
                .map(|(item, worth)| Item {
                    tenant: &self.items[item].tenant,
                    worth,
                    stock: self.items[item].stock,
                })
                .collect();
            let filled = fill(rules, machine, free, &items, &stocks, steps);
            let left = idle[resource] - filled.worth.max(most.unwrap_or(0)).min(idle[resource]);
            stranded.amounts[resource] = left;
            if left > 0 {
                stranded.because[resource] = self.because(resource, (machine, &fits), &filled.left);
            }
        }
        stranded
    }

    /// Why a machine with only `left` free cannot take one more task that requests a resource.
    /// Each kind of task can have its own reason: the one that applies to the most tasks wins. A
    /// kind that this machine can never run counts only if it can run no other kind either.
    fn because(&self, resource: usize, on: (usize, &[Fits]), left: &Free) -> Option<Cause> {
        let mut causes: Vec<((bool, Cause), usize)> = Vec::new();
        for (number, _) in &self.useful[resource] {
            let (item, (fit, until)) = (&self.items[*number], on.1[*number]);
            if fit == 0 && causes.iter().any(|((fits, _), _)| *fits) {
                continue;
            }
            let (more, lacks) = on_full_machine(left, item.tenant.shape());
            for Accepted { tasks, allowed, .. } in item.each(on.0, fit) {
                let cause = match more {
                    0 => Cause::Lacks(lacks),
                    _ if allowed < fit => Cause::Forbidden,
                    _ => until,
                };
                match causes.iter_mut().find(|one| one.0 == (allowed > 0, cause)) {
                    Some((_, sum)) => *sum += tasks,
                    None => causes.push(((allowed > 0, cause), tasks)),
                }
            }
        }
        let causes = causes.into_iter();
        let most = causes.max_by_key(|((fits, cause), tasks)| (*fits, *tasks, Reverse(*cause)));
        most.map(|((_, cause), _)| cause)
    }
}

impl Alike {
    /// Adds a kind with this many tasks. Calls `forbidden` for the machines on which the rules
    /// allow fewer tasks than fit, with that number, unless an earlier kind has the same result.
    fn add(&mut self, tasks: usize, fitting: &Fitting, mut forbidden: impl FnMut(usize, i64)) {
        let group = self.groups.entry(fitting.common.number).or_default();
        if group.kinds == 0 && fitting.is_ruled() {
            for (machine, (fit, cause)) in fitting.common.fits.iter().enumerate() {
                group.each.push(u32::try_from(*fit).unwrap_or(u32::MAX));
                if *cause == Cause::Forbidden {
                    forbidden(machine, *fit);
                }
            }
        }
        group.kinds += 1;
        group.tasks += tasks;
        for (machine, fit) in fitting.exceptions.iter().copied() {
            let there = group.exceptions.entry(machine).or_default();
            there.push((tasks, fit));
            forbidden(machine, fit);
        }
    }

    /// How many tasks of the kinds may start on `machine`. `fit` is the number of tasks that the
    /// machine's free resources allow.
    fn each(&self, machine: usize, fit: i64) -> impl Iterator<Item = Accepted> {
        self.groups.values().flat_map(move |group| {
            let exceptions = group.exceptions.get(&machine);
            let exceptions = exceptions.map_or(&[][..], Vec::as_slice);
            let others = Accepted {
                kinds: group.kinds - exceptions.len(),
                tasks: group.tasks - exceptions.iter().map(|(tasks, _)| tasks).sum::<usize>(),
                allowed: group.each.get(machine).map_or(fit, |one| i64::from(*one)),
            };
            let exceptions = exceptions.iter().map(|&(tasks, allowed)| Accepted {
                kinds: 1,
                tasks,
                allowed,
            });
            exceptions.chain((others.kinds > 0).then_some(others))
        })
    }
}

/// Computes the stranded resources of each machine of a cluster. The tasks of `workload` are the
/// ones that could use idle resources.
#[must_use]
pub fn of_cluster(snapshot: &Snapshot, workload: &Workload) -> OfCluster {
    let occupied = Occupied::of(snapshot);
    let mut kinds = kinds(workload);
    let mixed = Mixed::new(&occupied, &mut kinds);
    kinds.sort_by_key(|(_, kind)| Reverse(kind.tasks));
    // Machines with the same free resources and the same rules have the same result, so it is
    // computed once for all of them.
    let alike = occupied.free.iter().zip(&mixed.allowed).enumerate();
    let (groups, group_of) = numbered(alike.map(|(machine, (free, allowed))| {
        let mut devices = free.devices().to_vec();
        devices.sort_unstable();
        let reserved = occupied.rules.is_reserved(machine).then_some(machine);
        let rules = (allowed, reserved, occupied.rules.is_closed(machine));
        let amounts = Amounts::of_free(free).to_array();
        (amounts, devices, free.model, rules)
    }));
    let mut first = vec![0; groups.len()];
    for (machine, group) in group_of.iter().enumerate().rev() {
        first[*group] = machine;
    }
    let steps = (STEPS / first.len().max(1)).clamp(STEPS_EACH.0, STEPS_EACH.1);
    let parts: Vec<&[usize]> = first.chunks(FILLED_TOGETHER).collect();
    let found: Vec<Stranded> = in_parallel(&parts, |machines| {
        let mut rules = occupied.rules.clone();
        let machines = machines.iter();
        let each = machines.map(|one| mixed.on(&mut rules, *one, steps));
        each.collect::<Vec<Stranded>>()
    })
    .into_iter()
    .flatten()
    .collect();
    OfCluster {
        machines: group_of.iter().map(|group| found[*group].clone()).collect(),
        kinds: kinds.into_iter().map(|(_, kind)| kind).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{Constraint, Machine, Task};
    use tepui_core::placement::{Capacity, Lacks};

    /// What is stranded on a single machine. Each of `kinds` has a shape and a number of tasks.
    fn on(capacity: Capacity, kinds: &[(Shape, usize)]) -> Stranded {
        let machine = Machine {
            capacity,
            ..Machine::default()
        };
        let tasks = kinds.iter().flat_map(|(shape, tasks)| {
            let task = Task {
                shape: *shape,
                ..Task::default()
            };
            vec![task; *tasks]
        });
        let workload = Workload::new(vec![machine], tasks.collect(), Vec::new());
        let snapshot = Snapshot {
            machines: workload.machines.clone(),
            ..Snapshot::default()
        };
        of_cluster(&snapshot, &workload).machines.remove(0)
    }

    fn machine(cpu_milli: i64, memory_mib: i64, gpus: usize) -> Capacity {
        Capacity {
            cpu_milli,
            memory_mib,
            gpus,
            ..Capacity::default()
        }
    }

    fn shape(cpu_milli: i64, memory_mib: i64, gpus: u32) -> Shape {
        Shape {
            cpu_milli,
            memory_mib,
            gpus,
            gpu_milli: if gpus > 0 { 1000 } else { 0 },
            ..Shape::default()
        }
    }

    #[test]
    fn gpus_without_cpus_are_stranded_and_the_cpus_are_blamed() {
        let kinds = [(shape(4000, 100, 1), 10), (shape(1000, 100, 0), 5)];
        let found = on(machine(3000, 10_000, 2), &kinds);
        // Small tasks can use the cpus. No task can use the GPUs, nor much of the memory.
        assert_eq!(found.amounts, [0, 9_700, 0, 0, 2000]);
        assert_eq!(found.because[4], Some(Cause::Lacks(Lacks::Cpu)));
        assert_eq!(found.because[1], Some(Cause::Lacks(Lacks::Cpu)));
        assert_eq!(found.because[0], None);
    }

    #[test]
    fn what_a_mix_of_kinds_can_use_is_not_stranded() {
        let kinds = [(shape(3000, 1000, 0), 5), (shape(2000, 4000, 0), 5)];
        // One task of each kind uses all cpus. Two tasks of the second kind use the most memory.
        let found = on(machine(5000, 9000, 0), &kinds);
        assert_eq!(found.amounts, [0, 1000, 0, 0, 0]);
        assert_eq!(found.because[1], Some(Cause::Lacks(Lacks::Cpu)));
    }

    #[test]
    fn what_the_one_kind_can_use_is_not_stranded() {
        let kinds = [(shape(1000, 1000, 1), 1)];
        let found = on(machine(2000, 2000, 2), &kinds);
        assert_eq!(found.amounts, [0; COUNT]);
        assert_eq!(found.because, [None; COUNT]);
    }

    /// The stranded cpus of three machines with 4 cpus each, in these racks. The application `db`
    /// has this constraint, and its instances request one cpu each.
    fn with_constraint(constraint: &str, racks: [&str; 3]) -> Vec<i64> {
        let machines = racks.iter().enumerate().map(|(number, rack)| Machine {
            name: format!("m{number}"),
            capacity: Capacity {
                cpu_milli: 4000,
                ..Capacity::default()
            },
            attributes: [("rack".to_owned(), (*rack).to_owned())].into(),
            ..Machine::default()
        });
        let task = Task {
            application: "db".into(),
            shape: shape(1000, 0, 0),
            ..Task::default()
        };
        let constraint: Constraint = constraint.parse().unwrap();
        let constraints = [("db".into(), vec![constraint])].into();
        let workload = Workload::ruled(
            machines.collect(),
            vec![task],
            Vec::new(),
            Default::default(),
            constraints,
        );
        let snapshot = Snapshot {
            machines: workload.machines.clone(),
            constraints: workload.constraints.clone(),
            ..Snapshot::default()
        };
        let stranded = of_cluster(&snapshot, &workload).machines;
        stranded.iter().map(|one| one.amounts[0]).collect()
    }

    #[test]
    fn what_a_constraint_forbids_is_stranded() {
        let racks = ["r1", "r1", "r2"];
        assert_eq!(with_constraint("hostname:UNIQUE", racks), [3000; 3]);
        assert_eq!(with_constraint("rack:MAX_PER:2", racks), [2000; 3]);
        assert_eq!(with_constraint("rack:LIKE:r2", racks), [4000, 4000, 0]);
        assert_eq!(with_constraint("rack:CLUSTER", racks), [0; 3]);
        // `GROUP_BY` allows r1 to have one more task than r2 can hold. That is enough to use all
        // cpus.
        assert_eq!(with_constraint("rack:GROUP_BY", racks), [0; 3]);
        // `GROUP_BY:3` allows a second task in a rack only once three racks have a task, but there
        // are only two racks.
        assert_eq!(with_constraint("rack:GROUP_BY:3", racks), [3000; 3]);
    }
}
