//! Histograms of durations, for Prometheus.

use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tepui_http::server::prometheus::{head, sample};

/// The upper bounds of the buckets, in microseconds. One more bucket is unbounded.
const BOUNDS_MICROS: [u64; 16] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 10_000_000, 60_000_000,
];

/// The length of the sliding window for recent durations.
const WINDOW: Duration = Duration::from_secs(60);

/// A histogram of durations.
#[derive(Debug)]
pub struct Histogram {
    name: &'static str,
    help: &'static str,
    counts: [AtomicU64; BOUNDS_MICROS.len() + 1],
    sum_micros: AtomicU64,
}

/// How long it takes to sync the journal to the disk.
pub static JOURNAL_SYNC: Histogram = Histogram::new(
    "tepui_journal_sync_seconds",
    "Time to sync the journal to the disk.",
);

/// How long the node needs for one input. Other inputs wait meanwhile.
pub static INPUT: Histogram = Histogram::new(
    "tepui_input_seconds",
    "Time that the node needs for one input; others wait meanwhile.",
);

/// How long an allocation cycle takes.
pub static ALLOCATION: Histogram = Histogram::new(
    "tepui_allocation_seconds",
    "Duration of an allocation cycle.",
);

/// How long it takes to store a change in the registry.
pub static REGISTRY_STORE: Histogram = Histogram::new(
    "tepui_registry_store_seconds",
    "Time to store a change in the replicated registry.",
);

/// How long a task takes to run after its framework has accepted an offer.
pub static TASK_LAUNCH: Histogram = Histogram::new(
    "tepui_task_launch_seconds",
    "Time from the acceptance of an offer until the task runs.",
);

/// All histograms of a master.
pub static OF_MASTER: [&Histogram; 5] = [
    &JOURNAL_SYNC,
    &INPUT,
    &ALLOCATION,
    &REGISTRY_STORE,
    &TASK_LAUNCH,
];

/// All histograms of an agent.
pub static OF_AGENT: [&Histogram; 1] = [&JOURNAL_SYNC];

impl Histogram {
    const fn new(name: &'static str, help: &'static str) -> Histogram {
        Histogram {
            name,
            help,
            counts: [const { AtomicU64::new(0) }; BOUNDS_MICROS.len() + 1],
            sum_micros: AtomicU64::new(0),
        }
    }

    /// Counts a duration.
    pub fn observe(&self, duration: Duration) {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let place = BOUNDS_MICROS.partition_point(|bound| *bound < micros);
        self.counts[place].fetch_add(1, Ordering::Relaxed);
        self.sum_micros.fetch_add(micros, Ordering::Relaxed);
    }

    /// Writes the histogram in the text format of Prometheus.
    pub fn write(&self, text: &mut String) {
        let Histogram { name, help, .. } = self;
        *text += &head(name, "histogram", Some(help));
        let bucket = format!("{name}_bucket");
        let mut count = 0;
        for (place, counted) in self.counts.iter().enumerate() {
            count += counted.load(Ordering::Relaxed);
            let bound = match BOUNDS_MICROS.get(place) {
                Some(micros) => (*micros as f64 / 1e6).to_string(),
                None => String::from("+Inf"),
            };
            *text += &sample(&bucket, &[("le", &bound)], &count);
        }
        let sum = self.sum_micros.load(Ordering::Relaxed) as f64 / 1e6;
        *text += &sample(&format!("{name}_sum"), &[], &sum);
        *text += &sample(&format!("{name}_count"), &[], &count);
    }
}

/// A view of a histogram that covers only the durations recorded in the last one to two minutes.
#[derive(Debug)]
pub struct Window {
    histogram: &'static Histogram,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// When the current minute started.
    began: Option<Instant>,
    before: Counts,
    /// The counts at the start of the previous minute.
    long_before: Counts,
}

type Counts = [u64; BOUNDS_MICROS.len() + 1];

impl Window {
    /// A window over the recent durations in `histogram`.
    #[must_use]
    pub const fn new(histogram: &'static Histogram) -> Window {
        let none = [0; BOUNDS_MICROS.len() + 1];
        let state = Mutex::new(State {
            began: None,
            before: none,
            long_before: none,
        });
        Window { histogram, state }
    }

    /// Estimates the quantile `share` from the buckets. `None` if the window is empty.
    pub fn quantile(&self, share: f64) -> Option<Duration> {
        let counts: Counts = self
            .histogram
            .counts
            .each_ref()
            .map(|count| count.load(Ordering::Relaxed));
        let mut state = self.state.lock();
        let new: Vec<u64> = counts
            .iter()
            .zip(&state.long_before)
            .map(|(now, before)| now - before)
            .collect();
        if state.began.is_none_or(|began| began.elapsed() >= WINDOW) {
            (state.long_before, state.before) = (state.before, counts);
            state.began = Some(Instant::now());
        }
        quantile(&new, share)
    }
}

/// Estimates the duration below which the fraction `share` of all samples lies, from the `counts`
/// of the buckets. Assumes that durations are distributed evenly within each bucket.
fn quantile(counts: &[u64], share: f64) -> Option<Duration> {
    let total: u64 = counts.iter().sum();
    let mut left = total as f64 * share;
    let mut lower = 0.0;
    for (place, count) in counts.iter().enumerate() {
        let upper = BOUNDS_MICROS
            .get(place)
            .map_or(lower, |bound| *bound as f64);
        if *count > 0 && left <= *count as f64 {
            let micros = lower + (upper - lower) * left / *count as f64;
            return Some(Duration::from_secs_f64(micros / 1e6));
        }
        left -= *count as f64;
        lower = upper;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_add_up() {
        let histogram = Histogram::new("x_seconds", "Test.");
        for micros in [100, 101, 90_000_000] {
            histogram.observe(Duration::from_micros(micros));
        }
        let mut text = String::new();
        histogram.write(&mut text);
        for line in [
            "x_seconds_bucket{le=\"0.0001\"} 1",
            "x_seconds_bucket{le=\"0.00025\"} 2",
            "x_seconds_bucket{le=\"60\"} 2",
            "x_seconds_bucket{le=\"+Inf\"} 3",
            "x_seconds_sum 90.000201",
            "x_seconds_count 3",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}: {text}");
        }
    }

    #[test]
    fn quantiles_lie_within_their_size() {
        let mut counts = [0; BOUNDS_MICROS.len() + 1];
        assert_eq!(quantile(&counts, 0.99), None);
        // 90 below 0.1 ms, 10 between 50 and 100 ms.
        (counts[0], counts[9]) = (90, 10);
        let half = quantile(&counts, 0.5).unwrap();
        assert!(half < Duration::from_micros(100), "{half:?}");
        assert_eq!(quantile(&counts, 0.95), Some(Duration::from_millis(75)));
    }
}
