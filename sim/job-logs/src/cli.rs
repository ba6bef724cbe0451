//! The command `tepui sim queue`.

use crate::replay::{Cluster, ReplayError, replay};
use crate::swf::{Job, Log, ReadError, Skipped};
use crate::waits::Waits;
use clap::{CommandFactory, FromArgMatches, Parser, ValueEnum, value_parser};
use serde_json::json;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fs, io};
use tepui_core::words::counted;
use tepui_queue::Order;
use tepui_render::{Cell, Table, plain, progress, say};

const PROCESSORS_MAX: i64 = 1_000_000;

/// Replay a log of batch jobs through the real queue, and show how long they wait.
#[derive(Debug, Parser)]
#[command(name = "queue", max_term_width = 100)]
struct Flags {
    /// The log, in the Standard Workload Format. It may be compressed with gzip.
    #[arg(value_name = "LOG.swf")]
    log: PathBuf,
    /// The processors of the whole cluster [default: `MaxProcs` in the log's header].
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=PROCESSORS_MAX))]
    processors: Option<u32>,
    /// Divide the processors among this many equal hosts. A job that is larger than a host runs on
    /// several.
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    hosts: u32,
    /// The order of the queue.
    #[arg(long, value_enum, default_value = "fair")]
    order: OrderFlag,
    /// Replay only the first jobs of the log.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    first: Option<u32>,
    /// Write the wait of each job to this CSV file.
    #[arg(long, value_name = "FILE")]
    csv: Option<PathBuf>,
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum OrderFlag {
    /// Fair shares among users. Old jobs go first, and the shortest fill the gaps.
    Fair,
    /// The order of arrival, with EASY backfilling.
    Arrival,
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("cannot read {}: {}", .0.display(), .1)]
    Read(PathBuf, ReadError),
    #[error("the log's header has no `MaxProcs`: give the cluster's size with --processors")]
    NoSize,
    #[error(
        "{processors} processors cannot be divided equally among {hosts} hosts: change --hosts"
    )]
    Uneven { processors: u32, hosts: u32 },
    #[error("no job of the log fits {0} processors: raise --processors, or lower --hosts")]
    NothingFits(u32),
    #[error("--csv would overwrite the log: name another file")]
    SameFile,
    #[error(transparent)]
    Replay(#[from] ReplayError),
    #[error("cannot write {}: {}", .0.display(), .1)]
    Write(PathBuf, io::Error),
}

/// The parser of `tepui sim queue`.
#[must_use]
pub fn command() -> clap::Command {
    Flags::command()
}

/// Runs `tepui sim ARGUMENTS`, where the first argument is `queue`.
pub fn run(arguments: Vec<OsString>) -> ExitCode {
    let matches = command().bin_name("tepui sim queue");
    let matches = matches.get_matches_from(arguments);
    let flags = Flags::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let Err(failure) = replay_and_print(&flags) else {
        return ExitCode::SUCCESS;
    };
    eprintln!("error: {}", plain(&failure.to_string()));
    match failure {
        Failure::Replay(ReplayError::Violation { .. } | ReplayError::NeverStarted(_))
        | Failure::Write(..) => ExitCode::FAILURE,
        _ => ExitCode::from(2),
    }
}

