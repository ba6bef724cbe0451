//! The copy of the source in which bugs are planted.

use crate::commands::{Error, at};
use crate::setup::git;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Synchronises `copy` with the checkout, including uncommitted changes and excluding the files
/// that git ignores. This also removes the previously planted bug. Unchanged files are not
/// rewritten, so that cargo does not recompile them.
fn reset(copy: &Path) -> Result<(), Error> {
    let list = git(&[
        "ls-files",
        "-z",
        "--cached",
        "--others",
        "--exclude-standard",
    ])
    .ok_or_else(|| Error("git finds no checkout here: run this in its root".into()))?;
    // A file that was deleted but is still in the index is not part of the tree.
    let names = list.split('\0').filter(|name| Path::new(name).is_file());
    let mut kept = BTreeSet::new();
    for name in names {
        let bytes = at(name, fs::read(name))?;
        let target = copy.join(name);
        if !fs::read(&target).is_ok_and(|old| old == bytes) {
            fs::create_dir_all(target.parent().unwrap_or(copy))?;
            at(target.display(), fs::write(&target, bytes))?;
        }
        kept.insert(target);
    }
    let mut directories = vec![copy.to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in at(directory.display(), fs::read_dir(&directory))? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                directories.push(entry.path());
            } else if !kept.contains(&entry.path()) {
                fs::remove_file(entry.path())?;
            }
        }
    }
    Ok(())
}

/// Builds the simulator in `scratch`, with the patch if there is one. Returns its absolute path.
pub(super) fn build(scratch: &Path, patch: Option<&Path>) -> Result<PathBuf, Error> {
    let source = scratch.join("source");
    reset(&source)?;
    if let Some(patch) = patch {
        let mut command = Command::new("patch");
        command.args([
            "-p1",
            "--forward",
            "--no-backup-if-mismatch",
            "--fuzz=0",
            "-i",
        ]);
        let output = at("patch", command.arg(patch).current_dir(&source).output())?;
        if !output.status.success() {
            return Err(Error("the patch no longer applies: regenerate it".into()));
        }
    }
    // Build the example, because it is the smallest program that contains all simulated schedulers.
    // Use the test profile, which is fast enough for a search and recompiles a small change in
    // seconds.
    let mut command = Command::new("cargo");
    command
        .args([
            "build",
            "-p",
            "tepui-sim-schedulers",
            "--example",
            "schedulers",
        ])
        .env("CARGO_TARGET_DIR", "../target")
        .env("CARGO_INCREMENTAL", "1")
        .env("CARGO_PROFILE_DEV_DEBUG", "0")
        .current_dir(&source);
    // Most planted bugs cause warnings about unused code, so cargo's output is shown only if the
    // build fails.
    let output = at("cargo build", command.output())?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(Error(format!("the copy does not build:\n{why}")));
    }
    Ok(fs::canonicalize(
        scratch.join("target/debug/examples/schedulers"),
    )?)
}
