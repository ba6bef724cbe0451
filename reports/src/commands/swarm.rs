//! Runs thousands of seeds of the scenarios with random faults or users, and measures the speed.

use super::{Error, SIMULATED, at, children_cpu, target_directory};
use crate::units::{count, rounded};
use crate::{Report, Setup};
use clap::Args;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tepui_render::Table;

/// The scenarios with random faults or random users. A test lists those that are left out.
const SWARMS: &[&str] = &[
    "scenarios/frameworks/volumes_outlive_everything.yaml",
    "scenarios/operators/revoked_at_random.yaml",
    "scenarios/swarm/log_only_3.yaml",
    "scenarios/swarm/log_only_5.yaml",
    "scenarios/swarm/random_faults_3.yaml",
    "scenarios/swarm/random_faults_5.yaml",
    "scenarios/swarm/rolling_upgrade.yaml",
    "scenarios/swarm/stranded_agents.yaml",
    "sim/checks/program/scenarios/hosts/drains.yaml",
    "sim/checks/program/scenarios/hosts/rebalance.yaml",
    "sim/checks/program/scenarios/hosts/removals.yaml",
    "sim/checks/program/scenarios/jobs/changes.yaml",
    "sim/checks/program/scenarios/jobs/drains.yaml",
    "sim/checks/program/scenarios/jobs/reference.yaml",
    "sim/checks/program/scenarios/jobs/swarm.yaml",
    "sim/checks/program/scenarios/ledger/chaos.yaml",
    "sim/checks/program/scenarios/network/calm.yaml",
    "sim/checks/program/scenarios/network/certificates.yaml",
    "sim/checks/program/scenarios/network/renewals.yaml",
    "sim/checks/program/scenarios/network/swarm.yaml",
    "sim/checks/program/scenarios/operator/backups.yaml",
    "sim/checks/program/scenarios/operator/combined.yaml",
    "sim/checks/program/scenarios/operator/everything.yaml",
    "sim/checks/program/scenarios/operator/hosts.yaml",
    "sim/checks/program/scenarios/operator/place.yaml",
    "sim/checks/program/scenarios/operator/project.yaml",
    "sim/checks/program/scenarios/operator/releases.yaml",
    "sim/checks/program/scenarios/operator/routing.yaml",
    "sim/checks/program/scenarios/operator/sharing.yaml",
    "sim/checks/program/scenarios/operator/steps.yaml",
    "sim/checks/program/scenarios/operator/teams.yaml",
    "sim/checks/program/scenarios/operator/volumes.yaml",
    "sim/checks/program/scenarios/operator/whole_site.yaml",
    "sim/checks/program/scenarios/services/adaptive.yaml",
    "sim/checks/program/scenarios/services/adaptive_long.yaml",
    "sim/checks/program/scenarios/services/calm.yaml",
    "sim/checks/program/scenarios/services/experiments.yaml",
    "sim/checks/program/scenarios/services/failovers.yaml",
    "sim/checks/program/scenarios/services/outages.yaml",
    "sim/checks/program/scenarios/services/swarm.yaml",
    "sim/checks/program/scenarios/services/unchecked.yaml",
    "sim/checks/program/scenarios/sharing/contention.yaml",
    "sim/checks/program/scenarios/sharing/everything.yaml",
    "sim/checks/program/scenarios/sharing/failovers.yaml",
    "sim/checks/program/scenarios/sharing/queue_alone.yaml",
    "sim/checks/program/scenarios/sharing/restarts.yaml",
];

/// The directory of the scenarios whose logics `tepui` may not contain.
const SCHEDULERS: &str = "sim/checks/program/scenarios";

/// A program that runs scenarios.
struct Simulator {
    program: PathBuf,
    subcommand: &'static [&'static str],
    /// What a reader types to run a scenario with this program.
    shell_command: String,
}

impl Simulator {
    fn tepui(setup: &Setup) -> Result<Simulator, Error> {
        Ok(Simulator {
            program: setup.tepui()?.to_owned(),
            subcommand: &["sim", "run"],
            shell_command: String::from("tepui sim run"),
        })
    }

    /// Builds the example `schedulers`, unless it is up to date.
    fn with_all_logics() -> Result<Simulator, Error> {
        let target = "--release -p tepui-sim-schedulers --example schedulers";
        let mut build = Command::new("cargo");
        build.arg("build").args(target.split(' '));
        if !at("cargo build", build.status())?.success() {
            return Err(Error("the example `schedulers` does not build".to_owned()));
        }
        Ok(Simulator {
            program: target_directory().join("release/examples/schedulers"),
            subcommand: &["run"],
            shell_command: format!("cargo run {target} -- run"),
        })
    }
}

