//! Runs `tepui-reports` in a small repository of its own.

use serde_json::json;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// Arguments for a report that only plots stored benchmark results, and measures nothing.
const ALLOCATION: &[&str] = &["all", "allocation", "--", "--no-measure"];

struct Checkout(TempDir);

impl Checkout {
    fn new() -> Option<Checkout> {
        if Command::new("git").arg("--version").output().is_err() {
            tepui_check::skip("git is not installed");
            return None;
        }
        let checkout = Checkout(tempfile::tempdir().unwrap());
        checkout.write(".gitignore", "/target\n");
        checkout.write("code.rs", "first");
        checkout.write("Cargo.lock", "[[package]]\nname = \"a\"\n");
        let results = "target/criterion/offered/new";
        let id = json!({ "full_id": "allocator_cycle_offered/1000x50-one-role" });
        checkout.write(&format!("{results}/benchmark.json"), &id.to_string());
        let interval = json!({ "lower_bound": 1e6, "upper_bound": 3e6 });
        let times = json!({ "median": { "point_estimate": 2e6, "confidence_interval": interval } });
        checkout.write(&format!("{results}/estimates.json"), &times.to_string());
        checkout.git(&["init"]);
        checkout.commit();
        Some(checkout)
    }
    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join("checkout").join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    fn report(&self, name: &str) -> String {
        fs::read_to_string(self.path(&format!("reports/published/{name}.md"))).unwrap_or_default()
    }

    /// Whether the program succeeded, and all of its output.
    fn output(&self, program: &str, arguments: &[&str]) -> (bool, String) {
        let mut command = Command::new(program);
        // Isolate the command from the user's git configuration, and from the cargo that runs this
        // test.
        command
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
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
fn a_report_is_made_again_only_when_the_code_has_changed() {
    let Some(checkout) = Checkout::new() else {
        return;
    };
    checkout.expect(ALLOCATION, true, "made in");
    checkout.expect(ALLOCATION, true, "current");
    checkout.write("README.md", "a guide");
    checkout.write("core/src/tests.rs", "a test");
    checkout.write("runtime/tests/releases/1.0.0/data", "a frozen release");
    checkout.write(
        "Cargo.lock",
        "[[package]]\nname = \"a\"\n\n[[package]]\nname = \"b\"\n",
    );
    checkout.commit();
    checkout.expect(ALLOCATION, true, "current");
    checkout.write("code.rs", "second");
    let commit = checkout.commit();
    checkout.expect(ALLOCATION, true, "made in");
    let report = checkout.report("large-clusters");
    let commit = format!("| commit | {commit} |");
    for part in [
        &commit,
        "| profile | bench",
        "| host |",
        "| load |",
        "| isolation |",
        "cargo run --release -p tepui-reports -- allocation --no-measure\n",
    ] {
        assert!(report.contains(part), "{part} in {report}");
    }
}

#[test]
fn the_list_knows_the_reports_of_scripts_and_what_affects_each() {
    let Some(checkout) = Checkout::new() else {
        return;
    };
    let list = ["all", "--list", "nomad", "network"];
    let commit = checkout.git(&["rev-parse", "HEAD"]);
    for name in ["nomad", "network"] {
        let file = format!("reports/published/{name}.md");
        checkout.write(&file, &format!("| commit | {commit} |\n"));
    }
    checkout.write("runtime/agent/network/tests/hosts.rs", "measures");
    checkout.commit();
    checkout.expect(&list, true, "1 of 2 reports are stale");
    checkout.write("Cargo.lock", "[[package]]\nname = \"a\"\nversion = \"2\"\n");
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
        return tepui_check::skip("needs the binary: run the tests of the whole workspace");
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
    assert!(report.contains(&format!(" of {rows} rows")), "{report}");
    let picture = fs::read_to_string(out.path().join("growth.svg")).unwrap();
    assert_eq!(picture.matches("<svg ").count(), 1);
}

#[test]
fn uncommitted_changes_are_not_published() {
    let Some(checkout) = Checkout::new() else {
        return;
    };
    checkout.write("code.rs", "second");
    checkout.expect(ALLOCATION, false, "code.rs");
    assert_eq!(checkout.report("large-clusters"), "");
    // With another output directory, uncommitted changes are allowed. The report never counts as up
    // to date then, so it is generated both times.
    let elsewhere = [&["--out", "target/other"], ALLOCATION].concat();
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
    let result = json!({
        "scenario": "a.yaml", "median": 7, "range": "3 to 8", "missed": 0, "by": ["a-check"],
        "commit": "0123abc",
    });
    let results = json!({ "log-03-accept-not-synced": result, "deleted-patch": result });
    checkout.write("reports/published/mutants.json", &results.to_string());
    let patches = Path::new(env!("CARGO_MANIFEST_DIR")).join("../sim/mutants");
    let arguments = [
        "mutants",
        "--no-measure",
        "--patches",
        patches.to_str().unwrap(),
    ];
    checkout.expect(&arguments, true, "");
    let report = checkout.report("mutants");
    assert!(
        report.contains("| `a.yaml` | 7 | 3 to 8 | a-check |  | 0123abc |"),
        "{report}"
    );
    assert!(!report.contains("deleted-patch"));
    let count = fs::read_dir(patches).unwrap().count();
    assert_eq!(report.matches("| not run |").count(), count - 1);
}
