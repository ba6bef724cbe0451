//! Tests the moves that balance the load across machines.

use super::*;
use tepui_core::rng::SplitMix64;
use tepui_plan::compact::balance::balance;

fn balanced(snapshot: &Snapshot) -> Vec<Move> {
    balance(snapshot, &free_terms(snapshot), 1000, &Budget::default())
}

#[test]
fn a_new_machine_gets_its_share() {
    let running = [0, 0, 0, 1, 1, 1].map(|machine| (machine, 1));
    let moves = balanced(&cpus(of_four_cpus(3), &running));
    assert_eq!(Vec::from_iter(moves.iter().map(|one| one.to)), [2, 2]);
    assert_ne!(moves[0].from, moves[1].from);
}

#[test]
fn the_moves_obey_all_rules_and_a_second_search_finds_none() {
    let mut made = 0;
    for seed in 0..300 {
        let mut random = SplitMix64::new(seed);
        let mut free = [(); 5].map(|()| 4 + random.below(12) as i64);
        let mut machines = Vec::from_iter((0..5).map(|one| machine(one, 1000 * free[one], 0, 0)));
        machines[4].closed = true;
        let mut running = Vec::new();
        for _ in 0..20 {
            let machine = random.below(2);
            let cpus = 1 + random.below(3) as i64;
            if free[machine] >= cpus {
                free[machine] -= cpus;
                running.push((machine, cpus));
            }
        }
        let mut snapshot = cpus(machines, &running);
        let constraints = vec!["hostname:MAX_PER:1".parse().unwrap()];
        snapshot.constraints.insert("a0".into(), constraints);
        snapshot.running[1].pinned = true;
        let moves = balanced(&snapshot);
        assert!(moves.iter().all(|one| one.task != 1), "seed {seed}");
        let after = carry_out(&snapshot, &moves).unwrap();
        assert_eq!(balanced(&after), [], "seed {seed}");
        made += moves.len();
    }
    assert!(made > 600, "{made}");
}
