//! Placement policies. A task goes to the machine with the highest score; among equals, to the
//! first in order.
//!
//! The scores are those of Weng et al. (ATC 2023, section 6). Like the schedulers of that paper,
//! this code computes them as integers and truncates fractions.

use super::free::{Devices, Free};
use super::measure::Measure;
use super::shape::{Shape, WHOLE_GPU_MILLI};
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;
use strum::{IntoStaticStr, VariantArray};
use thiserror::Error;

/// A typical large machine, which policies use as a scale: 128 cpus and 8 GPUs.
pub(super) const USUAL_CPU_MILLI: f64 = 128_000.0;
pub(super) const USUAL_GPU_MILLI: i64 = 8_000;

/// [`Policy::FgdQ40`] rounds the growth of a machine's fragment to multiples of this, in
/// thousandths of a GPU.
pub(super) const QUANTUM_MILLI: i64 = 40;

const WHOLE_GPU: f64 = WHOLE_GPU_MILLI as f64;

/// A strategy for choosing the machine on which a task is placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, VariantArray, IntoStaticStr)]
pub enum Policy {
    /// A random machine on which the task fits. The caller makes the random choice: the score is
    /// always 0.
    Random,
    /// The first machine on which the task fits.
    FirstFit,
    /// The machine with the least cpu and GPU capacity left after placing the task.
    BestFit,
    /// The machine with the most cpu and GPU capacity left after placing the task.
    WorstFit,
    /// The machine with the smallest dot product of its free cpu and GPU capacity and the task's.
    DotProd,
    /// Prefers machines where the task fits on a partly used GPU, then other machines with GPUs in
    /// use, and last the machines whose GPUs are all idle.
    GpuPacking,
    /// Machines that run GPU tasks of the same kind come first.
    GpuClustering,
    /// The machine whose fragment (the GPU capacity that typical tasks cannot use) grows least when
    /// the task is placed. The growth is rounded to 100 steps of a sigmoid, as in the published
    /// scheduler.
    #[strum(to_string = "FGD")]
    Fgd,
    /// Like [`Policy::Fgd`], but compares the growth of unusable GPU capacity exactly, without
    /// rounding.
    #[strum(to_string = "FGDx")]
    FgdX,
    /// Like [`Policy::Fgd`], but the growth of the fragment is rounded to steps of 40 thousandths
    /// of a GPU. If several machines are equally good, the first is used.
    #[strum(to_string = "FGDq40")]
    FgdQ40,
}

impl Policy {
    /// All policies.
    pub fn all() -> impl Iterator<Item = Policy> {
        Policy::VARIANTS.iter().copied()
    }

    fn name(self) -> &'static str {
        self.into()
    }

    /// The score of a machine on which the task fits, and the GPUs that the task receives there.
    /// `before` is [`Measure::of`] the machine without the task, which only the FGD policies use.
    #[must_use]
    pub fn score(
        self,
        free: &Free,
        shape: &Shape,
        measure: &Measure,
        before: i64,
    ) -> (i64, Devices) {
        let usual = || free.usual_devices(shape);
        match self {
            Policy::Random | Policy::FirstFit => (0, usual()),
            Policy::BestFit => (best_fit(free, shape), usual()),
            Policy::WorstFit => (-best_fit(free, shape), usual()),
            Policy::DotProd => (dot_product(free, shape), usual()),
            Policy::GpuPacking => (packing(free, shape), usual()),
            Policy::GpuClustering => (clustering(free, shape), usual()),
            Policy::Fgd | Policy::FgdX | Policy::FgdQ40 => {
                self.least_growth(free, shape, measure, before)
            }
        }
    }

    fn least_growth(
        self,
        free: &Free,
        shape: &Shape,
        measure: &Measure,
        before: i64,
    ) -> (i64, Devices) {
        if self == Policy::Fgd {
            return best_devices(free, shape, |after| {
                let less = (before - measure.of(after)) as f64 / measure.count as f64;
                let less_gpus = less / WHOLE_GPU;
                (100.0 * (1.0 / (1.0 + libm::exp(-less_gpus)))) as i64
            });
        }
        let (less, devices) = best_devices(free, shape, |after| before - measure.of(after));
        match self {
            Policy::FgdQ40 => (less.div_euclid(QUANTUM_MILLI * measure.count), devices),
            _ => (less, devices),
        }
    }
}

