//! The pinned schema: how everything that nodes send to each other or store is encoded.
//!
//! `schema.txt` lists all types. A change that other builds cannot read fails the test for good.
//! An addition fails it until the file is written anew, with
//! `TEPUI_REWRITE=1 cargo test -p tepui-core --lib schema`.
//!
//! Before the first release no other builds exist. Until then, a refused change can be made by
//! deleting the file first.

mod found;
mod text;
mod trace;

use super::{VERSION, former, roots};
use alloc::string::ToString;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use std::fs;
use text::Schema;
pub(super) use trace::Tracer;

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/base/wire/schema.txt");

/// The types of the state that all masters agree on, by their names in [`roots`] or in the schema.
/// This state must be the same on every master, whichever release it runs.
const AGREED: [&str; 3] = ["registry-record", "registry-snapshot", "Membership"];

/// The schema of this build.
fn current() -> Schema {
    let tracer = Tracer::default();
    let roots = roots::trace(&tracer);
    tracer.schema(roots)
}

#[test]
fn the_schema_only_grows() {
    let schema = current();
    let rewrite = std::env::var_os("TEPUI_REWRITE").is_some();
    let command = "TEPUI_REWRITE=1 cargo test -p tepui-core --lib schema";
    match fs::read_to_string(PATH) {
        Ok(pinned) if pinned == schema.to_string() => return,
        Ok(pinned) => {
            let pinned = Schema::parse(&pinned);
            if let Err(why) = schema.extends(&pinned) {
                panic!("other builds would misread this one: {why}. Append a new entry instead");
            }
            let grown = pinned.extends(&schema).is_err();
            assert!(
                !grown || VERSION > pinned.version,
                "the schema has grown: increase `wire::VERSION`, then run\n  {command}"
            );
        }
        Err(error) => assert!(rewrite, "{PATH}: {error}; write it with\n  {command}"),
    }
    assert!(rewrite, "{PATH} is old; write it anew with\n  {command}");
    fs::write(PATH, schema.to_string()).unwrap();
}

#[test]
fn the_last_release_reads_what_this_one_writes() {
    let (schema, former) = (current(), Schema::parse(former::PINNED));
    assert_eq!(schema.extends(&former), Ok(()));
    assert_eq!(schema.adds_only_zeros(&former, &AGREED), Ok(()));
    let same = former.extends(&schema).is_ok();
    assert!(same || VERSION > former.version, "increase `wire::VERSION`");
}

fn schema_of<T: serde::de::DeserializeOwned>() -> Schema {
    let tracer = Tracer::default();
    let root = tracer.trace::<T>();
    tracer.schema([("root", root)].into())
}

macro_rules! versions {
    ($($name:ident { $($body:tt)* })*) => {
        $(
            mod $name {
                use super::*;

                #[derive(Serialize, Deserialize)]
                pub struct Root {
                    pub id: Option<(u8, Choice)>,
                    pub choices: Vec<Choice>,
                }

                $($body)*
            }
        )*
    };
}

versions! {
    first {
        #[derive(Serialize, Deserialize)]
        pub enum Choice { A, B { x: u32 } }
    }
    grown {
        #[derive(Serialize, Deserialize)]
        pub enum Choice { A, B { x: u32, #[serde(default)] y: u8 }, C(u8) }
    }
    renamed {
        pub use Other as Choice;
        #[derive(Serialize, Deserialize)]
        pub enum Other { A, B { x: u32 } }
    }
    moved {
        #[derive(Serialize, Deserialize)]
        pub enum Choice { B { x: u32 }, A }
    }
    retyped {
        #[derive(Serialize, Deserialize)]
        pub enum Choice { A, B { x: u64 } }
    }
    heavy {
        #[derive(Serialize, Deserialize)]
        pub enum Choice { A, B { x: u32, #[serde(default)] y: core::time::Duration } }
    }
    mandatory {
        #[derive(Serialize, Deserialize)]
        pub enum Choice { A, B { x: u32, y: u8 } }
    }
}

#[test]
fn only_additions_with_defaults_are_accepted() {
    let first = schema_of::<first::Root>();
    assert_eq!(Schema::parse(&first.to_string()), first);
    for same in [schema_of::<grown::Root>(), schema_of::<renamed::Root>()] {
        assert_eq!(same.extends(&first), Ok(()));
    }
    let refused = [
        (schema_of::<moved::Root>(), "moved"),
        (schema_of::<retyped::Root>(), "another type"),
        (schema_of::<mandatory::Root>(), "lacks #[serde(default)]"),
    ];
    for (schema, why) in refused {
        let error = schema.extends(&first).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
    assert!(first.extends(&schema_of::<grown::Root>()).is_err());
}

#[test]
fn what_masters_agree_on_gains_only_fields_that_are_zero_by_default() {
    let first = schema_of::<first::Root>();
    let (grown, heavy) = (schema_of::<grown::Root>(), schema_of::<heavy::Root>());
    assert_eq!(heavy.extends(&first), Ok(()));
    assert_eq!(heavy.adds_only_zeros(&first, &[]), Ok(()));
    for agreed in [["root"], ["Root"], ["Choice"]] {
        assert_eq!(grown.adds_only_zeros(&first, &agreed), Ok(()));
        let error = heavy.adds_only_zeros(&first, &agreed).unwrap_err();
        assert!(error.contains("Choice.B.y"), "{error}");
    }
}
