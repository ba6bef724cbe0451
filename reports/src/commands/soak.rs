//! Injects random faults into a real cluster for a given time, and measures how long it takes to
//! recover.

use super::{Error, real_isolation};
use crate::units::count;
use crate::{Report, Setup};
use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tepui_render::{Plot, Shape, Spread, Spreading, Table};
use tepui_testkit::contain::{Contained, contain};
use tepui_testkit::soak::recovery::Recovery;
use tepui_testkit::soak::{self, Outcome, Seen};

/// What to run.
#[derive(Args, Debug)]
pub struct Options {
    /// For how many minutes new rounds are started.
    #[arg(long, default_value_t = 30.0)]
    minutes: f64,
    /// The seed of all faults; by default a random seed is chosen and printed.
    #[arg(long)]
    seed: Option<u64>,
    /// The number of the first round. Use it to repeat a round that failed.
    #[arg(long, default_value_t = 0)]
    round: u64,
    /// How many masters run.
    #[arg(long, default_value_t = 3)]
    masters: usize,
    /// How many agents run.
    #[arg(long, default_value_t = 3)]
    agents: usize,
    /// How many long-lived tasks run from the first round to the last.
    #[arg(long, default_value_t = 20)]
    tasks: usize,
    /// How many operators write to the registry continuously.
    #[arg(long, default_value_t = 4)]
    writers: usize,
    /// Inject only faults of this kind, such as `leader cut off`, one at a time. May be repeated.
    #[arg(long, value_name = "KIND", value_parser = kind)]
    only: Vec<String>,
    /// Run a secure cluster, whose certificates last only SECONDS, so that they expire during
    /// faults.
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "20")]
    secure: Option<u64>,
    /// Also run the app scheduler on each master's host, with an app that writes to a persistent
    /// volume and apps that connect by name on the cluster network. Requires root, Python, and the
    /// programs of the cluster network.
    #[arg(long, requires = "secure")]
    apps: bool,
    /// Print the outcome as JSON, and nothing else, to standard output. No report is written.
    #[arg(long)]
    json: bool,
}

impl Options {
    fn title(&self) -> &'static str {
        self.secure.map_or("Soak", |_| "Soak of a secure cluster")
    }
}

fn kind(text: &str) -> Result<String, String> {
    let kinds = soak::plan::kinds();
    match kinds.iter().any(|kind| kind == text) {
        true => Ok(text.to_owned()),
        false => Err(format!("expected one of: {}", kinds.join(", "))),
    }
}

/// Runs the soak test and writes `soak.md`. It runs in its own namespaces, so that no process
/// remains after it.
///
/// # Errors
/// If an invariant was violated, or the cluster could not be started.
pub fn run(options: &Options, setup: &Setup) -> Result<ExitCode, Error> {
    match contain() {
        Ok(Contained::Over(code)) => return Ok(code),
        Ok(Contained::Go) => {}
        Err(error) => eprintln!(
            "Runs without namespaces of its own ({error}): if it is killed, you must stop its \
             child processes yourself."
        ),
    }
    let binary = setup.tepui()?;
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let fresh = || u64::from(since.unwrap_or_default().subsec_nanos());
    let seed = options.seed.unwrap_or_else(fresh);
    let directory = tempfile::Builder::new().prefix("tepui-soak-").tempdir()?;
    let stop = Arc::new(AtomicBool::new(false));
    let soak = soak::Options {
        binary: binary.to_owned(),
        directory: directory.path().to_owned(),
        seed,
        first_round: options.round,
        only: options.only.clone(),
        time: Duration::from_secs_f64(options.minutes * 60.0),
        masters: options.masters,
        agents: options.agents,
        services: options.tasks,
        writers: options.writers,
        secure: options.secure.map(Duration::from_secs),
        apps: options.apps,
        stop: Arc::clone(&stop),
    };
    eprintln!("seed {seed}; logs in {}", directory.path().display());
    let outcome = perform(&soak, options.json)?;
    if options.json {
        println!("{}", serde_json::to_string(&outcome)?);
    } else {
        report(options, seed, &outcome, setup)?;
    }
    let Some(failure) = &outcome.failure else {
        eprintln!("passed: {}", summary(&outcome));
        return Ok(ExitCode::SUCCESS);
    };
    let round = options.round + outcome.rounds;
    let logs = directory.keep();
    Err(Error(format!(
        "an invariant was violated in round {round}\n  expected: {}\n  seen:     {}\n  \
         logs:     {}\n  repeat:   {} --round {round}",
        failure.promised,
        failure.seen,
        logs.display(),
        command(options, seed),
    )))
}

