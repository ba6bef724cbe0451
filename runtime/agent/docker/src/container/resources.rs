//! Converts a task's resources to container limits, with the same constants as Mesos.

use super::Resources;
use bollard::models::{HostConfig, HostConfigLogConfig};
use std::collections::HashMap;

/// The CPU shares for one CPU, and the smallest number of shares that the kernel accepts.
const SHARES_PER_CPU: f64 = 1_024.0;
const SHARES_MIN: f64 = 2.0;
const SHARES_PER_REVOCABLE_CPU: f64 = 10.0;

/// The `oom_score_adj` of the containers that the kernel kills first.
const OOM_SCORE_ADJ_MAX: i64 = 1_000;

/// The period of the kernel's CFS scheduler, in microseconds. `QUOTA_MICROS_MIN` is the smallest
/// CPU quota per period.
const PERIOD_MICROS: i64 = 100_000;
const QUOTA_MICROS_MIN: f64 = 1_000.0;

/// The smallest memory limit. Many programs cannot even start with less.
const MEMORY_BYTES_MIN: u64 = 32 << 20;

pub(super) fn apply(resources: &Resources, host: &mut HostConfig) {
    let shares_per_cpu = match resources.has_revocable_cpus {
        true => SHARES_PER_REVOCABLE_CPU,
        false => SHARES_PER_CPU,
    };
    let shares = (resources.cpus * shares_per_cpu).max(SHARES_MIN);
    host.cpu_shares = Some(shares as i64);
    if let Some(cpus) = resources.cpus_max {
        let quota = (cpus * PERIOD_MICROS as f64).max(QUOTA_MICROS_MIN);
        host.cpu_period = Some(PERIOD_MICROS);
        host.cpu_quota = Some(quota as i64);
    }
    let bytes = |bytes: u64| i64::try_from(bytes.max(MEMORY_BYTES_MIN)).unwrap_or(i64::MAX);
    host.memory = resources.memory_max_bytes.map(bytes);
    // `memory_swap` limits memory plus swap, so this disables swap. By default, a container may
    // swap as much as its memory limit.
    host.memory_swap = host.memory;
    let exceeds = |most| most > resources.memory_bytes;
    if resources.memory_max_bytes.is_none_or(exceeds) {
        host.memory_reservation = Some(bytes(resources.memory_bytes));
        host.oom_score_adj = Some(oom_score_adj(resources));
    }
    if resources.is_revocable {
        host.oom_score_adj = Some(OOM_SCORE_ADJ_MAX);
    }
    host.pids_limit = resources.processes_max.map(i64::from);
    host.log_config = Some(log_config("local"));
}

/// When the host runs out of memory, containers that may exceed their request are killed first,
/// starting with those that requested the least.
fn oom_score_adj(resources: &Resources) -> i64 {
    let host = u128::from(resources.host_memory_bytes.max(1));
    let thousandths = u128::from(resources.memory_bytes) * 1_000 / host;
    1_000 - i64::try_from(thousandths.min(1_000)).unwrap_or(1_000)
}

/// The settings for the engine's log of a container's output. The log is only needed so that a
/// restarted agent can read the output that it missed: all other output is already in the sandbox.
/// The log is therefore kept small. With the engine's defaults, it would fill the disk.
///
/// `local` is the default driver, because it stores bytes unchanged.
pub(super) fn log_config(driver: &str) -> HostConfigLogConfig {
    let limits = [("max-size", "20m"), ("max-file", "2")];
    let limits = limits.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let is_limited = matches!(driver, "local" | "json-file");
    HostConfigLogConfig {
        typ: Some(driver.to_owned()),
        config: is_limited.then(|| HashMap::from(limits)),
    }
}
