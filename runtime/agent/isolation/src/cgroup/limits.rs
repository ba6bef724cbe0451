//! The resource limits of a container, and the code that applies them to its cgroups.

use super::device::Device;
use super::directory::Directory;
use super::files::{write, write_each, write_if_exists};
use super::hierarchy::{Controller, Version};
use super::memory;
use serde::{Deserialize, Serialize};
use std::path::Path;

/// The default limit on the number of processes and threads in a container.
const PROCESSES_MAX: u64 = 4_096;

/// The weight of one CPU in cgroup v1 and v2, as in Mesos.
const WEIGHT: (f64, f64) = (1_024.0, 100.0);

/// The weight of one revocable CPU in cgroup v1 and v2.
const REVOCABLE_WEIGHT: (f64, f64) = (10.0, 1.0);

/// The CFS period, to which a CPU quota applies.
const PERIOD_MICROS: f64 = 100_000.0;

/// The smallest CPU quota that the kernel accepts, in microseconds.
const QUOTA_MICROS_MIN: f64 = 1_000.0;

/// The resource requests and limits that are applied to a container's cgroup.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Limits {
    /// The requested CPUs, which set the container's CPU weight under load.
    pub cpus: f64,
    /// Whether the CPUs are revocable. The container then runs only on CPUs that are otherwise
    /// idle, or, before Linux 5.15, with about a hundredth of the normal CPU weight.
    pub revocable: bool,
    /// The CPU limit, which applies even if other CPUs are idle. `None` for no limit.
    pub cpus_max: Option<f64>,
    /// The requested memory.
    pub memory_bytes: u64,
    /// The memory limit, at least 32 MiB. The container is killed if it exceeds it. `None` for no
    /// limit.
    pub memory_max_bytes: Option<u64>,
    /// How many processes and threads the container may have. `None` for no limit.
    pub processes_max: Option<u64>,
    /// The devices that the container may use in addition to the standard ones, such as
    /// `/dev/null`. `None` allows all devices. While the container runs, only
    /// [`Groups::change_devices`](super::Groups::change_devices) changes them.
    pub devices: Option<Vec<Device>>,
}

impl Limits {
    /// The default limits for a container with these requests: no more memory than requested, no
    /// swap, no CPU quota, 4096 processes, and access to all devices.
    #[must_use]
    pub fn new(cpus: f64, memory_bytes: u64) -> Limits {
        Limits {
            cpus,
            revocable: false,
            cpus_max: None,
            memory_bytes,
            memory_max_bytes: Some(memory_bytes),
            processes_max: Some(PROCESSES_MAX),
            devices: None,
        }
    }

    /// The value for [`ContainerSpec::oom_score_adj`](crate::spec::ContainerSpec::oom_score_adj).
    /// When the host runs out of memory, containers that may exceed their request are killed first.
    /// `None` keeps the default.
    #[must_use]
    pub fn oom_score_adj(&self, host_memory_bytes: u64) -> Option<i16> {
        let exceeds = self
            .memory_max_bytes
            .is_none_or(|most| most > self.memory_bytes);
        let thousandths =
            u128::from(self.memory_bytes) * 1_000 / u128::from(host_memory_bytes.max(1));
        let thousandths = i16::try_from(thousandths.min(1_000)).unwrap_or(1_000);
        exceeds.then_some(1_000 - thousandths)
    }

    /// Writes the limits for all controllers of `directory`. `is_new` means that the cgroup was
    /// just created and has no processes yet.
    pub(super) fn apply(&self, directory: &Directory, is_new: bool) -> Result<(), String> {
        if directory.has(Controller::Memory) {
            memory::apply(directory, self, is_new)?;
        }
        if directory.has(Controller::Pids) {
            let most = self.processes_max;
            let most = most.map_or(String::from("max"), |most| most.to_string());
            write(&directory.path.join("pids.max"), &most)?;
        }
        if directory.has(Controller::Cpu) {
            self.apply_cpus(directory, is_new)?;
        }
        if directory.has(Controller::Devices) && directory.version == Version::One && is_new {
            self.apply_devices(directory)?;
        }
        Ok(())
    }

    fn apply_cpus(&self, directory: &Directory, is_new: bool) -> Result<(), String> {
        let (weight_1, weight_2) = if self.revocable {
            REVOCABLE_WEIGHT
        } else {
            WEIGHT
        };
        let quota = self
            .cpus_max
            .map(|cpus| (cpus * PERIOD_MICROS).max(QUOTA_MICROS_MIN) as u64);
        let path = |name| directory.path.join(name);
        let write_quota: fn(&Path, &str) -> Result<(), String> = match quota {
            Some(_) => write,
            // Skip the write, because a new cgroup has no quota anyway. Each write makes the kernel
            // check all other cgroups.
            None if is_new => |_, _| Ok(()),
            // The quota files are missing if the kernel does not support CPU quotas.
            None => write_if_exists,
        };
        // The kernel interrupts an idle cgroup as soon as another one wakes up. With a low weight,
        // it may first let the running process finish its time slice.
        let is_idle = self.revocable && path("cpu.idle").exists();
        if is_idle || !is_new {
            write_if_exists(&path("cpu.idle"), if is_idle { "1" } else { "0" })?;
        }
        // The kernel refuses a weight for an idle cgroup.
        let write_weight: fn(&Path, &str) -> Result<(), String> = match is_idle {
            true => |_, _| Ok(()),
            false => write,
        };
        match directory.version {
            Version::One => {
                let shares = (self.cpus * weight_1).clamp(2.0, 262_144.0) as u64;
                write_weight(&path("cpu.shares"), &shares.to_string())?;
                let quota = quota.map_or(String::from("-1"), |quota| quota.to_string());
                write_quota(&path("cpu.cfs_period_us"), &PERIOD_MICROS.to_string())?;
                write_quota(&path("cpu.cfs_quota_us"), &quota)
            }
            Version::Two => {
                let weight = (self.cpus * weight_2).clamp(1.0, 10_000.0) as u64;
                write_weight(&path("cpu.weight"), &weight.to_string())?;
                let quota = quota.map_or(String::from("max"), |quota| quota.to_string());
                write_quota(&path("cpu.max"), &format!("{quota} {PERIOD_MICROS}"))
            }
        }
    }

    fn apply_devices(&self, directory: &Directory) -> Result<(), String> {
        let Some(devices) = &self.devices else {
            return Ok(());
        };
        write(&directory.path.join("devices.deny"), "a")?;
        let file = directory.path.join("devices.allow");
        let allow = |devices: &[Device]| write_each(&file, devices.iter().map(Device::to_string));
        allow(&Device::with_usual(devices)).or_else(|_| {
            // An agent that itself runs in a container may lack some of the standard devices, and
            // cannot grant those. Retry them one at a time, and ignore failures.
            for usual in Device::with_usual(&[]) {
                let _ = allow(&[usual]);
            }
            allow(devices)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_containers_above_their_request_are_likelier_victims() {
        let mut limits = Limits::new(1.0, 250);
        assert_eq!(limits.oom_score_adj(1_000), None);
        limits.memory_max_bytes = Some(500);
        assert_eq!(limits.oom_score_adj(1_000), Some(750));
        limits.memory_max_bytes = None;
        assert_eq!(limits.oom_score_adj(100), Some(0));
        assert_eq!(limits.oom_score_adj(0), Some(0));
    }
}
