//! Runs the scenarios of replicated schedulers with a few seeds each.

mod hosts;
mod inputs;
mod programs;
mod requests;
mod site;
mod waits;

use tepui_sim::check;
use tepui_sim::run::{Options, Plan, Run, Verdict};
use tepui_sim_schedulers::schedulers;

/// Runs `scenarios/NAME.yaml` with this many seeds.
fn run(name: &str, seeds: u64) {
    check(format!("scenarios/{name}.yaml"), &schedulers(), 1..=seeds);
}

/// Like [`run`], but also requires that each of `probes` is hit by at least one seed.
fn reach(name: &str, seeds: u64, probes: &[&str]) {
    let path = format!("scenarios/{name}.yaml");
    let plan = Plan::load_with(path.as_ref(), &schedulers()).unwrap_or_else(|bad| panic!("{bad}"));
    let mut missed = probes.to_vec();
    // Any change of the schedulers moves a rare situation to other seeds.
    for seed in 1..=10 * seeds {
        if seed > seeds && missed.is_empty() {
            break;
        }
        let (outcome, _) = Run::new(&plan, seed, Options::default()).finish();
        if outcome.verdict != Verdict::Passed {
            // This panics with the cause of the failure, and with the command that shows the
            // timeline.
            check(&path, &schedulers(), seed..=seed);
        }
        missed.retain(|probe| !outcome.probes.contains_key(probe));
    }
    assert!(missed.is_empty(), "{path} never reaches {missed:?}");
}

