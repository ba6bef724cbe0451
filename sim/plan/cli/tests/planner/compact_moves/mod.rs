//! Tests with small exact cases which machines can be switched off, and which moves free the most.

mod balance;
mod properties;
mod repairs;

use crate::clusters::{machine, shape, task};
use std::sync::Arc;
use tepui_core::placement::{Devices, Measure, Policy};
use tepui_plan::budget::Budget;
use tepui_plan::cluster::roles::Roles;
use tepui_plan::cluster::{Constraint, Daemons, Machine, Order, Running, Snapshot, Task, Workload};
use tepui_plan::compact::defragment::{Defragmented, Goal, Limits, defragment};
use tepui_plan::compact::drain::drain;
use tepui_plan::compact::moves::{Blocked, CostBy, Exempt, Move, Terms, carry_out};
use tepui_plan::compact::{Compaction, Soft, soften};

/// A snapshot with these machines. `running` lists the tasks: the machine and the cpus of each.
fn cpus(machines: Vec<Machine>, running: &[(usize, i64)]) -> Snapshot {
    let running = running
        .iter()
        .enumerate()
        .map(|(number, (machine, cpus))| Running {
            task: task(number, shape(1000 * cpus, 0, 0, 0)),
            machine: *machine,
            ..Running::default()
        });
    Snapshot {
        running: running.collect(),
        machines,
        ..Snapshot::default()
    }
}

fn of_four_cpus(count: usize) -> Vec<Machine> {
    (0..count)
        .map(|number| machine(number, 4000, 0, 0))
        .collect()
}

fn free_terms(snapshot: &Snapshot) -> Terms {
    Exempt::default().terms(snapshot, CostBy::Tasks).unwrap()
}

#[test]
fn the_cheapest_machines_are_given_up_together() {
    // Five used cpus need two machines with four cpus each.
    let snapshot = cpus(of_four_cpus(4), &[(0, 1), (1, 1), (1, 1), (2, 2)]);
    let measure = Workload::of(&snapshot).measure();
    let drained = drain(
        &snapshot,
        &free_terms(&snapshot),
        &measure,
        Policy::FirstFit,
        1,
    );
    let together: Vec<bool> = drained
        .machines
        .iter()
        .map(|machine| machine.together)
        .collect();
    assert_eq!(together, [true, false, false, true]);
    assert!(drained.machines.iter().all(|machine| machine.alone));
    let moved = Move {
        task: 0,
        from: 0,
        to: 1,
        devices: Devices::default(),
    };
    assert_eq!((drained.moves, drained.cost), (vec![moved], 1));
    assert_eq!(
        (drained.freed.machines, drained.freed.amounts.cpu_milli),
        (2, 8000)
    );
}

#[test]
fn what_must_stay_holds_its_machine() {
    let mut snapshot = cpus(of_four_cpus(3), &[(0, 1), (1, 1), (2, 1)]);
    snapshot.running[0].pinned = true;
    let measure = Workload::of(&snapshot).measure();
    let drained = |exempt: &Exempt| {
        let terms = exempt.terms(&snapshot, CostBy::Tasks).unwrap();
        let drained = drain(&snapshot, &terms, &measure, Policy::FirstFit, 1);
        drained
            .machines
            .iter()
            .map(|machine| machine.together)
            .collect::<Vec<bool>>()
    };
    assert_eq!(drained(&Exempt::default()), [false, true, true]);
    let exempt = |machines: &[usize], applications: &[&str]| Exempt {
        machines: machines
            .iter()
            .map(|number| format!("m{number:04}"))
            .collect(),
        applications: applications.iter().map(|name| (*name).to_owned()).collect(),
        ..Exempt::default()
    };
    assert_eq!(drained(&exempt(&[1], &[])), [false, false, true]);
    assert_eq!(drained(&exempt(&[], &["a2"])), [false, true, false]);
    // No machine can be drained: the exempt machine accepts no tasks, and the machine with the
    // pinned task is full.
    snapshot.running[0].task.shape.cpu_milli = 4000;
    let terms = exempt(&[1], &[]).terms(&snapshot, CostBy::Tasks).unwrap();
    let drained = drain(&snapshot, &terms, &measure, Policy::FirstFit, 1);
    assert_eq!(drained.freed.machines, 0);
    let wrong = exempt(&[7], &[])
        .terms(&snapshot, CostBy::Tasks)
        .unwrap_err();
    assert!(wrong.to_string().contains("m0000, m0001, m0002"), "{wrong}");
}

