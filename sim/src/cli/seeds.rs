//! Runs many seeds on many threads, and reports the results in order.

use super::args::RunArguments;
use super::cpu::Stopwatch;
use super::junit::{Case, Report, Status};
use super::reporter::Reporter;
use super::summary::Summary;
use super::{files, one, shards};
use crate::framework::Schedulers;
use crate::run::{Options, Outcome, Plan, Run, Verdict};
use std::any::Any;
use std::cell::{Cell, RefCell};
use std::ops::RangeInclusive;
use std::panic::{self, AssertUnwindSafe};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};
use tepui_core::words::counted;
use tepui_render::{plain, say};

/// The seed that is used if neither the flags nor the scenario set one.
pub(super) const SEED: u64 = 1;

/// How often the main thread checks whether a line with the progress must be printed.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Runs the scenarios and seeds that the flags request, and returns the worst verdict. Once
/// `interrupted` is set, no further seed starts, and the results so far are printed.
///
/// # Errors
/// If a scenario is invalid or a file cannot be written.
pub(super) fn run_all(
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
    let files = files::scenarios(&arguments.files)?;
    if files.len() > 1 && show.html.is_some() {
        return Err("--html writes the page of one run: name one scenario".into());
    }
    let report = (arguments.junit.as_ref()).map(|path| Report::create(path, &files));
    let report = report.transpose()?;
    let mut cases: Vec<Case> = files.iter().map(|file| Case::not_run(file)).collect();
    let worst = run_files(&files, arguments, schedulers, interrupted, &mut cases);
    if let Some(report) = report {
        report.write(&cases)?;
    }
    // A shard's output must end with its result line, so print no totals after it.
    let is_for_people = !show.json && arguments.shard.is_none();
    if worst.is_ok() && is_for_people && files != arguments.files {
        print_totals(&cases);
    }
    worst
}

/// Runs the scenario files, and stores each file's result in its entry in `cases`.
fn run_files(
    files: &[PathBuf],
    arguments: &RunArguments,
    schedulers: &Schedulers,
    interrupted: &AtomicBool,
    cases: &mut [Case],
) -> Result<Verdict, String> {
    let invalid = |case: &mut Case, why: String| {
        case.status = Status::Invalid(why.clone());
        why
    };
    let mut plans = Vec::new();
    for (file, case) in files.iter().zip(cases.iter_mut()) {
        let plan = Plan::load_to_run(file, schedulers);
        plans.push(plan.map_err(|bad| invalid(case, bad.to_string()))?);
    }
    let mut worst = Verdict::Passed;
    for (plan, case) in plans.iter().zip(cases) {
        let started = Instant::now();
        let result = run_plan(plan, files, arguments, interrupted);
        let (verdict, status) = result.map_err(|why| invalid(case, why))?;
        case.took = started.elapsed();
        case.status = status;
        worst = worst.max(verdict);
        let is_enough = arguments.until_failure && worst != Verdict::Passed;
        if is_enough || interrupted.load(Ordering::Relaxed) {
            break;
        }
    }
    Ok(worst)
}

fn run_plan(
    plan: &Plan,
    files: &[PathBuf],
    arguments: &RunArguments,
    interrupted: &AtomicBool,
) -> Result<(Verdict, Status), String> {
    let Some(all) = &arguments.seeds else {
        let mut summary = Summary::default();
        summary.add(&one::run_as_asked(plan, arguments)?);
        return Ok((summary.worst(), Status::of(&summary, 1)));
    };
    let seeds = (arguments.shard).map_or_else(|| Ok(all.clone()), |shard| shard.seeds(all))?;
    let (summary, busy) = run_many(plan, arguments, &seeds, interrupted);
    let wanted = (seeds.end() - seeds.start()).saturating_add(1);
    let result = (summary.worst(), Status::of(&summary, wanted));
    if !arguments.show.json
        && let Some(shard) = arguments.shard
    {
        shards::print(files, plan, all, shard, summary, busy);
    }
    Ok(result)
}

/// Lists the failed scenarios after a directory was run, because their own output may have scrolled
/// far up.
fn print_totals(cases: &[Case]) {
    say!("");
    let mut passed = 0;
    let mut failed = 0;
    for case in cases {
        match &case.status {
            Status::Passed => passed += 1,
            Status::Failed { message, .. } => {
                failed += 1;
                say!("{}: {message}", plain(&case.file));
            }
            Status::Invalid(_) | Status::Skipped(_) => {}
        }
    }
    let all = counted(&cases.len(), "scenario");
    say!("{all}, {passed} passed, {failed} failed");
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

/// Runs the seeds on several threads. Returns the results, and the CPU time of all threads.
fn run_many(
    plan: &Plan,
    arguments: &RunArguments,
    seeds: &RangeInclusive<u64>,
    interrupted: &AtomicBool,
) -> (Summary, Duration) {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let jobs = arguments.jobs.unwrap_or(cores).max(1);
    let next = AtomicU64::new(*seeds.start());
    let stop = AtomicBool::new(false);
    let busy = AtomicU64::new(0);
    let (sender, receiver) = mpsc::sync_channel(4 * jobs);
    let mut reporter = Reporter::new(arguments, &plan.file, seeds);
    thread::scope(|scope| {
        for _ in 0..jobs {
            let sender = sender.clone();
            let next = &next;
            let stop = &stop;
            let busy = &busy;
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) && !interrupted.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    // Check both bounds, because the counter wraps around after the largest
                    // possible seed.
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
        // Drop the receiver now: a worker that waits to send its last outcome would wait forever.
        drop(receiver);
    });
    let busy = Duration::from_nanos(busy.into_inner());
    (reporter.finish(busy), busy)
}
