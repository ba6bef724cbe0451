//! The masters' drains, rebalances and removals of hosts.

use super::{reach, run};

#[test]
fn drains_and_rebalances_continue_under_new_leaders() {
    reach("hosts/drains", 4, &["procedure.cancelled"]);
    run("hosts/rebalance", 4);
}

#[test]
fn removals_of_hosts_end_under_random_faults() {
    reach("hosts/removals", 4, &["procedure.succeeded"]);
}

#[test]
fn operations_fail_if_their_hosts_differ_from_the_plan() {
    run("hosts/returned", 2);
    run("hosts/lost_target", 2);
}

#[test]
fn an_operator_moves_restores_and_converts_named_volumes() {
    let probes = [
        "site.moved",
        "site.restored",
        "site.converted",
        "site.job-mounted",
        "site.volume-work-undisturbed",
    ];
    reach("operator/volumes", 4, &probes);
}

#[test]
fn an_operator_drains_rebalances_and_removes_hosts() {
    let probes = ["site.drained", "site.rebalanced", "site.master-removed"];
    reach("operator/hosts", 4, &probes);
}

#[test]
fn backups_in_a_place_survive_damage_and_the_loss_of_all_hosts() {
    let probes = [
        "place.backup-deleted",
        "place.damage-found",
        "place.dump-loaded",
        "place.tested",
        "place.recovered",
    ];
    reach("operator/place", 4, &probes);
}
