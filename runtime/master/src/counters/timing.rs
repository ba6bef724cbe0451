//! Durations as Mesos' timers report them: the last one, and statistics of recent ones.

use std::collections::VecDeque;

/// How many durations the statistics cover, as in Mesos.
const KEPT_MAX: usize = 1_000;

/// The most recent durations of one kind.
#[derive(Clone, Debug, Default)]
pub struct Timings {
    milliseconds: VecDeque<f64>,
}

const PERCENTILES: [(&str, f64); 6] = [
    ("p50", 0.5),
    ("p90", 0.9),
    ("p95", 0.95),
    ("p99", 0.99),
    ("p999", 0.999),
    ("p9999", 0.9999),
];

impl Timings {
    /// Records a measured duration. If `KEPT_MAX` durations are already stored, the oldest is
    /// dropped.
    pub fn note(&mut self, milliseconds: f64) {
        if self.milliseconds.len() == KEPT_MAX {
            self.milliseconds.pop_front();
        }
        self.milliseconds.push_back(milliseconds);
    }

    /// Passes the last duration to `add` under `name`, and the statistics under names that start
    /// with `name`. If nothing was measured yet, all values are 0, because exporters expect every
    /// name on every master.
    pub fn collect(&self, name: &str, add: &mut impl FnMut(&str, f64)) {
        add(name, self.milliseconds.back().copied().unwrap_or(0.0));
        add(&format!("{name}/count"), self.milliseconds.len() as f64);
        let mut sorted: Vec<f64> = self.milliseconds.iter().copied().collect();
        if sorted.is_empty() {
            sorted.push(0.0);
        }
        sorted.sort_by(f64::total_cmp);
        let last = sorted.len() - 1;
        add(&format!("{name}/min"), sorted[0]);
        add(&format!("{name}/max"), sorted[last]);
        for (percentile, fraction) in PERCENTILES {
            // Interpolate linearly between the two nearest values.
            let place = fraction * last as f64;
            let low = place as usize;
            let high = (low + 1).min(last);
            let value = sorted[low] + (sorted[high] - sorted[low]) * (place - low as f64);
            add(&format!("{name}/{percentile}"), value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn collected(durations: impl Iterator<Item = f64>) -> BTreeMap<String, f64> {
        let mut timings = Timings::default();
        durations.for_each(|duration| timings.note(duration));
        let mut all = BTreeMap::new();
        timings.collect("ms", &mut |name: &str, value| {
            all.insert(name.to_owned(), value);
        });
        all
    }

    #[test]
    fn all_figures_are_there_from_the_beginning() {
        let none = collected(std::iter::empty());
        assert_eq!(none.len(), 10);
        assert!(none.values().all(|figure| *figure == 0.0), "{none:?}");
        let one = collected([7.0].into_iter());
        assert_eq!((one["ms/count"], one["ms/p99"]), (1.0, 7.0));
    }

    #[test]
    fn figures_lie_between_the_least_and_the_most() {
        let all = collected((0..=2_000).map(f64::from));
        assert_eq!(all["ms"], 2_000.0);
        assert_eq!((all["ms/count"], all["ms/min"]), (1_000.0, 1_001.0));
        assert_eq!((all["ms/max"], all["ms/p50"]), (2_000.0, 1_500.5));
        assert!(all["ms/p9999"] < all["ms/max"] && all["ms/p9999"] > all["ms/p999"]);
    }
}