/// What to run.
#[derive(Args, Debug)]
pub struct Options {
    /// Scenario files.
    #[arg(default_values = SWARMS)]
    files: Vec<PathBuf>,
    /// How many seeds to run for each file.
    #[arg(long, default_value_t = 500)]
    seeds: u64,
    /// The first seed. Choose one that was never run, to look for new bugs.
    #[arg(long, default_value_t = 1)]
    first: u64,
    /// How many threads run seeds.
    #[arg(long, default_value_t = 2)]
    jobs: u32,
}

/// One line of `tepui sim run --json`.
#[derive(Deserialize)]
struct Outcome {
    seed: u64,
    verdict: String,
    events: u64,
    messages: u64,
    faults: u64,
    simulated_s: f64,
    #[serde(default)]
    probes: BTreeMap<String, u64>,
}

#[derive(Default)]
struct Sum {
    seeds: u64,
    failed: Vec<u64>,
    events: u64,
    messages: u64,
    faults: u64,
    simulated_s: f64,
    probes: BTreeMap<String, u64>,
    cpu: Duration,
    wall: Duration,
}

/// Runs the swarms and writes `swarm.md`.
///
/// # Errors
/// If the simulator cannot be built or run, or a seed does not pass.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let tepui = Simulator::tepui(setup)?;
    let mut report = Report::new("Swarm", SIMULATED);
    let mut figures = Table::new(&[
        "scenario",
        "seeds",
        "passed",
        "faults",
        "events",
        "messages",
        "simulated s",
        "CPU s",
        "wall s",
    ]);
    let mut probes = Table::new(&["scenario", "rare path", "times taken"]);
    let mut failures = Vec::new();
    let mut sums = Vec::new();
    for file in &options.files {
        let simulator = if file.ancestors().any(|path| path.ends_with(SCHEDULERS)) {
            &Simulator::with_all_logics()?
        } else {
            &tepui
        };
        let sum = run_file(options, simulator, file)?;
        figures.row(row(file, &sum));
        for (probe, count) in &sum.probes {
            probes.row([name(file), probe.clone(), count.to_string()]);
        }
        if let Some(seed) = sum.failed.first() {
            let command = &simulator.shell_command;
            failures.push(format!("{command} {} --seed {seed}", file.display()));
        }
        sums.push(sum);
    }
    report.result(result(&sums));
    report.method(format!(
        "Each of {} scenarios ran with {} seeds, and each seed is a different history of a \
         cluster. Processes, hosts, disks, clocks and the network fail at random, as far as the \
         scenario allows. A run passes if no invariant is violated and the cluster then converges. \
         The second data file counts how often the code's rare paths were taken.",
        sums.len(),
        count(options.seeds)
    ));
    report.data("swarm", figures);
    report.data("swarm-paths", probes);
    report.write(setup, "swarm")?;
    if failures.is_empty() {
        return Ok(());
    }
    Err(Error(format!(
        "seeds that did not pass; repeat with: {}",
        failures.join("; ")
    )))
}

fn name(file: &Path) -> String {
    let stem = |path: &Path| path.file_stem().unwrap_or_default().display().to_string();
    format!("{}/{}", stem(file.parent().unwrap_or(file)), stem(file))
}

fn result(sums: &[Sum]) -> String {
    let runs: u64 = sums.iter().map(|sum| sum.seeds).sum();
    let failed: u64 = sums.iter().map(|sum| sum.failed.len() as u64).sum();
    let faults: u64 = sums.iter().map(|sum| sum.faults).sum();
    let hours = sums.iter().map(|sum| sum.simulated_s).sum::<f64>() / 3600.0;
    let passed = match failed {
        0 => String::from("All"),
        _ => format!("Only {} of", count(runs - failed)),
    };
    format!(
        "{passed} {} simulated runs passed, with {} injected failures. They cover {} hours of a \
         cluster's time.",
        count(runs),
        rounded(faults as f64),
        rounded(hours)
    )
}

