//! Measurements on real clusters: a framework that reports what it observes, a cluster of processes
//! that can be killed one by one, and the statistics of the results.

pub mod agents;
pub mod append;
pub mod cli;
pub mod failover;
pub mod launch;
pub mod master;
mod observer;
pub mod pages;
pub mod probe;
pub mod scheduler;
pub mod schedulers;
mod secure;
pub mod services;
pub mod simulated_agent;
pub mod state;
mod synced;
pub mod tasks;

pub use tepui_harness::cluster;

use hdrhistogram::Histogram;
use serde::Serialize;
use std::time::Duration;

/// Summary statistics, such as the minimum, mean and median, of the durations that were measured
/// for one kind of event.
#[derive(Clone, Debug, Serialize)]
pub struct Figures {
    /// How many durations there are.
    pub count: u64,
    /// The shortest duration, in milliseconds.
    pub min_ms: f64,
    /// The mean. Where random pauses dominate, it varies less between runs than the median.
    pub mean_ms: f64,
    /// The median.
    pub p50_ms: f64,
    /// The 99th percentile.
    pub p99_ms: f64,
    /// The longest measured duration, in milliseconds.
    pub max_ms: f64,
}

impl Figures {
    /// The statistics of these durations.
    #[must_use]
    pub fn of(durations: impl IntoIterator<Item = Duration>) -> Figures {
        /// The upper bound of the histogram: one hour. Nothing that is measured here takes longer.
        const MICROS_MAX: u64 = 3_600_000_000;
        let histogram = Histogram::<u64>::new_with_bounds(1, MICROS_MAX, 3);
        let mut histogram =
            histogram.expect("three significant digits are valid for a range of one hour");
        for duration in durations {
            let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
            histogram.saturating_record(micros.max(1));
        }
        let ms = |micros: u64| micros as f64 / 1e3;
        Figures {
            count: histogram.len(),
            min_ms: ms(histogram.min()),
            mean_ms: histogram.mean().round() / 1e3,
            p50_ms: ms(histogram.value_at_quantile(0.5)),
            p99_ms: ms(histogram.value_at_quantile(0.99)),
            max_ms: ms(histogram.max()),
        }
    }
}
