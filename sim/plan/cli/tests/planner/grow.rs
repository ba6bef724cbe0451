//! Tests lower bounds and mixes of machines, by small exact cases and by exhaustive searches.

use crate::clusters::{a_cluster, a_policy, a_shape, machine, shape, task};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::placement::{Capacity, Devices, Free, Measure, Models, Policy, Shape};
use tepui_plan::budget::Budget;
use tepui_plan::cluster::{Constraint, Machine, Order, Snapshot, Task};
use tepui_plan::compact::Compaction;
use tepui_plan::grow::{Headroom, MachineType, Moment, NotEnough, Plan, Point, Question, grow};
use tepui_plan::place::bounds::{by_shape, least_machines, scales};

fn free(machines: &[Machine]) -> Vec<Free> {
    machines.iter().map(Machine::free).collect()
}

fn least(tasks: &[Shape], machines: &[Machine], pending: usize) -> Option<usize> {
    let bound = least_machines(&by_shape(tasks), &free(machines), pending);
    bound.map(|bound| bound.machines)
}

#[test]
fn large_tasks_do_not_share_though_their_sum_would_fit() {
    let machines: Vec<Machine> = (0..4).map(|n| machine(n, 10_000, 1000, 8)).collect();
    let cpus = |cpus: i64| shape(1000 * cpus, 0, 0, 0);
    // The tasks need only 18 of 40 cpus, but no two of them fit on one machine.
    assert_eq!(least(&[cpus(6); 3], &machines, 0), Some(3));
    // Three small tasks fit on a machine, but only two larger ones.
    assert_eq!(least(&[cpus(3); 7], &machines, 0), Some(3));
    assert_eq!(least(&[cpus(4); 7], &machines, 0), Some(4));
    assert_eq!(least(&[cpus(4); 9], &machines, 0), None);
    assert_eq!(least(&[cpus(4); 9], &machines, 1), Some(4));
    // GPUs are treated in the same way: each task with 600 thousandths needs a GPU of its own, and
    // each task with 5 GPUs needs a machine of its own.
    let gpus = |gpus: u32, milli: i32| shape(100, 0, gpus, milli);
    assert_eq!(least(&[gpus(1, 600); 9], &machines, 0), Some(2));
    assert_eq!(least(&[gpus(5, 1000); 3], &machines, 0), Some(3));
    assert_eq!(least(&[], &machines, 0), Some(0));
}

#[test]
fn machines_of_several_models_add_up() {
    let of_model = |number: usize, model: u64| {
        let mut machine = machine(number, 10_000, 1000, 2);
        machine.capacity.model = Models(model);
        machine
    };
    let machines = [
        of_model(0, 1),
        of_model(1, 1),
        of_model(2, 2),
        of_model(3, 2),
    ];
    let needs = |model: u64| Shape {
        models: Models(model),
        ..shape(100, 0, 1, 1000)
    };
    // Three GPUs of any model fit on two machines. But one GPU of the first model and three of the
    // second need three machines.
    assert_eq!(least(&[needs(0); 3], &machines, 0), Some(2));
    assert_eq!(
        least(&[needs(1), needs(2), needs(2), needs(2)], &machines, 0),
        Some(3)
    );
    assert_eq!(least(&[needs(4)], &machines, 0), None);
}

fn kind(name: &str, cpus: i64, gpus: usize, price_milli: i64) -> MachineType {
    MachineType {
        name: name.to_owned(),
        capacity: Capacity {
            cpu_milli: 1000 * cpus,
            memory_mib: 4096,
            gpus,
            ..Capacity::default()
        },
        attributes: BTreeMap::new(),
        price_milli,
        most: None,
    }
}

fn moments(percent: &[i64]) -> Vec<Moment> {
    let moment = |percent: &i64| Moment {
        when: format!("{percent}%"),
        factor_milli: 1000 + 10 * percent,
    };
    percent.iter().map(moment).collect()
}

