//! Compares durable appends to the log of three masters on one disk with those of etcd.

use super::{Error, Figures, NO_TASKS, target_directory};
use crate::units::{ms, rounded};
use crate::{Report, Setup};
use clap::Args;
use serde::Deserialize;
use std::path::PathBuf;
use tepui_render::Table;

/// The flags of the `append` report.
#[derive(Args, Debug)]
pub struct Options {
    /// How long each run takes.
    #[arg(long, default_value_t = 5)]
    seconds: u32,
    /// A directory on the disk to measure.
    #[arg(
        long = "folder",
        visible_alias = "dir",
        value_name = "DIR",
        default_value_os_t = target_directory()
    )]
    directory: PathBuf,
}

/// The output of `tepui measure append`.
#[derive(Deserialize)]
struct Measured {
    /// The time to write and sync one block, without other load.
    fdatasync: Figures,
    /// The time to write and sync one block in each of three files concurrently, measured until two
    /// of the files are synced.
    quorum_fdatasync: Figures,
    rows: Vec<Run>,
}

#[derive(Deserialize)]
struct Run {
    writers: u64,
    value_bytes: u64,
    appends_per_second: f64,
    latency: Figures,
}

/// Pairs of a number of writers and the writes per second of etcd 3.4, measured with three nodes on
/// one disk, on the same kind of machine as Tepui. The last entry is from `etcdctl check perf` with
/// its large load.
const ETCD: [(u64, f64); 3] = [(1, 1_292.0), (16, 4_555.0), (64, 4_794.0)];

/// Measures and writes `append.md`.
///
/// # Errors
/// If the masters elect no leader, or the disk fails.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let seconds = options.seconds.to_string();
    let directory = options.directory.display().to_string();
    let measured: Measured = setup.measure(&[
        "append",
        "--writers",
        "1,16,64",
        "--seconds",
        &seconds,
        "--folder",
        &directory,
    ])?;
    let mut report = Report::new("Durable appends", NO_TASKS);
    let Some(busiest) = measured.rows.last() else {
        return Err(Error(String::from("tepui measure append: no rows")));
    };
    report.result(format!(
        "With {} writers, three masters store {} writes a second, each in {}.",
        busiest.writers,
        rounded(busiest.appends_per_second),
        ms(busiest.latency.p50_ms)
    ));
    report.table(table(&measured));
    report.method(format!(
        "Three masters replicate a log over loopback, each with its own journal on the same disk. \
         A write has {} bytes, and completes when a quorum has it on disk. The disk alone takes {} \
         for one sync, and {} for two of three concurrent syncs, which a single writer cannot \
         share with other writes.",
        busiest.value_bytes,
        ms(measured.fdatasync.p50_ms),
        ms(measured.quorum_fdatasync.p50_ms)
    ));
    report.method(
        "This is the log alone: replicas and writers share one process, and no API or state \
         handles the values. etcd 3.4 does more, because its figures are whole writes through its \
         client. It was measured once, with three nodes on one disk of the same kind of host. The \
         row for 64 writers has its best figure, from `etcdctl check perf` with the large load.",
    );
    report.write(setup, "append")
}

fn table(measured: &Measured) -> Table {
    let mut table = Table::new(&["writers", "writes a second", "etcd", "median", "p99"]);
    for run in &measured.rows {
        let etcd = ETCD.iter().find(|(writers, _)| *writers == run.writers);
        table.row([
            run.writers.to_string(),
            rounded(run.appends_per_second),
            etcd.map_or_else(|| "not measured".to_owned(), |(_, rate)| rounded(*rate)),
            ms(run.latency.p50_ms),
            ms(run.latency.p99_ms),
        ]);
    }
    table
}
