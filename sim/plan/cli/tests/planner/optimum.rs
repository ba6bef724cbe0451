//! Compares what is stranded, and which machines can be switched off, with exhaustive searches on
//! small clusters and with proven bounds on larger ones.

use crate::clusters::{machine, shape, task};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_core::placement::{Devices, Free, Policy, Shape};
use tepui_core::rng::SplitMix64;
use tepui_plan::cluster::{Constraint, Machine, Running, Snapshot, Task, Workload};
use tepui_plan::compact::drain::{Drained, drain};
use tepui_plan::compact::moves::{CostBy, Exempt, carry_out};
use tepui_plan::fit::stranded::{COUNT, of_cluster};

/// The size of a machine or a task: its number of cpus and its memory in GiB.
type Size = (i64, i64);

/// Builds a cluster with these machines and running tasks. Each task is given as its size, the
/// index of its machine, and whether it belongs to the application `alone`, whose tasks may not
/// share a host.
fn snapshot(machines: &[Size], tasks: &[(Size, usize, bool)]) -> Snapshot {
    let running = tasks
        .iter()
        .enumerate()
        .map(|(number, ((cpus, gib), machine, alone))| Running {
            task: Task {
                application: Arc::from(if *alone { "alone" } else { "any" }),
                ..task(number, shape(1000 * cpus, 1024 * gib, 0, 0))
            },
            machine: *machine,
            ..Running::default()
        });
    let machines = machines
        .iter()
        .enumerate()
        .map(|(number, (cpus, gib))| machine(number, 1000 * cpus, 1024 * gib, 0));
    let unique: Constraint = "hostname:UNIQUE".parse().unwrap();
    Snapshot {
        machines: machines.collect(),
        running: running.collect(),
        constraints: [(Arc::from("alone"), vec![unique])].into(),
        ..Snapshot::default()
    }
}

fn drained(snapshot: &Snapshot) -> Drained {
    let terms = Exempt::default().terms(snapshot, CostBy::Tasks).unwrap();
    let measure = Workload::of(snapshot).measure();
    let drained = drain(snapshot, &terms, &measure, Policy::FirstFit, 1);
    let after = carry_out(snapshot, &drained.moves).unwrap();
    let left: BTreeSet<usize> = after
        .running
        .iter()
        .zip(&terms.ends)
        .filter(|(_, ends)| !**ends)
        .map(|(running, _)| running.machine)
        .collect();
    assert!(
        left.iter()
            .all(|machine| !drained.machines[*machine].together)
    );
    drained
}

/// How many machines can be emptied at most. Tries every state that can be reached by moving one
/// task after another.
fn most_empty(machines: &[Size], tasks: &[(Size, usize, bool)]) -> usize {
    let start: Vec<usize> = tasks.iter().map(|(_, machine, _)| *machine).collect();
    let fits = |state: &[usize], task: usize, to: usize| {
        let there = (0..tasks.len()).filter(|other| state[*other] == to);
        let (mut cpus, mut gib) = machines[to];
        let mut is_allowed = true;
        for other in there.chain([task]) {
            cpus -= tasks[other].0.0;
            gib -= tasks[other].0.1;
            is_allowed &= other == task || !tasks[other].2 || !tasks[task].2;
        }
        is_allowed && cpus >= 0 && gib >= 0
    };
    let mut seen = BTreeSet::from([start.clone()]);
    let mut next = vec![start];
    let mut most = 0;
    while let Some(state) = next.pop() {
        let used: BTreeSet<&usize> = state.iter().collect();
        most = most.max(machines.len() - used.len());
        for task in 0..tasks.len() {
            for to in (0..machines.len()).filter(|to| *to != state[task]) {
                let mut after = state.clone();
                after[task] = to;
                if fits(&state, task, to) && seen.insert(after.clone()) {
                    next.push(after);
                }
            }
        }
    }
    most
}

