//! Runs each fuzz target under libFuzzer, and lists how far it got.

use super::{Error, NO_TASKS, at};
use crate::units::rounded;
use crate::{Report, Setup};
use clap::Args;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use tepui_render::{Cell, Table};

const SCRIPT: &str = "runtime/fuzz/run";
const TARGETS: &str = "runtime/fuzz/src/bin";

/// The flags of the `fuzz` report.
#[derive(Args, Debug)]
pub struct Options {
    /// How long each target runs.
    #[arg(long, default_value_t = 45, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
    /// The directory for the output of the runs, with a file TARGET.log for each.
    #[arg(long, default_value = "target/fuzz")]
    scratch: PathBuf,
    /// Run nothing: only read the files in --scratch, which must be from this checkout's code.
    #[arg(long)]
    no_measure: bool,
}

/// The statistics of a run that ended without a finding.
#[derive(Debug, PartialEq, Eq)]
struct Run {
    seconds: usize,
    inputs: usize,
    edges: usize,
    peak_mb: usize,
}

impl Run {
    /// Reads libFuzzer's output. It prints `Done` only if no input has failed.
    fn read(log: &str) -> Option<Run> {
        let number_after = |text: &str, word: &str| {
            let (_, rest) = text.rsplit_once(word)?;
            rest.split_whitespace().next()?.parse().ok()
        };
        let done = log.lines().rfind(|line| line.starts_with("Done "))?;
        Some(Run {
            seconds: number_after(done, " runs in ")?,
            inputs: number_after(done, "Done ")?,
            edges: number_after(log, " cov: ")?,
            peak_mb: number_after(log, "stat::peak_rss_mb:")?,
        })
    }
}

/// Runs the targets and writes `fuzz.md`.
///
/// # Errors
/// If a target does not build, or fails on an input.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let targets = targets()?;
    let log = |target: &str| options.scratch.join(format!("{target}.log"));
    if !options.no_measure {
        at(
            options.scratch.display(),
            fs::create_dir_all(&options.scratch),
        )?;
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        for group in targets.chunks(cores) {
            eprintln!("{}", group.join(", "));
            let mut children = Vec::new();
            for target in group {
                let mut command = Command::new(SCRIPT);
                // With its own features, each target would compile the shared packages again.
                command.arg("--all-features").arg(target);
                command.arg(options.seconds.to_string());
                children.push(at(
                    SCRIPT,
                    command.stderr(File::create(log(target))?).spawn(),
                )?);
            }
            for mut child in children {
                // The log shows the outcome.
                child.wait()?;
            }
        }
    }
    let mut table = Table::new(&["target", "seconds", "inputs", "covered edges", "peak MB"]);
    let mut shortest = usize::MAX;
    let mut inputs = 0;
    let mut failed = Vec::new();
    for target in &targets {
        let file = log(target);
        let text = at(file.display(), fs::read(&file))?;
        let Some(run) = Run::read(&String::from_utf8_lossy(&text)) else {
            failed.push(file.display().to_string());
            continue;
        };
        inputs += run.inputs;
        shortest = shortest.min(run.seconds);
        let numbers = [run.seconds, run.inputs, run.edges, run.peak_mb].map(Cell::from);
        table.row([Cell::from(target.as_str())].into_iter().chain(numbers));
    }
    if !failed.is_empty() {
        return Err(Error(format!(
            "targets have failed: see {}",
            failed.join(", ")
        )));
    }
    let mut report = Report::new("Fuzzing", NO_TASKS);
    report.build("release, with counters for coverage");
    report.result(format!(
        "None of {} generated inputs made one of {} fuzz targets fail.",
        rounded(inputs as f64),
        targets.len()
    ));
    report.method(format!(
        "Each target ran under libFuzzer for at least {shortest} s. A target fails if it panics, \
         violates an assertion, needs 10 s for one input, or uses 2 GiB of memory. \
         `runtime/fuzz/README.md` describes the targets."
    ));
    report.data("fuzz", table);
    report.write(setup, "fuzz")
}

fn targets() -> Result<Vec<String>, Error> {
    let mut targets = Vec::new();
    for file in at(TARGETS, fs::read_dir(Path::new(TARGETS)))? {
        let name = file?.file_name().to_string_lossy().into_owned();
        targets.extend(name.strip_suffix(".rs").map(String::from));
    }
    targets.sort();
    Ok(targets)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_run_that_reached_its_end_counts() {
        let progress = "#2\tINITED cov: 9 ft: 9\n#77\tDONE   cov: 41 ft: 80\n";
        let statistics = "stat::number_of_executed_units: 77\nstat::peak_rss_mb:     30\n";
        let passed = format!("{progress}Done 77 runs in 601 second(s)\n{statistics}");
        let run = Run {
            seconds: 601,
            inputs: 77,
            edges: 41,
            peak_mb: 30,
        };
        assert_eq!(Run::read(&passed), Some(run));
        let crashed = format!("{progress}SUMMARY: libFuzzer: deadly signal\n{statistics}");
        assert_eq!(Run::read(&crashed), None);
    }
}
