//! Runs scenarios as tests of a crate, with many seeds. A failure panics with its cause and the
//! command that repeats it.

use crate::cli::causes::Causes;
use crate::cli::print;
use crate::cli::seeds::run_quietly;
use crate::framework::Schedulers;
use crate::run::{Plan, Verdict};
use std::fmt::Write as _;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use tepui_core::words::counted;

/// Runs a scenario once for each of these seeds, on all cores.
///
/// # Panics
/// When the scenario is invalid or a seed fails. The message lists each cause of failure, with the
/// command that shows the timeline of the smallest seed that failed for that cause.
pub fn check(scenario: impl AsRef<Path>, schedulers: &Schedulers, seeds: RangeInclusive<u64>) {
    let plan =
        Plan::load_to_run(scenario.as_ref(), schedulers).unwrap_or_else(|bad| panic!("{bad}"));
    let failed = failures(&plan, seeds);
    assert!(failed.is_empty(), "{failed}");
}

/// Runs the plan with each of these seeds and describes the failures. Empty if every seed passed.
fn failures(plan: &Plan, seeds: RangeInclusive<u64>) -> String {
    let next = AtomicU64::new(*seeds.start());
    let causes = Mutex::new(Causes::default());
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed > *seeds.end() {
                        break;
                    }
                    let outcome = run_quietly(plan, seed, false);
                    if outcome.verdict != Verdict::Passed {
                        causes.lock().expect("no thread panics").add(&outcome);
                    }
                }
            });
        }
    });
    let causes = causes.into_inner().expect("no thread panics");
    let mut text = String::new();
    for group in causes.groups() {
        let how = group.verdict.map_or("", print::word);
        let _ = write!(
            text,
            "{how}, {} of {}\n  {}: {}\n  timeline: {}\n",
            group.count,
            counted(&(seeds.end() - seeds.start() + 1), "seed"),
            group.invariant,
            group.found,
            group.repeat
        );
    }
    text
}
