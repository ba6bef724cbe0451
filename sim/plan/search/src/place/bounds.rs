//! A lower bound for the number of machines that a workload needs, with any placement.
//!
//! A [`Scale`] gives weights to tasks and to the free resources of machines, so that tasks which
//! fit on a machine together never weigh more than the machine. Then all tasks together cannot
//! weigh more than all machines. Plain sums are such scales. Scales with rounded sizes are too: two
//! tasks larger than half of the largest machine cannot share a machine, so each may weigh as much
//! as the whole machine (Martello and Toth, "Lower bounds and reduction procedures for the bin
//! packing problem", 1990, L2; Fekete and Schepers, "New classes of fast lower bounds for bin
//! packing problems", 2001, for the general form). And a machine holds only a whole number of tasks
//! above a given size.

use crate::lists::{evenly, tally};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use tepui_core::placement::{Free, Models, Shape, WHOLE_GPU_MILLI};

/// The maximum number of rounding thresholds to try for one quantity. If there are more candidates,
/// an evenly spaced subset is used.
const THRESHOLDS_MAX: usize = 24;

/// The resource by which a [`Scale`] weighs tasks and machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Quantity {
    /// Thousandths of a cpu.
    Cpu,
    /// Memory.
    Memory,
    /// Disk space.
    Disk,
    /// The number of ports.
    Ports,
    /// GPUs of which a task uses more than half. No two such tasks share a GPU.
    WholeGpus,
    /// Thousandths of GPUs; each GPU is rounded separately.
    GpuMilli,
}

const QUANTITIES: [Quantity; 6] = [
    Quantity::Cpu,
    Quantity::Memory,
    Quantity::Disk,
    Quantity::Ports,
    Quantity::WholeGpus,
    Quantity::GpuMilli,
];

/// How the sizes of tasks and machines are rounded to weights, from which bounds are computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rounding {
    /// Amounts above `full - small` weigh `full`, amounts below `small` weigh nothing, and other
    /// amounts weigh themselves.
    Large {
        /// The threshold below which an amount weighs nothing. It is at most half of `full`.
        small: i64,
        /// The largest amount on any machine.
        full: i64,
    },
    /// A task that requests at least this amount weighs 1. A machine weighs the number of such
    /// tasks that it can hold.
    Count(i64),
}

/// Which tasks and machines a [`Scale`] weighs. All others weigh nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Among {
    /// The scale weighs all tasks and all machines.
    All,
    /// Tasks that use GPUs, and machines with free GPUs.
    Gpus,
    /// Only the tasks that are restricted to these GPU models, and the machines that have one of
    /// these models.
    Models(Models),
}

/// One way to weigh tasks and machines, so that tasks which fit on a machine together never weigh
/// more than the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Scale {
    /// Which tasks and machines are weighed.
    pub among: Among,
    /// The resource by which tasks and machines are weighed.
    pub quantity: Quantity,
    /// How the amounts of this resource are rounded.
    pub rounding: Rounding,
}

impl Rounding {
    fn of_item(self, size: i64) -> i64 {
        match self {
            Rounding::Large { small, full } if size > full - small => full,
            Rounding::Large { small, .. } if size >= small => size,
            Rounding::Large { .. } => 0,
            Rounding::Count(least) => i64::from(size >= least),
        }
    }

    fn of_room(self, size: i64) -> i64 {
        match self {
            Rounding::Large { .. } => self.of_item(size),
            Rounding::Count(least) => size / least,
        }
    }
}

impl Quantity {
    fn of_task(self, shape: &Shape) -> i64 {
        match self {
            Quantity::Cpu => shape.cpu_milli,
            Quantity::Memory => shape.memory_mib,
            Quantity::Disk => shape.disk_mib,
            Quantity::Ports => shape.ports,
            Quantity::WholeGpus if 2 * shape.gpu_milli > WHOLE_GPU_MILLI => i64::from(shape.gpus),
            Quantity::WholeGpus => 0,
            Quantity::GpuMilli => i64::from(shape.gpu_milli),
        }
    }

