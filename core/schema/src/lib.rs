//! Pins how types are encoded, so that no change makes stored data unreadable. Only tests use this.
//!
//! A package that stores or sends values has one test, with `schema` in its name. The test passes
//! the top-level types to a [`Tracer`], and calls [`Schema::pin`] with the directory that contains
//! these files:
//!
//! | file | content |
//! |---|---|
//! | `schema.txt` | all types, with their fields and variants in order |
//! | `versions.txt` | a checksum of each version's schema, if the values carry a version |
//!
//! You may append a field or variant; a new field requires `#[serde(default)]`. The test then fails
//! until you increase the version and run the test with `TEPUI_REWRITE=1`. Any other change of the
//! encoding always fails the test. Never edit or delete the two files.

mod pin;
mod text;
mod trace;
mod type_table;

pub use text::{IncompatibleChange, Schema};
pub use trace::Tracer;

#[cfg(test)]
mod tests;
