//! Amounts of the resources that the queue plans with.

use core::ops::{Add, Sub};
use serde::{Deserialize, Serialize};
use tepui_core::placement::Capacity;
use tepui_workload::Needs;

/// In fair shares, one CPU counts as much as this many MiB of memory.
const MIB_PER_CPU: i64 = 4096;
/// In fair shares, one GPU counts as much as this many CPUs.
const CPUS_PER_GPU: i64 = 8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Amounts {
    pub(super) cpu_milli: i64,
    memory_mib: i64,
    disk_mib: i64,
    ports: i64,
    gpus: i64,
}

impl Amounts {
    pub(super) fn of_needs(needs: &Needs) -> Amounts {
        let shape = needs.shape();
        Amounts {
            cpu_milli: shape.cpu_milli,
            memory_mib: shape.memory_mib,
            disk_mib: shape.disk_mib,
            ports: shape.ports,
            gpus: i64::from(shape.gpus),
        }
    }

    pub(super) fn of_capacity(capacity: &Capacity) -> Amounts {
        Amounts {
            cpu_milli: capacity.cpu_milli,
            memory_mib: capacity.memory_mib,
            disk_mib: capacity.disk_mib,
            ports: capacity.ports,
            gpus: capacity.gpus as i64,
        }
    }

    pub(super) fn covers(self, other: Amounts) -> bool {
        self.cpu_milli >= other.cpu_milli
            && self.memory_mib >= other.memory_mib
            && self.disk_mib >= other.disk_mib
            && self.ports >= other.ports
            && self.gpus >= other.gpus
    }

    pub(super) fn is_zero(self) -> bool {
        self == Amounts::default()
    }

    /// Only the CPUs, the memory and the GPUs.
    pub(super) fn without_disk_and_ports(self) -> Amounts {
        Amounts {
            disk_mib: 0,
            ports: 0,
            ..self
        }
    }

    /// The larger amount of each resource.
    pub(super) fn largest(self, other: Amounts) -> Amounts {
        self.combine(other, i64::max)
    }

    /// The smaller amount of each resource.
    pub(super) fn smallest(self, other: Amounts) -> Amounts {
        self.combine(other, i64::min)
    }

    /// What the amounts count as in fair shares, in thousandths of a CPU.
    pub(super) fn weight(self) -> i64 {
        let of_memory = self.memory_mib.saturating_mul(1000) / MIB_PER_CPU;
        let of_gpus = self.gpus * CPUS_PER_GPU * 1000;
        self.cpu_milli.max(of_memory).max(of_gpus)
    }

    fn combine(self, other: Amounts, each: fn(i64, i64) -> i64) -> Amounts {
        Amounts {
            cpu_milli: each(self.cpu_milli, other.cpu_milli),
            memory_mib: each(self.memory_mib, other.memory_mib),
            disk_mib: each(self.disk_mib, other.disk_mib),
            ports: each(self.ports, other.ports),
            gpus: each(self.gpus, other.gpus),
        }
    }
}

impl Add for Amounts {
    type Output = Amounts;

    fn add(self, other: Amounts) -> Amounts {
        self.combine(other, i64::saturating_add)
    }
}

impl Sub for Amounts {
    type Output = Amounts;

    /// No amount falls below zero.
    fn sub(self, other: Amounts) -> Amounts {
        self.combine(other, |own, taken| own.saturating_sub(taken).max(0))
    }
}