/// Chooses the GPUs for a task. `score` rates the machine's free resources after the placement, and
/// the highest score wins. Returns that score and the GPUs. There is a choice only if the task
/// needs a fraction of a GPU. If several GPUs are equally good, the first is used.
///
/// # Panics
/// When the task does not fit.
pub fn best_devices(free: &Free, shape: &Shape, score: impl Fn(&Free) -> i64) -> (i64, Devices) {
    let score = |devices: Devices| {
        let mut after = *free;
        after.take(shape, devices);
        score(&after)
    };
    if !shape.is_share() {
        let devices = free.usual_devices(shape);
        return (score(devices), devices);
    }
    let mut best: Option<(i64, Devices)> = None;
    for (index, device) in free.devices().iter().enumerate() {
        // Skip a GPU if an earlier GPU has the same free capacity: both have the same score, and
        // the first one wins.
        let again = free.devices()[..index].contains(device);
        if *device < shape.gpu_milli || again {
            continue;
        }
        let devices = Devices(1 << index);
        let score = score(devices);
        if best.is_none_or(|(best, _)| score > best) {
            best = Some((score, devices));
        }
    }
    best.expect("asked only where the task fits")
}

fn best_fit(free: &Free, shape: &Shape) -> i64 {
    let cpu_left = (free.cpu_milli - shape.cpu_milli) as f64;
    let gpu_left = (free.gpu_milli - shape.gpu_milli_total()) as f64;
    let left = 0.5 * cpu_left / USUAL_CPU_MILLI + 0.5 * gpu_left / USUAL_GPU_MILLI as f64;
    (100.0 * (1.0 - left)) as i64
}

fn dot_product(free: &Free, shape: &Shape) -> i64 {
    let cpu = |milli: i64| milli as f64 / USUAL_CPU_MILLI;
    let gpu = |milli: i64| milli as f64 / USUAL_GPU_MILLI as f64;
    let product = cpu(free.cpu_milli) * cpu(shape.cpu_milli)
        + gpu(free.gpu_milli) * gpu(shape.gpu_milli_total());
    (100.0 * (1.0 - product / 2.0)) as i64
}

fn packing(free: &Free, shape: &Shape) -> i64 {
    if shape.gpus == 0 {
        return 0;
    }
    let idle = free
        .devices()
        .iter()
        .filter(|d| **d == WHOLE_GPU_MILLI)
        .count() as i64;
    if idle == free.devices().len() as i64 {
        return (33 - idle).max(idle);
    }
    let mut devices: Vec<i32> = free.devices().to_vec();
    devices.sort_unstable();
    let enough = devices.iter().filter(|free| **free >= shape.gpu_milli);
    let used: Vec<i32> = enough.take(shape.gpus as usize).copied().collect();
    let whole = used.iter().filter(|free| **free == WHOLE_GPU_MILLI).count() as i64;
    if whole > 0 {
        return (50 - whole).max(33);
    }
    let percent: i64 = used.iter().map(|free| i64::from(*free) / 10).sum();
    (100 - percent / 10).max(50)
}

fn clustering(free: &Free, shape: &Shape) -> i64 {
    if shape.gpus == 0 {
        return 0;
    }
    let company = match free.kinds.like_and_unlike(shape) {
        (true, false) => 75,
        (true, true) => 50,
        (false, false) => 25,
        (false, true) => 0,
    };
    25 * (USUAL_GPU_MILLI - free.gpu_milli) / USUAL_GPU_MILLI + company
}

impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The error for a placement policy name that does not exist.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("there is no policy '{given}': use one of {names}")]
pub struct UnknownPolicy {
    given: String,
    names: String,
}

impl FromStr for Policy {
    type Err = UnknownPolicy;

    fn from_str(text: &str) -> Result<Policy, UnknownPolicy> {
        let mut all = Policy::all();
        let found = all.find(|policy| policy.name().eq_ignore_ascii_case(text));
        found.ok_or_else(|| UnknownPolicy {
            given: text.to_string(),
            names: Policy::all()
                .map(Policy::name)
                .collect::<Vec<_>>()
                .join(", "),
        })
    }
}
