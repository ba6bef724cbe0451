//! How the `tepui` binary is linked, and the commit that it is built from.
//!
//! Only this package contains the commit, so that a new commit does not recompile the other
//! packages.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // Two or three small processes of this program stay beside each container. If the program could
    // be loaded at any address, the kernel would have to adapt its tables to the address for each
    // of them: 3 MB of memory and 4 ms for each container. The price is that attackers know where
    // the program's code is, as with most programs written in Go.
    println!("cargo::rustc-link-arg-bins=-no-pie");
    println!("cargo::rerun-if-env-changed=TEPUI_COMMIT");
    let commit = std::env::var("TEPUI_COMMIT").ok().or_else(commit);
    println!(
        "cargo::rustc-env=TEPUI_COMMIT={}",
        commit.unwrap_or_default()
    );
}

/// Returns the hash of the checked-out commit, and tells cargo to rerun this script when that
/// commit changes. Returns `None` if git is missing, or the source is not in a git clone.
fn commit() -> Option<String> {
    // Check that Git tracks this file. Otherwise these sources may be an unpacked archive inside
    // the clone of another project, whose commit would be wrong.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    let branch = git(&["symbolic-ref", "HEAD"]);
    // Rerun this script after each new commit. A branch that git has moved into `packed-refs` has
    // no file of its own to watch, so also watch the reflog of HEAD.
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        let path = git(&["rev-parse", "--git-path", name])?;
        // For a missing file, cargo would run this script at every build.
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
