//! The summary of a run over many seeds.

use super::causes::Causes;
use super::print::word;
use crate::run::{Outcome, Verdict};
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::words::counted;
use tepui_show::say;

/// How many rows of counters are printed without `--verbose`.
const ROWS_SHOWN: usize = 10;

/// Sums over many runs.
#[derive(Debug, Default)]
pub struct Summary {
    runs: u64,
    /// Why runs failed.
    pub causes: Causes,
    /// How many runs failed.
    pub failed: u64,
    events: u64,
    faults: u64,
    simulated_s: f64,
    kinds: BTreeMap<&'static str, u64>,
    counts: BTreeMap<&'static str, u64>,
    probes: BTreeMap<&'static str, u64>,
    converged_s: Vec<f64>,
}

impl Summary {
    /// Adds a run. Returns `true` if it failed, and no earlier run failed for the same cause.
    pub fn add(&mut self, outcome: &Outcome) -> bool {
        self.runs += 1;
        self.events += outcome.events;
        self.faults += outcome.faults;
        self.simulated_s += outcome.simulated_s;
        for (sums, of_run) in [
            (&mut self.kinds, &outcome.kinds),
            (&mut self.counts, &outcome.counts),
            (&mut self.probes, &outcome.probes),
        ] {
            for (name, count) in of_run {
                *sums.entry(name).or_default() += count;
            }
        }
        self.converged_s.extend(outcome.converged_after_s);
        if outcome.verdict == Verdict::Passed {
            return false;
        }
        self.failed += 1;
        self.causes.add(outcome)
    }

    /// Prints the summary. `busy` is the CPU time of all threads together, `wanted` the number of
    /// requested seeds.
    pub fn print(&mut self, file: &str, busy: Duration, wanted: u64, all: bool) {
        say!("");
        self.print_causes();
        let passed = self.runs - self.failed;
        say!(
            "{file}: {}, {passed} passed, {} failed",
            counted(&self.runs, "seed"),
            self.failed
        );
        if self.runs < wanted {
            say!(
                "  ended early: {} of {} did not run",
                wanted - self.runs,
                counted(&wanted, "seed")
            );
        }
        let busy_s = busy.as_secs_f64().max(1e-9);
        say!(
            "  {:.2} M events/s a core, {:.1} cluster-hours a CPU-minute, {:.1} faults a \
             simulated minute",
            self.events as f64 / busy_s / 1e6,
            self.simulated_s / 3600.0 / (busy_s / 60.0),
            self.faults as f64 / (self.simulated_s / 60.0).max(1e-9)
        );
        self.converged_s.sort_by(f64::total_cmp);
        if let (Some(median), Some(most)) = (
            self.converged_s.get(self.converged_s.len() / 2),
            self.converged_s.last(),
        ) {
            say!("  converged after {median:.2} s (median), {most:.2} s (slowest)");
        }
        let rows = if all { usize::MAX } else { ROWS_SHOWN };
        let (faults, events) = (ranked(&self.kinds), ranked(&self.counts));
        say!("");
        say!("  {:<30} {}", "faults", "events");
        for row in 0..faults.len().max(events.len()).min(rows) {
            say!("  {:<30} {}", cell(&faults, row), cell(&events, row));
        }
        if all {
            say!("");
            for (name, count) in ranked(&self.probes) {
                say!("  {count:>12}  {name}");
            }
        } else {
            say!("  (--verbose shows all counters)");
        }
    }

    fn print_causes(&self) {
        for group in self.causes.groups() {
            let how = group.verdict.map_or("", word);
            say!("{how}, {}:", counted(&group.count, "seed"));
            say!("  {}: {}", group.invariant, group.found);
            let seeds: Vec<String> = group.seeds.iter().map(ToString::to_string).collect();
            say!(
                "  smallest seeds: {}; repeat: {}",
                seeds.join(", "),
                group.repeat
            );
            say!("");
        }
    }
}

/// The counters without zeros, in descending order.
fn ranked(counts: &BTreeMap<&'static str, u64>) -> Vec<(&'static str, u64)> {
    let counts = counts.iter().map(|(name, count)| (*name, *count));
    let mut ranked: Vec<_> = counts.filter(|(_, count)| *count > 0).collect();
    ranked.sort_by_key(|(_, count)| u64::MAX - count);
    ranked
}

fn cell(ranked: &[(&'static str, u64)], row: usize) -> String {
    let entry = ranked.get(row);
    entry.map_or_else(String::new, |(name, count)| format!("{count:>9}  {name}"))
}
