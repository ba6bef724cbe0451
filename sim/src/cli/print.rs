//! Prints results as human-readable text.

use super::args::Show;
use super::digest::digest;
use crate::observe::Timeline;
use crate::run::{Outcome, Verdict};
use crate::units::show_duration;
use std::time::Duration;
use tepui_core::words::counted;
use tepui_render::{plain, say};

/// For how many domains and apps the outages are printed.
const OUTAGES_SHOWN: usize = 10;

/// The text that is printed for a verdict.
#[must_use]
pub const fn word(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Passed => "PASSED",
        Verdict::Expectation => "FAILED: not as the scenario expects",
        Verdict::Safety => "FAILED: an invariant was violated",
        Verdict::NoProgress => "FAILED: no progress",
        Verdict::Liveness => "FAILED: the cluster did not converge",
        Verdict::Crash => "FAILED: the code panicked",
    }
}

/// Prints the timeline of one run.
pub fn timeline(timeline: &Timeline, show: &Show) {
    let lines = if show.verbose {
        Vec::from_iter(timeline.lines().iter().map(ToString::to_string))
    } else if show.from.or(show.until).is_some() || !show.node.is_empty() || !show.app.is_empty() {
        // A filter may ask for the start-up.
        digest(timeline.lines(), None)
    } else {
        digest(timeline.lines(), timeline.first_incident())
    };
    for line in lines {
        say!("{}", plain(&line));
    }
    if timeline.dropped() > 0 {
        say!("  .. and {}", counted(&timeline.dropped(), "more line"));
    }
}

/// Prints each expectation of a scenario with its result, then the verdict on the run.
pub fn outcome(outcome: &Outcome) {
    say!("");
    let outages = outcome.outage_sentences();
    for sentence in outages.iter().take(OUTAGES_SHOWN) {
        say!("  {}", plain(sentence));
    }
    if outages.len() > OUTAGES_SHOWN {
        let more = outages.len() - OUTAGES_SHOWN;
        say!("  .. and {more} more: --json has all outages");
    }
    if !outages.is_empty() {
        say!("");
    }
    for judged in &outcome.judged {
        let mark = if judged.held { "ok  " } else { "FAIL" };
        say!("  {mark} {}: {}", judged.expectation, judged.found);
        for event in &judged.events {
            say!("         {}s  {}", event.at, event.text);
        }
    }
    say!("");
    say!(
        "{} seed {}: {}",
        outcome.scenario,
        outcome.seed,
        word(outcome.verdict)
    );
    say!(
        "  {} simulated, {}, {}, {}, trace {:032x}",
        show_duration(Duration::from_secs_f64(outcome.simulated_s)),
        counted(&outcome.events, "event"),
        counted(&outcome.messages, "message"),
        counted(&outcome.faults, "fault"),
        outcome.trace_hash
    );
    if outcome.verdict != Verdict::Passed {
        // Omit the reasons here, because the explanation that follows includes them.
        failure(outcome, false);
    }
}

/// Prints why a run failed, and the command that repeats it.
pub fn failure(outcome: &Outcome, with_why: bool) {
    for violation in &outcome.violations {
        say!(
            "  {}s {} {}: {}",
            violation.at,
            violation.node,
            violation.invariant,
            violation.found
        );
    }
    if with_why {
        for why in &outcome.why {
            say!("  why: {}", plain(&why.text));
        }
    }
    say!("  repeat: {}", outcome.repeat);
}
