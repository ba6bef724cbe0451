//! The share of a container: the resources that it requested, and any higher limits that it set.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use tepui_core::resources::{Resources, Value};
use tepui_isolation::cgroup::Limits;
use tepui_mesos::v1::value::Scalar;

/// The resources of a container.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Share {
    /// The resources that the container requested.
    pub requested: Resources,
    /// The container's own limits, if it set any. Infinity means unlimited.
    cpus_max: Option<f64>,
    megabytes_max: Option<f64>,
}

impl From<Resources> for Share {
    fn from(requested: Resources) -> Share {
        Share {
            requested,
            ..Share::default()
        }
    }
}

impl Share {
    /// Creates a container's share of the host's resources from the resources that it requests and
    /// from the `cpus` and `mem` entries of its `limits`.
    #[must_use]
    pub fn new(requested: Resources, limits: &BTreeMap<String, Scalar>) -> Share {
        let limit = |name: &str| limits.get(name)?.value;
        Share {
            requested,
            cpus_max: limit("cpus"),
            megabytes_max: limit("mem"),
        }
    }

    /// Whether a container's limits must change if its share goes from `granted` to this one.
    pub(super) fn exceeds(&self, granted: &Share) -> bool {
        let exceeds = |name: &str| self.amount(name) > granted.amount(name);
        let most = [self.cpus_max, self.megabytes_max];
        // Compare each disk resource on its own instead of their total, because every volume has
        // its own quota.
        let mut disks = self.requested.iter().filter(|item| item.name() == "disk");
        let has_disks = disks.all(|item| granted.requested.contains_item(item));
        !has_disks
            || exceeds("mem")
            || exceeds("cpus")
            || exceeds("gpus")
            || most != [granted.cpus_max, granted.megabytes_max]
    }

    /// How many GPUs the container has requested.
    ///
    /// # Errors
    /// If the amount is not a whole number.
    pub(super) fn gpus(&self) -> Result<usize, String> {
        let gpus = self.amount("gpus");
        match gpus.fract() == 0.0 {
            true => Ok(gpus as usize),
            false => Err(format!(
                "gpus: {gpus} is not a whole number, and containers cannot share a GPU"
            )),
        }
    }

    /// Whether any of the container's resources is revocable.
    pub(super) fn is_revocable(&self) -> bool {
        self.requested.iter().any(|item| item.kind.revocable)
    }

    /// The host ports that the container may use.
    pub(super) fn ports(&self) -> Vec<RangeInclusive<u32>> {
        let items = self.requested.iter().filter(|item| item.name() == "ports");
        let ranges = items.filter_map(|item| match &item.value {
            Value::Ranges(ranges) => Some(ranges.as_slice()),
            _ => None,
        });
        let short = |port: u64| u32::try_from(port).unwrap_or(u32::MAX);
        let ranges = ranges.flatten();
        ranges
            .map(|range| short(range.begin)..=short(range.end))
            .collect()
    }

    fn amount(&self, name: &str) -> f64 {
        self.requested.scalar(name).to_f64()
    }

    /// The limits for the kernel to enforce. With `cpu_quota`, a container without its own CPU
    /// limit is capped at its request.
    pub(super) fn limits(&self, cpu_quota: bool) -> Limits {
        let bytes = |megabytes: f64| (megabytes * f64::from(1 << 20)) as u64;
        let mut limits = Limits::new(self.amount("cpus"), bytes(self.amount("mem")));
        limits.revocable = self
            .requested
            .iter()
            .any(|item| item.name() == "cpus" && item.kind.revocable);
        limits.cpus_max = self.cpus_max.or(cpu_quota.then_some(limits.cpus));
        limits.cpus_max = limits.cpus_max.filter(|cpus| cpus.is_finite());
        if let Some(megabytes) = self.megabytes_max {
            limits.memory_max_bytes = if megabytes.is_finite() {
                Some(bytes(megabytes))
            } else {
                None
            };
        }
        limits
    }
}

/// A running sum of shares, which also supports subtracting a share.
#[derive(Clone, Debug, Default)]
pub struct ShareSum {
    requested: Resources,
    cpus: LimitSum,
    megabytes: LimitSum,
}

/// The sum of the containers' own limits for one resource. If any container has a limit, the
/// combined limit is the sum of those limits plus the requests of the other containers.
#[derive(Clone, Copy, Debug, Default)]
struct LimitSum {
    limits: i64,
    infinite_limits: i64,
    /// The sum of the limits, in thousandths. It is an integer, so that removing a container's
    /// share exactly undoes adding it.
    milli: i128,
}

