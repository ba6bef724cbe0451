//! The program behind `cargo sim` and `cargo plan`.

use std::path::Path;
use std::process::{Command, Output};

const README: &str = include_str!("../../../README.md");

fn run(directory: &str, line: &str) -> Output {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    Command::new(env!("CARGO_BIN_EXE_tepui-offline"))
        .args(line.split_whitespace())
        .current_dir(root.join(directory))
        .output()
        .unwrap()
}

#[test]
fn the_examples_of_the_readme_run_as_they_are_written() {
    let mut directory = "";
    let mut count = 0;
    for line in README.lines() {
        let line = line.split('#').next().unwrap().trim();
        if line.starts_with("```") {
            directory = "";
        } else if let Some(path) = line.strip_prefix("cd ") {
            directory = path;
        } else if line.starts_with("cargo sim ") || line.starts_with("cargo plan ") {
            let output = run(directory, &line["cargo ".len()..]);
            // The planner's 2 is an answer too: something does not fit.
            let is_answer = output.status.success()
                || (line.contains("what-if") && output.status.code() == Some(2));
            assert!(is_answer && !output.stdout.is_empty(), "{line}: {output:?}");
            count += 1;
        }
    }
    assert_eq!(count, 3);
}

#[test]
fn what_needs_the_cluster_says_how_to_get_it() {
    for line in [
        "sim replay night.rec",
        "sim gather night.rec",
        "sim serve a.yaml",
        "sim run a.yaml --real",
        "plan fragmentation --from 127.0.0.1:1",
    ] {
        let output = run("", line);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success(), "{line}");
        assert!(error.contains("cargo build --release"), "{line}: {error}");
    }
}
