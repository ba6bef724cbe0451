//! Reports the results of many seeds while they run, in the order of the seeds, and shows the
//! progress.

use super::args::RunArguments;
use super::summary::Summary;
use super::{json, print};
use crate::run::{Outcome, Verdict};
use crate::units::show_duration;
use indicatif::ProgressBar;
use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};
use tepui_render::{progress, say};

/// How often a line with the progress is printed if there is no terminal for a progress bar.
const LINE_EVERY: Duration = Duration::from_secs(10);

/// Collects the outcomes of simulation runs, which may finish in any order. Reports them in the
/// order of their seeds, and adds them to a summary.
pub struct Reporter<'a> {
    arguments: &'a RunArguments,
    file: &'a str,
    bar: ProgressBar,
    wanted: u64,
    next: u64,
    early: BTreeMap<u64, Outcome>,
    summary: Summary,
    done: u64,
    started: Instant,
    line_at: Option<Instant>,
}

impl<'a> Reporter<'a> {
    /// A reporter for a run over these seeds. The run begins now.
    pub fn new(
        arguments: &'a RunArguments,
        file: &'a str,
        seeds: &RangeInclusive<u64>,
    ) -> Reporter<'a> {
        let wanted = (seeds.end() - seeds.start()).saturating_add(1);
        let bar = if arguments.show.json {
            ProgressBar::hidden()
        } else {
            progress::bar(file, wanted, "seeds")
        };
        let started = Instant::now();
        let has_bar = std::io::stderr().is_terminal() && !arguments.show.json;
        Reporter {
            arguments,
            file,
            bar,
            wanted,
            next: *seeds.start(),
            early: BTreeMap::new(),
            summary: Summary::default(),
            done: 0,
            started,
            line_at: (!has_bar).then(|| started + LINE_EVERY),
        }
    }

    /// Adds the outcome of one seed. Returns `true` if no more seeds need to run.
    pub fn take(&mut self, outcome: Outcome) -> bool {
        self.bar.inc(1);
        self.done += 1;
        self.early.insert(outcome.seed, outcome);
        while let Some(outcome) = self.early.remove(&self.next) {
            self.next = self.next.wrapping_add(1);
            self.report(&outcome);
            if self.arguments.until_failure && outcome.verdict != Verdict::Passed {
                return true;
            }
        }
        false
    }

    /// Prints one line for each seed with `--json`. Otherwise, prints only the first failure of
    /// each cause.
    fn report(&mut self, outcome: &Outcome) {
        let is_new_cause = self.summary.add(outcome);
        if self.arguments.show.json {
            say!("{}", json::line(outcome));
        } else if is_new_cause {
            self.bar.suspend(|| {
                say!("seed {}: {}", outcome.seed, print::word(outcome.verdict));
                print::failure(outcome, true);
            });
        }
    }

    /// Prints a line with the progress, if the last one was printed long enough ago.
    pub fn show_life(&mut self) {
        let now = Instant::now();
        if self.line_at.is_none_or(|at| at > now) {
            return;
        }
        self.line_at = Some(now + LINE_EVERY);
        let elapsed = now - self.started;
        let left = elapsed.mul_f64((self.wanted - self.done) as f64 / self.done.max(1) as f64);
        eprintln!(
            "{}: {} of {} seeds, {} failed, {:.1} seeds/s, {} left",
            self.file,
            self.done,
            self.wanted,
            self.summary.failed,
            self.done as f64 / elapsed.as_secs_f64(),
            show_duration(Duration::from_secs(left.as_secs()))
        );
    }

    /// Prints the summary, and returns it.
    pub fn finish(mut self, busy: Duration) -> Summary {
        // If the run stopped early, some outcomes are still buffered behind a smaller seed. Count
        // them too.
        for outcome in std::mem::take(&mut self.early).into_values() {
            self.report(&outcome);
        }
        self.bar.finish_and_clear();
        if !self.arguments.show.json {
            let all = self.arguments.show.verbose;
            self.summary.print(self.file, busy, self.wanted, all);
        }
        self.summary
    }
}
