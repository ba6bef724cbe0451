//! Runs the scenarios of replicated schedulers with a few seeds each.

use tepui_sim::check;
use tepui_sim_schedulers::schedulers;

/// Runs `scenarios/NAME.yaml` with this many seeds.
fn run(name: &str, seeds: u64) {
    check(format!("scenarios/{name}.yaml"), &schedulers(), 1..=seeds);
}

#[test]
fn the_leadership_moves_in_time() {
    for name in ["kill", "silence", "both_leaders"] {
        run(&format!("ledger/{name}"), 4);
    }
}

#[test]
fn a_change_of_master_keeps_the_term() {
    run("ledger/master_changes", 4);
}

#[test]
fn a_scheduler_outlives_its_framework() {
    run("ledger/teardown", 4);
    run("ledger/failover_timeout", 4);
}

#[test]
fn the_store_keeps_its_promises_under_random_faults() {
    run("ledger/chaos", 30);
}

#[test]
fn jobs_pass_jepsens_test() {
    run("jobs/jepsen_short", 4);
}

#[test]
fn no_job_is_missed_while_an_agent_can_be_reached() {
    run("jobs/failovers", 4);
    run("jobs/lost_launches", 4);
}

#[test]
fn jobs_keep_their_promises_under_random_faults() {
    run("jobs/swarm", 16);
}

#[test]
fn many_jobs_start_at_once() {
    run("jobs/small_burst", 1);
}

#[test]
fn services_keep_their_promises_while_users_change_them() {
    run("services/calm", 6);
}

#[test]
fn deployments_continue_across_failovers() {
    run("services/failovers", 4);
}

#[test]
fn services_keep_their_promises_under_random_faults() {
    run("services/swarm", 10);
}
