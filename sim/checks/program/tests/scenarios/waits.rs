//! Tests the deadlines that the simulated operator sets for backups.

use std::time::Duration;
use tepui_sim_checks::operator::Wait;

/// The last second at which work is in time, if its limit changes to `after` at `changed_at`.
fn deadline(before: u64, changed_at: u64, after: u64) -> u64 {
    let mut wait = Wait::new(Duration::from_secs(before));
    let mut now = 0;
    while wait.overdue_after().is_none() {
        now += 1;
        let limit = if now < changed_at { before } else { after };
        wait.advance(Duration::from_secs(1), Duration::from_secs(limit));
    }
    now - 1
}

#[test]
fn a_backup_that_is_requested_before_its_retry_gets_its_time_from_the_request() {
    assert_eq!(deadline(50, 24, 20), 44);
}

#[test]
fn only_a_longer_limit_postpones_a_deadline() {
    assert_eq!(deadline(50, 24, 50), 50);
    assert_eq!(deadline(50, 45, 20), 50);
    assert_eq!(deadline(20, 10, 50), 50);
}
