//! Tests the test runner together with the function `skip`, on a small sample workspace that is
//! built with the real cargo.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const LIBRARY: &str = r#"
/// ```
/// assert_eq!(sample::one(), 1);
/// ```
pub fn one() -> u8 { 1 }

#[test] fn a_breaks() { assert_eq!(one(), 2, "the cause"); }
#[test] fn b_exits() { std::process::exit(0); }
#[test] fn c_passes() {}
#[test] fn skips_a_program() { tepui_needs::skip("promtool is not installed"); }
#[test] fn skips_data() { assert!(tepui_needs::shared("no-such-folder").is_none()); }
#[test] #[ignore] fn is_ignored() { panic!(); }
"#;

/// A package that the runner always selects, and must never build.
const FEATURES: &str = "
package = { name = 'tepui-features', edition = '2024' }
bin = [{ name = 'features', path = 'src/main.rs', test = false }]
";

fn sample(name: &str, library: &str) -> PathBuf {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("runner-{name}"));
    let manifest = format!(
        "[workspace]\nmembers = ['features']\n[package]\nname = 'sample'\nedition = '2024'\n\
         [dev-dependencies]\ntepui-needs = {{ path = {:?} }}\n",
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../../sim/needs")
    );
    let packages = "# prometheus\nprometheus promtool\nhaproxy\n";
    for (file, text) in [
        ("Cargo.toml", &*manifest),
        ("src/lib.rs", library),
        (".ci/packages", packages),
        ("features/Cargo.toml", FEATURES),
        ("features/src/main.rs", "compile_error!(\"it was built\");"),
    ] {
        let path = directory.join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    directory
}

/// Checks the exit status and parts of the output.
#[track_caller]
fn run(directory: &Path, words: &str, require_all: &str, status: i32, parts: &[&str]) {
    let ran = Command::new(env!("CARGO_BIN_EXE_tests"))
        .args(words.split_whitespace())
        .current_dir(directory)
        .env("CARGO_TARGET_DIR", directory.join("target"))
        .env("TEPUI_REQUIRE_ALL", require_all)
        .output()
        .unwrap();
    let output = String::from_utf8([ran.stderr, ran.stdout].concat()).unwrap();
    // Remove the skip marker from the output. If an assertion below prints it, this test must not
    // be counted as skipped.
    let output = output.replace(tepui_needs::SKIPPED, "");
    assert_eq!(ran.status.code(), Some(status), "{output}");
    for part in parts {
        assert!(output.contains(part), "'{part}' is not in:\n{output}");
    }
}

#[test]
fn failures_and_skips_are_reported_at_the_end() {
    let directory = sample("mixed", LIBRARY);
    let all = [
        "the cause",
        "sample b_exits: it ended without a result",
        "cargo tests -p sample a_breaks",
        "1  promtool is not installed (sample skips_a_program)",
        "sudo apt-get install prometheus\n",
        "2 passed, 2 failed, 2 skipped, 1 ignored",
    ];
    run(&directory, "", "", 1, &all);
    let skipped = ["0 passed, 0 failed, 2 skipped"];
    run(&directory, "pure -p sample skips", "", 0, &skipped);
    // The missing directory is on the list of allowed skips.
    let required = ["TEPUI_REQUIRE_ALL is set: promtool", "1 failed, 1 skipped"];
    run(&directory, "skips", "1", 1, &required);
    run(&directory, "no_such_test", "", 2, &["no test is selected"]);
    run(&directory, "root", "", 2, &["tests of this kind"]);
    run(&directory, "-p other", "", 2, &["'other', only sample"]);
}

#[test]
fn a_build_that_fails_is_an_error() {
    let directory = sample("broken", "#[test] fn a() { missing(); }");
    run(&directory, "", "", 2, &["cannot find function `missing`"]);
}

#[test]
fn every_selection_gets_the_features_of_the_whole_workspace() {
    let crates = |selection: &str| -> BTreeSet<String> {
        let tree = Command::new(env!("CARGO"))
            .args(["tree", selection, "--prefix=none", "--format={p} {f}"])
            .output()
            .unwrap();
        let errors = String::from_utf8_lossy(&tree.stderr);
        assert!(tree.status.success(), "{errors}");
        let lines = str::from_utf8(&tree.stdout).unwrap().lines();
        lines.map(|line| line.replace(" (*)", "")).collect()
    };
    let all = crates("--workspace");
    let selected = crates("--package=tepui-features");
    let fewer: Vec<&String> = selected.difference(&all).collect();
    assert!(
        fewer.is_empty(),
        "these lack features: add them in runtime/testkit/features/Cargo.toml: {fewer:#?}"
    );
}
