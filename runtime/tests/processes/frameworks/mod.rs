//! Frameworks that were written for libmesos: through our library, and through libprocess.

mod java;
mod jenkins;
mod libprocess;
mod others;
mod spark;

use std::path::{Path, PathBuf};
use tepui_testkit::support::binary;

/// The `libmesos.so` under test. Cargo builds it as a dependency of these tests.
fn library() -> PathBuf {
    binary().with_file_name("deps").join("libmesos.so")
}

/// A file or directory that `installer` puts among the tools. If it is missing, the test is
/// skipped.
fn tool(name: &str, installer: &str) -> Option<PathBuf> {
    let beside = || binary().ancestors().nth(2).unwrap().join("tools");
    let tools = std::env::var_os("TEPUI_TOOLS").map_or_else(beside, PathBuf::from);
    let path = tools.join(name);
    if !path.exists() {
        tepui_check::skip(format!("needs {name}: {installer} installs it"));
        return None;
    }
    Some(path)
}

/// Spark's home directory, which has Mesos' Java binding in `jars`.
fn spark_home() -> Option<PathBuf> {
    tool("spark/home", ".ci/tools")
}

/// A file that lies beside these tests.
fn fixture(name: &str) -> PathBuf {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.join("tests/processes/frameworks").join(name)
}
