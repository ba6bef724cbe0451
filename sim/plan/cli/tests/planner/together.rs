//! Tests purchases in cases where rearranging tasks frees enough capacity to buy less.

use crate::clusters::{machine, shape, task};
use proptest::prelude::*;
use std::collections::BTreeMap;
use tepui_core::placement::{Capacity, Devices, Measure, Policy};
use tepui_plan::budget::Budget;
use tepui_plan::cluster::{Running, Snapshot, Task};
use tepui_plan::grow::{
    AfterMoves, Arrange, Best, Headroom, MachineType, Moment, Question, after_moves, best,
    mix_left, places,
};

fn kind(cpus: i64, price: i64) -> MachineType {
    MachineType {
        name: format!("cpus{cpus}"),
        capacity: Capacity {
            cpu_milli: 1000 * cpus,
            memory_mib: 1000,
            ..Capacity::default()
        },
        attributes: BTreeMap::new(),
        price_milli: 1000 * price,
        most: None,
    }
}

/// A cluster with one machine for each entry of `machines`, which gives its cpus. `running` lists
/// the cpus and the machine of each running task.
fn cluster(machines: &[i64], running: &[(i64, usize)]) -> Snapshot {
    let machines = machines.iter().enumerate();
    let running = running.iter().enumerate();
    Snapshot {
        machines: machines
            .map(|(number, cpus)| machine(number, 1000 * cpus, 1000, 0))
            .collect(),
        running: running
            .map(|(number, (cpus, machine))| Running {
                task: task(number, shape(1000 * cpus, 1, 0, 0)),
                machine: *machine,
                devices: Devices::default(),
                pinned: false,
            })
            .collect(),
        ..Snapshot::default()
    }
}

fn tasks(cpus: &[i64]) -> Vec<Task> {
    let cpus = cpus.iter().enumerate();
    cpus.map(|(number, cpus)| task(100 + number, shape(1000 * cpus, 1, 0, 0)))
        .collect()
}

/// Plans which machines to buy now, both with and without moving running tasks.
fn bought(snapshot: &Snapshot, pending: &[Task], types: &[MachineType]) -> (Best, Vec<AfterMoves>) {
    let question = Question {
        snapshot,
        pending,
        types,
        headroom: &Headroom::default(),
        policy: Policy::FirstFit,
        seed: 1,
        measure: &Measure::new(&[], []),
        budget: &Budget::default(),
    };
    let now = [Moment {
        when: "0%".to_owned(),
        factor_milli: 1000,
    }];
    let found = best(&question, &[Policy::FirstFit], &Arrange::ALL, &now).unwrap();
    let price = found.plan.points[0].price_milli;
    let moved = after_moves(&question, Policy::FirstFit, &now, price);
    (found, moved)
}

#[test]
fn a_placement_that_no_order_gives_is_found() {
    // The tasks fit only as 3 + 2 + 2 cpus on each machine. The policy alone misses that, because
    // it puts both 3-cpu tasks on the first machine.
    let snapshot = cluster(&[7, 7], &[]);
    let pending = tasks(&[3, 3, 2, 2, 2, 2]);
    let (found, _) = bought(&snapshot, &pending, &[kind(7, 5)]);
    assert_eq!(found.plan.points[0].price_milli, 0);
    // `fit` places tasks with the same search.
    let measure = Measure::new(&[], []);
    let places = places(&snapshot, &pending, &[Policy::FirstFit], (&measure, 1)).unwrap();
    for machine in 0..2 {
        let on = pending
            .iter()
            .zip(&places)
            .filter(|(_, at)| at.place == machine);
        assert_eq!(on.map(|(task, _)| task.shape.cpu_milli).sum::<i64>(), 7000);
    }
}

