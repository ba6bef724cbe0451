//! Runs seeds, lists each wrong or missing verdict, and prints the counts.

use clap::Parser;
use std::path::PathBuf;
use std::process::ExitCode;
use tepui_predictions::Results;

/// Compares what tools predict about random changes with what these changes then do.
#[derive(Parser)]
struct Flags {
    /// The first seed.
    first: u64,
    /// The last seed.
    last: u64,
    /// Leaves the files of the last seed in this directory.
    #[arg(long)]
    keep: Option<PathBuf>,
    /// Writes the counts to this Markdown file.
    #[arg(long)]
    report: Option<PathBuf>,
}

/// Also returns whether all cases could be run.
fn run(seeds: impl Iterator<Item = u64>, flags: &Flags) -> std::io::Result<(Results, bool)> {
    let temporary = tempfile::tempdir()?;
    let (mut results, mut is_sound) = (Results::default(), true);
    for seed in seeds {
        let kept = flags.keep.as_deref().filter(|_| seed == flags.last);
        if let Err(why) = results.add(seed, kept.unwrap_or(temporary.path())) {
            eprintln!("{why}");
            is_sound = false;
        }
        if seed % 100 == 0 {
            eprintln!("Seed {seed} of {} is done.", flags.last);
        }
    }
    Ok((results, is_sound))
}

fn main() -> std::io::Result<ExitCode> {
    let flags = &Flags::parse();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let (mut results, mut is_sound) = (Results::default(), true);
    std::thread::scope(|scope| {
        let seeds = |core| (flags.first..=flags.last).skip(core).step_by(cores);
        let start = |core| scope.spawn(move || run(seeds(core), flags));
        for thread in Vec::from_iter((0..cores).map(start)) {
            let (more, is_whole) = thread.join().expect("a case has panicked")?;
            results.merge(more);
            is_sound &= is_whole;
        }
        std::io::Result::Ok(())
    })?;
    // The planner writes its answers to standard output, so these lines go elsewhere.
    for (tool, score) in &results.scores {
        let lists = [
            ("false fits", &score.false_fits),
            ("false alarms", &score.false_alarms),
            ("no verdict", &score.no_verdict),
        ];
        for (name, lines) in lists {
            for line in lines {
                eprintln!("{tool}, {name}: {line}");
            }
        }
        let counts = lists.map(|(name, lines)| format!("{name} {}", lines.len()));
        let (cases, wrong, counts) = (score.cases, score.wrong, counts.join(", "));
        eprintln!("{tool}: {cases} cases, {wrong} went wrong; {counts}");
        is_sound &= score.false_fits.is_empty();
    }
    if let Some(path) = &flags.report {
        let (first, last) = (flags.first, flags.last);
        let command = format!("cargo run -p tepui-predictions -- {first} {last} --report FILE");
        std::fs::write(path, results.report(&command))?;
    }
    Ok(match is_sound {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    })
}