    fn of_room(self, free: &Free) -> i64 {
        match self {
            Quantity::Cpu => free.cpu_milli,
            Quantity::Memory => free.memory_mib,
            Quantity::Disk => free.disk_mib,
            Quantity::Ports => free.ports,
            Quantity::WholeGpus => {
                let more_than_half = |device: &&i32| 2 * **device > WHOLE_GPU_MILLI;
                free.devices().iter().filter(more_than_half).count() as i64
            }
            Quantity::GpuMilli => i64::from(WHOLE_GPU_MILLI),
        }
    }
}

impl Scale {
    /// Returns one scale for each quantity. These scales use sizes as they are, without rounding.
    pub(crate) fn plain() -> [Scale; 6] {
        QUANTITIES.map(|quantity| Scale {
            among: Among::All,
            quantity,
            rounding: Rounding::Large {
                small: 0,
                full: i64::MAX,
            },
        })
    }

    /// How much a task of this shape counts on this scale; 0 if the scale does not cover such
    /// tasks.
    #[must_use]
    pub fn of_task(&self, shape: &Shape) -> i64 {
        let counts = match self.among {
            Among::All => true,
            Among::Gpus => shape.gpus > 0,
            Among::Models(models) => {
                let some = shape.gpus > 0 && shape.models.0 != 0;
                some && shape.models.0 & !models.0 == 0
            }
        };
        let size = self.rounding.of_item(self.quantity.of_task(shape));
        match self.quantity {
            _ if !counts => 0,
            Quantity::GpuMilli => size * i64::from(shape.gpus),
            _ => size,
        }
    }

    /// The weight of a machine with these free resources. Tasks that fit on it together never weigh
    /// more.
    #[must_use]
    pub fn of_room(&self, free: &Free) -> i64 {
        let some = free.gpu_milli > 0;
        let counts = match self.among {
            Among::All => true,
            Among::Gpus => some,
            Among::Models(models) => some && models.0 & free.model.0 != 0,
        };
        match self.quantity {
            _ if !counts => 0,
            Quantity::GpuMilli => {
                let devices = free.devices().iter();
                devices
                    .map(|device| self.rounding.of_room(i64::from(*device)))
                    .sum()
            }
            quantity => self.rounding.of_room(quantity.of_room(free)),
        }
    }
}

impl fmt::Display for Scale {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, unit) = match self.quantity {
            Quantity::Cpu => ("cpus", " milli"),
            Quantity::Memory => ("mem", " MiB"),
            Quantity::Disk => ("disk", " MiB"),
            Quantity::Ports => ("ports", ""),
            Quantity::WholeGpus => ("gpus taken by one task each", ""),
            Quantity::GpuMilli => ("gpus", " milli"),
        };
        f.write_str(name)?;
        match self.among {
            Among::All => {}
            Among::Gpus => f.write_str(" of tasks with GPUs")?,
            Among::Models(_) => f.write_str(" of tasks that need certain GPU models")?,
        }
        match self.rounding {
            Rounding::Large { small: 0, .. } => Ok(()),
            Rounding::Large { small, full } => {
                write!(f, ", no two of which share{unit} {full} but for {small}")
            }
            Rounding::Count(least) => write!(f, ", tasks of at least {least}{unit} counted"),
        }
    }
}

/// Lists the scales (ways to measure tasks and machines) that may prove a bound for placing `tasks`
/// on machines with the free resources `rooms`.
#[must_use]
pub fn scales(tasks: &BTreeMap<Shape, usize>, rooms: &[Free]) -> Vec<Scale> {
    let mut all = Vec::new();
    let mut groups = vec![Among::All];
    if tasks.keys().any(|shape| shape.gpus > 0) {
        groups.push(Among::Gpus);
    }
    let picky = tasks
        .keys()
        .filter(|shape| shape.gpus > 0 && shape.models.0 != 0);
    let models: BTreeSet<Models> = picky.map(|shape| shape.models).collect();
    groups.extend(models.into_iter().map(Among::Models));
    for among in groups {
        for quantity in QUANTITIES {
            let full = rooms
                .iter()
                .map(|free| quantity.of_room(free))
                .max()
                .unwrap_or(0);
            let plain = Rounding::Large { small: 0, full };
            let plain = Scale {
                among,
                quantity,
                rounding: plain,
            };
            let counted = tasks.keys().filter(|shape| plain.of_task(shape) > 0);
            let sizes: BTreeSet<i64> = counted.map(|shape| quantity.of_task(shape)).collect();
            if sizes.is_empty() {
                continue;
            }
            let roundings = roundings(&sizes, full);
            all.extend(roundings.map(|rounding| Scale { rounding, ..plain }));
        }
    }
    all
}

