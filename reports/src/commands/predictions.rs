//! Publishes how the verdicts of rehearsals compare with what then happens. Other programs measure
//! that, and these reports add the conditions.

use super::{Error, SIMULATED, at};
use crate::{Report, Setup, markdown};
use clap::Args;
use std::fs;
use std::process::{Command, Stdio};

const NOT_ROOT: &str = "none: the agents do not run as root";

/// The flags of the reports `predictions` and `predictions-real`.
#[derive(Args, Debug)]
pub struct Options {
    /// How many seeds [default: 10400 in the simulator, 110 on real processes].
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: Option<u64>,
}

/// Compares predictions with the simulator, and writes `predictions.md`.
///
/// # Errors
/// If a tool has said "Fits" wrongly, or a case cannot be run.
pub fn simulated(options: &Options, setup: &Setup) -> Result<(), Error> {
    const FIRST: u64 = 900_001;
    let last = FIRST + options.seeds.unwrap_or(10_400) - 1;
    let arguments = ["simulated", &FIRST.to_string(), &last.to_string()];
    let mut report = compare(&arguments, SIMULATED)?;
    report.profile("does not affect the results: a seed gives the same run in every build");
    report.write(setup, "predictions")
}

/// Compares predictions with real processes, and writes `predictions-real.md`.
///
/// # Errors
/// If a tool has said "Fits" wrongly, or a case cannot be run.
pub fn real(options: &Options, setup: &Setup) -> Result<(), Error> {
    let binary = setup.tepui()?.to_string_lossy();
    let last = options.seeds.unwrap_or(110).to_string();
    let isolation = "none: many clusters share the host";
    compare(&["real", &binary, "1", &last], isolation)?.write(setup, "predictions-real")
}

fn compare(arguments: &[&str], isolation: &str) -> Result<Report, Error> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("report.md");
    let mut command = Command::new("cargo");
    command
        .args(["run", "-p", "tepui-predictions", "--"])
        .args(arguments);
    command.arg("--report").arg(&file).stdout(Stdio::null());
    let status = at("cargo run", command.status())?;
    if !status.success() {
        return Err(Error(format!("tepui-predictions: {status}")));
    }
    let text = at(file.display(), fs::read_to_string(&file))?;
    let mut report = Report::new(markdown::title(&text), isolation);
    for paragraph in text.split("\n\n").skip(1) {
        if !paragraph.starts_with("Made by ") {
            report.markdown(paragraph);
        }
    }
    Ok(report)
}

const SCRIPT: &str = "sim/trials/rehearsals";

const NOTES: [&str; 3] = [
    "The programs record when they become ready and when they stop. The outcome is `fits` if as \
     many are ready as are defined and the deployment is over, and `too_few_serve` if too few were \
     ready before that. It is `not_done` if the deadline came first: 60 s to 150 s, the same as in \
     the rehearsal. A host is lost by freezing its agent and killing its programs.",
    "Only verdicts are compared. The rehearsed time is a median. The real one is a single run, and \
     after a drain or a loss it ends when the programs are ready, which can be before their health \
     checks pass.",
    "The fourth change is not independent evidence: `tepui rehearse` was corrected for it.",
];

/// Carries out ten rehearsed changes, and writes `verdicts.md`.
///
/// # Errors
/// If an outcome differs from its verdict.
pub fn verdicts(setup: &Setup) -> Result<(), Error> {
    let mut command = Command::new(SCRIPT);
    command.arg(setup.tepui()?).stderr(Stdio::inherit());
    let output = at(SCRIPT, command.output())?;
    let text = String::from_utf8_lossy(&output.stdout);
    if !output.status.success() {
        return Err(Error(format!("{SCRIPT}: {}\n{text}", output.status)));
    }
    let mut report = Report::new("Rehearsals that were carried out", NOT_ROOT);
    report.text(
        "Each change was rehearsed with up to 20 runs on a live cluster, and then carried out on \
         it. A cluster has one master, `tepui service`, and three agents with 4 CPUs in two racks, \
         all with default timings.",
    );
    for paragraph in text.split("\n\n").chain(NOTES) {
        report.markdown(paragraph);
    }
    report.write(setup, "verdicts")
}
