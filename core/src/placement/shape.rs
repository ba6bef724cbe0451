//! The requirements of tasks that determine where they fit.

use crate::words::counted;
use core::fmt;
use serde::{Deserialize, Serialize};

/// The number of thousandths in one whole GPU, since GPU amounts are counted in thousandths.
pub const WHOLE_GPU_MILLI: i32 = 1000;

/// A set of GPU models, with one bit for each model in the cluster. For a task, the empty set means
/// that it may use any model.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Models(pub u64);

impl Models {
    /// Whether a task that accepts the GPU models in `self` may run on a machine with GPUs of
    /// `model`. An empty set accepts every model.
    #[must_use]
    pub fn allow(self, model: Models) -> bool {
        self.0 == 0 || self.0 & model.0 != 0
    }
}

/// The requirements of a task. Tasks of the same shape fit on the same machines.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Shape {
    /// The CPUs that the task requests, in thousandths of a CPU.
    pub cpu_milli: i64,
    /// MiB of memory.
    pub memory_mib: i64,
    /// The disk space that the task needs, in MiB.
    pub disk_mib: i64,
    /// How many ports the task needs, whatever their numbers.
    pub ports: i64,
    /// The number of GPUs.
    pub gpus: u32,
    /// How much of each GPU the task uses, in thousandths, at most 1000; 0 without GPUs.
    pub gpu_milli: i32,
    /// The GPU models that the task may use.
    pub models: Models,
}

impl Shape {
    /// Whether the task uses only a part of one GPU.
    #[must_use]
    pub fn is_share(&self) -> bool {
        self.gpus == 1 && self.gpu_milli < WHOLE_GPU_MILLI
    }

    /// The capacity of all the task's GPUs together, in thousandths of a GPU.
    #[must_use]
    pub fn gpu_milli_total(&self) -> i64 {
        i64::from(self.gpus) * i64::from(self.gpu_milli)
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} cpus, {} MiB",
            self.cpu_milli as f64 / 1000.0,
            self.memory_mib
        )?;
        if self.disk_mib > 0 {
            write!(f, ", {} MiB of disk", self.disk_mib)?;
        }
        if self.ports > 0 {
            write!(f, ", {}", counted(&self.ports, "port"))?;
        }
        match self.gpus {
            0 => Ok(()),
            1 if self.is_share() => write!(f, ", {} milli of a GPU", self.gpu_milli),
            1 => write!(f, ", 1 GPU"),
            gpus => write!(f, ", {gpus} GPUs"),
        }
    }
}
