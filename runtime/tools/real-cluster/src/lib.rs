//! `tepui sim run FILE --real`: runs a scenario on real processes, and compares that run with the
//! simulated one. The guide is `sim/docs/real.md`.
//!
//! The scenario is simulated first, and the real nodes get the configurations of the simulated
//! ones. All processes run in namespaces that end with this program. Events are read from the logs
//! of the nodes, whose lines are the same as those of the simulator's timeline.

mod apps;
mod definitions;
mod goals;
mod hosts;
mod lines;
mod program;
mod refusals;
mod report;
mod requests;
mod scheduler;
mod settings;
mod stand_in;
mod steps;
mod targets;
mod timings;
mod trial;
mod watch;

use clap::{CommandFactory, FromArgMatches, Parser};
use std::ffi::OsString;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use tepui_harness::contain::{Contained, contain_with_directory};
use tepui_process::cli::{Failure, process, report};
use tepui_sim::author::Schedulers;
use tepui_sim::cli::exit_code;
use tepui_sim::run::{Options, Outcome, Plan, Run, Verdict};
use tepui_sim::world::World;

/// The exit status if this host cannot carry out the run.
const EXIT_HOST: u8 = 7;

/// Run one scenario with one seed on real processes, and compare it with the simulated run.
#[derive(Debug, Parser)]
#[command(name = "tepui sim run", max_term_width = 100)]
#[command(
    after_help = "Exit status: as without --real, the worse of both runs; 7 if this host \
                        cannot carry out the run."
)]
struct RealFlags {
    /// The scenario.
    file: PathBuf,
    /// Start masters, agents and schedulers on this host, in namespaces of their own.
    #[arg(long, required = true)]
    real: bool,
    /// The seed of the jobs and of random targets; by default that of the scenario, or 1.
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Print one JSON object with the results of both runs to standard output.
    #[arg(long)]
    json: bool,
    /// Show every line that masters and schedulers log, not only the main events.
    #[arg(long, short)]
    verbose: bool,
    /// Run as a scheduler of a real run. FILE is its directory.
    #[arg(long = "as_scheduler", hide = true)]
    as_scheduler: bool,
    /// Run as the stand-in program for an app. FILE describes how it behaves.
    #[arg(long = "as_app", hide = true)]
    as_app: bool,
}

/// Runs `tepui sim ARGUMENTS` if they begin with `run` and contain `--real`, and otherwise returns
/// `None`. The program must be `tepui` and have only one thread: it starts itself again.
#[must_use]
pub fn run(arguments: &[OsString], schedulers: &Schedulers) -> Option<ExitCode> {
    if arguments.first()? != "run" || !arguments.iter().any(|word| word == "--real") {
        return None;
    }
    let command = tepui_render::with_both_spellings(RealFlags::command());
    let matches = command
        .bin_name("tepui sim run")
        .get_matches_from(arguments);
    let flags = RealFlags::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let result = match flags {
        RealFlags {
            as_scheduler: true, ..
        } => scheduler::run(&flags.file),
        RealFlags { as_app: true, .. } => process::block_on(1, async {
            let ended = program::run(&flags.file.to_string_lossy()).await;
            ended
                .map(ExitCode::from)
                .map_err(|error| Failure::run(error.to_string()))
        }),
        _ => contained(&flags, schedulers),
    };
    Some(result.unwrap_or_else(|failure| {
        for line in failure.message.lines() {
            report(tepui_render::plain(line));
        }
        ExitCode::from(failure.code)
    }))
}

fn contained(flags: &RealFlags, schedulers: &Schedulers) -> Result<ExitCode, Failure> {
    let contained = contain_with_directory();
    if let Ok((Contained::Over(code), _)) = contained {
        return Ok(code);
    }
    // Reject unsupported scenarios before checking the host, because another host would not help.
    let simulated = Simulated::run(&flags.file, flags.seed, schedulers)?;
    let (_, directory) = contained.map_err(|error| Failure {
        message: format!(
            "--real needs a temporary directory and namespaces of its own: {error}. Run it as \
             root, or on a host that allows user namespaces"
        ),
        code: EXIT_HOST,
    })?;
    let real = trial::run(&simulated, &directory, flags.verbose);
    if !real
        .as_ref()
        .is_ok_and(|real| real.verdict == Verdict::Passed)
    {
        match hosts::keep_logs(&directory) {
            Ok(None) => {}
            Ok(Some(kept)) => report(format!("the logs of the nodes are in {}", kept.display())),
            Err(error) => report(format!("cannot keep the logs of the nodes: {error}")),
        }
    }
    let real = real.map_err(|error| Failure {
        message: format!("the real run cannot continue: {error}"),
        code: EXIT_HOST,
    })?;
    match flags.json {
        true => report::json(&simulated, &real),
        false => report::text(&simulated, &real),
    }
    Ok(exit_code(real.verdict.max(simulated.outcome.verdict)).into())
}

/// The simulated run of a scenario that can also run on real processes.
struct Simulated {
    plan: Plan,
    outcome: Outcome,
    /// The simulated nodes, configured for this seed and its variants.
    world: World,
}

impl Simulated {
    fn run(file: &Path, seed: Option<u64>, schedulers: &Schedulers) -> Result<Self, Failure> {
        let plan = Plan::load_to_run(file, schedulers);
        Simulated::of(plan.map_err(|bad| Failure::usage(bad.to_string()))?, seed)
    }

    fn of(plan: Plan, seed: Option<u64>) -> Result<Self, Failure> {
        // Check the limits first: the simulation of a large cluster would take long.
        refusals::refuse(&plan.file, &refusals::of_plan(&plan))?;
        let seed = seed.or(plan.scenario.seed).unwrap_or(1);
        let mut options = Options::default();
        (options.timeline, options.chatty) = (true, true);
        let run = AssertUnwindSafe(|| Run::new(&plan, seed, options).finish());
        let (outcome, world) = catch_unwind(run).map_err(|_| Failure {
            message: format!("the simulated run panicked: {}", plan.repeat(seed)),
            code: exit_code(Verdict::Crash),
        })?;
        refusals::refuse(&plan.file, &refusals::of_run(&outcome, &world))?;
        Ok(Simulated {
            plan,
            outcome,
            world,
        })
    }
}
