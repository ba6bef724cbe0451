//! Tests the lower bound for prices where tasks use several resources, some machines exist already,
//! and some tasks may not share a host.

use crate::clusters::{machine, shape, task};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::placement::{Capacity, Devices, Measure, Models, Policy, Shape};
use tepui_plan::budget::Budget;
use tepui_plan::cluster::{Machine, Running, Snapshot, Task};
use tepui_plan::grow::{Headroom, MachineType, Moment, Point, Question, grow};

const UNIQUE: &str = "db";

fn kind(name: &str, (cpus, memory, gpus): (i64, i64, usize), price: i64) -> MachineType {
    MachineType {
        name: name.to_owned(),
        capacity: Capacity {
            cpu_milli: 1000 * cpus,
            memory_mib: memory,
            gpus,
            ..Capacity::default()
        },
        attributes: BTreeMap::new(),
        price_milli: 1000 * price,
        most: None,
    }
}

fn bought(snapshot: &Snapshot, pending: &[Task], types: &[MachineType]) -> Point {
    let question = Question {
        snapshot,
        pending,
        types,
        headroom: &Headroom::default(),
        policy: Policy::FirstFit,
        seed: 1,
        measure: &Measure::new(&[], [Models::default()]),
        budget: &Budget::default(),
    };
    let now = Moment {
        when: "now".to_owned(),
        factor_milli: 1000,
    };
    let plan = grow(&question, &[now]).unwrap();
    assert_eq!(plan.left_out, []);
    plan.points.into_iter().next().unwrap()
}

/// The nine GPU tasks need three machines with four GPUs each, and only some of the other tasks fit
/// on those machines. Offering the same machine types in four racks must not reduce the lower bound
/// on the price.
#[test]
fn types_that_differ_only_in_their_rack_do_not_weaken_the_bound() {
    let sizes = [
        ("small", (15, 65_536, 0), 9),
        ("big", (23, 65_536, 0), 16),
        ("gpu", (31, 65_536, 4), 95),
        ("dense", (63, 65_536, 0), 31),
    ];
    let mut pending: Vec<Task> = Vec::new();
    for (count, shape) in [(9, shape(4000, 512, 1, 1000)), (31, shape(2000, 512, 0, 0))] {
        pending.extend((0..count).map(|_| task(0, shape)));
    }
    for racks in [1, 4] {
        let types: Vec<MachineType> = sizes
            .iter()
            .flat_map(|(name, size, price)| {
                (0..racks).map(move |rack| kind(&format!("{name}-{rack}"), *size, *price))
            })
            .collect();
        let point = bought(&Snapshot::default(), &pending, &types);
        assert_eq!(point.bound_milli, 294_000, "{racks} racks");
        assert_eq!(point.price_milli, 294_000, "{racks} racks");
    }
}

/// Half of the cpus are free on one machine, and half of the memory on the other. The sums would
/// suffice, but no task fits.
#[test]
fn free_resources_count_only_where_all_of_them_are_free() {
    let machines = [machine(0, 8000, 8000, 0), machine(1, 8000, 8000, 0)];
    let running = |machine, shape| Running {
        task: task(machine, shape),
        machine,
        devices: Devices::default(),
        pinned: false,
    };
    let snapshot = Snapshot {
        machines: machines.to_vec(),
        running: vec![
            running(0, shape(4000, 8000, 0, 0)),
            running(1, shape(8000, 4000, 0, 0)),
        ],
        ..Snapshot::default()
    };
    let pending: Vec<Task> = (0..4)
        .map(|n| task(n + 2, shape(1000, 1000, 0, 0)))
        .collect();
    let point = bought(&snapshot, &pending, &[kind("new", (4, 4000, 0), 7)]);
    assert_eq!((point.bound_milli, point.price_milli), (7000, 7000));
}

/// The free cpus and the free memory of a machine, and whether it already runs an instance of the
/// application that may run only once on each host.
type Room = (i64, i64, bool);

/// Whether there is any placement of all tasks.
fn fits(rooms: &mut [Room], tasks: &[Task]) -> bool {
    let Some((first, rest)) = tasks.split_first() else {
        return true;
    };
    let Shape {
        cpu_milli,
        memory_mib,
        ..
    } = first.shape;
    let is_unique = &*first.application == UNIQUE;
    (0..rooms.len()).any(|place| {
        let before = rooms[place];
        let (cpus, memory, runs) = before;
        if cpus < cpu_milli || memory < memory_mib || is_unique && runs {
            return false;
        }
        rooms[place] = (cpus - cpu_milli, memory - memory_mib, runs || is_unique);
        let found = fits(rooms, rest);
        rooms[place] = before;
        found
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn no_mix_costs_less_than_the_bound(
        there in prop::collection::vec((0_i64..9, 0_i64..9), 0..3),
        types in prop::collection::vec((5_i64..12, 5_i64..12, 1_i64..9), 2),
        tasks in prop::collection::vec((1_i64..6, 1_i64..6, any::<bool>()), 1..6),
    ) {
        let machines: Vec<Machine> = there.iter().enumerate()
            .map(|(n, (cpus, memory))| machine(n, 1000 * cpus, *memory, 0))
            .collect();
        let unique = vec!["hostname:UNIQUE".parse().unwrap()];
        let snapshot = Snapshot {
            machines,
            constraints: BTreeMap::from([(Arc::from(UNIQUE), unique)]),
            ..Snapshot::default()
        };
        let numbered = tasks.iter().enumerate();
        let pending: Vec<Task> = numbered.map(|(number, (cpus, memory, is_unique))| Task {
            application: Arc::from(if *is_unique { UNIQUE } else { "web" }),
            ..task(number, shape(1000 * cpus, *memory, 0, 0))
        }).collect();
        let numbered = types.iter().enumerate();
        let types: Vec<MachineType> = numbered.map(|(number, (cpus, memory, price))| {
            kind(&number.to_string(), (*cpus, *memory, 0), *price)
        }).collect();
        let point = bought(&snapshot, &pending, &types);
        let mut cheapest = i64::MAX;
        for mix in (0..=pending.len()).flat_map(|a| (0..=pending.len()).map(move |b| [a, b])) {
            let mut rooms: Vec<Room> = there.iter().map(|(c, m)| (1000 * c, *m, false)).collect();
            let mut price = 0;
            for (kind, count) in types.iter().zip(mix) {
                let room = (kind.capacity.cpu_milli, kind.capacity.memory_mib, false);
                rooms.extend(std::iter::repeat_n(room, count));
                price += count as i64 * kind.price_milli;
            }
            if price < cheapest && fits(&mut rooms, &pending) {
                cheapest = price;
            }
        }
        prop_assert!(point.bound_milli <= cheapest, "{} {cheapest}", point.bound_milli);
        prop_assert!(cheapest <= point.price_milli, "{cheapest} {}", point.price_milli);
    }
}
