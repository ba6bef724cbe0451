//! Runs many seeds on many threads, and reports the results in order.

use super::args::RunArguments;
use super::cpu::Stopwatch;
use super::reporter::Reporter;
use super::{one, shards};
use crate::framework::Schedulers;
use crate::run::{Options, Outcome, Plan, Run, Verdict};
use std::any::Any;
use std::cell::{Cell, RefCell};
use std::ops::RangeInclusive;
use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

/// The seed that is used if neither the flags nor the scenario set one.
pub(super) const SEED: u64 = 1;

/// How often the main thread checks whether a line with the progress must be printed.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Runs the scenarios and seeds that the flags request, and returns the worst verdict. Once
/// `interrupted` is set, no further seed begins, and the results so far are printed.
///
/// # Errors
/// When a scenario is invalid or a file cannot be written.
pub fn run_all(
    arguments: &RunArguments,
    schedulers: &Schedulers,
    interrupted: &AtomicBool,
) -> Result<Verdict, String> {
    let show = &arguments.show;
    let is_filtered = show.from.or(show.until).is_some() || show.node.len() + show.app.len() > 0;
    if arguments.seeds.is_some() && (is_filtered || show.html.is_some()) {
        return Err("--html and filters are for one run: use --seed N, not --seeds".into());
    }
    if is_filtered && show.json && show.html.is_none() {
        return Err("filters select lines of the timeline or the page: leave out --json".into());
    }
    if arguments.files.len() > 1 && show.html.is_some() {
        return Err("--html writes the page of one run: name one scenario".into());
    }
    let mut plans = Vec::new();
    for file in &arguments.files {
        plans.push(Plan::load_with(file, schedulers).map_err(|bad| bad.to_string())?);
    }
    let mut worst = Verdict::Passed;
    for plan in &plans {
        let verdict = match &arguments.seeds {
            Some(seeds) => run_many(plan, arguments, seeds, interrupted)?,
            None => one::run_as_asked(plan, arguments)?,
        };
        worst = worst.max(verdict);
        let is_enough = arguments.until_failure && worst != Verdict::Passed;
        if is_enough || interrupted.load(Ordering::Relaxed) {
            break;
        }
    }
    Ok(worst)
}

/// Runs one seed without a timeline. If the code panics, this becomes the verdict.
pub(crate) fn run_quietly(plan: &Plan, seed: u64, twice: bool) -> Outcome {
    catch(|| {
        let (mut outcome, _) = Run::new(plan, seed, Options::default()).finish();
        if twice {
            check_again(plan, &mut outcome);
        }
        outcome
    })
    .unwrap_or_else(|message| Outcome::crashed(plan, seed, message))
}

/// Runs a seed again, and fails the run if the two traces differ.
pub(super) fn check_again(plan: &Plan, outcome: &mut Outcome) {
    let (again, _) = Run::new(plan, outcome.seed, Options::default()).finish();
    if again.trace_hash != outcome.trace_hash {
        outcome.verdict = Verdict::Crash;
        outcome.violations.push(crate::checker::Violation {
            at: crate::time::SimTime::ZERO,
            node: String::new(),
            invariant: "deterministic".into(),
            found: format!(
                "the same seed gave the traces {:032x} and {:032x}",
                outcome.trace_hash, again.trace_hash
            ),
        });
    }
}

thread_local! {
    /// The message of the last panic on this thread, with its position in the source code.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
    /// Whether panics of this thread are caught by [`catch`]. Other panics are reported as usual.
    static CATCHES: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work`. If it panics, returns the message of the panic as an error.
pub(crate) fn catch<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    static HOOK: std::sync::Once = std::sync::Once::new();
    HOOK.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !CATCHES.get() {
                return usual(info);
            }
            let place = info.location().map(ToString::to_string);
            let text = format!(
                "{} ({})",
                message_of(info.payload()),
                place.unwrap_or_default()
            );
            PANIC.with(|panic| *panic.borrow_mut() = Some(text));
        }));
    });
    CATCHES.set(true);
    let done = panic::catch_unwind(AssertUnwindSafe(work));
    CATCHES.set(false);
    done.map_err(|payload| {
        let said = PANIC.with(|panic| panic.borrow_mut().take());
        said.unwrap_or_else(|| message_of(payload.as_ref()))
    })
}

fn message_of(payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<String>().cloned();
    text.or_else(|| payload.downcast_ref::<&str>().map(ToString::to_string))
        .unwrap_or_else(|| "a panic without a message".into())
}

fn run_many(
    plan: &Plan,
    arguments: &RunArguments,
    all: &RangeInclusive<u64>,
    interrupted: &AtomicBool,
) -> Result<Verdict, String> {
    let seeds = (arguments.shard).map_or_else(|| Ok(all.clone()), |shard| shard.seeds(all))?;
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let jobs = arguments.jobs.unwrap_or(cores).max(1);
    let next = AtomicU64::new(*seeds.start());
    let stop = AtomicBool::new(false);
    let busy = AtomicU64::new(0);
    let (sender, receiver) = mpsc::sync_channel(4 * jobs);
    let mut reporter = Reporter::new(arguments, &plan.file, &seeds);
    thread::scope(|scope| {
        for _ in 0..jobs {
            let sender = sender.clone();
            let (next, stop, busy, seeds) = (&next, &stop, &busy, &seeds);
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) && !interrupted.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    // After the largest seed, the counter wraps.
                    if !seeds.contains(&seed) {
                        break;
                    }
                    let started = Stopwatch::start();
                    let outcome = run_quietly(plan, seed, arguments.twice);
                    let nanos = started.elapsed().as_nanos() as u64;
                    busy.fetch_add(nanos, Ordering::Relaxed);
                    if sender.send(outcome).is_err() {
                        break;
                    }
                }
            });
        }
        drop(sender);
        loop {
            match receiver.recv_timeout(LOOK_EVERY) {
                Ok(outcome) => {
                    if reporter.take(outcome) {
                        stop.store(true, Ordering::Relaxed);
                        break;
                    }
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
            reporter.show_life();
        }
        // Drop the receiver now: a worker that waits to send its last outcome would wait for ever.
        drop(receiver);
    });
    let busy = Duration::from_nanos(busy.into_inner());
    let summary = reporter.finish(busy);
    let worst = summary.worst();
    if let Some(shard) = arguments.shard.filter(|_| !arguments.show.json) {
        shards::print(&arguments.files, plan, all, shard, summary, busy);
    }
    Ok(worst)
}
