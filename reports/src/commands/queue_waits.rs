//! How long the jobs of a real log wait in the queue.

use super::{Error, KTH, SIMULATED, at, external_input};
use crate::units::count;
use crate::{Report, Setup};
use clap::Args;
use std::path::PathBuf;
use tepui_job_logs::{Cluster, Log, Order, Waits, replay};
use tepui_render::progress;

/// What to replay.
#[derive(Args, Debug)]
pub struct Options {
    /// A log in the Standard Workload Format [default:
    /// `$TEPUI_SHARED/traces/kth/KTH-SP2-1996.swf`].
    #[arg(long)]
    trace: Option<PathBuf>,
    /// The numbers of hosts among which the processors are divided.
    #[arg(long, value_delimiter = ',', default_value = "1")]
    hosts: Vec<u32>,
}

const ORDERS: [(&str, Order); 2] = [("fair", Order::Fair), ("arrival", Order::Arrival)];

/// Replays the log in each order, and writes `queue-waits.md`.
///
/// # Errors
/// If the log cannot be read or replayed.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let default = external_input(KTH).join("KTH-SP2-1996.swf");
    let path = options.trace.as_ref().unwrap_or(&default);
    let mut log = at(path.display(), Log::read(path))?;
    let Some(processors) = log.processors else {
        return Err(Error(format!("{}: `MaxProcs` is missing", path.display())));
    };
    log.skip_larger_than(processors);
    let mut rows = Vec::new();
    for &hosts in &options.hosts {
        if hosts == 0 || !processors.is_multiple_of(hosts) {
            let why = format!("--hosts: {processors} processors cannot be divided by {hosts}");
            return Err(Error(why));
        }
        for (order_name, order) in ORDERS {
            let processors_per_host = processors / hosts;
            let name = format!("{order_name}, {hosts} × {processors_per_host}");
            let cluster = Cluster {
                hosts,
                processors_per_host,
                order,
            };
            let bar = progress::bar(&name, log.jobs.len() as u64, "jobs");
            let each = replay(&log.jobs, cluster, move |done| {
                bar.set_position(done as u64);
            })?;
            rows.push((name, Waits::of(&log.jobs, &each, processors)));
        }
    }
    let logged = Waits::as_logged(&log.jobs, processors);
    let minutes = |waits: &Waits| format!("{:.0} minutes", waits.mean_wait_s / 60.0);
    let mut result = format!(
        "The {} jobs of a real log wait {} on average in the default order, and {} in the order of \
         arrival.",
        count(log.jobs.len()),
        minutes(&rows[0].1),
        minutes(&rows[1].1)
    );
    if let Some(logged) = &logged {
        result += &format!(" On the original machine they waited {}.", minutes(logged));
    }
    rows.extend(logged.map(|waits| (String::from("as logged"), waits)));

    let mut report = Report::new("Waits in the queue", SIMULATED);
    report.result(result);
    report.table(Waits::table(&rows));
    report.method(format!(
        "The jobs of {} run through the real queue, master and agents in the simulator, as with \
         `tepui sim queue`. Each row names the queue's order, the hosts, and the processors of \
         each. A job that is larger than a host runs as a gang. `fair` is the default, and \
         `arrival` is EASY backfilling.",
        path.file_name().unwrap_or_default().display()
    ));
    report.method(
        "A job's bounded slowdown is its wait plus its run time, divided by its run time or by 10 \
         s, whichever is longer, and at least 1. Large jobs need more than half of the processors. \
         The simulator predictsim publishes a slowdown of 92.58 for EASY backfilling on KTH's log, \
         which is by Lars Malinowsky, from Dror Feitelson's Parallel Workloads Archive.",
    );
    report.write(setup, "queue-waits")
}
