//! The pinned schema of everything that the core sends or stores.

use crate::wire::{VERSION, former, roots};
use tepui_schema::{Schema, Tracer};

/// The types of the state that all masters agree on, by their names in [`roots`] or in the schema.
/// This state must be the same on every master, whichever release it runs.
const AGREED: [&str; 3] = ["registry-record", "registry-snapshot", "Membership"];

fn current() -> Schema {
    let mut tracer = Tracer::default();
    roots::trace(&mut tracer);
    tracer.schema(Some(VERSION))
}

#[test]
fn the_schema_only_grows() {
    current().pin(concat!(env!("CARGO_MANIFEST_DIR"), "/src/base/wire"));
}

#[test]
fn this_schema_extends_that_of_the_previous_release() {
    let schema = current();
    let previous = Schema::parse(former::PINNED);
    assert_eq!(schema.extends(&previous), Ok(()));
    assert_eq!(schema.adds_only_zeros(&previous, &AGREED), Ok(()));
}