/// Up to four machines with up to seven tasks. Each task runs on the first machine on which it
/// fits, starting from a random one.
fn a_small_cluster() -> impl Strategy<Value = (Vec<Size>, Vec<(Size, usize, bool)>)> {
    let machines = prop::collection::vec((4_i64..13, 4_i64..13), 2..5);
    let tasks = prop::collection::vec(((1_i64..7, 1_i64..7), 0_usize..4), 1..8);
    (machines, tasks, 0_usize..4).prop_map(|(machines, tasks, alone)| {
        let mut free = machines.clone();
        let mut has_one = vec![false; machines.len()];
        let mut running = Vec::new();
        for (number, ((cpus, gib), first)) in tasks.into_iter().enumerate() {
            let is_alone = number < alone;
            let mut all = (0..machines.len()).map(|next| (first + next) % machines.len());
            let place = all.find(|one| {
                free[*one].0 >= cpus && free[*one].1 >= gib && !(is_alone && has_one[*one])
            });
            if let Some(place) = place {
                free[place] = (free[place].0 - cpus, free[place].1 - gib);
                has_one[place] |= is_alone;
                running.push(((cpus, gib), place, is_alone));
            }
        }
        (machines, running)
    })
}

/// Tries every mix of tasks of these `kinds` that fits in `free`, and stores in `most` the largest
/// amount of each resource that any mix uses. `used` is what the tasks chosen so far use.
fn usable(free: &Free, kinds: &[Shape], used: [i64; COUNT], most: &mut [i64; COUNT]) {
    for resource in 0..COUNT {
        most[resource] = most[resource].max(used[resource]);
    }
    for (number, kind) in kinds.iter().enumerate().filter(|(_, kind)| free.fits(kind)) {
        let each: Vec<Devices> = match kind.is_share() {
            false => vec![free.usual_devices(kind)],
            true => {
                let devices = free.devices().iter().enumerate();
                let fitting = devices.filter(|(_, free)| **free >= kind.gpu_milli);
                fitting.map(|(index, _)| Devices(1 << index)).collect()
            }
        };
        for devices in each {
            let mut free = *free;
            let mut used = used;
            free.take(kind, devices);
            used[0] += kind.cpu_milli;
            used[1] += kind.memory_mib;
            used[4] += kind.gpu_milli_total();
            usable(&free, &kinds[number..], used, most);
        }
    }
}

fn a_kind() -> impl Strategy<Value = Shape> {
    let gpus = prop_oneof![
        Just((0, 0)),
        (3_i32..8).prop_map(|part| (1, 100 * part)),
        Just((1, 1000))
    ];
    (2_i64..9, 2_i64..9, gpus)
        .prop_map(|(cpus, memory, (gpus, milli))| shape(cpus * 500, memory * 256, gpus, milli))
}

proptest! {
    /// The planner's upper bound is not below the number of machines that moves can really empty,
    /// and the planner does not claim to empty more than that.
    #[test]
    fn no_sequence_of_moves_empties_more((machines, tasks) in a_small_cluster()) {
        let found = drained(&snapshot(&machines, &tasks));
        let most = most_empty(&machines, &tasks);
        prop_assert!(most <= found.most, "{most} of at most {}", found.most);
        prop_assert!(found.freed.machines <= most);
    }

    #[test]
    fn what_is_stranded_is_left_by_every_mix(
        kinds in prop::collection::vec(a_kind(), 1..4),
        (cpus, memory, gpus) in (2_i64..14, 2_i64..14, 0_usize..3),
    ) {
        let machine = machine(0, cpus * 500, memory * 256, gpus);
        let mut most = [0; COUNT];
        usable(&machine.free(), &kinds, [0; COUNT], &mut most);
        let tasks = kinds.iter().enumerate().map(|(number, kind)| task(number, *kind));
        let workload = Workload::new(vec![machine.clone()], tasks.collect(), Vec::new());
        let empty = Snapshot { machines: vec![machine], ..Snapshot::default() };
        let found = &of_cluster(&empty, &workload).machines[0];
        let idle = [cpus * 500, memory * 256, 0, 0, 1000 * gpus as i64];
        let left: Vec<i64> = idle.iter().zip(most).map(|(idle, most)| idle - most).collect();
        prop_assert_eq!(found.amounts.to_vec(), left);
    }
}

