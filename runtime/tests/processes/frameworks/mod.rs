//! Tests frameworks that were written for libmesos, both with Tepui's replacement library and over
//! the libprocess protocol.

mod java;
mod jenkins;
mod libprocess;
mod others;
mod spark;

use std::path::{Path, PathBuf};
use tepui_testkit::support::{binary, libmesos};

/// The path of a test tool that the script `installer` installs. If it is missing, the test is
/// skipped.
fn tool(name: &str, installer: &str) -> Option<PathBuf> {
    let beside = || binary().ancestors().nth(2).unwrap().join("tools");
    let tools = std::env::var_os("TEPUI_TOOLS").map_or_else(beside, PathBuf::from);
    let path = tools.join(name);
    if !path.exists() {
        tepui_needs::skip(format!("needs {name}: {installer} installs it"));
        return None;
    }
    Some(path)
}

/// Spark's home directory, which has Mesos' Java binding in `jars`.
fn spark_home() -> Option<PathBuf> {
    tool("spark/home", ".ci/tools")
}

/// The path of a file in the directory of these tests.
fn fixture(name: &str) -> PathBuf {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.join("tests/processes/frameworks").join(name)
}
