//! Runs many containers, kills their processes at random, and checks that none is lost and
//! that nothing leaks.

use super::{Error, at, real_isolation};
use crate::units::{count, seconds};
use crate::{Report, Setup};
use clap::Args;
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};
use tepui_render::Table;
use tepui_testkit::contain::{Contained, contain};
use tepui_testkit::containers::{self, Outcome};

/// What to run.
#[derive(Args, Debug)]
pub struct Options {
    /// How many containers to run in total.
    #[arg(long, default_value_t = 10_000)]
    containers: usize,
    /// How many containers run at the same time.
    #[arg(long, default_value_t = 48)]
    at_once: usize,
    /// The seed that determines the containers and the kills; by default a random seed is chosen
    /// and printed.
    #[arg(long)]
    seed: Option<u64>,
}

/// Runs the containers and writes `kills.md`. The test runs in its own namespaces, so that it
/// leaves no process behind.
///
/// # Errors
/// If a task was lost, or something has leaked.
pub fn run(options: &Options, setup: &Setup) -> Result<ExitCode, Error> {
    match contain()? {
        Contained::Over(code) => return Ok(code),
        Contained::Go => {}
    }
    let binary = setup.tepui()?;
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let fresh = || u64::from(since.unwrap_or_default().subsec_nanos());
    let seed = options.seed.unwrap_or_else(fresh);
    let directory = tempfile::Builder::new().prefix("tepui-kills-").tempdir()?;
    eprintln!("seed {seed}; logs in {}", directory.path().display());
    let outcome = containers::run(&containers::Options {
        binary: binary.to_owned(),
        directory: directory.path().to_owned(),
        seed,
        containers: options.containers,
        at_once: options.at_once,
    })
    .map_err(Error)?;
    if outcome.failures.is_empty() {
        report(options, seed, &outcome, setup)?;
        return Ok(ExitCode::SUCCESS);
    }
    let path = directory.keep().join("findings.txt");
    let findings = outcome.failures.join("\n") + "\n";
    at(path.display(), std::fs::write(&path, findings))?;
    let kinds = outcome
        .failure_kinds
        .iter()
        .map(|(kind, count)| format!("{count:6} {kind}"));
    Err(Error(format!(
        "{} findings, all in {}:\n{}",
        outcome.failures.len(),
        path.display(),
        kinds.collect::<Vec<_>>().join("\n")
    )))
}

fn report(options: &Options, seed: u64, outcome: &Outcome, setup: &Setup) -> Result<(), Error> {
    let mut report = Report::new("Containers and random kills", &real_isolation(setup)?);
    report.result(format!(
        "One agent ran {} containers through {} random kills. Every task reached exactly one final \
         state, which matches what happened to it. No process, mount, cgroup, network, firewall \
         rule or file was left.",
        count(options.containers),
        count(outcome.kills.values().sum::<usize>())
    ));
    report.method(format!(
        "The kills hit tasks, processes of containers, watchdogs, the agent and Docker Engine. At \
         most {} containers ran at a time, for {}, from the seed {seed}. {} Docker containers were \
         launched while Docker Engine was restarting; the agent runs those itself once it has \
         noticed that.",
        options.at_once,
        seconds(outcome.seconds),
        outcome.without_engine
    ));
    for why in &outcome.left_out {
        report.method(format!("Left out: {why}."));
    }
    let mut data = Table::new(&["what", "kind", "count"]);
    for (kind, count) in &outcome.kinds {
        let kind = format!("{kind:?}").to_lowercase();
        data.row(["containers", &kind, &count.to_string()]);
    }
    for (what, counts) in [
        ("killed", &outcome.kills),
        ("final task state", &outcome.ends),
    ] {
        for (kind, count) in counts {
            data.row([what, kind, &count.to_string()]);
        }
    }
    report.data("kills", data);
    report.write(setup, "kills")
}
