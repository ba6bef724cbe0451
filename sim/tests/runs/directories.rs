//! Tests `tepui sim run DIRECTORY --junit FILE`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

const PASSES: &str = "cluster: { masters: 1 }";
const FAILS: &str = "cluster: { masters: 1 }\nexpect: { at_most: { elections: 0 } }";

fn directory(name: &str, files: &[(&str, &str)]) -> PathBuf {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let _ = fs::remove_dir_all(&directory);
    fs::create_dir_all(directory.join("b")).unwrap();
    for (name, text) in files {
        fs::write(directory.join(name), text).unwrap();
    }
    directory
}

/// Returns the exit status, and the report with `DIR` in place of the directory.
fn run(directory: &Path, report: &str, flags: &[&str]) -> (ExitCode, String) {
    let report = directory.join(report);
    let directory = directory.to_str().unwrap();
    let words = [
        "run",
        directory,
        "--json",
        "--junit",
        report.to_str().unwrap(),
    ];
    let code = tepui_sim::cli::run(words.iter().chain(flags).map(Into::into));
    let xml = fs::read_to_string(&report).unwrap_or_default();
    (code, xml.replace(directory, "DIR"))
}

#[test]
fn each_scenario_below_a_directory_is_a_test_case() {
    let files = [
        ("c.yml", PASSES),
        ("b/<\"&\u{1b}>.yaml", FAILS),
        ("a.yaml", PASSES),
        (".hidden.yaml", "no scenario"),
        ("notes.txt", "no scenario"),
    ];
    let directory = directory("each-scenario", &files);
    std::os::unix::fs::symlink(&directory, directory.join("b/loop")).unwrap();
    let (code, xml) = run(&directory, "out.xml", &["--seeds", "4..5"]);
    assert_eq!(code, 1.into());
    let odd = "DIR/b/&lt;&quot;&amp;\u{fffd}&gt;.yaml";
    let names = xml.split(" file=\"").skip(1);
    let names = Vec::from_iter(names.map(|rest| rest.split('"').next().unwrap()));
    assert_eq!(names, ["DIR/a.yaml", odd, "DIR/c.yml"]);
    for part in [
        r#"tests="3" failures="1" errors="0" skipped="0""#,
        "(2 of 2 seeds)",
        &format!("seeds: 4, 5; repeat: tepui sim run {odd} --seed 4"),
    ] {
        assert!(xml.contains(part), "{xml}");
    }
    let (_, xml) = run(&directory, "out.xml", &["--until-failure"]);
    assert!(
        xml.contains(r#"failures="1" errors="0" skipped="1""#),
        "{xml}"
    );
}

#[test]
fn an_invalid_file_is_an_error_and_no_scenario_is_overwritten() {
    let directory = directory("invalid", &[("a.yaml", PASSES), ("c.yaml", "clutser: {}")]);
    let (code, xml) = run(&directory, "out.xml", &[]);
    assert_eq!(code, 2.into());
    assert!(xml.contains("<error message=\"DIR/c.yaml:1: "), "{xml}");
    assert_eq!(run(&directory, "a.yaml", &[]), (2.into(), PASSES.into()));
    assert_eq!(run(&directory.join("b"), "out.xml", &[]).0, 2.into());
}
