//! Runs the shrinker's candidates.

use crate::checker::known_invariants;
use crate::framework::Schedulers;
use crate::run::{Plan, Verdict};
use std::path::Path;
use tepui_explain::shrink::{self, Cause, Drawn, Progress, Runner, Shrunk};
use tepui_explain::without_numbers;

struct Candidates<'a> {
    file: &'a str,
    schedulers: &'a Schedulers,
    plan: Option<Plan>,
    go_on: &'a mut dyn FnMut(&Progress) -> bool,
}

/// Finds the smallest scenario that fails as `text` does with this seed, in at most so many runs.
/// `go_on` is called before each run, and ends the search by returning `false`.
///
/// # Errors
/// When the scenario is invalid or passes, or if an empty one fails in the same way.
pub fn shrink(
    (file, text): (&str, &str),
    seed: u64,
    schedulers: &Schedulers,
    runs: u64,
    go_on: &mut dyn FnMut(&Progress) -> bool,
) -> Result<Shrunk, String> {
    let directory = Path::new(file).parent().unwrap_or(Path::new(""));
    let mut candidates = Candidates {
        file,
        schedulers,
        plan: None,
        go_on,
    };
    shrink::shrink(text, directory, seed, runs, &mut candidates)
}

impl Runner for Candidates<'_> {
    fn load(&mut self, text: &str) -> Result<(), String> {
        let scenario = crate::scenario::parse(self.file, text);
        let plan = scenario.and_then(|scenario| Plan::new(self.file, scenario, self.schedulers));
        self.plan = Some(plan.map_err(|bad| bad.to_string())?);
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
        // A count may be exceeded by events of different kinds.
        let judged = outcome.judged.iter().find(|j| j.expectation == *name);
        let event = judged
            .and_then(|judged| judged.events.last()?.text.split_once(": "))
            .unwrap_or_default()
            .1;
        let words = without_numbers(&format!("{name}: {found} {event}"));
        // Simulated users have few messages for many causes. To fail "after 0 scheduled times" is
        // not the same as to fail after some.
        let of_users = outcome.verdict == Verdict::Safety && !is_bug;
        let has_zero = of_users && found.contains(" 0 ") && !found.contains(" 0 more");
        let absences = ["at_least", "probe", "faults,", "operations,"];
        Some(Cause {
            key: format!("{:?} {words} {obstacles} {has_zero}", outcome.verdict),
            text: format!("{name}: {found}"),
            events: outcome.events,
            is_demand: !is_bug,
            is_absence: absences.iter().any(|start| name.starts_with(start)),
        })
    }

    fn drawn(&mut self, seed: u64) -> Drawn {
        let plan = self.plan.as_ref();
        plan.map(|plan| plan.drawn(seed)).unwrap_or_default()
    }

    fn go_on(&mut self, progress: &Progress) -> bool {
        (self.go_on)(progress)
    }
}
