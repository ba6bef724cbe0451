//! Types for the amounts of resources that machines have and that tasks use.

use super::free::{Capacity, Free};
use super::shape::Shape;
use core::fmt;
use core::ops::{AddAssign, Index, IndexMut, SubAssign};

/// A kind of resource of which a machine has a limited amount, such as CPU or memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Dimension {
    /// CPU, in thousandths of a CPU.
    Cpu,
    /// Memory, in MiB.
    Memory,
    /// Disk space, in MiB.
    Disk,
    /// The number of ports.
    Ports,
    /// GPU, in thousandths of a GPU.
    Gpu,
}

impl Dimension {
    /// All dimensions, in order.
    pub const ALL: [Dimension; 5] = [
        Dimension::Cpu,
        Dimension::Memory,
        Dimension::Disk,
        Dimension::Ports,
        Dimension::Gpu,
    ];

    /// The name of the resource in Mesos.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Dimension::Cpu => "cpus",
            Dimension::Memory => "mem",
            Dimension::Disk => "disk",
            Dimension::Ports => "ports",
            Dimension::Gpu => "gpus",
        }
    }

    /// The number of internal units per unit that users write. It is 1000 for cpus and GPUs,
    /// because these are counted in thousandths.
    #[must_use]
    pub fn units(self) -> i64 {
        match self {
            Dimension::Cpu | Dimension::Gpu => 1000,
            Dimension::Memory | Dimension::Disk | Dimension::Ports => 1,
        }
    }

    /// Converts an amount to the units that users write: cpus, MiB, ports, GPUs.
    #[must_use]
    pub fn shown(self, amount: i64) -> f64 {
        amount as f64 / self.units() as f64
    }
}

impl fmt::Display for Dimension {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// An amount of each resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Amounts {
    /// The CPU amount, in thousandths of a CPU.
    pub cpu_milli: i64,
    /// MiB of memory.
    pub memory_mib: i64,
    /// MiB of disk.
    pub disk_mib: i64,
    /// The number of ports.
    pub ports: i64,
    /// Thousandths of a GPU, over all GPUs.
    pub gpu_milli: i64,
}

impl Amounts {
    /// All resources of a machine.
    #[must_use]
    pub fn of_capacity(capacity: &Capacity) -> Amounts {
        Amounts {
            cpu_milli: capacity.cpu_milli,
            memory_mib: capacity.memory_mib,
            disk_mib: capacity.disk_mib,
            ports: capacity.ports,
            gpu_milli: capacity.gpu_milli(),
        }
    }

    /// The resources that one task requests.
    #[must_use]
    pub fn of_shape(shape: &Shape) -> Amounts {
        Amounts {
            cpu_milli: shape.cpu_milli,
            memory_mib: shape.memory_mib,
            disk_mib: shape.disk_mib,
            ports: shape.ports,
            gpu_milli: shape.gpu_milli_total(),
        }
    }

    /// The free resources of a machine.
    #[must_use]
    pub fn of_free(free: &Free) -> Amounts {
        Amounts {
            cpu_milli: free.cpu_milli,
            memory_mib: free.memory_mib,
            disk_mib: free.disk_mib,
            ports: free.ports,
            gpu_milli: free.gpu_milli,
        }
    }

    /// The amounts in the order of [`Dimension::ALL`].
    #[must_use]
    #[inline]
    pub fn to_array(&self) -> [i64; 5] {
        [
            self.cpu_milli,
            self.memory_mib,
            self.disk_mib,
            self.ports,
            self.gpu_milli,
        ]
    }

    /// All resources with their amounts, in the order of [`Dimension::ALL`].
    pub fn iter(&self) -> impl Iterator<Item = (Dimension, i64)> {
        Dimension::ALL.into_iter().zip(self.to_array())
    }

    /// Whether there is at least as much of each resource as in `other`.
    #[must_use]
    pub fn contains(&self, other: &Amounts) -> bool {
        Dimension::ALL
            .into_iter()
            .all(|one| self[one] >= other[one])
    }

    /// For each resource, the smaller one of the two amounts.
    #[must_use]
    pub fn min(&self, other: &Amounts) -> Amounts {
        let mut least = *self;
        for (dimension, amount) in other.iter() {
            least[dimension] = least[dimension].min(amount);
        }
        least
    }
}

impl Index<Dimension> for Amounts {
    type Output = i64;

    fn index(&self, dimension: Dimension) -> &i64 {
        match dimension {
            Dimension::Cpu => &self.cpu_milli,
            Dimension::Memory => &self.memory_mib,
            Dimension::Disk => &self.disk_mib,
            Dimension::Ports => &self.ports,
            Dimension::Gpu => &self.gpu_milli,
        }
    }
}

impl IndexMut<Dimension> for Amounts {
    fn index_mut(&mut self, dimension: Dimension) -> &mut i64 {
        match dimension {
            Dimension::Cpu => &mut self.cpu_milli,
            Dimension::Memory => &mut self.memory_mib,
            Dimension::Disk => &mut self.disk_mib,
            Dimension::Ports => &mut self.ports,
            Dimension::Gpu => &mut self.gpu_milli,
        }
    }
}

impl AddAssign for Amounts {
    fn add_assign(&mut self, other: Amounts) {
        for (dimension, amount) in other.iter() {
            self[dimension] += amount;
        }
    }
}

impl SubAssign for Amounts {
    fn sub_assign(&mut self, other: Amounts) {
        for (dimension, amount) in other.iter() {
            self[dimension] -= amount;
        }
    }
}