fn perform(soak: &soak::Options, json: bool) -> Result<Outcome, Error> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    let bar = ProgressBar::new(soak.time.as_secs());
    let style = ProgressStyle::with_template("{wide_bar} {pos}/{len} s  {msg}");
    bar.set_style(style.expect("the template is valid"));
    let outcome = runtime.block_on(async {
        let stop = Arc::clone(&soak.stop);
        tokio::spawn(async move {
            // A second Ctrl-C exits immediately. The kernel then kills all other processes of the
            // namespace.
            while tokio::signal::ctrl_c().await.is_ok() {
                if stop.swap(true, Ordering::Relaxed) {
                    std::process::exit(130);
                }
                eprintln!(
                    "stopping after this round's checks; press Ctrl-C again to stop immediately"
                );
            }
        });
        let mut tell = |seen: &Seen| {
            bar.set_position(seen.at_s as u64);
            bar.set_message(format!("round {}", seen.round));
            let line = line(seen);
            bar.suspend(|| {
                if json {
                    eprintln!("{line}");
                } else {
                    println!("{line}");
                }
            });
        };
        soak::run(soak, &mut tell).await
    });
    bar.finish_and_clear();
    outcome.map_err(Error)
}

/// Describes one fault in one line.
fn line(seen: &Seen) -> String {
    let Seen { recovery, .. } = seen;
    let mut line = format!(
        "{:>6.0} s  round {:<4} {} ({}), {:.1} s",
        seen.at_s,
        seen.round,
        seen.kind,
        seen.nodes.join(", "),
        seen.lasted_s
    );
    let times = [
        ("leader", recovery.leader_ms),
        ("offer", recovery.offer_ms),
        ("all tasks", recovery.tasks_ms),
    ];
    let times: Vec<String> = times
        .iter()
        .filter_map(|(name, ms)| Some((name, (*ms)?)))
        .map(|(name, ms)| format!("{name} {:.2} s", ms / 1e3))
        .collect();
    if !times.is_empty() {
        line.push_str(&format!(": {}", times.join(", ")));
    }
    line
}

fn command(options: &Options, seed: u64) -> String {
    let Options {
        masters,
        agents,
        tasks,
        writers,
        ..
    } = options;
    let mut command = format!(
        "cargo run --release -p tepui-reports -- soak --minutes {} --seed {seed}",
        options.minutes
    );
    for (name, value, usual) in [
        ("masters", masters, 3),
        ("agents", agents, 3),
        ("tasks", tasks, 20),
        ("writers", writers, 4),
    ] {
        if *value != usual {
            command.push_str(&format!(" --{name} {value}"));
        }
    }
    if let Some(seconds) = options.secure {
        command.push_str(&format!(" --secure {seconds}"));
    }
    if options.apps {
        command.push_str(" --apps");
    }
    for kind in &options.only {
        command.push_str(&format!(" --only '{kind}'"));
    }
    command
}

fn summary(outcome: &Outcome) -> String {
    let Outcome { writes, .. } = outcome;
    format!(
        "{} faults in {:.0} minutes: none of {} acknowledged writes and {} tasks was lost or \
         duplicated, and nothing was left behind",
        count(outcome.faults.len()),
        outcome.seconds / 60.0,
        count(writes.acknowledged),
        count(outcome.tasks)
    )
}

