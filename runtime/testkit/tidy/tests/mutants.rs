//! The planted bugs are patches, and are only run on demand. This keeps them applicable.

use crate::none;
use crate::source::{files, read};

/// The text that each hunk of a patch expects, with the path of its file.
fn expected_texts(patch: &str) -> Vec<(&str, String)> {
    let mut hunks: Vec<(&str, String)> = Vec::new();
    let mut path = "";
    for line in patch.lines() {
        if let Some(name) = line.strip_prefix("--- a/") {
            path = name;
        } else if line.starts_with("@@") {
            hunks.push((path, String::new()));
        } else if let Some((_, text)) = hunks.last_mut() {
            let kept = if line.is_empty() {
                Some("")
            } else {
                line.strip_prefix([' ', '-'])
            };
            if let Some(kept) = kept {
                text.extend([kept, "\n"]);
            }
        }
    }
    hunks
}

#[test]
fn every_planted_bug_still_applies() {
    let patches = files(&["sim/mutants", "runtime/tests"], &["patch"]);
    assert!(
        patches.len() > 100,
        "only {} patches were found",
        patches.len()
    );
    let mut problems = Vec::new();
    for patch in patches {
        for (path, expected) in expected_texts(&read(&patch)) {
            if !read(path).contains(&expected) {
                problems.push(format!("{patch}: {path} has changed: update the patch"));
            }
        }
    }
    none("planted bugs that no longer apply", &problems);
}