fn roundings(sizes: &BTreeSet<i64>, full: i64) -> impl Iterator<Item = Rounding> {
    // Only these thresholds matter: at each of them, one more task size starts to count as small or
    // as large. Thresholds in between give the same weights.
    let as_small = sizes.iter().copied();
    let as_large = sizes.iter().map(|size| full - size + 1);
    let small: BTreeSet<i64> = as_small
        .chain(as_large)
        .filter(|small| *small > 0 && 2 * small <= full)
        .collect();
    let small = evenly(Vec::from_iter(small), THRESHOLDS_MAX);
    let small = [0].into_iter().chain(small);
    let large = small.map(move |small| Rounding::Large { small, full });
    let sizes = sizes.iter().copied().collect();
    large.chain(evenly(sizes, THRESHOLDS_MAX).map(Rounding::Count))
}

/// A lower bound for the number of machines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bound {
    /// At least this many machines are needed.
    pub machines: usize,
    /// The scale that proves this number. `None` if it is the sum of the bounds for several GPU
    /// models, or follows from instances that may not share a host.
    pub by: Option<Scale>,
}

/// A lower bound for the number of these machines that are needed for all but `pending` of the
/// tasks. `None` if not even all machines are enough.
#[must_use]
pub fn least_machines(
    tasks: &BTreeMap<Shape, usize>,
    rooms: &[Free],
    pending: usize,
) -> Option<Bound> {
    let mut best = Bound::default();
    let mut by_model: BTreeMap<Models, usize> = BTreeMap::new();
    for scale in scales(tasks, rooms) {
        let machines = least_by(&scale, tasks, rooms, pending)?;
        if machines > best.machines {
            best = Bound {
                machines,
                by: Some(scale),
            };
        }
        if let Among::Models(models) = scale.among
            && models.0.count_ones() == 1
        {
            let most = by_model.entry(models).or_default();
            *most = machines.max(*most);
        }
    }
    // A machine has GPUs of only one model, so the bounds of single models can be added.
    let added: usize = by_model.values().sum();
    if added > best.machines {
        best = Bound {
            machines: added,
            by: None,
        };
    }
    Some(best)
}

fn least_by(
    scale: &Scale,
    tasks: &BTreeMap<Shape, usize>,
    rooms: &[Free],
    pending: usize,
) -> Option<usize> {
    let mut weights: Vec<(i64, usize)> = tasks
        .iter()
        .map(|(shape, count)| (scale.of_task(shape), *count))
        .collect();
    weights.sort_unstable_by_key(|(weight, _)| std::cmp::Reverse(*weight));
    let mut left_out = pending;
    let mut need = 0;
    for (weight, count) in weights {
        let without = count.min(left_out);
        left_out -= without;
        need += weight * (count - without) as i64;
    }
    let mut rooms: Vec<i64> = rooms.iter().map(|free| scale.of_room(free)).collect();
    rooms.sort_unstable_by_key(|room| std::cmp::Reverse(*room));
    let mut machines = 0;
    for room in rooms {
        if need <= 0 {
            break;
        }
        need -= room;
        machines += 1;
    }
    (need <= 0).then_some(machines)
}

/// How many tasks of each shape there are.
pub fn by_shape<'a>(shapes: impl IntoIterator<Item = &'a Shape>) -> BTreeMap<Shape, usize> {
    tally(shapes.into_iter().copied())
}
