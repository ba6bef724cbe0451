//! Tests compatibility with releases: the stored data of each must still open, and the requests of
//! the latest one must get compatible responses.
//!
//! Each directory that is named after a commit is a frozen release. Its data is never changed. To
//! freeze a release, first add its new routes, hidden flags and stored data to the lists in
//! `probes/`. Then run this as root, on a host with Pebble, HAProxy and restic, and with the
//! release's binary in a place that all users can read:
//!
//! ```sh
//! TEPUI_FREEZE=/usr/local/bin/tepui TEPUI_FREEZE_COMMIT=f8ef5294 \
//!     cargo test -p tepui --test releases -- --ignored freeze
//! ```
//!
//! Before a release, also upgrade a running cluster from the previous release, and downgrade it:
//!
//! ```sh
//! TEPUI_FORMER=/usr/local/bin/tepui \
//!     cargo test -p tepui --test releases -- --include-ignored rolling
//! ```

mod archive;
mod facts;
mod freeze;
mod frozen;
mod nodes;
mod probe;
mod rolling;
mod secure;
mod secure_rolling;

use std::path::{Path, PathBuf};

/// The binary under test.
fn current() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_tepui"))
}

/// The previous release's binary, which `TEPUI_FORMER` names. Without that variable, the current
/// binary replaces itself.
fn previous() -> PathBuf {
    let path = std::env::var_os("TEPUI_FORMER").map_or(current().into(), PathBuf::from);
    std::fs::canonicalize(path).unwrap()
}

/// Whether [`previous`] really is another release.
fn has_previous() -> bool {
    std::env::var_os("TEPUI_FORMER").is_some()
}

/// The directory with the frozen releases.
fn releases() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases")
}
