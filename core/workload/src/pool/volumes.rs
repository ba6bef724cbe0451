//! Reservations and persistent volumes of instances.
//!
//! A reservation has two labels: the framework's id, and a key that the caller chooses. The key
//! alone identifies it, because a scheduler gets a new framework id after a teardown. Later offers
//! show whether an operation was applied, so a lost operation is simply sent again.

use super::supply::{disk_for, fill_ports, port_ranges};
use super::{Needs, Placement, Pool};
use crate::Agent;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, FrameworkId, OperationId};
use tepui_core::model::{NamedVolume, Offer, OfferOperation, ResourceOperation};
use tepui_core::resources::{
    Reservation, ReservationType, Resource, Resources, Role, Scalar, Volume,
};

const FRAMEWORK_LABEL: &str = NamedVolume::OWNER_LABEL;
const KEY_LABEL: &str = "instance";

/// The number of instances with persistent volumes on each agent that has any.
pub type VolumeCounts = BTreeMap<AgentId, u32>;

/// The part of one reservation that is in the current offers.
#[derive(Clone, Debug, PartialEq)]
pub struct OfferedReservation {
    /// The agent on which the resources are reserved.
    pub agent: Arc<Agent>,
    /// The role to which it is offered.
    pub role: Role,
    /// False if the reservation was created before a teardown, or by another scheduler with the
    /// same role.
    pub is_of_this_framework: bool,
    /// The offered volumes. Empty while a task uses them, and before they are created.
    pub volumes: Vec<OfferedVolume>,
    /// Whether the offered part also contains CPUs, memory, ports or plain disk space.
    pub has_other_resources: bool,
}

/// One persistent volume, as its agent describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfferedVolume {
    /// The name of its directory on the agent.
    pub persistence_id: String,
    /// The path at which tasks see the volume.
    pub container_path: String,
    /// The size in MiB.
    pub size: Scalar,
}

fn label_of<'a>(item: &'a Resource, name: &str) -> Option<&'a Arc<str>> {
    let mut labels = item.kind.reservations.last()?.labels.iter();
    let (_, value) = labels.find(|(key, _)| **key == *name)?;
    Some(value)
}

/// The key of the reservation that a resource belongs to, if a pool made it.
#[must_use]
pub fn key_of(item: &Resource) -> Option<&Arc<str>> {
    label_of(item, FRAMEWORK_LABEL).and(label_of(item, KEY_LABEL))
}

fn is_part_of(item: &Resource, key: &str) -> bool {
    key_of(item).is_some_and(|own| **own == *key)
}

