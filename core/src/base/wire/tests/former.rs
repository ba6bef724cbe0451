//! Tests compatibility with the formats that nodes of the previous release write and read.

use crate::agent::{Checkpoint, Write};
use crate::wire::{self, DecodeError, Format, OLDEST, PREVIOUS, VERSION, former};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

fn snapshot(cluster: u64) -> Write {
    Write::Snapshot(Arc::new(Checkpoint {
        boot_id: String::from("boot"),
        cluster,
        ..Checkpoint::default()
    }))
}

#[test]
fn new_fields_are_neither_written_nor_read() {
    // Two releases may have the same schema, so take the last fields of `Checkpoint` away.
    let (before, after) = former::PINNED.split_once("\n  cluster? u64").unwrap();
    let (_, rest) = after.split_once("\n\n").unwrap();
    let pinned = alloc::format!("{before}\n\n{rest}");
    let former = Format::of_schema(pinned.leak());
    let written = former.encode(&snapshot(7));
    assert_eq!(written[..2], former.version().to_le_bytes());
    assert_eq!(wire::decode(&written), Ok(snapshot(0)));
    let present = wire::encode(&snapshot(7));
    assert_eq!(former.decode(&present), Ok(snapshot(0)));
    assert_eq!(wire::decode(&present), Ok(snapshot(7)));
}

#[test]
fn only_this_version_and_the_previous_one_are_written() {
    for version in OLDEST..=VERSION + 1 {
        let written = Format::of_version(version).map(|format| format.version());
        let is_supported = [PREVIOUS, VERSION].contains(&version);
        assert_eq!(written, is_supported.then_some(version));
    }
    let former = Format::former();
    assert_eq!(former.decode(&former.encode(&snapshot(7))), Ok(snapshot(7)));
}

/// Some builds of version 3 stored the acknowledged statuses of a task as an option, not as a list.
#[test]
fn an_option_is_read_as_a_list() {
    assert_eq!(
        wire::decode(&wire::encode(&Some(7_u8))),
        Ok(Vec::from([7_u8]))
    );
    assert_eq!(
        wire::decode(&wire::encode(&None::<u8>)),
        Ok(Vec::<u8>::new())
    );
}

#[test]
fn a_new_variant_is_rejected() {
    let mut unknown = wire::encode(&snapshot(0));
    unknown[2] = 0x7f;
    let error = Format::former().decode::<Write>(&unknown).unwrap_err();
    assert!(matches!(error, DecodeError::Newer { found: VERSION, .. }));
}
