//! Converts machines and tasks to the resources that the allocator and frameworks use.
//!
//! The scalar `gpus` must be a whole number, but tasks may use a fraction of a GPU. So one GPU is
//! represented as 1000 `gpus`, which makes fractions count correctly in dominant shares and in
//! quota. In addition, the range resource [`SLOTS`] tracks how much of each individual GPU is free:
//! each GPU has 1000 numbers, one for each thousandth. Ranges count neither in shares nor in quota.

use super::{Machine, roles};
use crate::PlanError;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::frameworks::Room;
use tepui_core::placement::{Amounts, Devices, Dimension, Free, Shape, WHOLE_GPU_MILLI};
use tepui_core::resources::{
    Range, Ranges, Reservation, Resource, ResourceKind, Resources, Role, Scalar, Value,
};

/// The name of the range resource that represents how much of each GPU is free.
pub const SLOTS: &str = "gpu_slots";

/// How many numbers represent one GPU in the `gpu_slots` ranges. Each number stands for a
/// thousandth of that GPU.
const GPU: u64 = WHOLE_GPU_MILLI as u64;

/// The resources that are scalars. Only these count in shares and in quota.
pub const SCALARS: [Dimension; 4] = [
    Dimension::Cpu,
    Dimension::Memory,
    Dimension::Disk,
    Dimension::Gpu,
];

/// The reserved amounts of a machine, by role.
pub type Reserved = BTreeMap<Arc<str>, Amounts>;

/// Parses the name of a role; empty means `*`.
///
/// # Errors
/// If the name is invalid.
pub fn role(name: &str) -> Result<Role, PlanError> {
    let name = roles::named(name);
    Role::new(name).map_err(|why| PlanError::Mismatch(format!("role '{name}': {why}")))
}

/// Converts an amount to the scalar that the allocator uses, in thousandths.
#[must_use]
pub fn scalar_milli(resource: Dimension, amount: i64) -> i64 {
    match resource {
        Dimension::Cpu => amount,
        _ => amount.saturating_mul(1000),
    }
}

/// Converts thousandths of a Mesos scalar to the planner's unit for `resource`. The inverse of
/// [`scalar_milli`].
#[must_use]
pub fn amount(resource: Dimension, scalar_milli: i64) -> i64 {
    match resource {
        Dimension::Cpu => scalar_milli,
        _ => scalar_milli / 1000,
    }
}

fn scalars(amounts: &Amounts, role: Option<&Role>, into: &mut Vec<Resource>) -> Result<(), String> {
    for name in SCALARS.into_iter().filter(|name| amounts[*name] > 0) {
        let milli = scalar_milli(name, amounts[name]);
        let amount = Scalar::from_milli(milli).map_err(|why| format!("{name}: {why}"))?;
        into.push(Resource::new(
            kind(name.name(), role),
            Value::Scalar(amount),
        ));
    }
    Ok(())
}

fn kind(name: &str, role: Option<&Role>) -> ResourceKind {
    let mut kind = ResourceKind::plain(name);
    kind.reservations = role.cloned().map(Reservation::fixed).into_iter().collect();
    kind
}

fn numbers(name: &str, role: Option<&Role>, ranges: Vec<Range>) -> Resource {
    let ranges = Ranges::new(ranges).expect("they do not overlap");
    Resource::new(kind(name, role), Value::Ranges(ranges))
}

/// The free scalar resources of a machine, with reservations. Ports and [`SLOTS`] are left out.
///
/// # Errors
/// If an amount is larger than the allocator supports, or more is reserved than the machine has.
pub fn amounts_of(name: &str, free: &Free, reserved: &Reserved) -> Result<Resources, PlanError> {
    let bad = |why: String| PlanError::Mismatch(format!("machine '{name}': {why}"));
    let mut left = Amounts::of_free(free);
    let mut items = Vec::new();
    for (owner, amounts) in reserved {
        if !left.contains(amounts) {
            return Err(bad("more is reserved than it has".to_owned()));
        }
        left -= *amounts;
        scalars(amounts, Some(&role(owner)?), &mut items).map_err(bad)?;
    }
    scalars(&left, None, &mut items).map_err(bad)?;
    Resources::new(items).map_err(|why| bad(why.to_string()))
}

