//! Implements `tepui sim shrink`, which reduces a failing scenario to a smaller one that still
//! fails.

use super::WatchInterrupts;
use super::args::{EXIT_INTERRUPTED, ShrinkArguments};
use super::seeds::SEED;
use crate::framework::Schedulers;
use crate::run::Plan;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tepui_render::{progress, say_part};

/// How often a line with the progress is printed if there is no terminal for a progress bar.
const LINE_EVERY: Duration = Duration::from_secs(10);

/// Prints the smallest scenario, and returns the exit status.
pub(super) fn shrink(
    arguments: &ShrinkArguments,
    schedulers: &Schedulers,
    watch_interrupts: WatchInterrupts<'_>,
) -> Result<u8, String> {
    let plan = Plan::load_to_run(&arguments.file, schedulers).map_err(|bad| bad.to_string())?;
    let file = &plan.file;
    if !arguments.file.is_file() {
        return Err(format!(
            "{file} is read twice: save the scenario in a regular file"
        ));
    }
    let text = tepui_scenario::read_text(&arguments.file).map_err(|e| format!("{file}: {e}"))?;
    let seed = arguments.seed.or(plan.scenario.seed).unwrap_or(SEED);
    let interrupted = Arc::new(AtomicBool::new(false));
    watch_interrupts(Arc::clone(&interrupted));
    let most = arguments.runs;
    let mut said_at = Instant::now();
    let bar = progress::bar(file, most, "runs");
    let shrunk = crate::explain::shrink(file, &text, seed, schedulers, most, &mut |now| {
        bar.set_position(now.runs);
        bar.set_message(format!("{} lines", now.lines));
        if bar.is_hidden() && said_at.elapsed() >= LINE_EVERY {
            said_at = Instant::now();
            eprintln!(
                "{file}: {} lines after {} of {most} runs",
                now.lines, now.runs
            );
        }
        !interrupted.load(Ordering::Relaxed)
    });
    bar.finish_and_clear();
    let shrunk =
        shrunk.map_err(|why| format!("{file}: {}", tepui_render::plain(&why.to_string())))?;
    say_part!("{}", shrunk.text);
    let end = match shrunk.is_complete {
        true => "It cannot be shrunk further.",
        false => "The search is not complete: shrink the result again, or raise --runs.",
    };
    let lines = shrunk.text.lines().count();
    eprintln!("{file}: {lines} lines after {} runs. {end}", shrunk.runs);
    if interrupted.load(Ordering::Relaxed) {
        Ok(EXIT_INTERRUPTED)
    } else {
        Ok(0)
    }
}