/// Plans what to buy for each moment, for a cluster without running tasks. Each of `tasks` must fit
/// on some machine.
fn grown(
    machines: &[Machine],
    tasks: &[Shape],
    types: &[MachineType],
    headroom: &Headroom,
    percent: &[i64],
) -> Result<Vec<Point>, NotEnough> {
    let plan = planned(machines, tasks, types, headroom, percent)?;
    assert_eq!(plan.left_out, []);
    Ok(plan.points)
}

fn planned(
    machines: &[Machine],
    tasks: &[Shape],
    types: &[MachineType],
    headroom: &Headroom,
    percent: &[i64],
) -> Result<Plan, NotEnough> {
    let tasks = tasks.iter().enumerate();
    let pending: Vec<Task> = tasks.map(|(number, shape)| task(number, *shape)).collect();
    let snapshot = Snapshot {
        machines: machines.to_vec(),
        ..Snapshot::default()
    };
    let there = machines.iter().map(|machine| machine.capacity.model);
    let offered = types.iter().map(|kind| kind.capacity.model);
    let question = Question {
        snapshot: &snapshot,
        pending: &pending,
        types,
        headroom,
        policy: Policy::FirstFit,
        seed: 1,
        measure: &Measure::new(&[], there.chain(offered)),
        budget: &Budget::default(),
    };
    grow(&question, &moments(percent))
}

#[test]
fn the_cheapest_mix_of_two_types() {
    let types = [kind("small", 4, 0, 1000), kind("big", 16, 0, 3500)];
    let mix = |machines: &[Machine], tasks: usize, headroom: Headroom| {
        let tasks = vec![shape(1000, 0, 0, 0); tasks];
        let points = grown(machines, &tasks, &types, &headroom, &[0]).unwrap();
        // In such small cases the bound is equal to the price.
        assert_eq!(points[0].price_milli, points[0].bound_milli);
        (points[0].mix.clone(), points[0].price_milli)
    };
    let none = Headroom::default;
    assert_eq!(mix(&[], 0, none()), (vec![0, 0], 0));
    assert_eq!(mix(&[], 12, none()), (vec![3, 0], 3000));
    assert_eq!(mix(&[], 16, none()), (vec![0, 1], 3500));
    assert_eq!(mix(&[], 17, none()), (vec![1, 1], 4500));
    // Existing machines cost nothing.
    assert_eq!(
        mix(&[machine(0, 4000, 0, 0)], 16, none()),
        (vec![3, 0], 3000)
    );
    // With a headroom of 20%, the 16 cpus of the tasks need machines with 20 cpus, so that a fifth
    // remains free.
    let fifth = Headroom {
        percent: 20,
        ..none()
    };
    assert_eq!(mix(&[], 16, fifth), (vec![1, 1], 4500));
    // One more task with 16 cpus must fit.
    let room = Headroom {
        shapes: vec![(shape(16_000, 0, 0, 0).into(), 1)],
        ..none()
    };
    assert_eq!(mix(&[], 4, room), (vec![1, 1], 4500));
}

#[test]
fn what_was_bought_is_kept() {
    let types = [kind("small", 4, 0, 1000), kind("big", 16, 0, 3500)];
    let tasks = vec![shape(1000, 0, 0, 0); 8];
    let points = grown(
        &[],
        &tasks,
        &types,
        &Headroom::default(),
        &[0, 100, 50, 200],
    )
    .unwrap();
    let mixes: Vec<&[usize]> = points.iter().map(|point| point.mix.as_slice()).collect();
    // Starting from nothing, one big machine would be cheaper for sixteen tasks, but the two small
    // machines that were bought first must be kept. At the last stage of growth, this mix is the
    // cheapest anyway.
    assert_eq!(mixes, [[2, 0], [2, 1], [2, 1], [2, 1]]);
    let figures: Vec<_> = points.iter().map(|p| (p.tasks, p.bound_milli)).collect();
    assert_eq!(figures, [(8, 2000), (16, 3500), (16, 3500), (24, 5500)]);
}