impl LimitSum {
    /// Adds one share's limit to the sum if `sign` is 1, or subtracts it if `sign` is -1. For a
    /// share without a limit, its request is used instead.
    fn count(&mut self, sign: i64, limit: Option<f64>, request: f64) {
        if limit.is_some() {
            self.limits += sign;
        }
        let amount = limit.unwrap_or(request);
        if amount.is_finite() {
            self.milli += i128::from(sign) * i128::from((amount * 1000.0).round() as i64);
        } else {
            self.infinite_limits += sign;
        }
    }

    fn total(self) -> Option<f64> {
        if self.infinite_limits > 0 {
            return Some(f64::INFINITY);
        }
        (self.limits > 0).then(|| self.milli as f64 / 1000.0)
    }
}

impl ShareSum {
    /// Adds a share. Resources that cannot be added to the sum are left out.
    pub fn add(&mut self, part: &Share) {
        self.count_limits(1, part);
        if let Ok(sum) = self.requested.checked_add(&part.requested.unallocated()) {
            self.requested = sum;
        }
    }

    /// Subtracts from the sum a share that was added to it earlier.
    pub fn remove(&mut self, part: &Share) {
        self.count_limits(-1, part);
        if let Ok(rest) = self.requested.checked_sub(&part.requested.unallocated()) {
            self.requested = rest;
        }
    }

    fn count_limits(&mut self, sign: i64, part: &Share) {
        self.cpus.count(sign, part.cpus_max, part.amount("cpus"));
        self.megabytes
            .count(sign, part.megabytes_max, part.amount("mem"));
    }

    /// The combined resource requests and limits of all containers in this sum, which their parent
    /// container needs.
    #[must_use]
    pub fn total(&self) -> Share {
        Share {
            requested: self.requested.clone(),
            cpus_max: self.cpus.total(),
            megabytes_max: self.megabytes.total(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn share(resources: &str, limits: &[(&str, f64)]) -> Share {
        let limits = limits.iter().map(|(name, value)| {
            let value = Some(*value);
            ((*name).to_owned(), Scalar { value })
        });
        Share::new(resources.parse().unwrap(), &limits.collect())
    }

    fn sum_of<'a>(parts: impl IntoIterator<Item = &'a Share>) -> Share {
        let mut sum = ShareSum::default();
        for part in parts {
            sum.add(part);
        }
        sum.total()
    }

    #[test]
    fn own_limits_replace_the_request() {
        let limits = share("cpus:0.5;mem:64", &[]).limits(true);
        assert_eq!(
            (limits.cpus_max, limits.memory_max_bytes),
            (Some(0.5), Some(64 << 20))
        );
        let limits = share("cpus:0.5;mem:64", &[("cpus", 2.0), ("mem", 128.0)]).limits(false);
        assert_eq!(
            (limits.cpus_max, limits.memory_max_bytes),
            (Some(2.0), Some(128 << 20))
        );
        assert_eq!((limits.cpus, limits.memory_bytes), (0.5, 64 << 20));
        let unlimited = [("cpus", f64::INFINITY), ("mem", f64::INFINITY)];
        let limits = share("cpus:0.5;mem:64", &unlimited).limits(true);
        assert_eq!((limits.cpus_max, limits.memory_max_bytes), (None, None));
    }

    #[test]
    fn removing_a_share_from_a_sum_undoes_adding_it() {
        let stays = share("cpus:0.1;mem:64", &[("mem", 100.5)]);
        let ends = share("cpus:0.7;mem:32", &[("cpus", 1.1), ("mem", f64::INFINITY)]);
        let mut sum = ShareSum::default();
        sum.add(&ends);
        sum.add(&stays);
        sum.remove(&ends);
        assert_eq!(sum.total(), stays);
    }

    #[test]
    fn gpus_are_whole() {
        assert_eq!(share("gpus:2", &[]).gpus(), Ok(2));
        let error = share("gpus:0.5", &[]).gpus().unwrap_err();
        assert!(error.contains("0.5 is not a whole number"), "{error}");
    }

    #[test]
    fn a_container_may_use_what_those_in_it_may_use() {
        let parts = [
            share("cpus:0.5;mem:64", &[]),
            share("cpus:0.5;mem:32", &[("mem", 100.0)]),
        ];
        let sum = sum_of(&parts);
        assert_eq!(sum, share("cpus:1;mem:96", &[("mem", 164.0)]));
        assert!(sum.exceeds(&share("cpus:1;mem:96", &[])));
        assert!(!share("cpus:1;mem:90", &[("mem", 164.0)]).exceeds(&sum));
        assert!(share("disk:20", &[]).exceeds(&share("cpus:1;disk:10", &[])));
        assert!(!share("disk:10", &[]).exceeds(&share("cpus:1;disk:10", &[])));
        let unlimited = share("cpus:0.1;mem:32", &[("mem", f64::INFINITY)]);
        assert_eq!(
            sum_of([&sum, &unlimited]).limits(false).memory_max_bytes,
            None
        );
    }
}
