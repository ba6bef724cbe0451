//! Tests the format in which apps, tasks and deployments are stored.

use super::*;
use crate::keys::{CALLBACKS, DEPLOYMENT};
use alloc::collections::{BTreeMap, BTreeSet};
use tepui_core::model::VolumeDirectory;
use tepui_core::resources::Role;
use tepui_core::wire;
use tepui_schema::Tracer;

/// Replaces the scheduler by a decoded copy, as the replay of a recording does.
pub(super) fn decode_again(bench: &mut Bench) {
    let bytes = wire::encode(&bench.services);
    bench.services = wire::decode(&bytes).expect("decoded");
    assert_eq!(wire::encode(&bench.services), bytes);
}

#[test]
fn the_schema_only_grows() {
    let mut tracer = Tracer::default();
    catalog::trace(&mut tracer);
    deployments::trace(&mut tracer);
    service::trace(&mut tracer);
    tracer.trace::<BTreeSet<String>>(CALLBACKS);
    tracer.trace::<()>(keys::BALANCER);
    tracer.trace::<deployments::RolloutState>(keys::ROLLOUT_STATE);
    crate::volumes::trace(&mut tracer);
    tracer.trace::<BTreeMap<Role, bool>>(keys::ROLES);
    crate::volumes::trace_records(&mut tracer);
    tracer.trace::<(u64, Config)>(keys::SETTINGS);
    tracer.trace::<BTreeSet<String>>(keys::MISSING);
    tracer.trace::<(u64, BTreeSet<String>)>(keys::MOVES);
    routing::trace(&mut tracer);
    crate::volumes::trace_backups(&mut tracer);
    crate::procedures::trace(&mut tracer);
    tracer.trace::<VolumeDirectory>(VolumeDirectory::KEY);
    crate::volumes::trace_place(&mut tracer);
    routing::trace_released(&mut tracer);
    tracer.trace::<tepui_workload::Conventions>(export::EARLIER_CONVENTIONS);
    tracer.trace::<tepui_workload::RequestResult<Receipt>>(keys::REQUEST);
    crate::images::trace(&mut tracer);
    assert_eq!(keys::HOST_SERVICES, tepui_core::model::HostServices::KEY);
    releases::trace(&mut tracer);
    released_jobs::trace(&mut tracer);
    let schema = tracer.schema(Some(wire::VERSION));
    let text = schema.to_string();
    let constants = include_str!("../keys.rs").lines();
    for line in constants.filter(|line| line.starts_with("pub const")) {
        let key = line.split('"').nth(1).unwrap();
        assert!(text.contains(&format!("\n  {key} ")), "trace '{key}'");
    }
    schema.pin(env!("CARGO_MANIFEST_DIR"));
}

#[test]
fn a_deployment_continues_with_or_without_the_field_that_some_builds_had() {
    for is_rollback in [&[][..], &[0], &[1]] {
        let mut bench = Bench::new();
        let web = app("/web", 2);
        bench.deploy(&web);
        bench.change(put(&with_cmd(&web, "two")));
        let mut entries = bench.entries.iter_mut();
        let (_, stored) = entries
            .find(|(key, _)| key.starts_with(DEPLOYMENT))
            .unwrap();
        // Replace the record's end, from `is_rollback` (its fourth-to-last byte) on. Then correct
        // the record's length, which is the byte after the format version.
        let mut bytes = [&stored[..stored.len() - 4], is_rollback].concat();
        assert_eq!(usize::from(stored[2]), stored.len() - 3);
        bytes[2] = (bytes.len() - 3) as u8;
        *stored = bytes.into();
        bench.fail_over();
        assert_eq!(bench.services.deployments().len(), 1);
        bench.settle();
        let is_new = |task: &Task| task.definition.app.cmd.as_deref() == Some("two");
        assert_eq!(bench.count("/web", is_new), 2);
        assert!(bench.services.deployments().is_empty());
    }
}
