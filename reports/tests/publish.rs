//! Runs `tepui-reports` in a small repository of its own.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// Arguments for a report that only reads the log of an earlier run, and measures nothing.
const FUZZ: &[&str] = &["all", "fuzz", "--", "--no-measure"];

/// A directory of the checkout that is searched for programs after `PATH`.
const PROGRAMS: &str = "target/programs";

struct Checkout(TempDir);

impl Checkout {
    fn new() -> Option<Checkout> {
        if Command::new("git").arg("--version").output().is_err() {
            tepui_needs::skip("git is not installed");
            return None;
        }
        let checkout = Checkout(tempfile::tempdir().unwrap());
        checkout.write(".gitignore", "/target\n");
        checkout.write("code.rs", "first");
        checkout.set_version("1.0.0");
        checkout.write("runtime/fuzz/src/bin/json.rs", "");
        let log = "#9 DONE cov: 4 ft: 8\nDone 9 runs in 5 second(s)\nstat::peak_rss_mb: 30\n";
        checkout.write("target/fuzz/json.log", log);
        checkout.write(&format!("{PROGRAMS}/c++"), "");
        checkout.git(&["init"]);
        checkout.commit();
        Some(checkout)
    }

    fn set_version(&self, version: &str) {
        let manifest = format!("[workspace.package]\nversion = \"{version}\"\n");
        self.write("Cargo.toml", &manifest);
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join("checkout").join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    fn published(&self, file: &str) -> String {
        fs::read_to_string(self.path(&format!("reports/published/{file}"))).unwrap_or_default()
    }

    fn report(&self, name: &str) -> String {
        self.published(&format!("{name}.md"))
    }

    /// Whether the program succeeded, and all of its output.
    fn output(&self, program: &str, arguments: &[&str]) -> (bool, String) {
        let mut command = Command::new(program);
        // Isolate the command from the user's git configuration, and from the cargo that runs this
        // test.
        let path = std::env::var("PATH").unwrap_or_default();
        command
            .env_clear()
            .env("PATH", format!("{path}:{PROGRAMS}"));
        let output = command
            .args(arguments)
            .current_dir(self.path(""))
            .output()
            .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.success(), text)
    }

    fn git(&self, arguments: &[&str]) -> String {
        let (passed, text) = self.output("git", arguments);
        assert!(passed, "{text}");
        text.trim().to_owned()
    }

    fn commit(&self) -> String {
        self.git(&["add", "--all"]);
        self.git(&[
            "-c",
            "user.name=test",
            "-c",
            "user.email=test@localhost",
            "commit",
            "-m",
            "x",
        ]);
        self.git(&["rev-parse", "--short=12", "HEAD"])
    }

    #[track_caller]
    fn expect(&self, arguments: &[&str], passes: bool, part: &str) {
        let (passed, text) = self.output(env!("CARGO_BIN_EXE_tepui-reports"), arguments);
        assert!(passed == passes && text.contains(part), "{text}");
    }
}

#[test]
fn a_report_is_made_again_only_for_a_new_release() {
    let Some(checkout) = Checkout::new() else {
        return;
    };
    checkout.expect(FUZZ, true, "made in");
    checkout.expect(FUZZ, true, "current");
    checkout.write("code.rs", "second");
    checkout.commit();
    checkout.expect(FUZZ, true, "current");
    checkout.set_version("1.1.0");
    let commit = checkout.commit();
    checkout.expect(FUZZ, true, "made in");
    let report = checkout.report("faults");
    let footer = format!("Measured at commit {commit} by `tepui-reports fuzz --no-measure`.\n");
    assert!(report.ends_with(&footer), "{report}");
    let conditions = checkout.published("conditions.csv");
    assert!(
        conditions.contains(&format!("\nfuzz,{commit},")),
        "{conditions}"
    );
    assert!(
        checkout
            .published("fuzz.csv")
            .ends_with("\njson,5,9,4,30\n")
    );
    assert!(
        checkout
            .report("README")
            .contains("None of 9 generated inputs")
    );
    checkout.expect(&["all", "--list", "fuzz"], true, " min  current");
}

#[test]
fn the_script_of_a_report_is_run_and_its_result_is_published() {
    let Some(checkout) = Checkout::new() else {
        return;
    };
    if !nix::unistd::geteuid().is_root() {
        return tepui_needs::skip("needs root");
    }
    let script = "reports/nomad/compare.py";
    let report = "# A\n\nOn the same host, $(basename \"$2\").\n\n\
        | measured under |  |\n|---|---|\n| commit | $(git rev-parse HEAD) |";
    let text = format!("#!/bin/sh\nmkdir -p \"$4\" && echo \"{report}\" >\"$4/nomad.md\"\n");
    checkout.write(script, &text);
    fs::set_permissions(checkout.path(script), fs::Permissions::from_mode(0o755)).unwrap();
    checkout.write(&format!("{PROGRAMS}/nomad"), "");
    checkout.write("README.md", "<!-- nomad -->\n<!-- /nomad -->\n");
    checkout.commit();
    let arguments = ["all", "nomad", "--binary", "code.rs"];
    checkout.expect(&arguments, true, "made in");
    let readme = fs::read_to_string(checkout.path("README.md")).unwrap();
    assert!(readme.contains("nomad.md), nomad.\n"), "{readme}");
    // The changed README does not stop further reports.
    checkout.expect(&arguments, true, "current");
}

