//! The pinned schema of everything that the core sends or stores.

use crate::log::{self, Ballot};
use crate::registry::{Batch, snapshot};
use alloc::vec::Vec;
use tepui_core::frameworks::execute;
use tepui_core::ids::MasterId;
use tepui_core::message::{agent as agents, executor, hello, replicated, scheduler as schedulers};
use tepui_core::wire::{self, DecodeError, Format, VERSION};
use tepui_core::{agent, scheduler};
use tepui_schema::{Schema, Tracer};

/// The types of the state that all masters agree on, by their names as roots or in the schema.
/// This state must be the same on every master, whichever release it runs.
const AGREED: [&str; 3] = ["registry-record", "registry-snapshot", "Membership"];

fn root<T: serde::de::DeserializeOwned>(tracer: &mut Tracer, name: &'static str) {
    let path = core::any::type_name::<T>();
    assert_eq!(wire::name_of::<T>(), Some(name), "{path}");
    tracer.trace::<T>(name);
}

fn current() -> Schema {
    let mut tracer = Tracer::default();
    root::<hello::Hello>(&mut tracer, "hello");
    root::<log::Message>(&mut tracer, "between-masters");
    root::<agents::ToMaster>(&mut tracer, "agent-to-master");
    root::<agents::ToAgent>(&mut tracer, "master-to-agent");
    root::<schedulers::ToMaster>(&mut tracer, "scheduler-to-master");
    root::<schedulers::ToScheduler>(&mut tracer, "master-to-scheduler");
    root::<executor::ToAgent>(&mut tracer, "executor-to-agent");
    root::<executor::Event>(&mut tracer, "agent-to-executor");
    root::<log::Write>(&mut tracer, "master-file");
    root::<Batch>(&mut tracer, "registry-record");
    root::<snapshot::Record<'static>>(&mut tracer, "registry-snapshot");
    root::<agent::Write>(&mut tracer, "agent-file");
    root::<scheduler::Write>(&mut tracer, "scheduler-file");
    root::<execute::Request>(&mut tracer, "execute-request");
    root::<execute::Execute>(&mut tracer, "execute-snapshot");
    root::<replicated::Transaction>(&mut tracer, "scheduler-transaction");
    root::<crate::ProcedureEntry>(&mut tracer, "procedure-entry");
    tracer.schema(Some(VERSION))
}

#[test]
fn the_schema_only_grows() {
    current().pin(concat!(env!("CARGO_MANIFEST_DIR"), "/../src/base/wire"));
}

#[test]
fn this_schema_extends_that_of_the_previous_release() {
    let schema = current();
    let previous = Schema::parse(wire::PREVIOUS_SCHEMA);
    assert_eq!(schema.extends(&previous), Ok(()));
    assert_eq!(schema.adds_only_zeros(&previous, &AGREED), Ok(()));
}

#[test]
fn a_master_drops_new_fields_of_the_registry_only_if_they_are_zero() {
    let batch = Batch {
        expected_version: 3,
        ballot: Ballot {
            round: 1,
            proposer: MasterId(1),
        },
        operations: Vec::new(),
    };
    let longer = |byte: u8| {
        let mut bytes = wire::encode(&batch);
        bytes[2] += 1;
        bytes.push(byte);
        bytes
    };
    let former = Format::former();
    assert_eq!(former.decode(&longer(9)), Ok(batch.clone()));
    assert_eq!(former.decode_exact(&longer(0)), Ok(batch.clone()));
    let error = former.decode_exact::<Batch>(&longer(9)).unwrap_err();
    assert!(matches!(error, DecodeError::Newer { .. }), "{error}");
}