#[test]
fn a_move_needs_room_before_the_task_leaves() {
    let snapshot = cpus(of_four_cpus(2), &[(0, 3), (1, 3)]);
    let step = |task, from, to| Move {
        task,
        from,
        to,
        devices: Devices::default(),
    };
    let swap = [step(0, 0, 1), step(1, 1, 0)];
    assert_eq!(carry_out(&snapshot, &swap), Err(Blocked::NoRoom(0)));
    assert_eq!(
        carry_out(&snapshot, &[step(0, 1, 0)]),
        Err(Blocked::NotThere(0))
    );
    assert_eq!(
        carry_out(&snapshot, &[step(0, 0, 0)]),
        Err(Blocked::NoRoom(0))
    );
    assert_eq!(
        carry_out(&snapshot, &[step(0, 0, 9)]),
        Err(Blocked::NoRoom(0))
    );
    assert_eq!(
        carry_out(&snapshot, &[step(9, 0, 1)]),
        Err(Blocked::NotThere(0))
    );
}

fn freed(snapshot: &Snapshot, measure: &Measure, goal: Goal, limits: (usize, f64)) -> Defragmented {
    let (moves, min_benefit) = limits;
    let limits = Limits { moves, min_benefit };
    defragment(
        snapshot,
        &free_terms(snapshot),
        measure,
        goal,
        limits,
        &Budget::default(),
    )
}

#[test]
fn two_halves_on_two_gpus_become_a_whole_one() {
    let machines = vec![machine(0, 8000, 0, 1), machine(1, 8000, 0, 1)];
    let half = |number| Running {
        task: task(number, shape(1000, 0, 1, 500)),
        machine: number,
        devices: Devices(1),
        pinned: false,
    };
    let snapshot = Snapshot {
        running: vec![half(0), half(1)],
        machines: machines.clone(),
        ..Snapshot::default()
    };
    // All typical tasks request a whole GPU.
    let whole = vec![task(0, shape(1000, 0, 1, 1000))];
    let measure = Workload::new(machines, whole, Vec::new()).measure();
    let found = freed(&snapshot, &measure, Goal::Fragments, (5, 0.0));
    assert_eq!(found.moves().count(), 1);
    assert_eq!((found.benefit(), found.cost()), (1000, 1));
    assert_eq!((found.before.f_count, found.after.f_count), (1000, 0));
    assert_eq!(
        (found.before.idle_gpu_milli, found.after.idle_gpu_milli),
        (1000, 1000)
    );
    assert_eq!(
        freed(&snapshot, &measure, Goal::Fragments, (5, 1.1)).groups,
        []
    );
    assert_eq!(
        freed(&snapshot, &measure, Goal::Fragments, (0, 0.0)).groups,
        []
    );
}

#[test]
fn the_cheapest_machine_is_emptied_onto_the_fullest() {
    let snapshot = cpus(of_four_cpus(3), &[(0, 1), (0, 1), (1, 1), (2, 3)]);
    let measure = Workload::of(&snapshot).measure();
    let found = freed(&snapshot, &measure, Goal::Machines, (9, 0.0));
    let moves: Vec<Move> = found.moves().copied().collect();
    assert_eq!(
        moves,
        [Move {
            task: 2,
            from: 1,
            to: 2,
            devices: Devices::default()
        }]
    );
    assert_eq!(
        (found.before.empty_machines, found.after.empty_machines),
        (0, 1)
    );
}

#[test]
fn room_for_a_shape_is_made_by_as_few_moves_as_it_needs() {
    let snapshot = cpus(of_four_cpus(3), &[(0, 1), (0, 1), (0, 1), (1, 3), (2, 3)]);
    let measure = Workload::of(&snapshot).measure();
    let room = |cpus: i64, limits| {
        let goal = Goal::Headroom(shape(1000 * cpus, 0, 0, 0));
        let found = freed(&snapshot, &measure, goal, limits);
        assert_eq!(found.before.headroom, Some(0));
        assert_eq!(found.after.headroom, Some(found.benefit()));
        (found.moves().count(), found.benefit())
    };
    assert_eq!(room(2, (9, 0.0)), (1, 1));
    assert_eq!(room(3, (9, 0.0)), (2, 1));
    assert_eq!(room(3, (1, 0.0)), (0, 0));
    assert_eq!(room(3, (9, 0.6)), (0, 0));
    assert_eq!(room(4, (9, 0.0)), (0, 0));
}

