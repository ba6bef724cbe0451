//! Tests how the logics are divided between `tepui sim` and this package's program.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use tepui_sim::framework::Schedulers;
use tepui_sim::run::{Options, Plan, Run};
use tepui_sim::scenario::parse;
use tepui_sim_schedulers::schedulers;
use tepui_sim_workloads::CHECKS;

const CALM: &str = "scenarios/services/calm.yaml";
const RUN_CALM: &str = "cargo run --release -p tepui-sim-schedulers --example schedulers -- run \
                        scenarios/services/calm.yaml";

/// The schedulers of `tepui sim`.
fn shipped() -> Schedulers {
    tepui_definitions::schedulers()
}

#[test]
fn tepui_sim_has_the_logics_of_the_guides_and_names_all_others() {
    assert_eq!(shipped().replicated_names(), ["ledger", "queue", "sharing"]);
    let checks = tepui_sim_checks::add_to(Schedulers::new());
    assert_eq!(checks.replicated_names(), CHECKS);
}

#[test]
fn messages_name_the_program_that_can_run_the_file() {
    let refusal = Plan::load_to_run(CALM.as_ref(), &shipped()).unwrap_err();
    assert!(refusal.message.contains(RUN_CALM), "{refusal}");
    let plan = Plan::load_to_run(CALM.as_ref(), &schedulers()).unwrap();
    assert_eq!(plan.repeat(7), format!("{RUN_CALM} --seed 7"));
}

#[test]
fn tepui_sim_refuses_the_other_logics_as_bad_input() {
    for line in [
        "run scenarios/services/calm.yaml",
        "run scenarios/ledger scenarios/operator/sharing.yaml",
        "run scenarios --seeds 1..2",
        "shrink scenarios/jobs/swarm.yaml",
    ] {
        let code = tepui_sim::cli::run_with(&shipped(), line.split(' ').map(OsString::from));
        assert_eq!(code, ExitCode::from(2), "{line}");
    }
}

#[test]
#[should_panic(expected = "is not part of this program")]
fn a_plan_never_runs_without_one_of_its_logics() {
    let plan = Plan::load_with(CALM.as_ref(), &shipped()).unwrap();
    let _ = Run::new(&plan, 1, Options::default());
}

#[test]
fn the_program_checks_the_settings_that_tepui_sim_cannot() {
    let text = "workload: [replicated: { logic: services, settings: { no_such_key: 1 } }]";
    let bad = Plan::new("a.yaml", parse("a.yaml", text).unwrap(), &schedulers()).unwrap_err();
    assert!(bad.message.contains("no_such_key"), "{bad}");
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn the_scenarios_of_all_releases_load_with_their_settings() {
    let schedulers = schedulers();
    let mut archives = Vec::new();
    for release in entries("../../../runtime/tests/releases".as_ref()) {
        archives.push(release.join("state.tar.gz"));
    }
    archives.retain(|archive| archive.exists());
    assert!(archives.len() >= 3, "{archives:?}");
    let name = format!("frozen-scenarios-{}", std::process::id());
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    for archive in archives {
        fs::create_dir_all(&directory).unwrap();
        let mut tar = Command::new("tar");
        tar.arg("-xzf").arg(&archive).arg("-C").arg(&directory);
        assert!(tar.arg("sim/schedulers").status().unwrap().success());
        let mut count = 0;
        for group in entries(&directory.join("sim/schedulers/scenarios")) {
            for file in entries(&group) {
                let plan = Plan::load_to_run(&file, &schedulers);
                plan.unwrap_or_else(|bad| panic!("{}: {bad}", archive.display()));
                count += 1;
            }
        }
        assert!(count >= 20, "{}: {count} scenarios", archive.display());
        fs::remove_dir_all(&directory).unwrap();
    }
}
