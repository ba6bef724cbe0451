//! Carries out the moves that the planner finds in random clusters, and checks that they have the
//! claimed effect.

use super::*;
use crate::clusters::{a_cluster, a_policy, a_shape};
use proptest::prelude::*;
use tepui_core::placement::{Amounts, Dimension, Free, GPUS_MAX};
use tepui_plan::cluster::Demand;
use tepui_plan::compact::defragment::Figures;
use tepui_plan::fit::fit_more;

/// Adds racks, reservations, and constraints of two applications to a workload.
fn ruled(cluster: Workload, spread: bool) -> Workload {
    let mut machines = cluster.machines;
    for (number, machine) in machines.iter_mut().enumerate() {
        let rack = format!("r{}", number % 3);
        machine.attributes.insert("rack".to_owned(), rack);
        if number % 2 == 1 {
            let mut reserved = Amounts::default();
            reserved[Dimension::Cpu] = machine.capacity.cpu_milli / 2;
            machine.reserved.insert(Arc::from("web"), reserved);
        }
    }
    let mut tasks = cluster.tasks;
    for task in tasks.iter_mut().step_by(4) {
        task.role = Arc::from("web");
    }
    let constraints = match spread {
        true => vec![("a0", "rack:GROUP_BY:2"), ("a1", "hostname:MAX_PER:2")],
        false => vec![("a0", "rack:CLUSTER"), ("a1", "hostname:UNIQUE")],
    };
    let constraints = constraints.into_iter().map(|(application, constraint)| {
        let constraint = constraint.parse::<Constraint>().unwrap();
        (Arc::from(application), vec![constraint])
    });
    Workload::ruled(
        machines,
        tasks,
        cluster.models,
        cluster.roles,
        constraints.collect(),
    )
}

fn a_snapshot() -> impl Strategy<Value = (Snapshot, Measure)> {
    let rules = prop::option::of(any::<bool>());
    (a_cluster(), a_policy(), 0_u64..9, rules).prop_map(|(cluster, policy, seed, rules)| {
        let cluster = match rules {
            Some(spread) => ruled(cluster, spread),
            None => cluster,
        };
        let measure = cluster.measure();
        // Run only two thirds of the tasks, so that moves are possible.
        let mut order = Order::by_name(&cluster);
        order.arrivals.retain(|task| task % 3 != 2);
        let (snapshot, _) = cluster.filled(&order, &measure, policy, (u32::MAX, seed));
        (snapshot, measure)
    })
}

fn an_exempt() -> impl Strategy<Value = (bool, bool)> {
    (any::<bool>(), any::<bool>())
}

/// Terms that exempt the first machine, the tasks of one application, or both.
fn terms(snapshot: &Snapshot, (machine, application): (bool, bool), by: CostBy) -> Terms {
    let mut exempt = Exempt::default();
    if machine {
        exempt.machines.push(snapshot.machines[0].name.clone());
    }
    if application
        && snapshot
            .running
            .iter()
            .any(|running| &*running.task.application == "a1")
    {
        exempt.applications.push("a1".to_owned());
    }
    exempt.terms(snapshot, by).unwrap()
}

/// Whether the moves respect the terms: only movable tasks are moved, and only to machines that
/// accept tasks.
fn heeds(moves: &[Move], terms: &Terms) -> bool {
    let heeds =
        |step: &Move| terms.movable[step.task] && terms.open[step.to] && !terms.exempt[step.to];
    moves.iter().all(heeds)
}