/// All resources of a machine, with ports and [`SLOTS`].
///
/// # Errors
/// The same errors as [`amounts_of`].
pub fn machine(machine: &Machine) -> Result<Resources, PlanError> {
    let amounts = amounts_of(&machine.name, &machine.free(), &machine.reserved)?;
    let mut items: Vec<Resource> = amounts.iter().cloned().collect();
    let mut port = 1;
    let mut ports = |count: i64, role: Option<&Role>| {
        let end = port + u64::try_from(count).unwrap_or(0);
        if end > port {
            let range = Range {
                begin: port,
                end: end - 1,
            };
            items.push(numbers("ports", role, vec![range]));
            port = end;
        }
    };
    let mut left = machine.capacity.ports;
    for (owner, amounts) in &machine.reserved {
        ports(amounts[Dimension::Ports], Some(&role(owner)?));
        left -= amounts[Dimension::Ports];
    }
    ports(left, None);
    if machine.capacity.gpus > 0 {
        let end = machine.capacity.gpus as u64 * GPU - 1;
        items.push(numbers(SLOTS, None, vec![Range { begin: 0, end }]));
    }
    Resources::new(items)
        .map_err(|why| PlanError::Mismatch(format!("machine '{}': {why}", machine.name)))
}

/// The scalar resources that a task requests.
///
/// # Errors
/// If an amount is larger than the allocator supports.
pub fn task(shape: &Shape) -> Result<Resources, PlanError> {
    let bad = |why: String| PlanError::Mismatch(format!("a task: {why}"));
    unreserved(&Amounts::of_shape(shape)).map_err(bad)
}

pub(crate) fn unreserved(amounts: &Amounts) -> Result<Resources, String> {
    let mut items = Vec::new();
    scalars(amounts, None, &mut items)?;
    Resources::new(items).map_err(|why| why.to_string())
}

/// The parts of the ranges of `name` that lie between `begin` and `end`.
fn ranges(
    resources: &Resources,
    name: &str,
    (begin, end): (u64, u64),
) -> impl Iterator<Item = (u64, u64)> {
    let items = resources.iter().filter(move |item| item.name() == name);
    let all = items.flat_map(|item| match &item.value {
        Value::Ranges(ranges) => ranges.as_slice(),
        _ => &[],
    });
    let within = all.map(move |range| (range.begin.max(begin), range.end.min(end)));
    within.filter(|(begin, end)| begin <= end)
}

/// How many numbers from `begin` to `end` the ranges of `name` contain.
fn count(resources: &Resources, name: &str, begin: u64, end: u64) -> u64 {
    let within = ranges(resources, name, (begin, end));
    within.map(|(begin, end)| end - begin + 1).sum()
}

/// The first `wanted` numbers of these ranges; `None` if there are fewer.
fn first(mut ranges: impl Iterator<Item = (u64, u64)>, mut wanted: u64) -> Option<Vec<Range>> {
    let mut found = Vec::new();
    while wanted > 0 {
        let (begin, end) = ranges.next()?;
        let end = end.min(begin + (wanted - 1));
        wanted -= end - begin + 1;
        found.push(Range { begin, end });
    }
    Some(found)
}

/// The free resources of a machine, from its `resources` in an offer or in the allocator.
#[must_use]
pub fn free(resources: &Resources, machine: &Machine) -> Free {
    let mut free = machine.free();
    for device in 0..machine.capacity.gpus {
        let begin = device as u64 * GPU;
        let left = count(resources, SLOTS, begin, begin + GPU - 1);
        let used = WHOLE_GPU_MILLI - left as i32;
        if used > 0 {
            let taken = Shape {
                gpus: 1,
                gpu_milli: used,
                ..Shape::default()
            };
            free.take(&taken, Devices(1 << device));
        }
    }
    let units = |name: &str| resources.scalar(name).milli();
    free.cpu_milli = units("cpus");
    free.memory_mib = units("mem") / 1000;
    free.disk_mib = units("disk") / 1000;
    free.ports = count(resources, "ports", 0, u64::MAX) as i64;
    free
}

/// Takes the resources of a task out of an offer, using the given GPUs of the machine. If the task
/// does not fit, returns `None` and leaves the offer unchanged. `amounts` must be the result of
/// [`task`] for the same shape.
pub fn cut(
    room: &mut Room,
    amounts: &Resources,
    shape: &Shape,
    devices: Devices,
) -> Option<Resources> {
    let mut trial = room.clone();
    let mut taken = trial.take(amounts)?;
    let ports = u64::try_from(shape.ports).ok()?;
    let all = (0, u64::MAX);
    let ports = first(ranges(trial.left(), "ports", all), ports)?.into_iter();
    let mut wanted: Vec<(&str, Range)> = ports.map(|range| ("ports", range)).collect();
    for device in (0..u32::BITS).filter(|device| devices.0 >> device & 1 == 1) {
        let begin = u64::from(device) * GPU;
        let milli = u64::try_from(shape.gpu_milli).ok()?;
        let slots = first(ranges(trial.left(), SLOTS, (begin, begin + GPU - 1)), milli)?;
        wanted.extend(slots.into_iter().map(|range| (SLOTS, range)));
    }
    for (name, range) in wanted {
        let part = Resources::new([numbers(name, None, vec![range])]).expect("one item");
        taken = taken.checked_add(&trial.take(&part)?).ok()?;
    }
    *room = trial;
    Some(taken)
}
