//! Simulates the smaller scenarios that the shrinker proposes.

use crate::checker::known_invariants;
use crate::framework::Schedulers;
use crate::run::{Plan, Verdict};
use std::path::Path;
use tepui_explain::shrink::{self, Cause, Drawn, Progress, Runner, ShrinkError, Shrunk};
use tepui_explain::without_numbers;

struct Candidates<'a> {
    file: &'a str,
    schedulers: &'a Schedulers,
    plan: Option<Plan>,
    should_continue: &'a mut dyn FnMut(&Progress) -> bool,
}

/// Finds the smallest scenario that fails the same way as `text` does with this seed, in at most
/// `runs` runs. `should_continue` is called before each run, and stops the search by returning
/// `false`.
///
/// # Errors
/// If the scenario is invalid or passes, or if an empty scenario fails in the same way.
pub fn shrink(
    file: &str,
    text: &str,
    seed: u64,
    schedulers: &Schedulers,
    runs: u64,
    should_continue: &mut dyn FnMut(&Progress) -> bool,
) -> Result<Shrunk, ShrinkError> {
    let directory = Path::new(file).parent().unwrap_or(Path::new(""));
    let mut candidates = Candidates {
        file,
        schedulers,
        plan: None,
        should_continue,
    };
    shrink::shrink(text, directory, seed, runs, &mut candidates)
}

impl Runner for Candidates<'_> {
    fn load(&mut self, text: &str) -> Result<(), ShrinkError> {
        let scenario = crate::scenario::parse(self.file, text);
        let plan = scenario.and_then(|scenario| Plan::new(self.file, scenario, self.schedulers));
        self.plan = Some(plan.map_err(|bad| ShrinkError::InvalidScenario(bad.to_string()))?);
        Ok(())
    }

    fn run(&mut self, seed: u64) -> Option<Cause> {
        let outcome = super::outcome(self.plan.as_ref()?, seed);
        let first = outcome.violations.first()?;
        let name = &first.invariant;
        let found = &first.found;
        let is_bug = outcome.verdict == Verdict::Crash || known_invariants().contains(&&**name);
        let obstacles = outcome.why.iter().map(|why| why.code);
        let obstacles = Vec::from_iter(obstacles).join(" ");
        // Include the last counted event in the cause, because the same count can be exceeded by
        // different kinds of events.
        let judged = outcome.judged.iter().find(|j| j.expectation == *name);
        let event = judged
            .and_then(|judged| judged.events.last()?.text.split_once(": "))
            .unwrap_or_default()
            .1;
        let words = without_numbers(&format!("{name}: {found} {event}"));
        // Simulated users use the same message for many causes, so distinguish zero from other
        // numbers: failing "after 0 scheduled times" differs from failing after several.
        let of_users = outcome.verdict == Verdict::Safety && !is_bug;
        let has_zero = of_users && found.contains(" 0 ") && !found.contains(" 0 more");
        let absences = ["at_least", "probe", "faults,", "operations,"];
        Some(Cause {
            key: format!("{:?} {words} {obstacles} {has_zero}", outcome.verdict),
            text: format!("{name}: {found}"),
            events: outcome.events,
            is_expectation: !is_bug,
            is_absence: absences.iter().any(|start| name.starts_with(start)),
        })
    }

    fn drawn(&mut self, seed: u64) -> Drawn {
        let plan = self.plan.as_ref();
        plan.map(|plan| plan.drawn(seed)).unwrap_or_default()
    }

    fn should_continue(&mut self, progress: &Progress) -> bool {
        (self.should_continue)(progress)
    }
}
