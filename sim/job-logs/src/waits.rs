//! The usual figures by which queues are compared.

use crate::swf::Job;
use serde::Serialize;
use tepui_render::{Cell, Table};

/// In the bounded slowdown, shorter jobs count as running this long, in seconds. Otherwise the
/// shortest jobs would decide the mean.
const RUN_MIN_S: f64 = 10.0;
const HOUR_S: f64 = 3600.0;

/// How long the jobs of a log waited.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Waits {
    /// The mean time from submission to start.
    pub mean_wait_s: f64,
    /// The mean of (wait + run time) / run time. Each job counts as at least 1.
    pub mean_bounded_slowdown: f64,
    /// The longest time from submission to start.
    pub longest_wait_s: f64,
    /// The mean wait of the jobs that need more than half of the cluster, if there are any.
    pub mean_wait_of_large_s: Option<f64>,
    /// The share of the processors' time that jobs used, up to the end of the last job.
    pub used_percent: f64,
}

impl Waits {
    /// Summarises `waits`, which has the seconds for each of the jobs. There must be a job.
    #[must_use]
    pub fn of(jobs: &[Job], waits: &[f64], processors: u32) -> Waits {
        assert!(!jobs.is_empty() && jobs.len() == waits.len());
        let mut slowdowns = Vec::new();
        let mut large = Vec::new();
        let mut work = 0.0;
        let mut end = 0.0_f64;
        for (job, wait) in jobs.iter().zip(waits) {
            let runs = job.runs as f64;
            slowdowns.push(((wait + runs) / runs.max(RUN_MIN_S)).max(1.0));
            if job.processors > processors / 2 {
                large.push(*wait);
            }
            work += runs * f64::from(job.processors);
            end = end.max(job.submitted as f64 + wait + runs);
        }
        let span = end - jobs[0].submitted as f64;
        Waits {
            mean_wait_s: mean(waits),
            mean_bounded_slowdown: mean(&slowdowns),
            longest_wait_s: waits.iter().copied().fold(0.0, f64::max),
            mean_wait_of_large_s: (!large.is_empty()).then(|| mean(&large)),
            used_percent: 100.0 * work / span / f64::from(processors),
        }
    }

    /// The waits on the logged system. `None` unless the log has the wait of every job.
    #[must_use]
    pub fn as_logged(jobs: &[Job], processors: u32) -> Option<Waits> {
        let waits = jobs.iter().map(|job| Some(job.logged_wait? as f64));
        let waits: Vec<f64> = waits.collect::<Option<_>>()?;
        let uncut = |job: &Job| Job {
            runs: job.logged_run,
            ..job.clone()
        };
        let jobs = Vec::from_iter(jobs.iter().map(uncut));
        Some(Waits::of(&jobs, &waits, processors))
    }

    /// A table with one row for each named result.
    #[must_use]
    pub fn table(rows: &[(String, Waits)]) -> Table {
        let mut table = Table::new(&[
            "order",
            "mean wait s",
            "bounded slowdown",
            "longest wait h",
            "large jobs' wait h",
            "used %",
        ]);
        for (name, waits) in rows {
            let large = match waits.mean_wait_of_large_s {
                Some(seconds) => Cell::number(seconds / HOUR_S, 1),
                None => Cell::Text("-".into()),
            };
            table.row([
                Cell::Text(name.clone()),
                Cell::number(waits.mean_wait_s, 0),
                Cell::number(waits.mean_bounded_slowdown, 1),
                Cell::number(waits.longest_wait_s / HOUR_S, 1),
                large,
                Cell::number(waits.used_percent, 1),
            ]);
        }
        table
    }
}

fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}
