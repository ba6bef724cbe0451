//! The summary of a run over many seeds.

use super::causes::Causes;
use super::print::word;
use crate::run::{Outcome, Verdict};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;
use tepui_core::words::counted;
use tepui_render::{say, say_part};

/// How many rows of counters are printed without `--verbose`.
const ROWS_SHOWN: usize = 10;

/// Totals over many runs. Shards serialise this type, so a new field requires a default.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Summary {
    /// How many runs there were.
    pub runs: u64,
    /// The failed runs, grouped by the cause of their failure.
    pub causes: Causes,
    /// How many runs failed.
    pub failed: u64,
    events: u64,
    faults: u64,
    simulated_s: f64,
    kinds: BTreeMap<String, u64>,
    counts: BTreeMap<String, u64>,
    probes: BTreeMap<String, u64>,
    /// A histogram of the time to converge, in hundredths of a second.
    converged: BTreeMap<u64, u64>,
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
                add_to(sums, name, *count);
            }
        }
        if let Some(seconds) = outcome.converged_after_s {
            let hundredths = (seconds * 100.0).round() as u64;
            *self.converged.entry(hundredths).or_default() += 1;
        }
        if outcome.verdict == Verdict::Passed {
            return false;
        }
        self.failed += 1;
        self.causes.add(outcome)
    }

    /// Adds the runs of another summary.
    pub fn merge(&mut self, other: &Summary) {
        for (sum, count) in [
            (&mut self.runs, other.runs),
            (&mut self.failed, other.failed),
            (&mut self.events, other.events),
            (&mut self.faults, other.faults),
        ] {
            *sum = sum.saturating_add(count);
        }
        self.simulated_s += other.simulated_s;
        for (sums, others) in [
            (&mut self.kinds, &other.kinds),
            (&mut self.counts, &other.counts),
            (&mut self.probes, &other.probes),
        ] {
            for (name, count) in others {
                add_to(sums, name, *count);
            }
        }
        for (time, count) in &other.converged {
            *self.converged.entry(*time).or_default() += count;
        }
        for group in other.causes.groups() {
            self.causes.add_group(group.clone());
        }
    }

    /// The worst verdict of all runs.
    pub fn worst(&self) -> Verdict {
        let groups = self.causes.groups();
        let verdicts = groups.iter().filter_map(|group| group.verdict);
        verdicts.max().unwrap_or(Verdict::Passed)
    }

    /// The median and the longest time to converge, in seconds.
    fn convergence(&self) -> Option<(f64, f64)> {
        let half = self.converged.values().sum::<u64>() / 2;
        let mut seen = 0;
        let (median, _) = self.converged.iter().find(|(_, count)| {
            seen += **count;
            seen > half
        })?;
        let (most, _) = self.converged.last_key_value()?;
        Some((*median as f64 / 100.0, *most as f64 / 100.0))
    }

    /// Prints the summary. `busy` is the CPU time of all threads together, `wanted` the number of
    /// requested seeds.
    pub fn print(&self, file: &str, busy: Duration, wanted: u64, all: bool) {
        say!("");
        say_part!("{}", self.causes_text());
        let passed = self.runs.saturating_sub(self.failed);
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
        if let Some((median, most)) = self.convergence() {
            say!("  converged after {median:.2} s (median), {most:.2} s (slowest)");
        }
        let rows = if all { usize::MAX } else { ROWS_SHOWN };
        let faults = ranked(&self.kinds);
        let events = ranked(&self.counts);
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

    /// A paragraph for each cause of failures, with its seeds and the command that repeats it.
    pub fn causes_text(&self) -> String {
        let mut text = String::new();
        for group in self.causes.groups() {
            let how = group.verdict.map_or("", word);
            let seeds: Vec<String> = group.seeds.iter().map(ToString::to_string).collect();
            let seeds = seeds.join(", ");
            let _ = writeln!(text, "{how}, {}:", counted(&group.count, "seed"));
            let _ = writeln!(text, "  {}: {}", group.invariant, group.found);
            let _ = writeln!(
                text,
                "  smallest seeds: {seeds}; repeat: {}\n",
                group.repeat
            );
        }
        text
    }
}

fn add_to(sums: &mut BTreeMap<String, u64>, name: &str, count: u64) {
    match sums.get_mut(name) {
        Some(sum) => *sum = sum.saturating_add(count),
        None => _ = sums.insert(name.to_owned(), count),
    }
}

/// The nonzero counters, in descending order.
fn ranked(counts: &BTreeMap<String, u64>) -> Vec<(&str, u64)> {
    let counts = counts.iter().map(|(name, count)| (name.as_str(), *count));
    let mut ranked: Vec<_> = counts.filter(|(_, count)| *count > 0).collect();
    ranked.sort_by_key(|(_, count)| u64::MAX - count);
    ranked
}

fn cell(ranked: &[(&str, u64)], row: usize) -> String {
    let entry = ranked.get(row);
    entry.map_or_else(String::new, |(name, count)| format!("{count:>9}  {name}"))
}
