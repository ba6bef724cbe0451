//! Tests that tasks with a `GROUP_BY` constraint are still evenly spread after the moves that drain
//! machines.

use std::collections::BTreeMap;
use tepui_core::placement::Policy;
use tepui_plan::cluster::Workload;
use tepui_plan::compact::drain::drain;
use tepui_plan::compact::moves::{CostBy, Exempt, carry_out};
use tepui_plan_cli::yaml::parse_cluster;

/// A cluster in which two instances run in each of four racks. The first rack has the most
/// capacity.
const SPREAD: &str = "
machines:
  - { name: a, count: 4, resources: 'cpus:16;mem:16384', attributes: { rack: r1 } }
  - { name: b, count: 2, resources: 'cpus:4;mem:4096', attributes: { rack: r2 } }
  - { name: c, count: 2, resources: 'cpus:4;mem:4096', attributes: { rack: r3 } }
  - { name: d, count: 2, resources: 'cpus:4;mem:4096', attributes: { rack: r4 } }
running:
  - { name: db, instances: 8, shape: 'cpus=2,mem=512', constraints: ['rack:GROUP_BY:4'],
      on: [a-1, a-2, b-1, b-2, c-1, c-2, d-1, d-2] }";

#[test]
fn a_drained_machine_leaves_groups_even() {
    let snapshot = parse_cluster("c.yaml", SPREAD, Policy::FirstFit)
        .unwrap()
        .snapshot;
    let terms = Exempt::default().terms(&snapshot, CostBy::Tasks).unwrap();
    let measure = Workload::of(&snapshot).measure();
    for policy in [Policy::FirstFit, Policy::BestFit, Policy::WorstFit] {
        let drained = drain(&snapshot, &terms, &measure, policy, 1);
        assert!(!drained.moves.is_empty(), "{policy}");
        let after = carry_out(&snapshot, &drained.moves).unwrap();
        let mut racks: BTreeMap<&str, usize> = BTreeMap::new();
        for running in &after.running {
            let rack = after.machines[running.machine].value("rack").unwrap();
            *racks.entry(rack).or_insert(0) += 1;
        }
        assert!(racks.values().eq(&[2; 4]), "{policy}: {racks:?}");
    }
}
