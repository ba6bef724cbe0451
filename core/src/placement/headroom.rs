//! How many more tasks fit on one machine.

use super::free::Free;
use super::shape::Shape;
use alloc::vec::Vec;

/// The resource that limits how many more tasks of a shape fit on a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lacks {
    /// The machine's free CPUs are the limit.
    Cpu,
    /// The machine runs out of memory first.
    Memory,
    /// Disk space is the resource that runs out.
    Disk,
    /// The machine has too few free ports.
    Ports,
    /// The machine lacks GPUs with enough free capacity for another task.
    Gpu,
    /// The machine has no GPUs of a model that the task accepts.
    Model,
}

/// How many more tasks of a shape fit on one machine, and the resource that limits this number.
#[must_use]
pub fn on_machine(free: &Free, shape: &Shape) -> (i64, Lacks) {
    if shape.gpus > 0 && !shape.models.allow(free.model) {
        return (0, Lacks::Model);
    }
    let bounds = [
        (times(free.cpu_milli, shape.cpu_milli), Lacks::Cpu),
        (times(free.memory_mib, shape.memory_mib), Lacks::Memory),
        (times(free.disk_mib, shape.disk_mib), Lacks::Disk),
        (times(free.ports, shape.ports), Lacks::Ports),
        (by_devices(free, shape), Lacks::Gpu),
    ];
    let least = bounds.iter().min_by_key(|(count, _)| *count);
    *least.expect("there are some")
}

/// How many amounts of `asked` fit into `free`; `i64::MAX` if `asked` is zero.
#[must_use]
pub fn times(free: i64, asked: i64) -> i64 {
    match asked {
        0 => i64::MAX,
        asked => free.max(0) / asked,
    }
}

/// How many more tasks fit when only the GPUs are considered. `free.gpu_milli` is an additional
/// limit: it may be less than the sum of the GPUs' free capacities, if some of that capacity is
/// reserved for others.
fn by_devices(free: &Free, shape: &Shape) -> i64 {
    if shape.gpus == 0 {
        return i64::MAX;
    }
    let milli = shape.gpu_milli.max(1);
    let slots: Vec<i64> = free
        .devices()
        .iter()
        .map(|d| i64::from(d / milli))
        .collect();
    let gpus = i64::from(shape.gpus);
    // A slot is the capacity for one task on one GPU. Each task needs its slots on different GPUs,
    // so `tasks` tasks can use at most `tasks` slots of any one GPU. They fit if the usable slots
    // of all GPUs add up to at least `tasks * gpus`.
    let fits =
        |tasks: i64| slots.iter().map(|slots| (*slots).min(tasks)).sum::<i64>() >= tasks * gpus;
    let most: i64 = slots.iter().sum::<i64>() / gpus;
    let most = most.min(times(free.gpu_milli, shape.gpu_milli_total()));
    let mut yes = 0;
    let mut no = most + 1;
    while no - yes > 1 {
        let middle = i64::midpoint(yes, no);
        if fits(middle) {
            yes = middle;
        } else {
            no = middle;
        }
    }
    yes
}
