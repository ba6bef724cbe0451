//! Tests that error messages suggest only flags that `--help` lists.

use crate::support::{Directory, tepui};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Source paths that this test skips, because they contain no messages for operators, or because
/// they mention hidden flags.
const SKIPPED: [&str; 7] = [
    "fuzz",
    "mesos_flags.rs",
    "real-cluster/src/apps.rs",
    "target",
    "testkit",
    "tests",
    "tests.rs",
];

/// Finds the flags in `text` that follow a space or a bracket. This skips arguments for other
/// programs, which follow a quotation mark.
fn flags(text: &str) -> impl Iterator<Item = &str> {
    let is_part = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_".contains(c);
    let words = text
        .split([' ', '(', '\n'])
        .filter_map(|word| word.strip_prefix("--"));
    words.filter_map(move |word| word.split(|c| !is_part(c)).next())
}

fn search(path: &Path, listed: &BTreeSet<String>, unknown: &mut Vec<String>) {
    if SKIPPED.iter().any(|name| path.ends_with(name)) {
        return;
    }
    for entry in fs::read_dir(path).into_iter().flatten() {
        search(&entry.unwrap().path(), listed, unknown);
    }
    if path.extension().is_some_and(|ending| ending == "rs") {
        let text = fs::read_to_string(path).unwrap();
        let lines = text.lines().take_while(|line| *line != "#[cfg(test)]");
        let code = lines.filter(|line| !line.trim_start().starts_with("//"));
        // Check only flags with underscores, because other programs' flags have none.
        let named = code.flat_map(flags).filter(|flag| flag.contains('_'));
        let missing = named.filter(|flag| !listed.contains(*flag));
        unknown.extend(missing.map(|flag| format!("{}: --{flag}", path.display())));
    }
}

#[test]
fn every_flag_that_a_message_names_is_in_the_manual() {
    let directory = Directory::new();
    let manual = directory.path().join("manual");
    assert!(tepui().arg("man").arg(&manual).status().unwrap().success());
    let mut listed = BTreeSet::new();
    for page in fs::read_dir(manual).unwrap() {
        let page = fs::read_to_string(page.unwrap().path()).unwrap();
        // Collect only the flags in bold, which is how a man page marks the entry that defines a
        // flag.
        let page = page
            .replace(' ', "~")
            .replace(r"\fB", " ")
            .replace(r"\-", "-");
        listed.extend(flags(&page).map(str::to_owned));
    }
    assert!(listed.contains("task_users"), "{listed:?}");
    let runtime = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut unknown = Vec::new();
    search(runtime, &listed, &mut unknown);
    search(&runtime.join("../core"), &listed, &mut unknown);
    assert!(unknown.is_empty(), "{unknown:#?}");
}