fn report(options: &Options, seed: u64, outcome: &Outcome, setup: &Setup) -> Result<(), Error> {
    // A failure to query the isolation must not hide the result of a long run.
    let isolation = real_isolation(setup).unwrap_or_else(|Error(why)| format!("unknown: {why}"));
    let mut report = Report::new(options.title(), &isolation);
    report.result(match &outcome.failure {
        None => format!("A real cluster survived {}.", summary(outcome)),
        Some(failure) => format!(
            "Failed after {} faults. Expected: {}. Seen: {}",
            outcome.faults.len(),
            failure.promised,
            failure.seen
        ),
    });
    describe(options, seed, outcome, &mut report);
    let mut kinds: BTreeMap<&str, Vec<&Seen>> = BTreeMap::new();
    for seen in &outcome.faults {
        kinds.entry(&seen.kind).or_default().push(seen);
    }
    let mut table = Table::new(&[
        "fault",
        "times",
        "alone",
        "next leader p50 s",
        "next leader longest s",
        "first offer p50 s",
        "first offer longest s",
        "all tasks running p50 s",
        "all tasks running longest s",
    ]);
    for (kind, seen) in &kinds {
        let alone = seen.iter().filter(|seen| seen.alone).count();
        let mut row = vec![
            (*kind).to_owned(),
            seen.len().to_string(),
            alone.to_string(),
        ];
        for part in [leader, offer, tasks] {
            let (median, longest) = figures(&seconds(seen, part));
            row.extend([median, longest]);
        }
        table.row(row);
    }
    report.data("soak", table);
    if outcome
        .faults
        .iter()
        .any(|seen| seen.recovery.offer_ms.is_some())
    {
        report.plot("soak", plot(&kinds));
    }
    let mut usage = Table::new(&["peak usage", "memory, MiB", "open files", "threads"]);
    for (kind, most) in &outcome.usage.most {
        let figures = [most.resident_kib >> 10, most.files, most.threads];
        let figures = figures.map(|figure| figure.to_string());
        usage.row([vec![kind.clone()], figures.to_vec()].concat());
    }
    report.data("soak-usage", usage);
    report.write(setup, "soak")
}

fn describe(options: &Options, seed: u64, outcome: &Outcome, report: &mut Report) {
    report.method(format!(
        "{} masters, {} agents and two schedulers run as real processes, while {} operators write \
         to the cluster state and tasks come and go. Recovery times count only faults that \
         overlapped no other: for a leader from the start of the fault, and otherwise from its \
         end. The seed was {seed}.",
        options.masters, options.agents, options.writers
    ));
    if let Some(apps) = outcome.apps {
        report.method(format!(
            "The app scheduler shares the faults of its master. {} tasks in a row wrote {} records \
             to one persistent volume, and clients connected {} times by name over VXLAN. After \
             each round, the volume must be the same, hold every acknowledged record and never \
             have had two writers, and every client must connect again.",
            count(apps.writers),
            count(apps.records),
            count(apps.connections)
        ));
    }
    if outcome.failure.is_none() && !outcome.replays.is_empty() {
        report.method(format!(
            "Afterwards, the flight recordings of {} nodes were replayed, with identical effects.",
            outcome.replays.len()
        ));
    }
    for why in &outcome.left_out {
        report.method(format!("Left out: {why}."));
    }
}

fn leader(recovery: &Recovery) -> Option<f64> {
    recovery.leader_ms
}

fn offer(recovery: &Recovery) -> Option<f64> {
    recovery.offer_ms
}

fn tasks(recovery: &Recovery) -> Option<f64> {
    recovery.tasks_ms
}

/// For each fault in `seen`, how long the recovery phase `part` took, in seconds. Sorted.
fn seconds(seen: &[&Seen], part: fn(&Recovery) -> Option<f64>) -> Vec<f64> {
    let mut times: Vec<f64> = seen
        .iter()
        .filter_map(|seen| part(&seen.recovery))
        .map(|ms| ms / 1e3)
        .collect();
    times.sort_by(f64::total_cmp);
    times
}

fn figures(sorted: &[f64]) -> (String, String) {
    let shown = |time: Option<&f64>| time.map_or_else(String::new, |time| format!("{time:.2}"));
    (shown(sorted.get(sorted.len() / 2)), shown(sorted.last()))
}

/// A plot of the time until the first offer after each kind of fault.
fn plot(kinds: &BTreeMap<&str, Vec<&Seen>>) -> Plot {
    let mut rows = Vec::new();
    for (kind, seen) in kinds {
        let values = seconds(seen, offer);
        let (Some(longest), Some(median)) = (values.last(), values.get(values.len() / 2)) else {
            continue;
        };
        let longest = *longest;
        let median = *median;
        rows.push(Spreading {
            name: (*kind).to_owned(),
            median,
            high: longest,
            note: format!("{median:.2} s, longest {longest:.2} s"),
            values,
        });
    }
    Plot {
        title: String::from("From a fault to the next offer"),
        x: String::from("seconds"),
        y: String::new(),
        shape: Shape::Spread(Spread {
            rows,
            percentile: String::from("longest"),
        }),
    }
}
