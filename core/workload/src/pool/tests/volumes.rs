//! The life of a reservation, with the operations applied as the master applies them.

use super::*;
use crate::{DiskKind, PersistentVolume};
use tepui_core::model::OfferOperation;
use tepui_core::resources::{Disk, DiskSource, DiskSourceKind, Resource, ResourceKind, Value};

const AGENT: &str = "cpus:2;disk:100;ports:[1-100]";

pub(crate) fn resident(size_mib: u64, disk: DiskKind) -> Needs {
    let volume = PersistentVolume {
        size_mib,
        disk,
        size_max_mib: Some(600),
    };
    Needs {
        disk: Scalar::from_units(10),
        volumes: vec![("data".into(), volume)],
        ..needs(1, &[0, 7, 0])
    }
}

pub(crate) fn add_mount(offer: &mut Offer, size_mib: u32) {
    let source = DiskSource {
        kind: DiskSourceKind::Mount,
        root: Some(format!("/mnt/{size_mib}").into()),
        id: None,
    };
    let kind = ResourceKind {
        allocation: Some(offer.role.clone()),
        disk: Some(Disk {
            volume: None,
            source: Some(source),
        }),
        ..ResourceKind::plain("disk")
    };
    let disk = Resource::new(kind, Value::Scalar(Scalar::from_units(size_mib)));
    offer.resources.include(&disk).unwrap();
}

/// Finishes the pool's current step, and applies the first `count` operations of its `ACCEPT` call
/// to the resources of `offer`. Then offers the resulting resources to the pool.
fn apply(pool: &mut Pool, offer: &mut Offer, count: usize) -> Vec<&'static str> {
    let mut names = vec![];
    for call in settle(pool, 0, true) {
        let Call::Accept { operations, .. } = call else {
            continue;
        };
        for operation in operations.into_iter().take(count) {
            let OfferOperation::Resources { operation, .. } = operation else {
                continue;
            };
            let operation = operation.unmarked(Some(&offer.role)).unwrap();
            operation.validate().unwrap();
            let before = offer.resources.unallocated();
            let after = before.apply(&operation.conversions().unwrap()).unwrap();
            offer.resources = after.allocated_to(&offer.role);
            names.push(operation.name());
        }
    }
    give(pool, core::slice::from_ref(offer));
    names
}

#[test]
fn a_volume_is_created_reused_and_destroyed() {
    let mut agent = offer("a", AGENT, "");
    let id = agent.agent_id.clone();
    let needs = resident(60, DiskKind::Root);
    let mut pool = pool(core::slice::from_ref(&agent));
    let placed = place(&mut pool, &needs, 1, "").remove(0);
    let first = pool.reserve(placed, &needs, "db.1", Some("ops")).unwrap();
    assert_eq!(apply(&mut pool, &mut agent, 9), ["RESERVE", "CREATE"]);
    assert!(agent.resources.contains(&first.resources));

    // Other work gets only the one cpu that is not reserved.
    assert_eq!(place(&mut pool, &super::needs(1, &[]), 2, "").len(), 1);
    assert_eq!(pool.reservations(), [("db.1".into(), id.clone())]);
    assert_eq!(pool.reuse("db.2", &id, &needs), None);
    assert_eq!(pool.reuse("db.1", &id, &needs), Some(first));
    assert_eq!(pool.reuse("db.1", &id, &needs), None);
    assert_eq!(apply(&mut pool, &mut agent, 9), [""; 0]);

    pool.unreserve("db.1", &id);
    assert_eq!(apply(&mut pool, &mut agent, 9), [""; 0]);
    let operation_id = tepui_core::ids::OperationId::new("wiped").unwrap();
    pool.destroy("db.1", &id, operation_id);
    assert_eq!(apply(&mut pool, &mut agent, 9), ["DESTROY", "UNRESERVE"]);
    assert_eq!(agent, offer("a", AGENT, ""));
}

#[test]
fn a_lost_creation_is_repeated_and_other_frameworks_are_told_apart() {
    let mut agent = offer("a", AGENT, "");
    let id = agent.agent_id.clone();
    let needs = resident(60, DiskKind::Root);
    let mut pool = pool(&[agent.clone()]);
    let placed = place(&mut pool, &needs, 1, "").remove(0);
    let first = pool.reserve(placed, &needs, "db.1", None);
    assert_eq!(apply(&mut pool, &mut agent, 1), ["RESERVE"]);
    assert_eq!(pool.reuse("db.1", &id, &needs), first);
    assert_eq!(apply(&mut pool, &mut agent, 9), ["CREATE"]);

    assert!(pool.offered("db.1", &id).unwrap().is_of_this_framework);
    agent.framework_id = FrameworkId::new("other").unwrap();
    let other = super::pool(&[agent]);
    assert!(!other.offered("db.1", &id).unwrap().is_of_this_framework);
}

#[test]
fn volumes_and_the_sandbox_need_disk_together() {
    let mut agent = offer("a", AGENT, "");
    for size_mib in [100, 300, 500, 900] {
        add_mount(&mut agent, size_mib);
    }
    let disk = |size_mib, kind| {
        let placed = place(
            &mut pool(&[agent.clone()]),
            &resident(size_mib, kind),
            1,
            "",
        );
        let first = placed.first();
        first.map(|one| one.resources.scalar("disk").milli() / 1000)
    };
    assert_eq!(disk(90, DiskKind::Root), Some(100));
    assert_eq!(disk(91, DiskKind::Root), None);
    assert_eq!(disk(200, DiskKind::Mount), Some(310));
    assert_eq!(disk(501, DiskKind::Mount), None);
    assert_eq!(disk(1, DiskKind::Path), None);
}

#[test]
fn constraints_choose_the_disk_of_a_volume() {
    let mut agent = offer("a", "cpus:1;disk:10;ports:[1-9]", "");
    add_mount(&mut agent, 100);
    for (operator, count) in [("LIKE", 1), ("UNLIKE", 0)] {
        let mut needs = resident(50, DiskKind::Mount);
        let constraint = Constraint::parse(&["path", operator, "/.+"]).unwrap();
        needs.disk_constraints = vec![(needs.volumes[0].0.clone(), constraint)];
        let placed = place(&mut pool(&[agent.clone()]), &needs, 1, "");
        assert_eq!(placed.len(), count);
    }
}
