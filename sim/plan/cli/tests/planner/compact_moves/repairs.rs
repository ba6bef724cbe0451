//! Tests the moves that rebalance applications, and those that free capacity for waiting tasks.

use super::*;
use crate::pages::ask;
use tepui_core::rng::SplitMix64;
use tepui_plan::cluster::Workload;
use tepui_plan::compact::drain::drain_within;
use tepui_plan::compact::room::make_room;
use tepui_plan::compact::spread::{least_moves, spread, violations};

/// Three machines of 8 cpus, each in its own zone, with up to seven tasks. `a0` has `constraint`.
fn small(seed: u64, constraint: &str) -> Snapshot {
    let mut random = SplitMix64::new(seed);
    let mut free = [8; 3];
    let mut machines: Vec<Machine> = (0..3).map(|one| machine(one, 8000, 0, 0)).collect();
    for one in &mut machines {
        one.attributes.insert("zone".to_owned(), one.name.clone());
    }
    let mut running = Vec::new();
    for _ in 0..7 {
        let machine = random.below(3);
        let cpus = 1 + random.below(4) as i64;
        if free[machine] >= cpus {
            free[machine] -= cpus;
            running.push((machine, cpus));
        }
    }
    let mut snapshot = cpus(machines, &running);
    let constraints = vec![constraint.parse().unwrap()];
    snapshot.constraints.insert("a0".into(), constraints);
    snapshot
}

/// The minimum number of moves to reach a placement that `wanted` accepts, found by trying all
/// placements that fit. It does not check that the moves can be made in some order, so it is a
/// lower bound for any real plan.
fn fewest(snapshot: &Snapshot, wanted: impl Fn(&[usize], [i64; 3]) -> bool) -> Option<usize> {
    let all = &snapshot.running;
    let each = (0..3_usize.pow(all.len() as u32)).filter_map(|code| {
        let digits = (0..all.len() as u32).map(|digit| code / 3_usize.pow(digit) % 3);
        let to = digits.collect::<Vec<usize>>();
        let mut free = [8000; 3];
        let mut moves = 0;
        for (one, to) in all.iter().zip(&to) {
            free[*to] -= one.task.shape.cpu_milli;
            moves += usize::from(one.machine != *to);
        }
        (free.iter().all(|free| *free >= 0) && wanted(&to, free)).then_some(moves)
    });
    each.min()
}

#[test]
fn room_for_a_daemon_takes_mostly_the_fewest_moves() {
    let mut needed = 0;
    let mut exact = 0;
    for seed in 0..200 {
        let mut snapshot = small(seed, "zone:LIKE:.*");
        (snapshot.constraints).insert("logs".into(), vec![Constraint::daemon()]);
        let mut daemon = task(9, shape(2000, 0, 0, 0));
        daemon.application = "logs".into();
        let terms = free_terms(&snapshot);
        let waiting = vec![daemon; 3];
        let made = make_room(&snapshot, &terms, &waiting, 9, &Budget::default());
        let mut free = carry_out(&snapshot, &made.moves).unwrap().free();
        for at in made.places.iter().flatten() {
            assert!(free[at.place].cpu_milli >= 2000, "seed {seed}");
            free[at.place].cpu_milli = 0;
        }
        let best = fewest(&snapshot, |_, free| free.iter().all(|free| *free >= 2000));
        needed += usize::from(best > Some(0));
        if made.places.iter().all(Option::is_some) {
            let best = best.unwrap();
            assert!((made.least..=made.moves.len()).contains(&best), "{seed}");
            exact += usize::from(best > 0 && best == made.moves.len());
        }
    }
    assert!(needed == 140 && exact >= 125, "{exact}/{needed}");
}

#[test]
fn spreading_takes_mostly_the_fewest_moves() {
    let mut needed = 0;
    let mut exact = 0;
    for seed in 0..200 {
        let constraint = ["zone:GROUP_BY:3", "hostname:UNIQUE"][seed as usize % 2];
        let snapshot = small(seed, constraint);
        let moves = spread(&snapshot, &free_terms(&snapshot), 9, &Budget::default());
        let left = violations(&carry_out(&snapshot, &moves).unwrap());
        // Every third task belongs to the constrained application, which therefore has at most
        // three instances. Both constraints then mean at most one instance per machine.
        let best = fewest(&snapshot, |to, _| {
            let own = || to.iter().step_by(3);
            (0..3).all(|machine| own().filter(|to| **to == machine).count() < 2)
        });
        let least = least_moves(&violations(&snapshot));
        assert_eq!(least == 0, best == Some(0), "seed {seed}");
        needed += usize::from(best > Some(0));
        if left.is_empty() {
            assert!((least..=moves.len()).contains(&best.unwrap()), "{seed}");
            exact += usize::from(least > 0 && best == Some(moves.len()));
        }
    }
    assert!(needed == 97 && exact >= 87, "{exact}/{needed}");
}

#[test]
fn any_budget_gives_valid_moves_and_its_steps_repeat_them() {
    for (seed, steps) in (0..20).flat_map(|seed| [1, 100, 3000].map(|steps| (seed, steps))) {
        let snapshot = small(seed, "zone:GROUP_BY:2");
        let terms = free_terms(&snapshot);
        let measure = Workload::of(&snapshot).measure();
        let by = (&measure, Policy::FirstFit, 1);
        let budget = Budget::of(steps);
        let drained = drain_within(&snapshot, &terms, by, &budget);
        assert!(carry_out(&snapshot, &drained.moves).is_ok());
        let again = Budget::of(budget.used());
        assert_eq!(drained, drain_within(&snapshot, &terms, by, &again));
        let moves = spread(&snapshot, &terms, 1, &Budget::of(steps));
        assert!(moves.len() <= 1 && carry_out(&snapshot, &moves).is_ok());
    }
}

const SKEWED: &str = "machines:
  - { name: a, resources: 'cpus:4;mem:8192', attributes: {zone: z1} }
  - { name: b, resources: 'cpus:4;mem:8192', attributes: {zone: z2} }
  - { name: c, resources: 'cpus:4;mem:8192', attributes: {zone: z3} }
running:
  - { name: web, instances: 6, shape: 'cpus=1,mem=1024', constraints: ['zone:GROUP_BY:3'],
      on: [a, a, a, b, b, b] }
";

#[test]
fn an_uneven_application_is_named_and_repaired() {
    let daemon = "--moves 5 --for-shape cpus=2,constraint=hostname:UNIQUE";
    for (flags, status, text) in [
        ("--drain", 0, "web is 3/3/0 under zone:GROUP_BY:3"),
        ("--moves 5", 0, "After 2 moves all constraints hold"),
        ("--moves 1 --goal spread", 2, "web is 3/2/1 under"),
        (
            daemon,
            0,
            "capacity for 3 of 3 tasks after 2 moves; no fewer",
        ),
    ] {
        let command = format!("compact --cluster c.yaml {flags}");
        let (found, page) = ask("uneven", &[("c.yaml", SKEWED)], &command);
        assert!(found == status && page.contains(text), "{flags}: {page}");
    }
}
