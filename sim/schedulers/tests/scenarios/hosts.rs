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