#[test]
fn the_list_knows_the_reports_of_scripts_and_their_releases() {
    let Some(checkout) = Checkout::new() else {
        return;
    };
    let list = ["all", "--list", "nomad", "network"];
    let commit = checkout.git(&["rev-parse", "HEAD"]);
    for name in ["nomad", "network"] {
        let file = format!("reports/published/{name}.md");
        checkout.write(&file, &format!("| commit | {commit} |\n"));
    }
    checkout.commit();
    checkout.expect(&list, true, "0 of 2 reports are stale");
    checkout.set_version("1.1.0");
    checkout.commit();
    checkout.expect(&list, true, "2 of 2 reports are stale");
}

#[test]
fn growth_measures_a_cluster_the_simulator_and_the_planner() {
    measure_growth(
        &[
            "--size=2",
            "--only=apps,jobs,simulated-agents,plan-fit-shape",
        ],
        4,
    );
}

#[test]
#[ignore = "starts many clusters"]
fn growth_measures_every_row() {
    // Smaller clusters of the planner have no GPU.
    measure_growth(&["--size=30"], 33);
}

fn measure_growth(flags: &[&str], rows: usize) {
    let binary = tepui_testkit::support::binary();
    if !binary.exists() {
        return tepui_needs::skip("needs the binary: run the tests of the whole workspace");
    }
    let out = tepui_testkit::support::Directory::new();
    let mut command = Command::new(env!("CARGO_BIN_EXE_tepui-reports"));
    command.args(["growth", "--rounds=1", "--settle-ms=0"]);
    command.args(flags).arg("--binary").arg(binary);
    let output = command.arg("--out").arg(out.path()).output().unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let report = fs::read_to_string(out.path().join("growth.md")).unwrap();
    assert!(report.contains(&format!(" of {rows} cases")), "{report}");
    let picture = fs::read_to_string(out.path().join("growth.svg")).unwrap();
    assert_eq!(picture.matches("<svg ").count(), 1);
}

#[test]
fn uncommitted_changes_are_not_published() {
    let Some(checkout) = Checkout::new() else {
        return;
    };
    checkout.write("code.rs", "second");
    checkout.expect(FUZZ, false, "code.rs");
    assert_eq!(checkout.report("faults"), "");
    // With another output directory, uncommitted changes are allowed. The report never counts as up
    // to date then, so it is generated both times.
    let elsewhere = [&["--out", "target/other"], FUZZ].concat();
    checkout.expect(&elsewhere, true, "made in");
    checkout.expect(&elsewhere, true, "made in");
}

#[test]
fn a_report_that_fails_or_cannot_run_leaves_the_published_one() {
    let Some(checkout) = Checkout::new() else {
        return;
    };
    checkout.write("reports/published/schedulers.md", "earlier");
    checkout.expect(
        &["all", "launch"],
        true,
        "skipped: requires $TEPUI_SHARED/bench",
    );
    let broken = ["all", "schedulers", "launch", "--binary", "code.rs"];
    checkout.expect(&broken, false, "not made: schedulers\n");
    assert_eq!(checkout.report("schedulers"), "earlier");
}

#[test]
fn every_planted_bug_is_listed_with_its_result_or_as_not_run() {
    let Some(checkout) = Checkout::new() else {
        return;
    };
    let header = "patch,result,seeds,range,found by,commit";
    let result = "found,7,3 to 8,a-check,0123abc";
    let rows = format!("{header}\nlog-03-accept-not-synced,{result}\ndeleted-patch,{result}\n");
    checkout.write("reports/published/mutants.csv", &rows);
    let patches = Path::new(env!("CARGO_MANIFEST_DIR")).join("../sim/mutants");
    let arguments = [
        "mutants",
        "--no-measure",
        "--patches",
        patches.to_str().unwrap(),
    ];
    checkout.expect(&arguments, true, "");
    let rows = checkout.published("mutants.csv");
    assert!(
        rows.contains(",found,7,3 to 8,a-check,,0123abc\n"),
        "{rows}"
    );
    assert!(!rows.contains("deleted-patch"));
    let count = fs::read_dir(patches).unwrap().count();
    assert_eq!(rows.matches(",not run,").count(), count - 1);
    let report = checkout.report("mutants");
    assert!(
        report.contains(&format!("found 1 of {count} planted bugs")),
        "{report}"
    );
}
