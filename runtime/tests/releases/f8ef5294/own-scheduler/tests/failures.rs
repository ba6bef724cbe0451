//! The schedulers of this crate against failures.

use own_scheduler::schedulers;
use tepui_sim::check;

#[test]
fn every_database_is_backed_up_once_at_a_time() {
    check("backups.yaml", &schedulers(), 1..=100);
}

#[test]
fn a_scheduler_hears_of_a_task_that_no_leader_remembers() {
    check("out_of_reach.yaml", &schedulers(), 1..=20);
}

#[test]
fn the_guide_shows_the_invariants_of_backups() {
    let guide = include_str!("../../SCHEDULERS.md");
    let mut blocks = guide.split("```rust\n");
    let table = blocks.find(|block| block.starts_with("const INVARIANTS"));
    let table = table.and_then(|block| block.split("```").next()).unwrap();
    let indented: String = table.lines().map(|line| format!("    {line}\n")).collect();
    assert!(
        include_str!("../src/backups.rs").contains(&indented),
        "{table}"
    );
}
