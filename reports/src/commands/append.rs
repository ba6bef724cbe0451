//! Compares durable appends to the log of three masters on one disk with those of etcd.

use super::{Error, Figures, NO_TASKS, target_directory};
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
    user_ms: f64,
    kernel_ms: f64,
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
    report.text(format!(
        "Three masters replicate a log over loopback, each with its own journal on the same disk. \
         Values are {} bytes long, and an append completes when a quorum has it on disk. One write \
         with fdatasync to a preallocated file took {:.3} ms (p50) in the same run. etcd 3.4 with \
         three nodes on one disk was measured on the same kind of machine. The row for 64 writers \
         shows etcd's best figure, from `etcdctl check perf` with its large load.",
        measured.rows.first().map_or(0, |run| run.value_bytes),
        measured.fdatasync.p50_ms
    ));
    report.table(table(&measured));
    if let Some(text) = single_writer_breakdown(&measured) {
        report.text(text);
    }
    report.bars(
        "append",
        "Durable appends, three nodes on one disk",
        "appends per second",
        bars(&measured),
    );
    report.write(setup, "append")
}

fn etcd_rate(writers: u64) -> Option<f64> {
    let mut known = ETCD.iter().filter(|(count, _)| *count == writers);
    known.next().map(|(_, rate)| *rate)
}

fn table(measured: &Measured) -> Table {
    let mut table = Table::new(&[
        "writers",
        "appends/s",
        "p50 ms",
        "p99 ms",
        "syncs (p50)",
        "etcd writes/s",
        "times etcd",
        "CPU us, Tepui",
        "CPU us, kernel",
    ]);
    for run in &measured.rows {
        let syncs = run.latency.p50_ms / measured.fdatasync.p50_ms;
        let etcd = etcd_rate(run.writers);
        let times = etcd.map(|rate| run.appends_per_second / rate);
        table.row([
            run.writers.to_string(),
            format!("{:.0}", run.appends_per_second),
            format!("{:.3}", run.latency.p50_ms),
            format!("{:.3}", run.latency.p99_ms),
            format!("{syncs:.1}"),
            etcd.map_or_else(|| "not measured".to_owned(), |rate| format!("{rate:.0}")),
            times.map_or_else(String::new, |times| format!("{times:.1}")),
            format!("{:.0}", run.user_ms * 1e3),
            format!("{:.0}", run.kernel_ms * 1e3),
        ]);
    }
    table
}

fn bars(measured: &Measured) -> Vec<(String, f64)> {
    let mut bars = Vec::new();
    for run in &measured.rows {
        let etcd = etcd_rate(run.writers);
        let writers = writers(run.writers);
        bars.extend(etcd.map(|rate| (format!("etcd, {writers}"), rate)));
        bars.push((format!("Tepui, {writers}"), run.appends_per_second));
    }
    bars
}

fn writers(count: u64) -> String {
    if count == 1 {
        String::from("1 writer")
    } else {
        format!("{count} writers")
    }
}

/// A paragraph about where a single writer's append spends its time. `None` without such a run.
fn single_writer_breakdown(measured: &Measured) -> Option<String> {
    let one = measured.rows.iter().find(|run| run.writers == 1)?;
    let us = |ms: f64| ms * 1e3;
    let disk = us(measured.quorum_fdatasync.p50_ms);
    let all = us(one.latency.p50_ms);
    Some(format!(
        "A single writer cannot share a sync with other appends. The disk alone takes {disk:.0} us \
         (p50): that is how long three threads that each sync one block at the same moment wait \
         until two are done, because the device flushes one at a time. The rest of an append takes \
         {:.0} us: the round trip to the followers over loopback, and the handoffs between the \
         node, link and journal threads. An append uses {:.0} us of CPU time in the kernel and \
         {:.0} us in Tepui, on cores that all three masters and the writer share. The leader's \
         sync overlaps with those of the followers, and an append does not wait for the third \
         sync.",
        all - disk,
        us(one.kernel_ms),
        us(one.user_ms),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measured(appends_per_second: f64) -> Measured {
        let figures = |p50_ms| Figures {
            min_ms: p50_ms,
            p50_ms,
            p99_ms: p50_ms,
            max_ms: p50_ms,
        };
        Measured {
            fdatasync: figures(0.07),
            quorum_fdatasync: figures(0.11),
            rows: vec![Run {
                writers: 1,
                value_bytes: 200,
                appends_per_second,
                latency: figures(0.2),
                user_ms: 0.02,
                kernel_ms: 0.17,
            }],
        }
    }

    #[test]
    fn a_single_append_is_split_into_the_disk_and_the_rest() {
        let text = single_writer_breakdown(&measured(5_000.0)).unwrap();
        for part in [
            "takes 110 us",
            "takes 90 us",
            "170 us of CPU",
            "20 us in Tepui",
        ] {
            assert!(text.contains(part), "{part} in {text}");
        }
    }
}
