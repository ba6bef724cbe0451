//! Measures how CPU time and memory grow with each thing that users can have many of.

mod cost;
mod master;
mod page;
mod picture;
pub(super) mod planner;
mod programs;
mod schedulers;
mod site;

pub use programs::print_usage;

use super::Error;
use crate::Setup;
use clap::Args;
use cost::Sample;
use site::Workload;
use std::path::Path;
use std::time::Duration;

/// The larger size is this many times the usual one.
const FACTOR: usize = 10;

const PROCESSOR_CACHE: &str = "The instructions stay within the limit, as `valgrind \
    --tool=cachegrind` shows. Each takes longer, probably because less of the large cluster fits \
    into the processor's cache.";

/// The rows whose job itself needs more than linear work, each with the reason.
const REASONS: &[(&str, &str)] = &[
    ("simulated-agents", PROCESSOR_CACHE),
    ("agents", PROCESSOR_CACHE),
    ("instances", PROCESSOR_CACHE),
    (
        "versions-all-kept",
        "Each change stores the app's whole list of versions, in the format that the previous \
         release reads after a downgrade. By default that list is short.",
    ),
    (
        "domains",
        "Each reload of HAProxy needs the configuration of all apps, so ten times the apps make \
         each update ten times as large. They also arrive over a longer time, which takes more \
         updates. Collecting changes for longer would delay new domains.",
    ),
    (
        "plan-compact-running",
        "Bin packing has no known efficient solution, so the search runs until its plan reaches a \
         proven bound or its budget ends. Here it reaches the bound early in the small cluster, \
         and uses its whole budget in the large one. The budget grows more slowly than the hosts.",
    ),
    (
        "plan-compact-arriving",
        "The number of hosts is found by bisection, and each round places all tasks again. A \
         larger cluster needs more rounds, and each task chooses among more hosts.",
    ),
    ("plan-fit-shape", PROCESSOR_CACHE),
    ("plan-fragmentation", PROCESSOR_CACHE),
    ("plan-compact-moves", PROCESSOR_CACHE),
    ("plan-lose-host", PROCESSOR_CACHE),
    ("plan-grow-headroom", PROCESSOR_CACHE),
    (
        "plan-replay",
        "Under all policies but Random, each task gets the best of all hosts, from a tree. As in \
         sorting, the cost of each task grows with the logarithm of the size.",
    ),
];

/// The flags of the `growth` report.
#[derive(Args, Debug)]
pub struct Options {
    /// Measure only the rows whose names begin with one of these, such as `secrets,plan`.
    #[arg(long, value_delimiter = ',', value_name = "ROW")]
    only: Vec<String>,
    /// The usual size of all rows [default: each row has its own].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    size: Option<u16>,
    /// The most rounds of a row. Each round measures both sizes, until the result is clear.
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// How long idle daemons are observed after their work, in milliseconds.
    #[arg(long, default_value_t = 1_000)]
    settle_ms: u64,
}

/// One thing that users can have many of.
struct Row {
    name: &'static str,
    usual_size: usize,
    /// What is done with N of those things.
    description: String,
    subject: Subject,
}

enum Subject {
    Cluster(Workload),
    Simulator,
    Planner(planner::Question),
}

/// The samples of one row, at the usual size and at [`FACTOR`] times that, one for each round.
#[derive(Default)]
struct Measured {
    usual: Vec<Sample>,
    large: Vec<Sample>,
}

fn rows() -> Vec<Row> {
    let mut rows = vec![programs::simulator()];
    rows.extend(master::rows());
    rows.extend(schedulers::rows());
    rows.extend(planner::QUESTIONS.map(planner::Question::row));
    rows
}

fn selected(options: &Options) -> Result<Vec<Row>, Error> {
    let mut rows = rows();
    for prefix in &options.only {
        if !rows.iter().any(|row| row.name.starts_with(prefix)) {
            let names: Vec<&str> = rows.iter().map(|row| row.name).collect();
            let names = names.join(", ");
            return Err(Error(format!("no row '{prefix}'. The rows are: {names}")));
        }
    }
    if !options.only.is_empty() {
        rows.retain(|row| options.only.iter().any(|it| row.name.starts_with(it)));
    }
    if let Some(size) = options.size {
        for row in &mut rows {
            row.usual_size = usize::from(size);
        }
    }
    Ok(rows)
}

/// Measures and writes `growth.md`.
///
/// # Errors
/// If the work of a row was not done, for example because the binary lacks the feature. The report
/// is still written, with the other rows.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let rows = selected(options)?;
    let binary = setup.tepui()?;
    site::raise_file_limit()?;
    let mut results = Vec::new();
    let mut failed = Vec::new();
    for row in rows {
        let result = row.measure(binary, options);
        eprintln!("{}", page::summary(&row, &result));
        if result.is_err() {
            failed.push(row.name);
        }
        results.push((row, result));
    }
    page::report(&results).write(setup, "growth")?;
    if failed.is_empty() {
        return Ok(());
    }
    Err(Error(format!("not measured: {}", failed.join(", "))))
}

impl Row {
    /// Measures the two sizes in turns, so that a slow minute of the host affects both.
    fn measure(&self, binary: &Path, options: &Options) -> Result<Measured, Error> {
        let settle = Duration::from_millis(options.settle_ms);
        let sample = |size: usize| match &self.subject {
            Subject::Cluster(workload) => workload.sample(binary, size, settle),
            Subject::Simulator => programs::simulate(binary, size),
            Subject::Planner(question) => question.sample(binary, size),
        };
        let mut measured = Measured::default();
        for _ in 0..options.rounds {
            measured.usual.push(sample(self.usual_size)?);
            measured.large.push(sample(self.usual_size * FACTOR)?);
            if page::is_decided(&measured) {
                break;
            }
        }
        Ok(measured)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_belongs_to_a_row() {
        let rows = rows();
        for (name, _) in REASONS {
            assert!(rows.iter().any(|row| row.name == *name), "{name}");
        }
    }

    #[test]
    fn each_row_has_a_label_for_readers() {
        for row in rows() {
            assert_ne!(picture::label(row.name), row.name);
        }
    }
}
