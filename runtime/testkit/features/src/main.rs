//! Only this package's manifest matters.
//!
//! Cargo enables only the dependency features that the selected packages need, so each different
//! selection would rebuild tokio, serde and everything that depends on them. To avoid that, `cargo
//! tests` always selects this package too. Its manifest pulls in all features used in the
//! workspace, but it has no tests, so the package itself is never built.

fn main() {}