#[test]
fn the_leadership_moves_in_time() {
    for name in ["kill", "silence", "both_leaders", "lost_host"] {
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
    run("jobs/jepsen", 1);
    run("jobs/jepsen_short", 10);
}

#[test]
fn no_job_is_missed_while_an_agent_can_be_reached() {
    run("jobs/failovers", 4);
    run("jobs/lost_launches", 4);
    run("jobs/brief_leaders", 4);
    run("jobs/late_agents", 4);
}

#[test]
fn jobs_keep_their_promises_under_random_faults() {
    let probes = [
        "jobs.successor-compared",
        "jobs.timeouts-examined",
        "jobs.plan-compared",
    ];
    reach("jobs/swarm", 12, &probes);
    run("jobs/changes", 4);
}

#[test]
fn the_scheduler_of_jobs_agrees_with_its_reference_model() {
    let probes = [
        "jobs.lockstep-timed-out",
        "jobs.lockstep-launch-lost",
        "jobs.lockstep-disabled-by-failures",
        "jobs.lockstep-held-up-by-agent",
    ];
    reach("jobs/reference", 8, &probes);
}

#[test]
fn a_drain_costs_no_retry_and_repeats_no_job_without_retries() {
    let probes = [
        "jobs.drained-with-retries",
        "jobs.drained-without-retries",
        "jobs.lockstep-drained",
    ];
    reach("jobs/drains", 4, &probes);
}

#[test]
fn a_killed_retry_that_disables_its_job_ends_the_queued_runs() {
    check(
        "scenarios/jobs/reference.yaml",
        &schedulers(),
        11797..=11797,
    );
}

#[test]
fn due_times_follow_their_zones_through_a_year() {
    run("jobs/year", 4);
}

#[test]
fn many_jobs_start_at_once() {
    run("jobs/small_burst", 1);
}

#[test]
fn services_keep_their_promises_while_users_change_them() {
    let probes = [
        "services.task-replaced",
        "services.locked",
        "services.delay-grown",
    ];
    reach("services/calm", 8, &probes);
}

#[test]
fn services_follow_the_rules_of_their_guides() {
    reach("services/experiments", 3, &["services.experiments-made"]);
}

#[test]
fn versions_that_die_at_once_replace_nothing() {
    let probes = ["services.trial-failed", "services.task-replaced"];
    reach("services/unchecked", 8, &probes);
}

#[test]
fn unreachable_tasks_are_replaced_in_time() {
    let probes = [
        "services.task-returned",
        "services.unreachable-task-replaced",
    ];
    reach("services/outages", 6, &probes);
}

#[test]
fn apps_settle_after_half_of_the_agents_are_gone() {
    run("services/gone_agents", 6);
}

#[test]
fn deployments_continue_across_failovers() {
    reach(
        "services/failovers",
        4,
        &["services.failover-in-deployment"],
    );
}

#[test]
fn upgrades_return_and_volumes_stay_under_random_faults() {
    let probes = [
        "services.upgrade-returned",
        "services.canary-launched",
        "services.task-moved",
        "services.volume-taken-back",
        "services.checked-container-ended",
        "services.pause-superseded",
        "services.approved-version-launched",
    ];
    reach("services/adaptive", 60, &probes);
    let probes = ["services.scaled-down", "services.volume-gave-way"];
    reach("services/adaptive_long", 12, &probes);
}

#[test]
fn canaries_that_are_added_to_an_upgrade_outlast_a_failover() {
    check("scenarios/services/adaptive.yaml", &schedulers(), 234..=234);
}

#[test]
fn steps_keep_their_order_and_their_volumes_under_random_faults() {
    run("operator/project", 4);
}

#[test]
fn a_greedy_team_delays_neither_apps_nor_backups_nor_certificates_of_another() {
    let probes = [
        "claims.holding",
        "teams.replaced",
        "teams.started",
        "teams.backed-up",
        "teams.certified",
        "teams.theft-tried",
    ];
    reach("operator/teams", 6, &probes);
}

#[test]
fn no_order_of_an_operator_loses_data() {
    let probes = [
        "operator.rescued",
        "operator.dispute-decided",
        "operator.volume-copied",
        "operator.volume-deleted",
        "operator.app-waits-for-host",
        "operator.clone-refused",
        "operator.volume-missing",
        "operator.upgrade-held",
        "operator.expiry-due",
    ];
    reach("operator/everything", 30, &probes);
}

#[test]
fn an_unconfirmed_volume_of_a_backup_is_awaited_while_its_host_is_away() {
    let path = "scenarios/operator/everything.yaml";
    check(path, &schedulers(), 4_004_893..=4_004_893);
}

#[test]
fn a_wipe_after_a_teardown_frees_the_whole_reservation() {
    let path = "scenarios/operator/everything.yaml";
    check(path, &schedulers(), 7_006_899..=7_006_899);
}

#[test]
fn canaries_start_although_the_previous_version_crashes() {
    let path = "scenarios/operator/everything.yaml";
    check(path, &schedulers(), 7_010_670..=7_010_670);
}

#[test]
fn a_later_rollback_claims_no_recovery_from_a_failed_secret() {
    let path = "scenarios/services/adaptive.yaml";
    check(path, &schedulers(), 10_735..=10_735);
}

#[test]
fn services_keep_their_promises_under_random_faults() {
    let probes = ["services.successor-compared", "services.timeouts-examined"];
    reach("services/swarm", 10, &probes);
}

#[test]
fn apps_and_batch_work_share_a_cluster() {
    // The probes that show that each invariant of `docs/sharing.md` was exercised.
    let probes = [
        "sharing.app-needs-preemption",
        "claims.guarantee-compared",
        "claims.victim-is-needed",
        "claims.gang-preempted",
        "claims.launched-after-preemption",
        "sharing.preemptions-stopped",
        "claims.impossible",
        "claims.hold-near-its-timeout",
        "claims.hold-grew-under-a-limit",
        "queue.promise-kept-despite-backfill",
        "queue.evicted",
        "queue.old-submission-started",
        "queue.gang-lost-a-task",
        "queue.gangs-compete",
        "queue.preempted",
        "queue.submission-repeated",
        "queue.failover-while-members-run",
        "queue.retried",
        "queue.stop-due",
        "queue.shares-compared",
        "queue.gpu-used",
        "queue.revocable-resources-used",
    ];
    reach("sharing/everything", 300, &probes);
}

#[test]
fn the_rare_cases_of_sharing_have_scenarios_of_their_own() {
    reach("sharing/contention", 10, &["claims.hold-near-its-timeout"]);
    let probes = ["queue.start-compared-with-limits"];
    reach("sharing/queue_alone", 4, &probes);
    reach("sharing/restarts", 5, &["queue.preempted", "queue.lost"]);
}

#[test]
fn shared_clusters_keep_their_promises_across_failovers() {
    reach("sharing/failovers", 12, &["queue.preempted"]);
}

#[test]
fn preemption_beside_apps_with_volumes_loses_no_data() {
    reach("operator/sharing", 10, &["queue.preempted"]);
}

#[test]
fn steps_run_once_and_first_whatever_an_operator_does() {
    reach("operator/steps", 6, &["operator.step-runs"]);
}

#[test]
fn network_hosts_route_only_to_ready_instances_of_allowed_apps() {
    let probes = [
        "network.kill-confirmed",
        "network.kill-timed-out",
        "network.update-lost",
        "network.change-failed",
        "network.kernel-damaged",
        "network.lost-host-reported",
        "network.removed-from-host",
        "network.domain-shared",
    ];
    reach("network/calm", 4, &probes);
}

#[test]
fn network_views_converge_under_random_faults() {
    let probes = ["network.agent-restarted", "network.kill-confirmed"];
    reach("network/swarm", 6, &probes);
}

#[test]
fn network_certificates_back_off_and_are_renewed_across_failovers() {
    let probes = [
        "network.order-repeated",
        "network.order-limited",
        "network.certificate-renewed",
    ];
    reach("network/certificates", 6, &probes);
    reach("network/renewals", 2, &["network.renewal-window"]);
}

#[test]
fn network_orders_of_an_operator_lose_no_data() {
    reach("operator/routing", 4, &["network.address-assigned"]);
}

#[test]
fn backups_of_volumes_are_deleted_only_by_order_or_retention() {
    let probes = [
        "operator.backup-made",
        "operator.backup-failed",
        "operator.backup-deleted",
        "operator.backup-expired",
        "operator.backup-due",
        "operator.backup-retry-due",
        "operator.backup-surplus",
    ];
    reach("operator/backups", 6, &probes);
}

#[test]
fn all_features_of_the_operator_work_together() {
    run("operator/combined", 2);
}

/// Runs seeds of `scenarios/NAME.yaml` that reach a rare case.
fn repeat(name: &str, seeds: &[u64]) {
    for &seed in seeds {
        check(format!("scenarios/{name}.yaml"), &schedulers(), seed..=seed);
    }
}

#[test]
fn a_rollback_uses_no_secret_value_that_fails() {
    // The secret is corrected during its restart, and the next restart misses its deadline.
    repeat("services/adaptive", &[1890]);
    // A group's deployment takes over the restart, and fails in another app.
    repeat("services/adaptive_long", &[561]);
}

#[test]
fn the_failure_of_a_corrected_secret_is_forgotten_when_its_deployment_ends() {
    repeat("services/adaptive_long", &[183, 1822]);
}

#[test]
fn a_task_of_the_previous_version_replaces_a_canary_only_after_its_minimum_uptime() {
    repeat("services/adaptive", &[1859]);
    repeat("services/adaptive_long", &[1746]);
}

#[test]
fn a_deletion_ends_if_its_volume_was_never_created() {
    repeat("services/adaptive", &[1675]);
}

#[test]
fn a_rescue_notices_that_an_app_has_moved_to_a_surplus_volume() {
    repeat("operator/routing", &[580]);
}

#[test]
fn a_refused_clone_reports_no_task_as_gone() {
    repeat("operator/sharing", &[142, 1085]);
    repeat("operator/everything", &[1085]);
}

#[test]
fn what_an_ended_task_has_freed_does_not_count_towards_its_roles_guarantee() {
    repeat("sharing/contention", &[144, 248]);
}

#[test]
fn the_backoff_of_a_domain_survives_a_retry_and_its_removal() {
    repeat("network/certificates", &[63, 238]);
}

#[test]
fn a_group_without_an_order_starts_one_beside_those_of_others() {
    repeat("network/renewals", &[4]);
}

#[test]
fn a_conversion_is_undone_if_a_step_locks_its_app() {
    repeat("operator/project", &[117]);
}
