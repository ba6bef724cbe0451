//! The summary that is printed at the end of a run.

use crate::run::{Failure, Outcome};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

const COSTLIEST: usize = 10;

/// The maximum number of output lines shown per failed test, and of failed tests whose output is
/// shown. The full output is in files.
const OUTPUT_LINES_MAX: usize = 30;
const LINE_CHARS_MAX: usize = 400;
const OUTPUTS_MAX: usize = 20;

/// The costliest tests, the failures and the skips. `debian` is the text of `.ci/packages`.
pub fn details(outcomes: &[Outcome], debian: &str) -> String {
    let mut text = String::new();
    let mut section = |title: &str, lines: Vec<String>| {
        if !lines.is_empty() {
            text += &format!("\n{title}\n  {}\n", lines.join("\n  "));
        }
    };
    section("The tests with the most CPU time:", costliest(outcomes));
    let failed = outcomes
        .iter()
        .filter_map(|outcome| Some((&outcome.name, outcome.failure.as_ref()?)));
    for (name, failure) in failed.clone().take(OUTPUTS_MAX) {
        section(&format!("{name}: {}", failure.cause), excerpt(failure));
    }
    let reasons = reasons(outcomes);
    let skips = reasons.iter().map(|(reason, tests)| match tests.first() {
        Some(test) if tests.len() == 1 => format!("   1  {reason} ({test})"),
        _ => format!("{:>4}  {reason}", tests.len()),
    });
    section("Skipped, in whole or in part:", skips.collect());
    let reasons: Vec<&str> = reasons.into_keys().collect();
    section("To run more tests:", advice(&reasons, debian));
    let again = failed.map(|(name, _)| {
        let selection = name.trim_end_matches(" (documentation)");
        format!("cargo tests -p {selection}")
    });
    section("These failed. To run one again:", again.collect());
    text
}

pub fn counts(outcomes: &[Outcome]) -> String {
    let passed = outcomes.iter().filter(|outcome| outcome.failure.is_none());
    let skipped = passed.clone().filter(|one| !one.skips.is_empty()).count();
    let passed = passed.count();
    format!(
        "{} passed, {} failed, {skipped} skipped",
        passed - skipped,
        outcomes.len() - passed
    )
}

/// A duration would say less: that of a pure test mostly shows its low priority.
fn costliest(outcomes: &[Outcome]) -> Vec<String> {
    let mut costly: Vec<&Outcome> = outcomes.iter().collect();
    costly.retain(|outcome| outcome.cpu.as_secs() > 0);
    costly.sort_by_key(|outcome| Reverse(outcome.cpu));
    let line = |outcome: &&Outcome| format!("{:>4} s  {}", outcome.cpu.as_secs(), outcome.name);
    costly.iter().take(COSTLIEST).map(line).collect()
}

/// The output from the first panic on, or its end if there was no panic.
fn excerpt(failure: &Failure) -> Vec<String> {
    let lines: Vec<&str> = failure
        .output
        .lines()
        .filter(|line| !line.is_empty())
        .collect();
    let end = lines.len().saturating_sub(OUTPUT_LINES_MAX);
    let panic = lines.iter().position(|line| line.contains(" panicked at "));
    let shown = lines[panic.unwrap_or(end)..]
        .iter()
        .take(OUTPUT_LINES_MAX)
        .map(|line| format!("{line:.LINE_CHARS_MAX$}"));
    let whole = format!("The whole output is in {}", failure.log.display());
    shown.chain([whole]).collect()
}

/// Groups the skipped tests by reason.
fn reasons(outcomes: &[Outcome]) -> BTreeMap<&str, BTreeSet<&str>> {
    let mut reasons: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for outcome in outcomes.iter().filter(|outcome| outcome.failure.is_none()) {
        for reason in &outcome.skips {
            reasons.entry(reason).or_default().insert(&outcome.name);
        }
    }
    reasons
}

fn advice(reasons: &[&str], debian: &str) -> Vec<String> {
    let is_part = |c: char| c.is_alphanumeric() || "-.".contains(c);
    let words: BTreeSet<&str> = reasons
        .iter()
        .flat_map(|text| text.split(|c| !is_part(c)))
        .collect();
    let missing: Vec<&str> = tepui_needs::entries(debian)
        .filter(|line| line.split_whitespace().any(|word| words.contains(word)))
        .filter_map(|line| line.split_whitespace().next())
        .collect();
    let mut advice = Vec::new();
    if !missing.is_empty() {
        advice.push(format!("sudo apt-get install {}", missing.join(" ")));
    }
    if words.contains("root") || reasons.iter().any(|text| text.contains("may not")) {
        advice.push(String::from("Run them as root, in a virtual machine."));
    }
    if !reasons.is_empty() {
        advice.push(String::from(
            ".ci/tools installs all programs and clients that tests use, on Debian.",
        ));
    }
    advice
}
