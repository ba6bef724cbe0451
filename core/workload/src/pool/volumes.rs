//! Reservations and persistent volumes of instances.
//!
//! A reservation has two labels: the framework's id, and a key that the caller chooses. The
//! operations have no ids. Whether they were applied is seen in later offers, so a lost operation
//! is simply sent again.

use super::supply::{disk_for, fill_ports, port_ranges};
use super::{Needs, Placement, Pool};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::model::{Offer, OfferOperation, ResourceOperation};
use tepui_core::resources::{Reservation, ReservationType, Resource, Resources, Role, Volume};

const FRAMEWORK_LABEL: &str = "framework_id";
const KEY_LABEL: &str = "instance";

/// The key of the reservation that a resource belongs to, if this framework made it.
pub(super) fn key_of<'a>(item: &'a Resource, framework_id: &FrameworkId) -> Option<&'a Arc<str>> {
    let labels = &item.kind.reservations.last()?.labels;
    let find = |name: &str| labels.iter().find(|(key, _)| **key == *name);
    let is_ours = *find(FRAMEWORK_LABEL)?.1 == *framework_id.as_str();
    find(KEY_LABEL).filter(|_| is_ours).map(|(_, key)| key)
}

/// Unreserved resources as they are after their reservation under `key`.
pub(super) fn labelled(
    resources: &Resources,
    (role, framework_id): (&Role, &FrameworkId),
    key: &str,
    principal: Option<&str>,
) -> Option<Resources> {
    let label = |name: &str, value: &str| (Arc::from(name), Arc::from(value));
    let reservation = Reservation {
        kind: ReservationType::Dynamic,
        role: role.clone(),
        principal: principal.map(Arc::from),
        labels: vec![
            label(FRAMEWORK_LABEL, framework_id.as_str()),
            label(KEY_LABEL, key),
        ],
    };
    let reserved = resources.iter().cloned().map(|mut item| {
        item.kind.reservations.push(reservation.clone());
        item
    });
    Resources::new(reserved).ok()
}

pub(super) fn reserved_ports(resources: &Resources) -> impl Iterator<Item = u16> {
    let ranges = resources.iter().flat_map(port_ranges);
    let ports = ranges.flat_map(|range| range.begin..=range.end);
    ports.map_while(|port| u16::try_from(port).ok())
}

impl Pool {
    pub(super) fn note_reservations(&mut self, offer: &Offer, lot: usize) {
        let items = offer.resources.iter();
        for key in items.filter_map(|item| key_of(item, &offer.framework_id)) {
            self.reserved
                .insert((Arc::clone(key), offer.agent_id.clone()), lot);
        }
    }

    /// The keys and agents of this framework's reservations in the current offers. After a lost
    /// launch, the same key may be reserved on two agents.
    #[must_use]
    pub fn reservations(&self) -> Vec<(Arc<str>, AgentId)> {
        self.reserved.keys().cloned().collect()
    }

    /// Reserves the resources of a new placement under `key`, and creates its volumes. The result
    /// can be launched in the same step. `key` must be valid in a task's id and at most 240 bytes
    /// long, and `principal` must be the framework's.
    ///
    /// Returns `None` and sends nothing if the placement was not made for `needs`.
    pub fn reserve(
        &mut self,
        placement: Placement,
        needs: &Needs,
        key: &str,
        principal: Option<&str>,
    ) -> Option<Placement> {
        let owner = (&placement.role, &placement.framework_id);
        let reserved = labelled(&placement.resources, owner, key, principal)?;
        let (resources, volumes) = with_volumes(&reserved, needs, key)?;
        let reserve = ResourceOperation::Reserve {
            source: Resources::EMPTY,
            resources: reserved,
        };
        self.operate(placement.lot, reserve);
        self.create(placement.lot, volumes);
        Some(Placement {
            resources,
            ..placement
        })
    }

