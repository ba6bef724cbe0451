//! Reports tests that cannot run on this host. `cargo tests` lists the skipped ones at the end.

use std::fmt::Display;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::{env, fs, io, thread};

/// The prefix of the line that [`skip`] prints. It is followed by the test's name, `: ` and the
/// reason.
pub const SKIPPED: &str = "SKIPPED ";

/// The file that lists the skip reasons that are accepted even with `TEPUI_REQUIRE_ALL`. The path
/// is relative to the workspace.
const ALLOWED: &str = ".ci/allowed-skips";

/// The directory with the finished programs of a build, such as `target/debug`, given the path of
/// one of its test programs.
///
/// # Panics
/// If the program is not where Cargo has built it: in `build/PACKAGE/HASH/out` of that directory.
#[must_use]
pub fn build_directory(test_program: &Path) -> &Path {
    let directory = test_program.ancestors().nth(5);
    directory.expect("a test program is in Cargo's build directory")
}

/// Reports that the calling test, or a part of it, cannot run. The reason says what is missing.
///
/// # Panics
/// If `TEPUI_REQUIRE_ALL` is set, unless the reason contains one of the lines in
/// `.ci/allowed-skips`.
#[track_caller]
pub fn skip(reason: impl Display) {
    let reason = reason.to_string().replace('\n', " ");
    if env::var_os("TEPUI_REQUIRE_ALL").is_some_and(|value| !value.is_empty()) {
        // If the list cannot be read, no skip is allowed.
        let allowed = fs::read_to_string(workspace().join(ALLOWED)).unwrap_or_default();
        assert!(
            entries(&allowed).any(|entry| reason.contains(entry)),
            "this test cannot run, and TEPUI_REQUIRE_ALL is set: {reason}. Install what is missing \
             in .ci/tools, or add the reason to {ALLOWED}"
        );
    }
    let thread = thread::current();
    let line = format!("{SKIPPED}{}: {reason}\n", thread.name().unwrap_or("a test"));
    // Write to stderr directly, because `cargo test` captures what a passing test prints with
    // `eprintln!`.
    let written = io::stderr().write_all(line.as_bytes());
    written.expect("a skip that is not reported would count as a pass");
}

/// A directory of test data that is not part of the repository: `name` in `TEPUI_SHARED`, or in
/// `../shared`. Calls [`skip`] and returns `None` if the directory is missing.
#[must_use]
#[track_caller]
pub fn shared(name: &str) -> Option<PathBuf> {
    let beside = || workspace().with_file_name("shared");
    let root = env::var_os("TEPUI_SHARED").map_or_else(beside, PathBuf::from);
    let directory = root.join(name);
    if !directory.is_dir() {
        skip(format!(
            "needs ../shared/{name}: TEPUI_SHARED can name another place"
        ));
        return None;
    }
    Some(directory)
}

/// The lines of a list in `.ci`, without comments and empty lines.
pub fn entries(list: &str) -> impl Iterator<Item = &str> {
    let lines = list.lines().map(str::trim);
    lines.filter(|line| !line.is_empty() && !line.starts_with('#'))
}

fn workspace() -> &'static Path {
    let mut directories = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    directories.nth(2).expect("this package is two levels deep")
}
