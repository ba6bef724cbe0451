//! Masters that do not lead.

use crate::masters::cluster::Masters;
use crate::support::{http_json, until};

#[test]
fn a_master_that_does_not_lead_reports_the_metrics_of_a_leader_as_zero() {
    let mut masters = Masters::new(3);
    // Without the other two masters, this one cannot become the leader.
    masters.start(1, &[1, 2, 3]);
    let metrics = until("the master answers", || {
        http_json(masters.address(1), "/metrics/snapshot")
    });
    for name in [
        "master/elected",
        "master/slave_unreachable_scheduled",
        "master/operations/pending",
        "master/operations/reserve/finished",
        "allocator/mesos/allocation_runs",
        "allocator/mesos/allocation_run_ms/p99",
        "registrar/state_store_ms",
    ] {
        assert_eq!(metrics[name], 0.0, "{name}");
    }
}