    /// Takes all resources that are reserved under `key` on the agent, for the instance's next
    /// task. Volumes whose creation was lost are created. Returns `None` if the offers do not
    /// contain the whole reservation.
    pub fn reuse(&mut self, key: &str, agent_id: &AgentId, needs: &Needs) -> Option<Placement> {
        let (lot, reserved, rest) = self.split_reserved(key, agent_id)?;
        let (resources, volumes) = with_volumes(&reserved, needs, key)?;
        let plain = resources.filter(|item| item.kind.volume().is_none());
        let is_whole = plain.scalar("cpus") >= needs.cpus
            && plain.scalar("mem") >= needs.mem
            && plain.scalar("disk") >= needs.disk
            && plain.scalar("gpus").milli() >= i64::from(needs.gpus) * 1000;
        let random = reserved_ports(&plain).filter(|port| !needs.ports.contains(port));
        let host_ports = fill_ports(&needs.ports, random).filter(|_| is_whole)?;
        self.lots.set_left(lot, rest);
        self.create(lot, volumes);
        Some(self.lots.placement(lot, resources, host_ports))
    }

    /// Destroys the volumes that are reserved under `key` on the agent, with their data, and
    /// removes the reservation. Returns whether the offers contained any of it. The call may be
    /// lost, so release every key in [`Self::reservations`] that has no instance.
    pub fn release(&mut self, key: &str, agent_id: &AgentId) -> bool {
        let Some((lot, reserved, rest)) = self.split_reserved(key, agent_id) else {
            return false;
        };
        let Ok(resources) = reserved.without_volumes() else {
            return false;
        };
        let volumes = reserved.volumes();
        if !volumes.is_empty() {
            self.operate(lot, ResourceOperation::Destroy { volumes });
        }
        self.operate(lot, ResourceOperation::Unreserve { resources });
        self.lots.set_left(lot, rest);
        true
    }

    /// The lot with a reservation, the reserved resources, and the lot's other resources.
    pub(super) fn split_reserved(
        &self,
        key: &str,
        agent_id: &AgentId,
    ) -> Option<(usize, Resources, Resources)> {
        let lot = *self.reserved.get(&(Arc::from(key), agent_id.clone()))?;
        let supply = self.lots.supply(lot);
        let is_part = |item: &Resource| {
            key_of(item, &supply.offer.framework_id).is_some_and(|own| **own == *key)
        };
        let reserved = supply.left().filter(is_part);
        let rest = supply.left().filter(|item| !is_part(item));
        (!reserved.is_empty()).then_some((lot, reserved, rest))
    }

    fn create(&mut self, lot: usize, volumes: Resources) {
        if !volumes.is_empty() {
            self.operate(lot, ResourceOperation::Create { volumes });
        }
    }

    pub(super) fn operate(&mut self, lot: usize, operation: ResourceOperation) {
        let operations = self.lots.operations(lot);
        operations.push(OfferOperation::Resources {
            id: None,
            operation,
        });
    }
}

/// Turns reserved disk space into those volumes of `needs` that do not exist. Returns all resources
/// afterwards, and the new volumes.
pub(super) fn with_volumes(
    reserved: &Resources,
    needs: &Needs,
    key: &str,
) -> Option<(Resources, Resources)> {
    let (mut all, mut created) = (reserved.clone(), Resources::EMPTY);
    for (index, (path, space)) in needs.volumes.iter().enumerate() {
        let mut existing = reserved.iter().filter_map(|item| item.kind.volume());
        if existing.any(|volume| *volume.container_path == **path) {
            continue;
        }
        let mut disk = disk_for(&all, space, &needs.disk_conditions(path))?;
        all.exclude(&disk).ok()?;
        let volume = Volume {
            principal: disk.kind.reservations.last()?.principal.clone(),
            ..Volume::new(&format!("{key}.{index}"), path)
        };
        disk.kind.disk.get_or_insert_default().volume = Some(volume);
        all.include(&disk).ok()?;
        created.include(&disk).ok()?;
    }
    Some((all, created))
}
