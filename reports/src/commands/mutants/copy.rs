//! The copy of the source in which bugs are planted.

use super::Mutant;
use super::combine::Files;
use crate::commands::{Error, at};
use crate::setup::git;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Synchronises `copy` with the checkout, including uncommitted changes and excluding the files
/// that git ignores. The files in `changed` get their text from there. Unchanged files are not
/// rewritten, so that cargo does not recompile them.
fn synchronise(copy: &Path, changed: &Files) -> Result<(), Error> {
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
        let bytes = match changed.get(name) {
            Some(text) => text.clone().into_bytes(),
            None => at(name, fs::read(name))?,
        };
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

/// The files that a bug changes, with its patch applied. The checkout stays as it is.
pub(super) fn patched(mutant: &Mutant) -> Result<Files, Error> {
    let directory = tempfile::tempdir()?;
    for name in &mutant.files {
        let file = directory.path().join(name);
        fs::create_dir_all(file.parent().unwrap_or(directory.path()))?;
        at(name, fs::copy(name, file))?;
    }
    let mut command = Command::new("patch");
    command.args(["-p1", "--forward", "--fuzz=0", "-i"]);
    command.arg(&mutant.patch).current_dir(directory.path());
    if !at("patch", command.output())?.status.success() {
        return Err(Error("the patch no longer applies: regenerate it".into()));
    }
    let mut files = Files::new();
    for name in &mutant.files {
        let text = at(name, fs::read_to_string(directory.path().join(name)))?;
        files.insert(name.clone(), text);
    }
    Ok(files)
}

/// Builds the simulator in `scratch`, from the checkout with the `changed` files. Returns its
/// absolute path, which the next build overwrites.
pub(super) fn build(scratch: &Path, changed: &Files) -> Result<PathBuf, Error> {
    let source = scratch.join("source");
    synchronise(&source, changed)?;
    // Build the example, because it is the smallest program that contains all simulated schedulers.
    // The development profile checks for overflows, and is optimised enough for a search.
    let mut command = Command::new("cargo");
    command
        .args([
            "build",
            "--message-format=short",
            "-p",
            "tepui-sim-schedulers",
            "--example",
            "schedulers",
        ])
        .env("CARGO_TARGET_DIR", "../target")
        .env("CARGO_INCREMENTAL", "1")
        .env("CARGO_PROFILE_DEV_DEBUG", "0")
        .current_dir(&source);
    // Most planted bugs cause warnings about unused code, so only errors are shown.
    let output = at("cargo build", command.output())?;
    if !output.status.success() {
        let messages = String::from_utf8_lossy(&output.stderr);
        let why = messages.lines().filter(|line| !line.contains("warning: "));
        let why = Vec::from_iter(why).join("\n");
        return Err(Error(format!("the copy does not build:\n{why}")));
    }
    Ok(fs::canonicalize(
        scratch.join("target/debug/examples/schedulers"),
    )?)
}
