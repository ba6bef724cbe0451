//! Checks that the mutant patches still apply to the source. The mutants are run only occasionally,
//! so an outdated patch would otherwise go unnoticed.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn reads_other_files(scenario: &str) -> bool {
    let text = fs::read_to_string(root().join(scenario)).unwrap();
    text.contains(" files:")
}

/// One hunk of a patch, as the lines that must be in the file for the hunk to apply.
#[derive(Debug, Default)]
struct Hunk {
    before: Vec<String>,
    changes: bool,
    /// How many unchanged lines precede the first change.
    leading: usize,
    /// How many unchanged lines follow the last change.
    trailing: usize,
}

impl Hunk {
    fn add_context(&mut self, line: &str) {
        self.before.push(line.to_owned());
        if self.changes {
            self.trailing += 1;
        } else {
            self.leading += 1;
        }
    }

    fn add_change(&mut self) {
        self.changes = true;
        self.trailing = 0;
    }
}

/// The hunks of a patch, by the file that they change.
fn hunks(patch: &str) -> BTreeMap<String, Vec<Hunk>> {
    let mut files: BTreeMap<String, Vec<Hunk>> = BTreeMap::new();
    let mut file = None;
    for line in patch.lines() {
        if line.starts_with("--- ") {
            continue;
        }
        if let Some(name) = line.strip_prefix("+++ b/") {
            file = Some(files.entry(name.to_owned()).or_default());
            continue;
        }
        let Some(hunks) = file.as_mut() else {
            continue;
        };
        if line.starts_with("@@ ") {
            hunks.push(Hunk::default());
            continue;
        }
        let hunk = hunks.last_mut().expect("lines follow the head of a hunk");
        match line.split_at_checked(1) {
            Some((" ", text)) => hunk.add_context(text),
            Some(("-", text)) => {
                hunk.before.push(text.to_owned());
                hunk.add_change();
            }
            Some(("+", _)) => hunk.add_change(),
            _ => hunk.add_context(""),
        }
    }
    files
}

/// Why a patch does not apply; empty if it applies.
fn faults(patch: &str) -> Vec<String> {
    let mut faults = Vec::new();
    for field in ["What: ", "Breaks: ", "Run: "] {
        let value = patch.lines().find_map(|line| line.strip_prefix(field));
        match (field, value) {
            (_, None) => faults.push(format!("it has no line '{field}..'")),
            ("Run: ", Some(name)) if !root().join(name).is_file() => {
                faults.push(format!("there is no {name}"));
            }
            // A result of the report `mutants` would stay current when those files change.
            ("Run: ", Some(name)) if reads_other_files(name) => {
                faults.push(format!("{name} must not read other files"));
            }
            _ => {}
        }
    }
    let files = hunks(patch);
    if files.values().all(Vec::is_empty) {
        faults.push(String::from("it changes nothing"));
    }
    for (name, hunks) in &files {
        let text = fs::read_to_string(root().join(name)).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        for (number, hunk) in hunks.iter().enumerate() {
            let mut places = lines.windows(hunk.before.len().max(1));
            if !hunk.changes || !places.any(|place| place == hunk.before) {
                faults.push(format!("hunk {} does not fit {name}", number + 1));
            }
            // `patch` applies such a hunk only at the end of its file.
            let end = &lines[lines.len().saturating_sub(hunk.before.len())..];
            if hunk.trailing < hunk.leading && end != hunk.before {
                let number = number + 1;
                faults.push(format!("hunk {number} needs more context after its change"));
            }
        }
    }
    faults
}

#[test]
fn every_planted_bug_fits_the_tree() {
    let directories = ["sim/mutants", "runtime/tests/processes/data/soak/mutants"];
    let list = |path| fs::read_dir(root().join(path)).expect("the directory is there");
    let mut count = 0;
    let mut unfit = Vec::new();
    for entry in directories.into_iter().flat_map(list) {
        let path = entry.expect("it can be listed").path();
        let patch = fs::read_to_string(&path).expect("a patch is text");
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        unfit.extend(faults(&patch).iter().map(|why| format!("{name}: {why}")));
        count += 1;
    }
    assert!(unfit.is_empty(), "regenerate these patches: {unfit:#?}");
    assert!(count >= 129, "only {count} patches were found");
}

#[test]
fn a_patch_that_does_not_fit_is_found() {
    let head = "What: x\nBreaks: A1\nRun: scenarios/swarm/log_only_3.yaml\n\n";
    let patch = |line: &str| {
        format!("{head}--- a/Cargo.toml\n+++ b/Cargo.toml\n@@ -1,1 +1,1 @@\n-{line}\n+x\n")
    };
    assert!(faults(&patch("[workspace]")).is_empty());
    assert_eq!(faults(&patch("[work]")).len(), 1);
    let uneven = patch("resolver = \"3\"").replace("@@\n", "@@\n [workspace]\n");
    assert_eq!(
        faults(&uneven),
        ["hunk 1 needs more context after its change"]
    );
    assert_eq!(faults("What: x\nBreaks: A1\nRun: nowhere.yaml\n").len(), 2);
}
