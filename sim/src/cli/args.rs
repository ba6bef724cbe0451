//! The command line flags of `tepui sim`.

use super::shards::Shard;
use crate::run::Verdict;
use crate::units::{parse_duration, parse_seeds};
use clap::{Args, Parser, Subcommand};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

/// The exit status for invalid flags or an invalid scenario. clap uses the same one.
pub const EXIT_BAD: u8 = 2;

/// The exit status after Ctrl-C ended a run of many seeds: 128 plus the signal's number, as in
/// shells.
pub const EXIT_INTERRUPTED: u8 = 130;

/// The exit status for a verdict.
#[must_use]
pub const fn exit_code(verdict: Verdict) -> u8 {
    match verdict {
        Verdict::Passed => 0,
        Verdict::Expectation => 1,
        Verdict::Safety => 3,
        Verdict::Liveness => 4,
        Verdict::Crash => 5,
        Verdict::NoProgress => 6,
    }
}

/// Replay failure scenarios against the core, in simulated time.
#[derive(Debug, Parser)]
#[command(name = "tepui sim", max_term_width = 100)]
pub struct Arguments {
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// What to do.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run scenarios and report the results.
    Run(Box<RunArguments>),
    /// Print the smallest scenario that fails for the same cause as a seed.
    Shrink(ShrinkArguments),
    /// Add up the results of runs with --shard.
    Merge(MergeArguments),
    /// Print the JSON schema of scenarios, for editors.
    Schema,
}

/// What to add up.
#[derive(Debug, Args)]
#[command(after_help = "Exit status: the worst of all shards, and at least 1 if one is missing.")]
pub struct MergeArguments {
    /// Files with the output of the shards; - is standard input.
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Show all counters.
    #[arg(long, short)]
    pub verbose: bool,
}

/// What to shrink.
#[derive(Debug, Args)]
#[command(
    after_help = "Ctrl-C prints the smallest scenario so far. Exit status: 0 shrunk, 2 bad \
                        flags, a bad scenario or a seed that passes, 130 interrupted."
)]
pub struct ShrinkArguments {
    /// The scenario.
    pub file: PathBuf,
    /// The seed that fails; by default that of the scenario, or 1.
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// The most runs to try. The same number gives the same result on every machine.
    #[arg(long, value_name = "N", default_value_t = 3_000)]
    pub runs: u64,
}

/// How to show a run.
#[derive(Debug, Default, Args)]
pub struct Show {
    /// Print one JSON object for each seed to standard output, and nothing else.
    #[arg(long)]
    pub json: bool,
    /// Show all events in the timeline; with many seeds, show all counters in the summary.
    #[arg(long, short)]
    pub verbose: bool,
    /// Write a page with the causes, a picture and the messages of the run (one seed only).
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
    /// Show only what concerns these nodes, such as agent-3,master-1.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub node: Vec<String>,
    /// Show only faults, and what concerns these apps, jobs or services.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub app: Vec<String>,
    /// Show nothing before this time, such as 20s.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub from: Option<Duration>,
    /// Show nothing after this time.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub until: Option<Duration>,
}

/// How to run.
#[derive(Debug, Args)]
#[command(
    after_help = "Exit status: 0 passed, 1 not as the scenario expects, 2 bad flags or a bad \
                        scenario, 3 a promise was broken (safety), 4 the cluster did not converge \
                        (liveness), 5 the code panicked, 6 no progress, 130 interrupted. With \
                        several seeds, the worst."
)]
pub struct RunArguments {
    /// Scenario files, or directories: then all .yaml and .yml files below them, by name.
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// The seed of all random decisions in the run; by default that of the scenario, or 1.
    #[arg(long, value_name = "N", conflicts_with = "seeds")]
    pub seed: Option<u64>,
    /// Run all seeds from A to B, both included.
    #[arg(long, value_name = "A..B", value_parser = parse_seeds)]
    pub seeds: Option<RangeInclusive<u64>>,
    /// Run only part I of N equal parts of the seeds; `merge` adds up the outputs.
    #[arg(long, value_name = "I/N", requires = "seeds", conflicts_with_all = ["seed", "record"])]
    pub shard: Option<Shard>,
    /// The number of threads; by default one for each core.
    #[arg(long, value_name = "N")]
    pub jobs: Option<usize>,
    #[command(flatten)]
    pub show: Show,
    /// Write the results as JUnit XML, with one test case for each scenario.
    #[arg(long, value_name = "FILE")]
    pub junit: Option<PathBuf>,
    /// Stop at the first seed that does not pass.
    #[arg(long)]
    pub until_failure: bool,
    /// Run each seed twice and fail unless both traces are equal.
    #[arg(long)]
    pub twice: bool,
    /// Write every input and effect of every node to this file (one seed only).
    #[arg(long, value_name = "FILE", conflicts_with = "seeds")]
    pub record: Option<PathBuf>,
}
