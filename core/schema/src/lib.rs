//! Pins how types are encoded, so that no change makes stored data unreadable. Only tests use this.
//!
//! A package that stores or sends values has one test, with `schema` in its name. The test passes
//! the types of whole values to a [`Tracer`], and calls [`Schema::pin`] with the package's
//! directory for these files:
//!
//! | file | content |
//! |---|---|
//! | `schema.txt` | all types, with their fields and variants in order |
//! | `versions.txt` | a checksum of each version's schema, if the values carry a version |
//!
//! A field or variant may be appended, and such a field needs `#[serde(default)]`. The test then
//! fails until the version is increased and the test is run with `TEPUI_REWRITE=1`. Any other
//! change of the encoding fails the test for good. Never edit or delete the two files.

mod pin;
mod text;
mod trace;
mod type_table;

pub use text::{IncompatibleChange, Schema};
pub use trace::Tracer;

#[cfg(test)]
mod tests;
