//! Tests the schedulers of this crate under injected failures.

use own_scheduler::schedulers;
use proptest::test_runner::{Config, RngSeed, TestError, TestRunner};
use tepui_sim::author::check;
use tepui_strategies::scenarios;

#[test]
fn every_database_is_backed_up_once_at_a_time() {
    check("backups.yaml", &schedulers(), 1..=100);
}

#[test]
fn a_scheduler_hears_of_a_task_that_no_leader_remembers() {
    check("out_of_reach.yaml", &schedulers(), 1..=20);
}

/// A proptest configuration with a fixed seed, so that CI does not fail at random.
fn fixed(cases: u32) -> Config {
    Config {
        cases,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        // The default of four iterations per case would stop the shrinking too early.
        max_shrink_iters: 1_000,
        ..Config::default()
    }
}

proptest::proptest! {
    #![proptest_config(fixed(24))]

    #[test]
    fn backups_survive_drawn_faults(scenario in scenarios("scheduler: { logic: backups }")) {
        scenario.check(std::env::temp_dir(), &schedulers());
    }
}

#[test]
fn the_bug_of_primary_shrinks_to_one_long_fault() {
    let directory = tempfile::tempdir().unwrap();
    let drawn = scenarios("scheduler: { logic: primary }");
    let result = TestRunner::new(fixed(500)).run(&drawn, |scenario| {
        scenario.check(&directory, &schedulers());
        Ok(())
    });
    let Err(TestError::Fail(why, smallest)) = result else {
        panic!("the bug was not found: {result:?}");
    };
    assert!(why.message().contains("2 primaries run at once"), "{why}");
    // The bug needs a fault that lasts until the agent is marked unreachable, which takes 75 to 90
    // seconds without a response.
    let lasts: Vec<u64> = smallest.faults.iter().map(|f| f.lasts.as_secs()).collect();
    assert!(matches!(lasts[..], [60..=95]), "{smallest:?}");
}

#[test]
fn the_guide_shows_the_invariants_of_backups() {
    let guide = include_str!("../../SCHEDULERS.md");
    let mut blocks = guide.split("```rust\n");
    let table = blocks
        .find(|block| block.starts_with("const INVARIANTS"))
        .and_then(|block| block.split("```").next())
        .unwrap();
    let indented: String = table.lines().map(|line| format!("    {line}\n")).collect();
    assert!(
        include_str!("../src/backups.rs").contains(&indented),
        "{table}"
    );
}