fn replay_and_print(flags: &Flags) -> Result<(), Failure> {
    let mut log = Log::read(&flags.log).map_err(|why| Failure::Read(flags.log.clone(), why))?;
    if let Some(csv) = &flags.csv
        && is_same_file(csv, &flags.log)
    {
        return Err(Failure::SameFile);
    }
    let processors = flags.processors.or(log.processors).ok_or(Failure::NoSize)?;
    let hosts = flags.hosts;
    if !processors.is_multiple_of(hosts) {
        return Err(Failure::Uneven { processors, hosts });
    }
    if let Some(first) = flags.first {
        log.jobs.truncate(first as usize);
    }
    let (order, order_name) = match flags.order {
        OrderFlag::Fair => (Order::Fair, "fair"),
        OrderFlag::Arrival => (Order::Arrival, "arrival"),
    };
    let cluster = Cluster {
        hosts,
        processors_per_host: processors / hosts,
        order,
    };
    log.skip_larger_than(cluster.largest_job());
    if log.jobs.is_empty() {
        return Err(Failure::NothingFits(cluster.largest_job()));
    }
    let bar = progress::bar("replaying", log.jobs.len() as u64, "jobs");
    let shown = bar.clone();
    let each = replay(&log.jobs, cluster, move |finished| {
        shown.set_position(finished as u64);
    });
    bar.finish_and_clear();
    let each = each?;
    if let Some(path) = &flags.csv {
        write_csv(path, &log.jobs, &each).map_err(|why| Failure::Write(path.clone(), why))?;
    }
    let waits = Waits::of(&log.jobs, &each, processors);
    // The logged waits belong to the logged system, whatever the size of the simulated one.
    let logged = Waits::as_logged(&log.jobs, log.processors.unwrap_or(processors));
    if flags.json {
        let result = json!({
            "jobs": log.jobs.len(),
            "skipped": log.skipped,
            "processors": processors,
            "hosts": hosts,
            "order": order_name,
            "waits": waits,
            "logged_waits": logged,
        });
        say!("{result:#}");
        return Ok(());
    }
    say!(
        "On {} in {}, the mean wait of {} is {}, and the longest {}.\n",
        counted(&processors, "processor"),
        counted(&hosts, "host"),
        counted(&log.jobs.len(), "job"),
        span(waits.mean_wait_s),
        span(waits.longest_wait_s)
    );
    let mut rows = vec![(order_name.to_owned(), waits)];
    rows.extend(logged.map(|logged| ("as logged".to_owned(), logged)));
    say!("{}", Waits::table(&rows).plain().trim_end());
    print_skipped(log.skipped);
    Ok(())
}

fn is_same_file(one: &Path, other: &Path) -> bool {
    match (fs::canonicalize(one), fs::canonicalize(other)) {
        (Ok(one), Ok(other)) => one == other,
        _ => false,
    }
}

fn span(seconds: f64) -> String {
    if seconds < 120.0 {
        format!("{seconds:.0} s")
    } else if seconds < 7200.0 {
        format!("{:.0} min", seconds / 60.0)
    } else {
        format!("{:.1} h", seconds / 3600.0)
    }
}

fn print_skipped(skipped: Skipped) {
    let reasons = [
        (skipped.too_large, "too large for the cluster or for a gang"),
        (skipped.incomplete, "without times or processors"),
        (skipped.partial, "for parts of suspended jobs"),
    ];
    let reasons: Vec<String> = reasons
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, why)| format!("{} {why}", counted(&count, "line")))
        .collect();
    if !reasons.is_empty() {
        say!("\nSkipped: {}.", reasons.join("; "));
    }
}

fn write_csv(path: &Path, jobs: &[Job], waits: &[f64]) -> io::Result<()> {
    let mut table = Table::new(&[
        "job",
        "user",
        "processors",
        "submitted_s",
        "wait_s",
        "run_s",
    ]);
    for (job, wait) in jobs.iter().zip(waits) {
        table.row([
            Cell::Text(job.number.to_string()),
            Cell::Text(job.user.to_string()),
            Cell::Text(job.processors.to_string()),
            Cell::Text(job.submitted.to_string()),
            Cell::number(*wait, 3),
            Cell::Text(job.runs.to_string()),
        ]);
    }
    fs::write(path, table.csv())
}

#[test]
fn another_path_to_the_log_is_recognised() {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let is_same = |path| is_same_file(&package.join(path), &package.join("Cargo.toml"));
    assert!(is_same("src/../Cargo.toml"));
    assert!(!is_same("src/lib.rs") && !is_same("waits.csv"));
}
