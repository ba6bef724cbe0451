//! Estimates how much of the containers' requested resources can be offered as revocable.

use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::ids::ContainerId;
use tepui_core::resources::{Resource, ResourceKind, Resources, Scalar, Value};

/// The fraction of each request that is never offered, as headroom for sudden increases in usage.
const KEPT: f64 = 0.2;

/// The half-life of a usage peak.
const HALF_LIFE: Duration = Duration::from_secs(60);

/// The granularity of CPU and memory estimates. Each change triggers new offers, so an estimate
/// also grows only in steps of at least a tenth.
const STEPS: [f64; 2] = [0.1, 32.0];
const GROWTH_MIN: f64 = 1.1;

/// One measurement of a container. Revocable resources are not counted.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Sample {
    /// The requested CPUs.
    pub(super) cpus: f64,
    /// The memory that the container has requested, in megabytes.
    pub(super) megabytes: f64,
    /// The CPU time since the container's start.
    pub(super) cpu_secs: f64,
    /// The memory that the container's processes currently use, in megabytes.
    pub(super) used_megabytes: f64,
}

/// The usage history of a container.
#[derive(Clone, Copy, Debug)]
struct Observed {
    since: Duration,
    at: Duration,
    last: Sample,
    /// The peak CPU and memory usage, decayed over time.
    peaks: [f64; 2],
}

/// Estimates the amount of revocable resources.
#[derive(Debug)]
pub(super) struct Estimator {
    /// How long a container must be observed before its unused resources are offered.
    warm_up: Duration,
    containers: BTreeMap<ContainerId, Observed>,
    now: Duration,
    /// The CPUs and memory in the last estimate.
    told: [f64; 2],
}

impl Estimator {
    pub(super) fn new(warm_up: Duration) -> Estimator {
        Estimator {
            warm_up,
            containers: BTreeMap::new(),
            now: Duration::ZERO,
            told: [0.0; 2],
        }
    }

    /// Records one measurement of every container. `now` is the time since an arbitrary fixed
    /// moment.
    pub(super) fn observe(&mut self, now: Duration, samples: &BTreeMap<ContainerId, Sample>) {
        self.now = now;
        self.containers.retain(|id, _| samples.contains_key(id));
        for (id, sample) in samples {
            let observed = self.containers.entry(id.clone()).or_insert(Observed {
                since: now,
                at: now,
                last: *sample,
                peaks: [0.0, sample.used_megabytes],
            });
            observed.add(now, sample);
        }
    }

    /// The resources that can be offered as revocable now.
    pub(super) fn estimate(&mut self) -> Resources {
        let mut sums = [0.0, 0.0];
        for observed in self.containers.values() {
            if self.now.saturating_sub(observed.since) < self.warm_up {
                continue;
            }
            let requested = [observed.last.cpus, observed.last.megabytes];
            for (sum, (requested, peak)) in
                sums.iter_mut().zip(requested.iter().zip(observed.peaks))
            {
                *sum += (requested * (1.0 - KEPT) - peak).max(0.0);
            }
        }
        for ((told, sum), step) in self.told.iter_mut().zip(sums).zip(STEPS) {
            let steps = (sum / step).floor() * step;
            if steps < *told || steps >= *told * GROWTH_MIN {
                *told = steps;
            }
        }
        let items = ["cpus", "mem"].iter().zip(self.told);
        let items = items.filter_map(|(name, amount)| {
            let mut kind = ResourceKind::plain(name);
            kind.revocable = true;
            let amount = Scalar::from_f64(amount)
                .ok()
                .filter(|amount| !amount.is_zero())?;
            Some(Resource::new(kind, Value::Scalar(amount)))
        });
        Resources::new(items).unwrap_or_default()
    }
}

impl Observed {
    fn add(&mut self, now: Duration, sample: &Sample) {
        let passed = now.saturating_sub(self.at).as_secs_f64();
        if passed > 0.0 {
            // The CPU time may decrease if the container was replaced by a new one with the same
            // id.
            let cpus = (sample.cpu_secs - self.last.cpu_secs).max(0.0) / passed;
            let weight = 0.5_f64.powf(passed / HALF_LIFE.as_secs_f64());
            let used = [cpus, sample.used_megabytes];
            for (peak, used) in self.peaks.iter_mut().zip(used) {
                *peak = used.max(used + (*peak - used) * weight);
            }
        }
        (self.at, self.last) = (now, *sample);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples one container with the given usage every 5 s for a while. Returns the estimates.
    fn observe(estimator: &mut Estimator, secs: u64, cpus: f64, megabytes: f64) -> Vec<String> {
        let id = ContainerId::new("c").unwrap();
        let mut estimates = Vec::new();
        for _ in 0..secs / 5 {
            let before = estimator.containers.get(&id);
            let cpu_secs = before.map_or(0.0, |observed| observed.last.cpu_secs);
            let sample = Sample {
                cpus: 4.0,
                megabytes: 1000.0,
                cpu_secs: cpu_secs + 5.0 * cpus,
                used_megabytes: megabytes,
            };
            let now = estimator.now + Duration::from_secs(5);
            estimator.observe(now, &BTreeMap::from([(id.clone(), sample)]));
            estimates.push(estimator.estimate().to_string());
        }
        estimates.dedup();
        estimates
    }

    #[test]
    fn what_is_not_used_is_lent_after_a_while() {
        let mut estimator = Estimator::new(Duration::from_secs(60));
        assert_eq!(observe(&mut estimator, 60, 1.0, 300.0), [""]);
        // 4 CPUs minus 20 % headroom are 3.2. The container uses 1, which leaves 2.2.
        let lent = "cpus(revocable):2.2;mem(revocable):480";
        assert_eq!(observe(&mut estimator, 10, 1.0, 300.0), [lent]);
        // A peak takes effect immediately, and decays slowly.
        let lent = observe(&mut estimator, 5, 3.0, 300.0);
        assert_eq!(lent, ["cpus(revocable):0.2;mem(revocable):480"]);
        let lent = observe(&mut estimator, 60, 1.0, 300.0);
        assert!(lent.len() > 2 && !lent.iter().any(|lent| lent.contains("cpus(revocable):2")));
        let lent = observe(&mut estimator, 600, 1.0, 300.0);
        assert!(
            lent.last().unwrap().starts_with("cpus(revocable):2"),
            "{lent:?}"
        );
        // An exited container contributes nothing.
        estimator.observe(estimator.now, &BTreeMap::new());
        assert_eq!(estimator.estimate().to_string(), "");
    }

    #[test]
    fn small_changes_cause_no_new_estimate() {
        let mut estimator = Estimator::new(Duration::from_secs(60));
        observe(&mut estimator, 100, 1.0, 300.0);
        assert_eq!(observe(&mut estimator, 300, 0.95, 290.0).len(), 1);
    }
}