#[test]
fn soft_constraints_hold_no_machines() {
    let tasks = (0..8).map(|number| task(number, shape(1000, 0, 0, 0)));
    // The first six tasks belong to an application with more instances than half of the machines,
    // the other two to a small application. Each instance needs a host of its own.
    let tasks = tasks.map(|one| Task {
        application: Arc::from(if one.name.as_str() < "t0006" {
            "large"
        } else {
            "small"
        }),
        ..one
    });
    let unique = || vec!["hostname:UNIQUE".parse::<Constraint>().unwrap()];
    let constraints = ["large", "small"].map(|name| (Arc::from(name), unique()));
    let roles = Roles::default();
    let tasks = tasks.collect();
    let hard = Workload::ruled(
        of_four_cpus(8),
        tasks,
        Vec::new(),
        roles,
        constraints.into(),
    );
    let needed = |workload: &Workload, least: usize| {
        let order = Order::by_name(workload);
        let measure = workload.measure();
        let compaction = Compaction::new(workload, &order, &measure, Policy::FirstFit, u32::MAX);
        assert_eq!(compaction.bound().map(|bound| bound.machines), Some(least));
        compaction.machines(1)
    };
    assert_eq!(needed(&hard, 6), Some(6));
    let (large, softened) = soften(&hard, Soft::Large, &Daemons::default());
    // The small application keeps its constraint. Its second instance needs a third machine,
    // because FirstFit has already filled the second machine with other tasks.
    assert_eq!((needed(&large, 2), softened.len()), (Some(3), 1));
    let (all, softened) = soften(&hard, Soft::All, &Daemons::default());
    assert_eq!((needed(&all, 2), softened.len()), (Some(2), 2));
}

#[test]
fn a_move_heeds_constraints() {
    let mut snapshot = cpus(of_four_cpus(3), &[(0, 1), (1, 1), (2, 1)]);
    for running in &mut snapshot.running {
        running.task.application = Arc::from("web");
    }
    let unique = "hostname:UNIQUE".parse::<Constraint>().unwrap();
    snapshot.constraints.insert(Arc::from("web"), vec![unique]);
    let step = Move {
        task: 0,
        from: 0,
        to: 1,
        devices: Devices::default(),
    };
    assert_eq!(carry_out(&snapshot, &[step]), Err(Blocked::NoRoom(0)));
    let measure = Workload::of(&snapshot).measure();
    let drained = drain(
        &snapshot,
        &free_terms(&snapshot),
        &measure,
        Policy::FirstFit,
        1,
    );
    assert_eq!(drained.freed.machines, 0);
    assert_eq!(
        freed(&snapshot, &measure, Goal::Machines, (9, 0.0)).groups,
        []
    );
}

#[test]
fn an_application_is_not_taken_for_a_daemon_after_the_moves() {
    // Five of the six open machines run `web`. The instance on the closed machine moves to the
    // sixth, so that `web` then runs on every open machine, like a daemon.
    let running = [(0, 1), (1, 1), (2, 1), (3, 1), (4, 1), (6, 1), (5, 1)];
    let mut snapshot = cpus(of_four_cpus(7), &running);
    snapshot.machines[6].closed = true;
    snapshot.running[6].pinned = true;
    for running in &mut snapshot.running[..6] {
        running.task.application = Arc::from("web");
    }
    let unique = "hostname:UNIQUE".parse::<Constraint>().unwrap();
    snapshot.constraints.insert(Arc::from("web"), vec![unique]);
    let mut terms = free_terms(&snapshot);
    terms.movable[..5].fill(false);
    let limits = Limits {
        moves: 1,
        min_benefit: 0.0,
    };
    let measure = Workload::of(&snapshot).measure();
    let found = defragment(
        &snapshot,
        &terms,
        &measure,
        Goal::Machines,
        limits,
        &Budget::default(),
    );
    assert_eq!((found.benefit(), found.after.empty_machines), (1, 1));
}
