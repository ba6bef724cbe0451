//! Tests the predictions of Tepui's tools on cases generated from seeds. Lists each wrong or
//! missing verdict, and prints the totals.

use clap::{Args, Parser};
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use tepui_harness::contain::{Contained, contain};
use tepui_predictions::{Results, Setting, has_sharing, real};

/// How many test cases on real processes run at once per CPU core. Such a case spends most of its
/// time waiting, so one core can run several.
const REAL_CASES_PER_CORE: usize = 5;

/// Compares the predictions of tools for random changes with the actual outcomes.
#[derive(Parser)]
enum Command {
    /// Applies the changes in the simulator.
    Simulated(Flags),
    /// Applies the changes to real processes of this binary.
    Real {
        tepui: PathBuf,
        #[command(flatten)]
        flags: Flags,
    },
    /// Runs as the program of a task in a case on real processes.
    #[command(hide = true)]
    Serve { directory: PathBuf, app: String },
}

#[derive(Args)]
struct Flags {
    /// The first seed.
    first: u64,
    /// The last seed.
    last: u64,
    /// Skips the seeds whose clusters have no batch work.
    #[arg(long)]
    sharing: bool,
    /// How many cases run at once [default: one per core, or five on real processes].
    #[arg(long)]
    jobs: Option<std::num::NonZeroUsize>,
    /// Leaves the files of each seed in this directory.
    #[arg(long)]
    keep: Option<PathBuf>,
    /// Writes the counts to this Markdown file.
    #[arg(long)]
    report: Option<PathBuf>,
}

type AddCase<'a> = &'a (dyn Fn(&mut Results, u64, &Path) -> io::Result<()> + Sync);

/// Runs the cases of seeds taken from the shared counter `next`. Returns their results, and whether
/// all of them could be run.
fn run(flags: &Flags, next: &AtomicU64, add: AddCase<'_>) -> io::Result<(Results, bool)> {
    let mut results = Results::default();
    let mut is_sound = true;
    loop {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed > flags.last {
            return Ok((results, is_sound));
        }
        if flags.sharing && !has_sharing(seed) {
            continue;
        }
        let temporary = tempfile::tempdir()?;
        let parent = flags.keep.as_deref().unwrap_or(temporary.path());
        let directory = std::path::absolute(parent.join(seed.to_string()))?;
        std::fs::create_dir_all(&directory)?;
        if let Err(why) = add(&mut results, seed, &directory) {
            eprintln!("Seed {seed} has failed: {why}");
            is_sound = false;
        }
        if seed.is_multiple_of((flags.last - flags.first) / 20 + 1) {
            eprintln!("Seed {seed} of {} is done.", flags.last);
        }
    }
}

fn compare(flags: &Flags, setting: Setting, add: AddCase<'_>) -> io::Result<ExitCode> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let (threads, words) = match setting {
        Setting::Simulated => (cores, "simulated"),
        Setting::Real => (cores * REAL_CASES_PER_CORE, "real target/debug/tepui"),
    };
    let threads = flags.jobs.map_or(threads, usize::from);
    let mut results = Results::default();
    let mut is_sound = true;
    let next = AtomicU64::new(flags.first);
    std::thread::scope(|scope| {
        let start = |_| scope.spawn(|| run(flags, &next, add));
        for thread in Vec::from_iter((0..threads).map(start)) {
            let (more, is_whole) = thread.join().expect("a case has panicked")?;
            results.merge(more);
            is_sound &= is_whole;
        }
        io::Result::Ok(())
    })?;
    // The planner writes its results to standard output, so these lines go to standard error.
    for (tool, score) in &results.scores {
        let tool = tool.name();
        let lists = [
            ("false fits", &score.false_fits),
            ("false alarms", &score.false_alarms),
            ("no verdict", &score.no_verdict),
            ("unannounced preemptions", &score.unannounced),
        ];
        for (name, lines) in lists {
            for line in lines {
                eprintln!("{tool}, {name}: {line}");
            }
        }
        let counts = lists.map(|(name, lines)| format!("{name} {}", lines.len()));
        let cases = score.cases;
        let wrong = score.wrong;
        let counts = counts.join(", ");
        let preempting = score.preempting;
        eprintln!("{tool}: {cases} cases, {wrong} went wrong, {preempting} preempted; {counts}");
        is_sound &= score.false_fits.is_empty();
    }
    if let Some(path) = &flags.report {
        let first = flags.first;
        let last = flags.last;
        let only = if flags.sharing { " --sharing" } else { "" };
        let command =
            format!("cargo run -p tepui-predictions {words} {first} {last}{only} --report FILE");
        std::fs::write(path, results.report(setting, &command))?;
    }
    Ok(match is_sound {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    })
}

fn main() -> io::Result<ExitCode> {
    match Command::parse() {
        Command::Simulated(flags) => {
            compare(&flags, Setting::Simulated, &|all, seed, directory| {
                all.add_simulated(seed, directory)
            })
        }
        Command::Real { tepui, flags } => {
            // Run inside namespaces that clean up all processes at exit. Otherwise the tasks of a
            // host with a simulated power cut could outlive their agent, and this program.
            if let Contained::Over(code) = contain()? {
                return Ok(code);
            }
            let tepui = tepui.canonicalize()?;
            compare(&flags, Setting::Real, &|all, seed, directory| {
                all.add_real(seed, &tepui, directory)
            })
        }
        Command::Serve { directory, app } => {
            real::serve(&directory, &app).map(|()| ExitCode::SUCCESS)
        }
    }
}