/// The planner does not try all moves, so it may rarely miss a machine that could be emptied.
#[test]
fn nearly_always_as_many_are_switched_off_as_moves_can_empty() {
    let mut runner = TestRunner::deterministic();
    let mut most = 0;
    let mut found = 0;
    for _ in 0..300 {
        let cluster = a_small_cluster().new_tree(&mut runner).unwrap();
        let (machines, tasks) = cluster.current();
        most += most_empty(&machines, &tasks);
        found += drained(&snapshot(&machines, &tasks)).freed.machines;
    }
    assert!(most > 200 && 100 * found >= 98 * most, "{found} of {most}");
}

/// For each service: the cpus, GiB and GPUs of each task, and the number of tasks in a cluster of
/// 36 machines.
const SERVICES: [(&str, i64, i64, u32, usize); 7] = [
    ("train", 8000, 48, 1, 14),
    ("postgres", 8000, 64, 0, 20),
    ("web", 2000, 4, 0, 60),
    ("batch", 4000, 8, 0, 80),
    ("cache", 1000, 24, 0, 30),
    ("api", 2500, 6, 0, 90),
    ("worker", 1500, 3, 0, 70),
];

/// Machines of three types in three racks. The application `agent` runs on each machine, and the
/// other tasks are on random machines. `web` is spread evenly over the racks.
fn a_usual_cluster(times: usize, seed: u64) -> Snapshot {
    let types = [
        (18, 32_000, 128, 0),
        (12, 48_000, 256, 0),
        (6, 64_000, 512, 4),
    ];
    let types = types.iter().flat_map(|one| vec![*one; one.0 * times]);
    let machines = types
        .enumerate()
        .map(|(number, (_, cpus, gib, gpus))| Machine {
            attributes: [("rack".to_owned(), format!("r{}", number % 3))].into(),
            ..machine(number, cpus, 1024 * gib, gpus)
        });
    let mut snapshot = Snapshot {
        machines: machines.collect(),
        ..Snapshot::default()
    };
    let mut free: Vec<Free> = snapshot.machines.iter().map(Machine::free).collect();
    let mut random = SplitMix64::new(seed);
    let mut run = |name: &str, shape: Shape, machine: usize| {
        let devices = free[machine].usual_devices(&shape);
        if free[machine].fits(&shape) {
            free[machine].take(&shape, devices);
            let task = Task {
                application: Arc::from(name),
                ..task(snapshot.running.len(), shape)
            };
            snapshot.running.push(Running {
                task,
                machine,
                devices,
                pinned: false,
            });
            return true;
        }
        false
    };
    let count = 36 * times;
    for machine in 0..count {
        assert!(run("agent", shape(500, 1024, 0, 0), machine));
    }
    for (name, cpus, gib, gpus, tasks) in SERVICES {
        for number in 0..tasks * times {
            let shape = shape(cpus, 1024 * gib, gpus, 1000);
            while !run(name, shape, random.below(count / 3) * 3 + number % 3) {}
        }
    }
    for (name, constraint) in [("agent", "hostname:UNIQUE"), ("web", "rack:GROUP_BY:3")] {
        let constraint = constraint.parse().unwrap();
        snapshot
            .constraints
            .insert(Arc::from(name), vec![constraint]);
    }
    snapshot
}

#[test]
fn as_many_machines_are_switched_off_as_can_be() {
    for seed in 1..4 {
        let found = drained(&a_usual_cluster(1, seed));
        assert!(found.most >= 13, "{seed}: {}", found.most);
        assert_eq!(found.freed.machines, found.most, "{seed}");
    }
    let found = drained(&a_usual_cluster(10, 1));
    assert!(
        100 * found.freed.machines >= 99 * found.most,
        "{}",
        found.most
    );
}
