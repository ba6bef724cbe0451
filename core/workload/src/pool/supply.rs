//! Tracks the resources that remain in one agent's offers. It checks whether a task fits into them,
//! and subtracts the resources of each placed task.

use super::Needs;
use crate::why::Reasons;
use crate::{Agent, Condition, DiskKind, PersistentVolume, Reason};
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::frameworks::Room;
use tepui_core::model::{Offer, Unavailability};
use tepui_core::placement::{Capacity, Shape};
use tepui_core::resources::{
    DiskSourceKind, Quantities, Range, Ranges, Resource, ResourceKind, Resources, Role, Scalar,
    Value,
};
use tepui_core::rng::Rng;
use tepui_core::time::Wall;

const MAINTENANCE_AHEAD_NANOS: i64 = 300_000_000_000;

/// Whether a maintenance window has started, or starts within five minutes. Schedulers then launch
/// no tasks on the agent, and move those that run there.
#[must_use]
pub fn is_maintenance_due(window: Unavailability, now: Wall) -> bool {
    let now = now.0.saturating_mul(1_000_000);
    let start = window.start_nanos;
    let end = window
        .duration_nanos
        .map(|nanos| start.saturating_add(nanos));
    start.saturating_sub(MAINTENANCE_AHEAD_NANOS) <= now && end.is_none_or(|end| now < end)
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Supply {
    pub(super) agent: Arc<Agent>,
    /// The first of the agent's offers.
    pub(super) offer: Arc<Offer>,
    left: Resources,
    /// The amounts in `left` that any task may use.
    capacity: Capacity,
}

impl Supply {
    pub(super) fn new(agent: Arc<Agent>, offer: &Arc<Offer>) -> Supply {
        Supply {
            agent,
            offer: Arc::clone(offer),
            capacity: Capacity::of(&offer.resources.filter(is_general)),
            left: offer.resources.clone(),
        }
    }

    pub(super) fn left(&self) -> &Resources {
        &self.left
    }

    pub(super) fn set_left(&mut self, left: Resources) {
        self.capacity = Capacity::of(&left.filter(is_general));
        self.left = left;
    }

    pub(super) fn capacity(&self) -> &Capacity {
        &self.capacity
    }

    /// Returns all reasons why a task with these `needs` does not fit. `shape` must be
    /// `needs.shape()`.
    pub(super) fn lacks(&self, needs: &Needs, shape: &Shape, now: Wall) -> Reasons {
        if let Some((_, rest)) = self.borrow(needs) {
            return self.lacks(&rest, &rest.shape(), now);
        }
        let is_restricted = !needs.accepted_roles.is_empty() || !needs.volumes.is_empty();
        let usable = is_restricted.then(|| self.usable(needs));
        let mut reasons = match &usable {
            Some(usable) => shortages(&Capacity::of(&usable.filter(is_general)), shape),
            None => shortages(&self.capacity, shape),
        };
        let is_other_role = needs
            .role
            .as_ref()
            .is_some_and(|role| *role != self.offer.role);
        let cannot_reserve = !needs.volumes.is_empty() && self.offer.role.is_any();
        let fits_other_roles = !reasons.is_empty() && shortages(&self.capacity, shape).is_empty();
        if cannot_reserve || fits_other_roles {
            reasons.add(Reason::UnfulfilledRole);
        }
        if self.is_in_maintenance(now) {
            reasons.add(Reason::AgentMaintenance);
        }
        let usable = usable.as_ref().unwrap_or(&self.left);
        let is_missing = |port: &u16| *port != 0 && !has_port(usable, *port);
        if needs.ports.iter().any(is_missing) {
            reasons.add(Reason::InsufficientPorts);
        }
        if !needs.volumes.is_empty() {
            let rest = split_disks(usable, needs).map(|(_, rest)| rest.filter(is_general));
            if rest.is_none_or(|rest| rest.scalar("disk") < needs.disk) {
                reasons.add(Reason::InsufficientDisk);
            }
        }
        // For an offer to another role of the framework, report the role only if nothing else is
        // wrong. Such an offer still shows which resources the agent lacks.
        if is_other_role && reasons.is_empty() {
            reasons.add(Reason::UnfulfilledRole);
        }
        reasons
    }

    /// Covers each resource of which there is too little with revocable resources, if the task
    /// accepts that. Returns those resources and the remaining needs, or `None` if there are none.
    /// Mesos does not let a task mix revocable and ordinary resources of the same name.
    fn borrow(&self, needs: &Needs) -> Option<(Resources, Needs)> {
        if !needs.accepts_revocable || !needs.volumes.is_empty() || !self.has_revocable() {
            return None;
        }
        let ordinary = self.usable(needs).filter(is_general);
        let mut rest = Needs {
            accepts_revocable: false,
            ..needs.clone()
        };
        let mut borrowed = Resources::EMPTY;
        for (name, amount) in [("cpus", &mut rest.cpus), ("mem", &mut rest.mem)] {
            let is_enough = |item: &&Resource| {
                item.kind.revocable && item.name() == name && item.value.scalar() >= Some(*amount)
            };
            if ordinary.scalar(name) < *amount
                && let Some(item) = self.left.iter().find(is_enough)
            {
                let part = Resource::new(item.kind.clone(), Value::Scalar(*amount));
                borrowed.include(&part).ok()?;
                *amount = Scalar::ZERO;
            }
        }
        (!borrowed.is_empty()).then_some((borrowed, rest))
    }

    pub(super) fn has_revocable(&self) -> bool {
        self.left.iter().any(|item| item.kind.revocable)
    }

    /// Returns what is left without `amounts` of the resources that any task may use.
    pub(super) fn without(&self, amounts: &Quantities) -> Resources {
        let general = self.left.filter(is_general);
        let mut room = Room::new(&general);
        let mut left = self.left.clone();
        for (name, milli) in amounts.iter() {
            let amount = general
                .scalar(name)
                .min(Scalar::from_milli(milli).unwrap_or(Scalar::MAX));
            let wanted = Resource::new(ResourceKind::plain(name), Value::Scalar(amount));
            if let Ok(wanted) = Resources::new([wanted])
                && let Some(taken) = room.take(&wanted)
                && let Ok(rest) = left.checked_sub(&taken)
            {
                left = rest;
            }
        }
        left
    }

    pub(super) fn is_in_maintenance(&self, now: Wall) -> bool {
        self.offer
            .unavailability
            .is_some_and(|window| is_maintenance_due(window, now))
    }

    /// Returns the resources whose roles the task accepts. A task with volumes must reserve its
    /// resources, so it can only use unreserved ones.
    fn usable(&self, needs: &Needs) -> Resources {
        self.left.filter(|item| {
            let role = item.kind.reserved_role();
            let is_it = |accepted: &Role| role.map_or(accepted.is_any(), |role| role == accepted);
            is_unclaimed(item)
                && if needs.volumes.is_empty() {
                    needs.accepted_roles.is_empty() || needs.accepted_roles.iter().any(is_it)
                } else {
                    role.is_none()
                }
        })
    }

    /// Takes the resources of one task, and returns them with its host ports. Returns `None` and
    /// takes nothing if they do not fit.
    pub(super) fn take(&mut self, needs: &Needs, rng: &mut Rng) -> Option<(Resources, Vec<u16>)> {
        if let Some((borrowed, rest)) = self.borrow(needs) {
            let (ordinary, host_ports) = self.take(&rest, rng)?;
            self.set_left(self.left.checked_sub(&borrowed).ok()?);
            return Some((ordinary.checked_add(&borrowed).ok()?, host_ports));
        }
        let (disks, rest) = split_disks(&self.usable(needs), needs)?;
        let mut room = Room::new(&rest.filter(is_general));
        let mut taken = room.take(&needs.amounts().plain()?)?;
        for disk in &disks {
            taken.include(disk).ok()?;
        }
        // Take the fixed ports first, so that a random choice cannot pick one of them.
        for port in needs.fixed_ports() {
            taken = taken.checked_add(&take_port(&mut room, port)?).ok()?;
        }
        let mut random = Vec::new();
        for _ in needs.ports.iter().filter(|port| **port == 0) {
            let port = random_port(room.left(), rng)?;
            taken = taken.checked_add(&take_port(&mut room, port)?).ok()?;
            random.push(port);
        }
        // Assign the random ports in ascending order. A reservation does not record the order of
        // its ports, so only a fixed order can be reproduced when the task is launched again.
        random.sort_unstable();
        let host_ports = fill_ports(&needs.ports, random)?;
        self.set_left(self.left.checked_sub(&taken).ok()?);
        Some((taken, host_ports))
    }
}

/// The reasons for which a task of this shape does not fit into these amounts.
pub(super) fn shortages(capacity: &Capacity, shape: &Shape) -> Reasons {
    let tests = [
        (
            capacity.cpu_milli < shape.cpu_milli,
            Reason::InsufficientCpus,
        ),
        (
            capacity.memory_mib < shape.memory_mib,
            Reason::InsufficientMemory,
        ),
        (capacity.disk_mib < shape.disk_mib, Reason::InsufficientDisk),
        (
            capacity.gpus < shape.gpus as usize,
            Reason::InsufficientGpus,
        ),
        (capacity.ports < shape.ports, Reason::InsufficientPorts),
    ];
    let mut reasons = Reasons::default();
    for (is_short, reason) in tests {
        if is_short {
            reasons.add(reason);
        }
    }
    reasons
}

/// Whether a resource is not reserved for one particular instance. Reservations for an instance are
/// recognized by their labels, whichever framework created them.
fn is_unclaimed(item: &Resource) -> bool {
    let kind = &item.kind;
    let has_labels = kind
        .reservations
        .iter()
        .any(|level| !level.labels.is_empty());
    !has_labels && !kind.revocable && kind.volume().is_none()
}

/// Whether any task may use the resource. Additional disks are only used for persistent volumes.
fn is_general(item: &Resource) -> bool {
    is_unclaimed(item) && item.kind.disk.is_none()
}

/// Chooses the disk space for each volume of `needs`. Returns the chosen space, and separately the
/// remaining resources.
pub(super) fn split_disks(usable: &Resources, needs: &Needs) -> Option<(Vec<Resource>, Resources)> {
    let mut rest = usable.clone();
    let mut disks = Vec::new();
    for (path, volume) in &needs.volumes {
        let disk = disk_for(&rest, volume, &needs.disk_conditions(path))?;
        rest.exclude(&disk).ok()?;
        disks.push(disk);
    }
    Some((disks, rest))
}

/// The space for a volume on the smallest disk that is large enough, and whose directory satisfies
/// the conditions.
pub(super) fn disk_for(
    resources: &Resources,
    volume: &PersistentVolume,
    conditions: &[Condition],
) -> Option<Resource> {
    let scalar = |mib: u64| Scalar::from_milli(i64::try_from(mib).ok()?.checked_mul(1000)?).ok();
    let size = scalar(volume.size_mib)?;
    let size_max = volume.size_max_mib.and_then(scalar).unwrap_or(Scalar::MAX);
    let suits = |item: &&Resource| {
        let source = item
            .kind
            .disk
            .as_ref()
            .and_then(|disk| disk.source.as_ref());
        let free = item.value.scalar().unwrap_or(Scalar::ZERO);
        let is_kind = match (volume.disk, source.map(|source| source.kind)) {
            (DiskKind::Root, None) | (DiskKind::Path, Some(DiskSourceKind::Path)) => true,
            (DiskKind::Mount, Some(DiskSourceKind::Mount)) => free <= size_max,
            _ => false,
        };
        let directory = source.and_then(|source| source.root.as_deref());
        let is_allowed = conditions.iter().all(|one| one.accepts(directory));
        item.name() == "disk"
            && item.kind.volume().is_none()
            && is_kind
            && free >= size
            && is_allowed
    };
    let disks = resources.iter().filter(suits);
    let disk = disks.min_by_key(|item| item.value.scalar())?;
    Some(match volume.disk {
        DiskKind::Mount => disk.clone(),
        DiskKind::Root | DiskKind::Path => Resource::new(disk.kind.clone(), Value::Scalar(size)),
    })
}

/// The ranges of a resource, if it is `ports`.
pub(super) fn port_ranges(item: &Resource) -> &[Range] {
    match &item.value {
        Value::Ranges(ranges) if item.name() == "ports" => ranges.as_slice(),
        _ => &[],
    }
}

fn has_port(resources: &Resources, port: u16) -> bool {
    let items = resources.iter().filter(|item| is_general(item));
    let mut ranges = items.flat_map(port_ranges);
    ranges.any(|range| (range.begin..=range.end).contains(&u64::from(port)))
}

/// Chooses a free port at random. That makes it unlikely that a task gets the port of a task that
/// has just stopped, to which clients may still connect.
fn random_port(resources: &Resources, rng: &mut Rng) -> Option<u16> {
    let valid = |range: &Range| {
        let begin = u16::try_from(range.begin.max(1)).ok()?;
        Some(begin..=u16::try_from(range.end).unwrap_or(u16::MAX))
    };
    let ranges = || resources.iter().flat_map(port_ranges).filter_map(valid);
    let count: usize = ranges().map(|range| range.len()).sum();
    let index = (count > 0).then(|| rng.below(count as u64))?;
    ranges().flatten().nth(index as usize)
}

fn take_port(room: &mut Room, port: u16) -> Option<Resources> {
    let begin = u64::from(port);
    let end = u64::from(port);
    let ranges = Ranges::new(alloc::vec![Range { begin, end }]).ok()?;
    let wanted = Resource::new(ResourceKind::plain("ports"), Value::Ranges(ranges));
    room.take(&Resources::new([wanted]).ok()?)
}

/// Returns the port numbers in `needed`, with each 0 (meaning any port) replaced by the next number
/// from `chosen`. `None` if `chosen` has too few numbers.
pub(super) fn fill_ports(
    needed: &[u16],
    chosen: impl IntoIterator<Item = u16>,
) -> Option<Vec<u16>> {
    let mut chosen = chosen.into_iter();
    let fill = |port: &u16| match port {
        0 => chosen.next(),
        port => Some(*port),
    };
    needed.iter().map(fill).collect()
}
