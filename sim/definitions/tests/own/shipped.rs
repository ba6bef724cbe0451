//! Runs every scenario of the repository twice, with its own seed and at least one more. Each run
//! must pass, and the same seed must give the same trace.

use std::path::{Path, PathBuf};
use tepui_sim::run::{Options, Outcome, Plan, Run, Verdict};

fn scenarios(under: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let entries = std::fs::read_dir(under).expect("the directory of scenarios is there");
    for entry in entries {
        let path = entry.expect("a directory can be read").path();
        if path.is_dir() {
            found.extend(scenarios(&path));
        } else if path
            .extension()
            .is_some_and(|extension| extension == "yaml")
        {
            found.push(path);
        }
    }
    found.sort();
    found
}

fn load(file: &Path) -> Plan {
    let plan = Plan::load_with(file, &tepui_definitions::schedulers());
    plan.unwrap_or_else(|bad| panic!("{bad}"))
}

fn run(plan: &Plan, seed: u64) -> Outcome {
    Run::new(plan, seed, Options::default()).finish().0
}

/// The examples in the guide must work when users copy them.
#[test]
fn the_scenarios_of_the_guides_pass() {
    check_first_example(include_str!("../../../README.md"));
    check_first_example(include_str!("../../../docs/scenarios.md"));
}

fn check_first_example(guide: &str) {
    let (_, example) = guide
        .split_once("```yaml\n")
        .expect("the guide has an example");
    let (example, _) = example.split_once("```").expect("it ends");
    let file = std::env::temp_dir().join(format!("tepui-guide-{}.yaml", std::process::id()));
    std::fs::write(&file, example).unwrap();
    let plan = load(&file);
    std::fs::remove_file(&file).unwrap();
    let own = plan.scenario.seed.expect("the example names a seed");
    for seed in [own, 1, 2, 3] {
        let outcome = run(&plan, seed);
        assert_eq!(
            outcome.verdict,
            Verdict::Passed,
            "seed {seed}: {:?}",
            outcome.violations
        );
    }
}

#[test]
fn every_scenario_passes_and_repeats_itself() {
    check_every_scenario(1);
}

#[test]
#[ignore = "takes minutes"]
fn every_scenario_passes_and_repeats_itself_with_more_seeds() {
    check_every_scenario(3);
}

/// Runs each scenario with its own seed, and with `more_seeds` others.
fn check_every_scenario(more_seeds: u64) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scenarios");
    let mut files = scenarios(&root);
    // `incidents` runs those.
    files.retain(|file| !file.starts_with(root.join("incidents")));
    assert!(files.len() >= 14, "only {} scenarios", files.len());
    let mut failed = Vec::new();
    for file in files {
        let plan = load(&file);
        let own = plan.scenario.seed.unwrap_or(1);
        for seed in std::iter::once(own).chain(100..100 + more_seeds) {
            let first = run(&plan, seed);
            // With a single further seed, the scenario's own one shows that it repeats itself.
            if seed == own || more_seeds > 1 {
                assert_eq!(
                    first.trace_hash,
                    run(&plan, seed).trace_hash,
                    "{} seed {seed} is not deterministic",
                    plan.file
                );
            }
            if first.verdict != Verdict::Passed {
                failed.push(format!(
                    "{} seed {seed}: {:?}",
                    plan.file,
                    first.violations.first()
                ));
            }
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}
