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

/// The exit status after Ctrl-C interrupted a run of many seeds: 128 plus the signal number, as in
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

/// Run failure scenarios against a simulated cluster.
#[derive(Debug, Parser)]
#[command(name = "tepui sim", max_term_width = 100)]
pub struct Arguments {
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

/// The subcommand.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run scenarios and report the results.
    Run(Box<RunArguments>),
    /// Shrink a failing scenario to the smallest one that fails for the same cause.
    Shrink(ShrinkArguments),
    /// Combine the results of runs with --shard.
    Merge(MergeArguments),
    /// Print the JSON schema of scenarios, for editors.
    Schema,
}

/// The arguments of `merge`.
#[derive(Debug, Args)]
#[command(after_help = "Exit status: the worst of all shards, and at least 1 if one is missing.")]
pub struct MergeArguments {
    /// Files with the output of the shards, or - for standard input.
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Show all counters.
    #[arg(long, short)]
    pub verbose: bool,
}

/// The arguments of `shrink`.
#[derive(Debug, Args)]
#[command(
    after_help = "Ctrl-C prints the smallest scenario so far. Exit status: 0 shrunk; 2 invalid \
                  flags, an invalid scenario or a seed that passes; 130 interrupted."
)]
pub struct ShrinkArguments {
    /// The scenario file.
    pub file: PathBuf,
    /// The failing seed. Defaults to the scenario's seed, or 1.
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// The maximum number of runs to try. The same limit gives the same result on every machine.
    #[arg(long, value_name = "N", default_value_t = 3_000)]
    pub runs: u64,
}

/// Flags that control the output of a run.
#[derive(Debug, Default, Args)]
pub struct Show {
    /// Print one JSON object for each seed to standard output, and nothing else.
    #[arg(long)]
    pub json: bool,
    /// Show all events in the timeline; with many seeds, show all counters in the summary.
    #[arg(long, short)]
    pub verbose: bool,
    /// Write an HTML report with the causes, a chart and the messages of the run (one seed only).
    #[arg(long, value_name = "FILE")]
    pub html: Option<PathBuf>,
    /// Show only events that involve these nodes, such as agent-3,master-1.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub node: Vec<String>,
    /// Show only faults, and events that involve these apps, jobs or services.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub app: Vec<String>,
    /// Hide events before this time, such as 20s.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub from: Option<Duration>,
    /// Hide events after this time.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub until: Option<Duration>,
}

/// The arguments of `run`.
#[derive(Debug, Args)]
#[command(
    after_help = "Exit status: 0 passed, 1 an expectation was not met, 2 invalid flags or an \
                  invalid scenario, 3 an invariant was violated (safety), 4 the cluster did not \
                  converge (liveness), 5 the code panicked, 6 no progress, 130 interrupted. With \
                  several seeds, the worst result counts."
)]
pub struct RunArguments {
    /// Scenario files or directories. A directory is searched recursively for .yaml and .yml files,
    /// which run in the order of their paths.
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// The seed for all random decisions in the run. Defaults to the scenario's seed, or 1.
    #[arg(long, value_name = "N", conflicts_with = "seeds")]
    pub seed: Option<u64>,
    /// Run all seeds from A to B, inclusive.
    #[arg(long, value_name = "A..B", value_parser = parse_seeds)]
    pub seeds: Option<RangeInclusive<u64>>,
    /// Split the seeds into N equal parts and run only part I. Use `merge` to combine the outputs.
    #[arg(long, value_name = "I/N", requires = "seeds", conflicts_with_all = ["seed", "record"])]
    pub shard: Option<Shard>,
    /// The number of threads. Defaults to one per core.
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