#[test]
fn the_usual_mix_has_a_bound_with_any_budget() {
    // After the workload doubles, the tasks need all cpus, and fit only as 3 + 2 + 2 on each
    // machine.
    let running = [(3, 0), (3, 0), (2, 1), (2, 1), (2, 1), (2, 1)];
    let snapshot = cluster(&[13, 15], &running);
    let seeded = (&Measure::new(&[], []), 1);
    let mix = |budget: &Budget| mix_left(&snapshot, &[Policy::FirstFit], seeded, budget).unwrap();
    let budget = Budget::default();
    let best = mix(&budget);
    let first = mix(&Budget::of(1));
    assert_eq!((best.tasks, best.bound), (6, Some(best.percent)));
    assert_eq!((first.tasks, first.bound), (0, best.bound));
    assert_eq!(mix(&Budget::of(budget.used())), best);
}

#[test]
fn a_move_saves_a_purchase() {
    // Two machines have two free cpus each, and the new task needs four.
    let snapshot = cluster(&[4, 4], &[(2, 0), (2, 1)]);
    let (found, moved) = bought(&snapshot, &tasks(&[4]), &[kind(4, 5)]);
    assert_eq!(found.plan.points[0].price_milli, 5000);
    assert_eq!(moved.len(), 1);
    assert_eq!((moved[0].price_milli, moved[0].moves.len()), (0, 1));
    assert_ne!(moved[0].moves[0].from, moved[0].moves[0].to);
    // Nothing is saved if the tasks may not move.
    let mut pinned = snapshot;
    pinned.running.iter_mut().for_each(|one| one.pinned = true);
    let (_, moved) = bought(&pinned, &tasks(&[4]), &[kind(4, 5)]);
    assert_eq!(moved, []);
}

/// Whether all tasks fit on the machines in some arrangement. `tasks` has the CPUs that each task
/// needs, and `free` the free CPUs of each machine.
fn fits(free: &mut [i64], tasks: &[i64]) -> bool {
    let Some((first, rest)) = tasks.split_first() else {
        return true;
    };
    (0..free.len()).any(|place| {
        if free[place] < *first {
            return false;
        }
        free[place] -= first;
        let found = fits(free, rest);
        free[place] += first;
        found
    })
}

/// The lowest price of machines with which all tasks fit.
fn cheapest(free: &[i64], tasks: &[i64], types: &[(i64, i64)]) -> i64 {
    let all = 0..=tasks.len().min(4);
    let mixes = all.clone().flat_map(|a| all.clone().map(move |b| [a, b]));
    let price = |mix: [usize; 2]| {
        let mut free = free.to_vec();
        let mut price = 0;
        for ((cpus, each), count) in types.iter().zip(mix) {
            free.extend(std::iter::repeat_n(*cpus, count));
            price += 1000 * each * count as i64;
        }
        fits(&mut free, tasks).then_some(price)
    };
    mixes
        .filter_map(price)
        .min()
        .expect("each task fits on a type")
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn prices_are_between_the_bound_and_what_is_possible(
        running in prop::collection::vec((1_i64..4, 0_usize..3), 0..4),
        new in prop::collection::vec(1_i64..6, 1..5),
        types in prop::collection::vec((5_i64..9, 1_i64..9), 2),
    ) {
        let machines = [9, 10, 12];
        let snapshot = cluster(&machines, &running);
        let offers: Vec<MachineType> = types.iter().map(|one| kind(one.0, one.1)).collect();
        let (found, moved) = bought(&snapshot, &tasks(&new), &offers);
        let mut free = machines.to_vec();
        running.iter().for_each(|(cpus, machine)| free[*machine] -= cpus);
        let stays = cheapest(&free, &new, &types);
        let point = &found.plan.points[0];
        prop_assert!(point.bound_milli <= stays && stays <= point.price_milli);
        let all: Vec<i64> = new.iter().copied().chain(running.iter().map(|one| one.0)).collect();
        let moves = cheapest(&machines, &all, &types);
        for after in moved {
            prop_assert!(after.bound_milli <= moves && moves <= after.price_milli);
            prop_assert!(after.price_milli < point.price_milli && !after.moves.is_empty());
        }
    }
}