/// Returns the given unreserved resources in the form that they have once they are reserved under
/// `key`.
pub(super) fn labelled(
    resources: &Resources,
    role: &Role,
    framework_id: &FrameworkId,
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
    /// Makes tasks with new volumes prefer the agents with the fewest volumes, so that the failure
    /// of one host takes little data offline. The caller keeps `counts` current with
    /// [`Self::count_volume`] and [`Self::uncount_volume`].
    pub fn spread_volumes(&mut self, counts: VolumeCounts) {
        self.volume_counts = Some(counts);
    }

    /// The counts by which new volumes are spread. `None` without [`Self::spread_volumes`].
    #[must_use]
    pub fn volume_counts(&self) -> Option<&VolumeCounts> {
        self.volume_counts.as_ref()
    }

    /// Records that one more instance has its volumes on this agent.
    pub fn count_volume(&mut self, agent_id: &AgentId) {
        if let Some(counts) = &mut self.volume_counts {
            *counts.entry(agent_id.clone()).or_default() += 1;
        }
    }

    /// The reverse of [`Self::count_volume`].
    pub fn uncount_volume(&mut self, agent_id: &AgentId) {
        if let Some(counts) = &mut self.volume_counts
            && let Some(count) = counts.get_mut(agent_id)
        {
            *count -= 1;
            if *count == 0 {
                counts.remove(agent_id);
            }
        }
    }

    pub(super) fn note_reservations(&mut self, offer: &Offer, lot: usize) {
        let items = offer.resources.iter();
        for key in items.filter_map(key_of) {
            self.reserved
                .insert((Arc::clone(key), offer.agent_id.clone()), lot);
        }
    }

    /// The keys and agents of the reservations in the current offers, including those of other
    /// schedulers with the same role. A cloned host offers the same keys as its original.
    #[must_use]
    pub fn reservations(&self) -> Vec<(Arc<str>, AgentId)> {
        self.reserved.keys().cloned().collect()
    }

    /// Returns the part of the reservation `key` that is in the current offers from this agent, if
    /// any.
    #[must_use]
    pub fn offered(&self, key: &str, agent_id: &AgentId) -> Option<OfferedReservation> {
        let (lot, reserved) = self.find_reserved(key, agent_id)?;
        let supply = self.lots.supply(lot);
        let describe = |item: &Resource| {
            let volume = item.kind.volume()?;
            Some(OfferedVolume {
                persistence_id: (*volume.id).into(),
                container_path: (*volume.container_path).into(),
                size: item.value.scalar()?,
            })
        };
        let is_own = |item: &Resource| {
            label_of(item, FRAMEWORK_LABEL)
                .is_some_and(|id| **id == *supply.offer.framework_id.as_str())
        };
        Some(OfferedReservation {
            agent: Arc::clone(&supply.agent),
            role: supply.offer.role.clone(),
            is_of_this_framework: reserved.iter().any(is_own),
            volumes: reserved.iter().filter_map(describe).collect(),
            has_other_resources: reserved.iter().any(|item| item.kind.volume().is_none()),
        })
    }

    /// Whether this step has an offer from the agent to the role.
    #[must_use]
    pub fn has_offer_from(&self, agent_id: &AgentId, role: &Role) -> bool {
        self.lots.of_agent(agent_id, Some(role)).is_some()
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
        let reserved = labelled(
            &placement.resources,
            &placement.role,
            &placement.framework_id,
            key,
            principal,
        )?;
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
        if !is_whole {
            return None;
        }
        let random = reserved_ports(&plain).filter(|port| !needs.ports.contains(port));
        let host_ports = fill_ports(&needs.ports, random)?;
        self.lots.set_left(lot, rest);
        self.create(lot, volumes);
        Some(self.lots.placement(lot, resources, host_ports))
    }

    /// Destroys the offered volumes of a reservation, with their data, and removes the reservation.
    /// The agent reports the outcome under `operation_id`, and that status must be acknowledged.
    /// The call may be lost.
    pub fn destroy(&mut self, key: &str, agent_id: &AgentId, operation_id: OperationId) {
        let Some((lot, reserved, rest)) = self.split_reserved(key, agent_id) else {
            return;
        };
        let Ok(resources) = reserved.without_volumes() else {
            return;
        };
        let volumes = reserved.volumes();
        if !volumes.is_empty() {
            self.lots.operations(lot).push(OfferOperation::Resources {
                id: Some(operation_id),
                operation: ResourceOperation::Destroy { volumes },
            });
        }
        self.operate(lot, ResourceOperation::Unreserve { resources });
        self.lots.set_left(lot, rest);
    }

    /// Unreserves the offered resources of the reservation `key`. Does nothing if they include a
    /// volume, so no data is ever deleted.
    pub fn unreserve(&mut self, key: &str, agent_id: &AgentId) {
        if let Some((lot, resources, rest)) = self.split_reserved(key, agent_id)
            && resources.volumes().is_empty()
        {
            self.operate(lot, ResourceOperation::Unreserve { resources });
            self.lots.set_left(lot, rest);
        }
    }

    /// Finds the lot that contains a reservation. Returns the lot's index, the reserved resources,
    /// and the lot's other resources.
    pub(super) fn split_reserved(
        &self,
        key: &str,
        agent_id: &AgentId,
    ) -> Option<(usize, Resources, Resources)> {
        let (lot, reserved) = self.find_reserved(key, agent_id)?;
        let left = self.lots.supply(lot).left();
        Some((lot, reserved, left.filter(|item| !is_part_of(item, key))))
    }

    /// Like [`Self::split_reserved`], without copying the lot's other resources.
    pub(super) fn find_reserved(&self, key: &str, on: &AgentId) -> Option<(usize, Resources)> {
        let lot = *self.reserved.get(&(Arc::from(key), on.clone()))?;
        let left = self.lots.supply(lot).left();
        let reserved = left.filter(|item| is_part_of(item, key));
        (!reserved.is_empty()).then_some((lot, reserved))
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

/// Creates the volumes of `needs` that do not exist yet, from reserved disk space. Returns all
/// resulting resources, and separately the new volumes.
pub(super) fn with_volumes(
    reserved: &Resources,
    needs: &Needs,
    key: &str,
) -> Option<(Resources, Resources)> {
    let mut all = reserved.clone();
    let mut created = Resources::EMPTY;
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