#[test]
fn what_no_purchase_helps_is_named_and_the_rest_is_planned() {
    let mut types = [kind("small", 4, 0, 1000)];
    let none = Headroom::default();
    let tasks = [
        shape(5000, 0, 0, 0),
        shape(4000, 0, 0, 0),
        shape(1000, 0, 1, 1000),
        shape(5000, 0, 0, 0),
    ];
    let plan = planned(&[], &tasks, &types, &none, &[0]).unwrap();
    assert_eq!((plan.points[0].mix[0], plan.points[0].tasks), (1, 1));
    let left: Vec<_> = plan
        .left_out
        .iter()
        .map(|one| (one.tasks, one.why.as_str()))
        .collect();
    assert_eq!(
        left,
        [
            (2, "it asks for 5 cpus, and no machine has more than 4"),
            (1, "it asks for 1 GPU, and no machine has more than 0"),
        ]
    );
    let headroom = Headroom {
        shapes: vec![(shape(5000, 0, 0, 0).into(), 1)],
        ..Headroom::default()
    };
    let large = planned(&[], &[], &types, &headroom, &[0]);
    assert!(matches!(large, Err(NotEnough::TooLarge { .. })));
    types[0].most = Some(2);
    let many = grown(&[], &[shape(4000, 0, 0, 0); 3], &types, &none, &[0]);
    let third = Some("t0002".to_owned());
    assert_eq!(many, Err(NotEnough::TooFew("0%".to_owned(), third)));
}

#[test]
fn constraints_count_for_what_is_bought() {
    let types = [kind("big", 16, 0, 3500)];
    let pending: Vec<Task> = (0..3)
        .map(|number| Task {
            application: Arc::from("web"),
            ..task(number, shape(1000, 0, 0, 0))
        })
        .collect();
    let unique = "hostname:UNIQUE".parse::<Constraint>().unwrap();
    // One of the two existing machines accepts no tasks.
    let mut closed = machine(1, 4000, 0, 0);
    closed.closed = true;
    let snapshot = Snapshot {
        machines: vec![machine(0, 4000, 0, 0), closed],
        constraints: BTreeMap::from([(Arc::from("web"), vec![unique])]),
        ..Snapshot::default()
    };
    let question = Question {
        snapshot: &snapshot,
        pending: &pending,
        types: &types,
        headroom: &Headroom::default(),
        policy: Policy::BestFit,
        seed: 1,
        measure: &Measure::new(&[], [Models::default()]),
        budget: &Budget::default(),
    };
    let points = grow(&question, &moments(&[0, 100])).unwrap().points;
    let mixes: Vec<&[usize]> = points.iter().map(|point| point.mix.as_slice()).collect();
    assert_eq!(mixes, [[2], [5]]);
    assert_eq!(points[1].capacity.machines, 6);
}

/// Whether there is any placement in which all tasks fit on the machines.
fn fits(free: &mut Vec<Free>, tasks: &[Shape]) -> bool {
    let Some((first, rest)) = tasks.split_first() else {
        return true;
    };
    for place in 0..free.len() {
        let before = free[place];
        // For machines with equal free resources, it is enough to try the first one.
        if !before.fits(first) || free[..place].contains(&before) {
            continue;
        }
        for devices in devices_for(&before, first) {
            free[place].take(first, devices);
            let found = fits(free, rest);
            free[place] = before;
            if found {
                return true;
            }
        }
    }
    false
}

fn devices_for(free: &Free, shape: &Shape) -> Vec<Devices> {
    if !shape.is_share() {
        return vec![free.usual_devices(shape)];
    }
    let devices = free
        .devices()
        .iter()
        .enumerate()
        .filter(|(_, device)| **device >= shape.gpu_milli);
    devices.map(|(bit, _)| Devices(1 << bit)).collect()
}

fn a_picky_shape() -> impl Strategy<Value = Shape> {
    (a_shape(), 0_u64..4).prop_map(|(shape, models)| match shape.gpus {
        0 => shape,
        _ => Shape {
            models: Models(models),
            ..shape
        },
    })
}

