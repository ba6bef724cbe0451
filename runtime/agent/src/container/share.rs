//! What a container may use: the resources that it requested, and its own limits beyond them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use tepui_core::resources::{Resources, Value};
use tepui_isolation::cgroup::Limits;
use tepui_mesos::v1::value::Scalar;

/// The resources of a container.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Share {
    /// What is reserved for it.
    pub requested: Resources,
    /// How much it may use at most, if it has set that itself. Infinity stands for no limit.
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
    /// A container with these entries of `limits` in its description.
    #[must_use]
    pub fn new(requested: Resources, limits: &BTreeMap<String, Scalar>) -> Share {
        let limit = |name: &str| limits.get(name)?.value;
        Share {
            requested,
            cpus_max: limit("cpus"),
            megabytes_max: limit("mem"),
        }
    }

    /// What a container around containers with these shares needs.
    pub(super) fn sum<'a>(parts: impl IntoIterator<Item = &'a Share>) -> Share {
        let add = |sum: Share, part: &Share| {
            // An own limit of one container raises the limit of all. The others add their requests.
            let most = |own: [Option<f64>; 2], requests: [f64; 2]| {
                let [sum, part] = own;
                let any = sum.is_some() || part.is_some();
                any.then(|| sum.unwrap_or(requests[0]) + part.unwrap_or(requests[1]))
            };
            let amounts = |name: &str| [sum.amount(name), part.amount(name)];
            Share {
                cpus_max: most([sum.cpus_max, part.cpus_max], amounts("cpus")),
                megabytes_max: most([sum.megabytes_max, part.megabytes_max], amounts("mem")),
                // If the sum is not possible, leave this part out.
                requested: sum
                    .requested
                    .checked_add(&part.requested.unallocated())
                    .unwrap_or(sum.requested),
            }
        };
        parts.into_iter().fold(Share::default(), add)
    }

    /// Whether a container with this share needs other limits than one with `granted`.
    pub(super) fn exceeds(&self, granted: &Share) -> bool {
        let exceeds = |name: &str| self.amount(name) > granted.amount(name);
        let most = [self.cpus_max, self.megabytes_max];
        // The disk quota of each volume is separate.
        let mut disks = self.requested.iter().filter(|item| item.name() == "disk");
        let has_disks = disks.all(|item| granted.requested.contains_item(item));
        !has_disks
            || exceeds("mem")
            || exceeds("cpus")
            || exceeds("gpus")
            || most != [granted.cpus_max, granted.megabytes_max]
    }

    /// How many GPUs it has requested.
    ///
    /// # Errors
    /// When that is not a whole number.
    pub(super) fn gpus(&self) -> Result<usize, String> {
        let gpus = self.amount("gpus");
        match gpus.fract() == 0.0 {
            true => Ok(gpus as usize),
            false => Err(format!(
                "gpus: {gpus} is not a whole number, and containers cannot share a GPU"
            )),
        }
    }

    /// The ports of the host that it may use.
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

    /// The limits that the kernel keeps. With `cpu_quota`, the container may use no more CPU time
    /// than it requested, unless it has a limit of its own.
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
            limits.memory_max_bytes = Some(bytes(megabytes)).filter(|_| megabytes.is_finite());
        }
        limits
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
        let sum = Share::sum(&parts);
        assert_eq!(sum, share("cpus:1;mem:96", &[("mem", 164.0)]));
        assert!(sum.exceeds(&share("cpus:1;mem:96", &[])));
        assert!(!share("cpus:1;mem:90", &[("mem", 164.0)]).exceeds(&sum));
        assert!(share("disk:20", &[]).exceeds(&share("cpus:1;disk:10", &[])));
        assert!(!share("disk:10", &[]).exceeds(&share("cpus:1;disk:10", &[])));
        let unlimited = share("cpus:0.1;mem:32", &[("mem", f64::INFINITY)]);
        assert_eq!(
            Share::sum([&sum, &unlimited])
                .limits(false)
                .memory_max_bytes,
            None
        );
    }
}
