//! Only the manifest of this package matters.
//!
//! Cargo gives a dependency the features that the selected packages need, so each selection would
//! build tokio, serde and all above them again. `cargo tests` always selects this package too. Its
//! manifest leads to all features of the workspace, but it has no tests, so nothing of it is built.

fn main() {}
