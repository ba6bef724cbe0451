use serde::{Deserialize, Serialize};
use std::ops::{AddAssign, SubAssign};

/// Amounts of the resources that every cluster has. Counted in thousandths, as Mesos rounds them,
/// so that sums stay exact however often something is added and removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(from = "Units", into = "Units")]
pub struct Amounts {
    pub cpus: i64,
    pub gpus: i64,
    /// The amount of memory, in MiB.
    pub mem: i64,
    /// The disk space, in MiB.
    pub disk: i64,
}

// The JSON form of `Amounts`, which uses ordinary units instead of thousandths.
/// Amounts of resources. Memory and disk are in MiB.
#[derive(Serialize, Deserialize, Default)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "Amounts"))]
#[serde(default)]
pub(crate) struct Units {
    cpus: f64,
    #[serde(skip_serializing_if = "is_zero")]
    gpus: f64,
    mem: f64,
    disk: f64,
}

fn is_zero(units: &f64) -> bool {
    *units == 0.0
}

/// Converts an amount to thousandths. NaN counts as zero.
#[must_use]
pub fn milli(units: f64) -> i64 {
    (units * 1000.0).round() as i64
}

impl From<Units> for Amounts {
    fn from(units: Units) -> Amounts {
        Amounts::new(units.cpus, units.mem, units.disk, units.gpus)
    }
}

impl From<Amounts> for Units {
    fn from(amounts: Amounts) -> Units {
        Units {
            cpus: amounts.cpus as f64 / 1000.0,
            gpus: amounts.gpus as f64 / 1000.0,
            mem: amounts.mem as f64 / 1000.0,
            disk: amounts.disk as f64 / 1000.0,
        }
    }
}

impl Amounts {
    pub const ZERO: Amounts = Amounts {
        cpus: 0,
        gpus: 0,
        mem: 0,
        disk: 0,
    };

    /// Creates amounts from a number of CPUs, MiB of memory, MiB of disk, and a number of GPUs.
    #[must_use]
    pub fn new(cpus: f64, mem: f64, disk: f64, gpus: f64) -> Amounts {
        Amounts {
            cpus: milli(cpus),
            gpus: milli(gpus),
            mem: milli(mem),
            disk: milli(disk),
        }
    }

    #[must_use]
    pub fn is_zero(&self) -> bool {
        *self == Amounts::ZERO
    }

    /// Subtracts `other`, saturating at zero for each resource.
    #[must_use]
    pub fn without(mut self, other: &Amounts) -> Amounts {
        self -= *other;
        Amounts {
            cpus: self.cpus.max(0),
            gpus: self.gpus.max(0),
            mem: self.mem.max(0),
            disk: self.disk.max(0),
        }
    }

    /// The dominant share: the largest fraction of any resource in `total`, from 0 to 1.
    #[must_use]
    pub fn share(&self, total: &Amounts) -> f64 {
        let pairs = [
            (self.cpus, total.cpus),
            (self.mem, total.mem),
            (self.disk, total.disk),
            (self.gpus, total.gpus),
        ];
        let shares = pairs.into_iter().filter(|(_, total)| *total > 0);
        shares
            .map(|(part, total)| part as f64 / total as f64)
            .fold(0.0, f64::max)
    }
}

impl AddAssign for Amounts {
    fn add_assign(&mut self, other: Amounts) {
        self.cpus = self.cpus.saturating_add(other.cpus);
        self.gpus = self.gpus.saturating_add(other.gpus);
        self.mem = self.mem.saturating_add(other.mem);
        self.disk = self.disk.saturating_add(other.disk);
    }
}

impl SubAssign for Amounts {
    fn sub_assign(&mut self, other: Amounts) {
        self.cpus = self.cpus.saturating_sub(other.cpus);
        self.gpus = self.gpus.saturating_sub(other.gpus);
        self.mem = self.mem.saturating_sub(other.mem);
        self.disk = self.disk.saturating_sub(other.disk);
    }
}