fn some_machines(most: usize) -> impl Strategy<Value = Vec<Machine>> {
    prop::collection::vec((2_i64..9, 2_i64..9, 0_usize..4, 0_u32..2), 1..=most).prop_map(
        |machines| {
            let machines = machines.into_iter().enumerate();
            machines
                .map(|(number, (cpus, memory, gpus, model))| {
                    let mut machine = machine(number, cpus * 1000, memory * 512, gpus);
                    machine.capacity.model = Models(1 << model);
                    machine
                })
                .collect()
        },
    )
}

fn some_types() -> impl Strategy<Value = Vec<MachineType>> {
    let prices = prop::collection::vec((1_i64..9, prop::option::of(0_usize..3)), 2);
    (some_machines(2), prices).prop_map(|(machines, prices)| {
        let all = machines.into_iter().zip(prices);
        all.map(|(machine, (price, most))| MachineType {
            name: machine.name,
            capacity: machine.capacity,
            attributes: BTreeMap::new(),
            price_milli: 500 * price,
            most,
        })
        .collect()
    })
}

/// The lowest price of a mix on which all tasks fit. It tries every mix that costs less than
/// `below` and has at most one machine of each type for each task.
fn cheapest(types: &[MachineType], tasks: &[Shape], below: i64) -> i64 {
    let each = |kind: &MachineType| {
        let most = kind.most.unwrap_or(usize::MAX);
        0..=most
            .min((below / kind.price_milli) as usize)
            .min(tasks.len())
    };
    let second = types.get(1);
    let mut best = below;
    for first in each(&types[0]) {
        for other in second.map_or(0..=0, each) {
            let price = first as i64 * types[0].price_milli
                + second.map_or(0, |kind| other as i64 * kind.price_milli);
            if price >= best {
                continue;
            }
            let mut free = vec![Free::all_of(&types[0].capacity); first];
            free.extend(
                second
                    .iter()
                    .flat_map(|kind| std::iter::repeat_n(Free::all_of(&kind.capacity), other)),
            );
            if fits(&mut free, tasks) {
                best = price;
            }
        }
    }
    best
}

