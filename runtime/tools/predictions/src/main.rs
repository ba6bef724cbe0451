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
}

fn main() -> ExitCode {
    let flags = Flags::parse();
    let temporary = tempfile::tempdir().expect("there is a temporary directory");
    let folder = flags.keep.as_deref().unwrap_or(temporary.path());
    let (mut results, mut is_sound) = (Results::default(), true);
    for seed in flags.first..=flags.last {
        if let Err(why) = results.add(seed, folder) {
            eprintln!("{why}");
            is_sound = false;
        }
    }
    for (tool, score) in &results.scores {
        let lists = [
            ("false fits", &score.false_fits),
            ("false alarms", &score.false_alarms),
            ("no verdict", &score.no_verdict),
        ];
        for (name, lines) in lists {
            lines
                .iter()
                .for_each(|line| eprintln!("{tool}, {name}: {line}"));
        }
        let counts = lists.map(|(name, lines)| format!("{name} {}", lines.len()));
        let (cases, wrong, counts) = (score.cases, score.wrong, counts.join(", "));
        eprintln!("{tool}: {cases} cases, {wrong} went wrong; {counts}");
        is_sound &= score.false_fits.is_empty();
    }
    eprintln!("Went wrong with: {:?}", results.wrong_with);
    if is_sound {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