proptest! {
    /// The moves can be carried out in order, and leave only tasks of per-host daemons on the
    /// drained machines. Tasks that must stay are not moved, and no machine without tasks is left
    /// on.
    #[test]
    fn what_is_given_up_is_empty_after_the_moves(
        (snapshot, measure) in a_snapshot(),
        policy in a_policy(),
        exempt in an_exempt(),
    ) {
        let terms = terms(&snapshot, exempt, CostBy::Memory);
        let drained = drain(&snapshot, &terms, &measure, policy, 3);
        prop_assert!(heeds(&drained.moves, &terms));
        let after = carry_out(&snapshot, &drained.moves).unwrap();
        for (running, ends) in after.running.iter().zip(&terms.ends) {
            prop_assert!(*ends || !drained.machines[running.machine].together);
        }
        prop_assert!(drained.freed.machines <= drained.most);
        for (place, machine) in drained.machines.iter().enumerate() {
            prop_assert!(machine.alone || !machine.together);
            let empty = after.running.iter().all(|running| running.machine != place);
            prop_assert!(machine.together || machine.held || !empty);
        }
    }

    /// Moves can be carried out in order. No task is moved twice, and tasks that must stay are not
    /// moved. The benefit of each group is the same as computed from scratch.
    #[test]
    fn moves_bring_what_they_claim(
        (snapshot, measure) in a_snapshot(),
        goal in a_goal(),
        limits in (0_usize..9, prop_oneof![Just(0.0), Just(0.05)]),
        exempt in an_exempt(),
    ) {
        let terms = terms(&snapshot, exempt, CostBy::Memory);
        let limits = Limits { moves: limits.0, min_benefit: limits.1 / 1000.0 };
        let found = defragment(&snapshot, &terms, &measure, goal, limits, &Budget::default());
        let moves: Vec<Move> = found.moves().copied().collect();
        prop_assert!(moves.len() <= limits.moves);
        prop_assert!(heeds(&moves, &terms));
        let tasks: std::collections::BTreeSet<usize> = moves.iter().map(|step| step.task).collect();
        prop_assert_eq!(tasks.len(), moves.len());
        let value = |snapshot: &Snapshot| worth(snapshot, &terms, &measure, goal);
        let mut now = snapshot.clone();
        for group in &found.groups {
            let after = carry_out(&now, &group.moves).unwrap();
            let gained = value(&after) - value(&now);
            prop_assert_eq!(group.benefit, gained);
            let cost: i64 = group.moves.iter().map(|step| terms.cost[step.task]).sum();
            prop_assert_eq!(group.cost, cost);
            let least = limits.min_benefit * cost as f64 * goal.unit(&measure) as f64;
            prop_assert!(gained > 0 && gained as f64 >= least);
            now = after;
        }
        prop_assert_eq!(found.before, Figures::of(&snapshot, &terms, &measure, &goal));
        prop_assert_eq!(found.after, Figures::of(&now, &terms, &measure, &goal));
    }

    /// The first move has the largest benefit of all possible moves.
    #[test]
    fn one_move_is_the_best_there_is((snapshot, measure) in a_snapshot(), goal in a_goal()) {
        let terms = free_terms(&snapshot);
        let limits = Limits { moves: 1, min_benefit: 0.0 };
        let found = defragment(&snapshot, &terms, &measure, goal, limits, &Budget::default());
        let before = worth(&snapshot, &terms, &measure, goal);
        let mut best = 0;
        let tasks = snapshot.running.iter().enumerate();
        for (number, running) in tasks.filter(|(number, _)| !terms.ends[*number]) {
            for to in 0..snapshot.machines.len() {
                for devices in devices_for(&snapshot, running, to) {
                    let step = Move { task: number, from: running.machine, to, devices };
                    if let Ok(after) = carry_out(&snapshot, &[step]) {
                        best = best.max(worth(&after, &terms, &measure, goal) - before);
                    }
                }
            }
        }
        prop_assert_eq!(found.benefit(), best);
    }
}

fn a_goal() -> impl Strategy<Value = Goal> {
    prop_oneof![
        Just(Goal::Fragments),
        Just(Goal::Machines),
        a_shape().prop_map(Goal::Headroom),
    ]
}

/// Computes from scratch how well the cluster meets `goal`. Higher is better.
fn worth(snapshot: &Snapshot, terms: &Terms, measure: &Measure, goal: Goal) -> i64 {
    let free = snapshot.free();
    match goal {
        Goal::Fragments => -free
            .iter()
            .map(|free| measure.by_definition(free))
            .sum::<i64>(),
        Goal::Machines => Figures::of(snapshot, terms, measure, &goal).empty_machines as i64,
        Goal::Headroom(shape) => {
            let rules = snapshot.rules();
            let tenant = Demand {
                shape,
                ..Demand::default()
            };
            let tenant = rules.tenant(&tenant);
            let views: Vec<Free> = free
                .iter()
                .enumerate()
                .map(|(n, free)| rules.view(n, free, &tenant))
                .collect();
            fit_more(&views, &shape)
        }
    }
}

/// The choices of GPUs to try: each single GPU for a task that uses a part of one, and only the
/// usual choice for whole GPUs.
fn devices_for(snapshot: &Snapshot, running: &Running, to: usize) -> Vec<Devices> {
    let shape = &running.task.shape;
    match shape.is_share() {
        true => (0..GPUS_MAX).map(|bit| Devices(1 << bit)).collect(),
        false => vec![snapshot.free()[to].usual_devices(shape)],
    }
}