proptest! {
    /// Tasks that fit on a machine never weigh more than the machine, on any scale. This also holds
    /// for machines that are partly used.
    #[test]
    fn what_fits_weighs_no_more(
        machines in some_machines(4),
        tasks in prop::collection::vec(a_picky_shape(), 1..20),
        filled in 0_usize..4,
    ) {
        let empty = free(&machines);
        let all = scales(&by_shape(&tasks), &empty);
        for mut free in empty {
            let mut weights = vec![0; all.len()];
            let mut rooms: Vec<i64> = all.iter().map(|scale| scale.of_room(&free)).collect();
            for (number, task) in tasks.iter().enumerate() {
                if number == filled {
                    rooms = all.iter().map(|scale| scale.of_room(&free)).collect();
                    weights.fill(0);
                }
                if !free.fits(task) {
                    continue;
                }
                free.take(task, free.usual_devices(task));
                for (weight, scale) in weights.iter_mut().zip(&all) {
                    *weight += scale.of_task(task);
                }
            }
            for (index, scale) in all.iter().enumerate() {
                prop_assert!(weights[index] <= rooms[index], "{scale:?}");
            }
        }
    }

    /// Tasks never fit on fewer machines than the bound, with any placement.
    #[test]
    fn no_fewer_machines_are_enough(
        machines in some_machines(4),
        tasks in prop::collection::vec(a_picky_shape(), 1..6),
    ) {
        let bound = least(&tasks, &machines, 0);
        for kept in 0_u32..1 << machines.len() {
            let all = machines.iter().enumerate();
            let mut some: Vec<Free> = all
                .filter(|(place, _)| kept >> place & 1 == 1)
                .map(|(_, machine)| machine.free())
                .collect();
            if fits(&mut some, &tasks) {
                let bound = bound.expect("some machines are enough, so all are");
                prop_assert!(bound <= some.len(), "{bound} of {}", some.len());
            }
        }
    }

    /// The number of machines that compaction returns is never below the lower bound. That bound
    /// allows for the tasks that compaction may leave without a machine.
    #[test]
    fn compaction_never_claims_fewer(
        cluster in a_cluster(),
        policy in a_policy(),
        seed in 0_u64..9,
    ) {
        let measure = cluster.measure();
        let order = Order::by_name(&cluster);
        let compaction = Compaction::new(&cluster, &order, &measure, policy, u32::MAX);
        let shapes: Vec<Shape> = cluster.tasks.iter().map(|task| task.shape).collect();
        let bound = least(&shapes, &cluster.machines, compaction.allowed_pending());
        if let Some(machines) = compaction.machines(seed) {
            prop_assert!(bound.is_some_and(|bound| bound <= machines), "{bound:?} {machines}");
        }
    }

    /// Checks the mix of machines that the search found: all tasks fit on it when they are placed
    /// again from scratch, and lower bound <= price of the cheapest possible mix <= price of the
    /// mix found.
    #[test]
    fn no_mix_is_cheaper_than_the_bound(
        types in some_types(),
        tasks in prop::collection::vec(a_picky_shape(), 1..5),
    ) {
        let found = planned(&[], &tasks, &types,&Headroom::default(), &[0]);
        let cheapest = cheapest(&types, &tasks, 1 << 20);
        let Some(plan) = found.ok().filter(|plan| plan.left_out.is_empty()) else {
            return Ok(());
        };
        let point = &plan.points[0];
        let machines = types.iter().zip(&point.mix).flat_map(|(kind, count)| {
            std::iter::repeat_n(Free::all_of(&kind.capacity), *count)
        });
        let mut free: Vec<Free> = machines.collect();
        for task in &tasks {
            let there = free.iter_mut().find(|free| free.fits(task)).expect("it has a place");
            there.take(task, there.usual_devices(task));
        }
        let allowed = |(kind, count): (&MachineType, &usize)| {
            kind.most.is_none_or(|most| *count <= most)
        };
        prop_assert!(types.iter().zip(&point.mix).all(allowed));
        prop_assert!(point.bound_milli <= cheapest, "{} {cheapest}", point.bound_milli);
        prop_assert!(cheapest <= point.price_milli, "{cheapest} {}", point.price_milli);
    }

    /// As a workload grows, machines are only added, the headroom remains free, and each price is
    /// at least its bound.
    #[test]
    fn growth_only_adds(
        cluster in a_cluster(),
        types in some_types(),
        percent in prop::collection::vec(0_i64..200, 1..4),
        headroom in prop_oneof![Just(0_i64), Just(15)],
        policy in a_policy(),
    ) {
        let models = types.iter().map(|kind| kind.capacity.model).chain([Models::default()]);
        let measure = Measure::new(&cluster.classes(), models);
        let order = Order::by_name(&cluster);
        let (snapshot, pending) =
            cluster.filled(&order, &measure, policy, (u32::MAX, 1));
        let headroom = Headroom { percent: headroom, shapes: Vec::new() };
        let question = Question {
            snapshot: &snapshot,
            pending: &pending,
            types: &types,
            headroom: &headroom,
            policy,
            seed: 1,
            measure: &measure,
            budget: &Budget::default(),
        };
        let Ok(plan) = grow(&question, &moments(&percent)) else {
            return Ok(());
        };
        let mut before = vec![0; types.len()];
        for point in &plan.points {
            prop_assert!(before.iter().zip(&point.mix).all(|(before, now)| before <= now));
            prop_assert!(point.bound_milli <= point.price_milli);
            let free = &point.free.amounts;
            let capacity = &point.capacity.amounts;
            prop_assert!(100 * free.cpu_milli >= headroom.percent * capacity.cpu_milli);
            prop_assert!(100 * free.gpu_milli >= headroom.percent * capacity.gpu_milli);
            before.clone_from(&point.mix);
        }
        let again = grow(&question, &moments(&percent));
        prop_assert_eq!(again, Ok(plan));
    }
}
