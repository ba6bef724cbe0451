//! The check that adds up the resources of only the agents that have changed.

use super::harness::Harness;
use crate::leading::{Checked, Config, Leading};
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::invariant::Cost;
use tepui_core::resources::Resources;

/// The ids of the violated invariants, on which both kinds of check must agree.
fn violated(leading: &Leading, checked: &mut Checked) -> Vec<&'static str> {
    let found = leading.check_changes(checked);
    assert_eq!(found, leading.check(Cost::Linear));
    found.iter().map(|violation| violation.invariant).collect()
}

#[test]
fn a_check_of_changes_finds_every_drift_even_if_it_heals() {
    let (mut harness, ..) = Harness::with_running_task(&Config::of_mesos());
    harness.register(7);
    harness.wait(Duration::from_secs(2));
    let leading = &mut harness.leading;
    let mut checked = Checked::default();
    assert!(violated(leading, &mut checked).is_empty());
    assert!(violated(leading, &mut checked).is_empty());
    assert_eq!(checked.sums, 2, "one for each agent");

    // A figure of the whole cluster drifts, although no agent changes.
    let phantom: Resources = "cpus:1;mem:1".parse().unwrap();
    leading.allocation.add_to_mix(&phantom);
    assert_eq!(violated(leading, &mut checked), ["master.mix-is-a-recount"]);
    leading.allocation.take_from_mix(&phantom);
    assert!(violated(leading, &mut checked).is_empty());
    assert_eq!(checked.sums, 2);

    // An offer ends, but its resources are not given back.
    let (number, _) = leading.offers.iter().next().unwrap();
    let offered = leading.offers.remove(number).unwrap();
    for _ in 0..2 {
        assert_eq!(violated(leading, &mut checked), ["master.no-double-offer"]);
    }
    leading.offers.insert(number, offered);
    assert!(violated(leading, &mut checked).is_empty());
    assert_eq!(checked.sums_of_used, 2, "no task has changed");

    // A task no longer counts, but its resources are not given back.
    let (task, _) = leading.tasks.iter().next().unwrap();
    leading.tasks.set_charged(task, false);
    for _ in 0..2 {
        assert!(violated(leading, &mut checked).contains(&"master.no-double-offer"));
    }
    leading.tasks.set_charged(task, true);
    assert!(violated(leading, &mut checked).is_empty());
    assert_eq!(checked.sums_of_used, 4, "one for each change of the task");
}
