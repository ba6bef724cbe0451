//! Tests simulation scenarios that define their own apps and jobs.

mod adaptive;
mod behaviours;
mod domains;
mod faults;
mod incidents;
mod keys;
mod network;
mod operators;
mod queue;
mod refusals;
mod shipped;
mod verdicts;
mod volumes;

use std::path::PathBuf;
use tepui_sim::run::{Options, Outcome, Plan, Run, Verdict};
use tepui_sim::scenario::{Bad, parse};

fn incidents() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../scenarios/incidents")
}

/// Builds the plan of a scenario as if its file were in `scenarios/incidents`.
fn plan(text: &str) -> Result<Plan, Bad> {
    let file = incidents().join("test.yaml").display().to_string();
    Plan::new(&file, parse(&file, text)?, &tepui_definitions::schedulers())
}

fn run(text: &str, seed: u64) -> Outcome {
    let plan = plan(text).unwrap_or_else(|bad| panic!("{bad}"));
    Run::new(&plan, seed, Options::default()).finish().0
}

#[track_caller]
fn passes(text: &str, seed: u64) -> Outcome {
    let outcome = run(text, seed);
    let found = &outcome.violations;
    assert_eq!(
        outcome.verdict,
        Verdict::Passed,
        "{text}\nseed {seed}: {found:?}"
    );
    outcome
}

/// The expectations that were not met, one per line.
fn failures(outcome: &Outcome) -> String {
    let broken = outcome.judged.iter().filter(|judged| !judged.held);
    let lines = broken.map(|judged| format!("{}: {}\n", judged.expectation, judged.found));
    lines.collect()
}