fn row(file: &Path, sum: &Sum) -> [String; 9] {
    [
        name(file),
        sum.seeds.to_string(),
        (sum.seeds - sum.failed.len() as u64).to_string(),
        sum.faults.to_string(),
        sum.events.to_string(),
        sum.messages.to_string(),
        format!("{:.0}", sum.simulated_s),
        format!("{:.1}", sum.cpu.as_secs_f64()),
        format!("{:.1}", sum.wall.as_secs_f64()),
    ]
}

fn run_file(options: &Options, simulator: &Simulator, file: &Path) -> Result<Sum, Error> {
    let last = (options.first).saturating_add(options.seeds.saturating_sub(1));
    let before = children_cpu();
    let started = Instant::now();
    let mut child = Command::new(&simulator.program)
        .args(simulator.subcommand)
        .args(["--json", "--seeds", &format!("{}..{last}", options.first)])
        .args(["--jobs", &options.jobs.to_string()])
        .arg(file)
        .stdout(Stdio::piped())
        .spawn()?;
    let mut sum = Sum::default();
    let lines = child.stdout.take().map(BufReader::new);
    for line in lines.into_iter().flat_map(BufRead::lines) {
        let outcome: Outcome = at("tepui sim run --json", serde_json::from_str(&line?))?;
        sum.seeds += 1;
        if outcome.verdict != "passed" {
            sum.failed.push(outcome.seed);
        }
        sum.events += outcome.events;
        sum.messages += outcome.messages;
        sum.faults += outcome.faults;
        sum.simulated_s += outcome.simulated_s;
        for (probe, count) in outcome.probes {
            *sum.probes.entry(probe).or_default() += count;
        }
    }
    child.wait()?;
    sum.wall = started.elapsed();
    sum.cpu = children_cpu().saturating_sub(before);
    if sum.seeds != options.seeds {
        return Err(Error(format!(
            "{}: {} of {} seeds ran",
            file.display(),
            sum.seeds,
            options.seeds
        )));
    }
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use super::{SCHEDULERS, SWARMS, Sum, result};
    use std::fs;
    use std::path::Path;

    const LEFT_OUT: &[&str] = &[
        // They illustrate the guides, and expect one particular outcome.
        "incidents/bad_version_rolled_back",
        "incidents/borrowed_resources_revoked",
        // They measure speed, or take too long for thousands of seeds.
        "jobs/burst",
        "jobs/jepsen",
        "jobs/small_burst",
        "jobs/year",
        // Their faults are scripted, and a listed scenario has the same users with random faults.
        "hosts/lost_target",
        "hosts/returned",
        "jobs/brief_leaders",
        "jobs/failovers",
        "jobs/jepsen_short",
        "jobs/late_agents",
        "jobs/lost_launches",
        "ledger/both_leaders",
        "ledger/failover_timeout",
        "ledger/kill",
        "ledger/lost_host",
        "ledger/master_changes",
        "ledger/silence",
        "ledger/teardown",
        "services/gone_agents",
    ];

    #[test]
    fn the_result_counts_the_runs_and_the_failures_of_all_scenarios() {
        let sum = |failed| Sum {
            seeds: 1_000,
            faults: 600_000,
            failed,
            ..Sum::default()
        };
        let text = result(&[sum(Vec::new()), sum(Vec::new())]);
        assert!(text.starts_with("All 2,000 simulated runs passed, with 1.2 million injected"));
        assert!(result(&[sum(vec![7])]).starts_with("Only 999 of 1,000 simulated runs passed"));
    }

    #[test]
    fn each_scenario_with_random_inputs_is_listed_or_left_out_with_a_reason() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let mut left_out = Vec::new();
        let mut listed = 0;
        let mut paths = vec![root.join("scenarios"), root.join(SCHEDULERS)];
        while let Some(path) = paths.pop() {
            if path.is_dir() {
                let entries = fs::read_dir(&path).unwrap();
                paths.extend(entries.map(|entry| entry.unwrap().path()));
            } else if SWARMS.iter().any(|one| root.join(one) == path) {
                listed += 1;
            } else if path.extension().is_some_and(|one| one == "yaml") {
                let has_random_users = path.starts_with(root.join(SCHEDULERS));
                if has_random_users || fs::read_to_string(&path).unwrap().contains("\nrandom:") {
                    left_out.push(super::name(&path));
                }
            }
        }
        assert_eq!(listed, SWARMS.len(), "a listed scenario does not exist");
        let mut expected = LEFT_OUT.to_vec();
        expected.sort_unstable();
        left_out.sort_unstable();
        assert_eq!(left_out, expected, "add each to SWARMS or to LEFT_OUT");
    }
}
