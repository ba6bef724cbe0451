//! Changes the size of a reservation. No volume is shrunk or destroyed here.
//!
//! One `ACCEPT` unreserves everything except the volumes, and then reserves what is needed. If only
//! some of its operations are applied, the next offer reveals that, and the resize is repeated.

use super::supply::{Supply, fill_ports};
use super::volumes::{key_of, labelled, reserved_ports, with_volumes};
use super::{Needs, Pool};
use crate::{DiskKind, PersistentVolume};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::model::ResourceOperation;
use tepui_core::resources::{Resource, Resources, Role, Scalar, Value};
use tepui_core::rng::Rng;
use tepui_core::time::Now;

/// How long the scheduler waits before it requests an offer of a reservation that it has changed.
/// Without this wait, it would retry in a busy loop if the master rejected the change.
const SEEN_AFTER: Duration = Duration::from_secs(1);

/// The result of [`Pool::fit`], which resizes a reservation to the resources that are needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    /// The agent has sent no offer.
    Unoffered,
    /// The offered part of the reservation already has exactly the needed resources.
    Exact,
    /// Operations that resize the reservation are sent. [`Pool::reuse`] can use the resized
    /// reservation in this step.
    Changed,
    /// An operation to enlarge one of the reservation's volumes was sent. The volume cannot be used
    /// until it is offered again.
    Growing,
    /// The agent has too few free resources. No operation is sent.
    Cramped,
}

/// A plan for resizing a reservation: what must be reserved, which volumes grow, and what the
/// reservation then contains apart from its volumes.
struct Plan {
    /// The resources to reserve, in their unreserved form.
    taken: Resources,
    /// Each volume that grows, paired with the reserved disk space that is added to it.
    grown: Vec<(Resource, Resource)>,
    left: Resources,
}

impl Pool {
    /// Whether the offered part of a reservation has a volume; `None` if no part is offered.
    #[must_use]
    pub fn offers_volume(&self, key: &str, agent_id: &AgentId) -> Option<bool> {
        let (_, reserved) = self.find_reserved(key, agent_id)?;
        Some(!reserved.volumes().is_empty())
    }

    /// Whether all volumes of `needs` are offered under `key`.
    #[must_use]
    pub fn has_volumes(&self, key: &str, agent_id: &AgentId, needs: &Needs) -> bool {
        let mut paths = needs.volumes.iter().map(|(path, _)| path);
        self.find_reserved(key, agent_id)
            .is_some_and(|(_, reserved)| paths.all(|path| volume_at(&reserved, path).is_some()))
    }

    /// Grows or shrinks the offered part of the reservation `key` to `needs`, and creates it if
    /// there is none. While a task uses the reservation, the offered part is an addition to the
    /// task's resources.
    pub fn fit(
        &mut self,
        now: Now,
        key: &str,
        agent_id: &AgentId,
        needs: &Needs,
        principal: Option<&str>,
    ) -> Fit {
        let found = self.split_reserved(key, agent_id).or_else(|| {
            let lot = self.lots.of_agent(agent_id, needs.role.as_ref())?;
            Some((lot, Resources::EMPTY, self.lots.supply(lot).left().clone()))
        });
        let Some((lot, reserved, rest)) = found else {
            return Fit::Unoffered;
        };
        if is_exact(&reserved, needs, key) {
            return Fit::Exact;
        }
        let supply = self.lots.supply(lot);
        let Some(plan) = plan(supply, &reserved, &rest, needs, &mut self.rng) else {
            return Fit::Cramped;
        };
        let offer = &supply.offer;
        let mut added = labelled(
            &plan.taken,
            &offer.role,
            &offer.framework_id,
            key,
            principal,
        )
        .unwrap_or_default();
        let volumes = reserved.volumes();
        let mut usable = Vec::new();
        // A reservation whose volume is growing must not be reused in this step.
        if plan.grown.is_empty() {
            usable.extend(volumes.iter().chain(&added).cloned());
        }
        usable.extend(plan.left.iter().cloned());
        let Ok(left) = Resources::new(usable) else {
            return Fit::Cramped;
        };
        self.lots.set_left(lot, left);
        self.reserved.insert((key.into(), agent_id.clone()), lot);
        self.interest.wake_at(now.mono + SEEN_AFTER);
        let resources = plain(&reserved);
        if !resources.is_empty() {
            self.operate(lot, ResourceOperation::Unreserve { resources });
        }
        for (_, addition) in &plan.grown {
            added
                .include(addition)
                .expect("both are parts of one offer");
        }
        if !added.is_empty() {
            let source = Resources::EMPTY;
            let resources = added;
            self.operate(lot, ResourceOperation::Reserve { source, resources });
        }
        let fit = if plan.grown.is_empty() {
            Fit::Changed
        } else {
            Fit::Growing
        };
        for (volume, addition) in plan.grown {
            let [volume, addition] =
                [volume, addition].map(|one| Resources::new([one]).expect("part of an offer"));
            self.operate(lot, ResourceOperation::Grow { volume, addition });
        }
        fit
    }

    /// Whether `needs` would fit on the agent if the offered reservations `freed` were released.
    /// `own` is the reservation that `needs` would replace.
    pub fn fits_without(
        &mut self,
        now: Now,
        own: Option<&str>,
        agent_id: &AgentId,
        freed: &[Arc<str>],
        needs: &Needs,
    ) -> bool {
        let Some(lot) = self.lots.of_agent(agent_id, needs.role.as_ref()) else {
            return false;
        };
        let supply = self.lots.supply(lot);
        let key = |item: &Resource| key_of(item).cloned();
        let is_own = |item: &Resource| own.is_some() && key(item).as_deref() == own;
        let is_freed = |item: &Resource| key(item).is_some_and(|key| freed.contains(&key));
        let all = supply.left();
        let rest = all.filter(|item| !is_own(item) && !is_freed(item));
        let rest = all
            .filter(is_freed)
            .without_volumes()
            .and_then(|space| rest.checked_add(&space.without_innermost_reservation()?));
        let fits = |rest| plan(supply, &all.filter(is_own), &rest, needs, &mut self.rng).is_some();
        !supply.is_in_maintenance(now.wall) && rest.is_ok_and(fits)
    }

    /// What the reservation `key` lacked for a task with `needs` in the agent's last offer. `None`
    /// if that offer did not contain the reservation.
    #[must_use]
    pub fn shortfall(&self, key: &str, agent_id: &AgentId, needs: &Needs) -> Option<Needs> {
        let is_part = |item: &Resource| key_of(item).is_some_and(|own| **own == *key);
        let reserved = self.agents.last(agent_id)?.left().filter(is_part);
        if reserved.is_empty() {
            return None;
        }
        let held = plain(&reserved);
        let mut disk = needs.disk.saturating_sub(held.scalar("disk"));
        for (_, addition) in additions(&reserved, needs) {
            if addition.kind.disk.is_none() {
                disk = disk.saturating_add(addition.value.scalar()?);
            }
        }
        let gpus = u32::try_from(held.scalar("gpus").milli() / 1000).ok()?;
        Some(Needs {
            cpus: needs.cpus.saturating_sub(held.scalar("cpus")),
            mem: needs.mem.saturating_sub(held.scalar("mem")),
            disk,
            gpus: needs.gpus.saturating_sub(gpus),
            ..Needs::default()
        })
    }

    /// Schedules a request for offers at the time `at`. The request is sent only if the scheduler
    /// still wants offers then.
    pub fn wake_at(&mut self, at: tepui_core::time::Time) {
        self.interest.wake_at(at);
    }
}

fn plain(reserved: &Resources) -> Resources {
    reserved.filter(|item| item.kind.volume().is_none())
}

fn volume_at<'a>(reserved: &'a Resources, path: &str) -> Option<&'a Resource> {
    let is_there = |item: &&Resource| {
        item.kind
            .volume()
            .is_some_and(|v| *v.container_path == *path)
    };
    reserved.iter().find(is_there)
}

/// Each volume that is too small, with the space that it lacks.
fn additions(reserved: &Resources, needs: &Needs) -> Vec<(Resource, Resource)> {
    let addition = |(path, space): &(String, PersistentVolume)| {
        if space.disk == DiskKind::Mount {
            return None;
        }
        let volume = volume_at(reserved, path)?;
        let size = Scalar::from_milli(i64::try_from(space.size_mib).ok()?.checked_mul(1000)?);
        let lacking = size.ok()?.saturating_sub(volume.value.scalar()?);
        let under = Resources::new([volume.clone()]).ok()?.without_volumes();
        let kind = under.ok()?.iter().next()?.kind.clone();
        (!lacking.is_zero()).then(|| (volume.clone(), Resource::new(kind, Value::Scalar(lacking))))
    };
    needs.volumes.iter().filter_map(addition).collect()
}

fn is_exact(reserved: &Resources, needs: &Needs, key: &str) -> bool {
    let Some((all, _)) = with_volumes(reserved, needs, key) else {
        return false;
    };
    let plain = plain(&all);
    let gpus = Scalar::from_units(needs.gpus);
    let amounts = ["cpus", "mem", "disk", "gpus"].map(|name| plain.scalar(name));
    amounts == [needs.cpus, needs.mem, needs.disk, gpus]
        && reserved_ports(&plain).count() == needs.ports.len()
        && additions(reserved, needs).is_empty()
}

/// Plans the resize of `reserved` to `needs`. `rest` contains the agent's other free resources.
/// Returns `None` if they are not enough.
fn plan(
    supply: &Supply,
    reserved: &Resources,
    rest: &Resources,
    needs: &Needs,
    rng: &mut Rng,
) -> Option<Plan> {
    let freed = plain(reserved).without_innermost_reservation().ok()?;
    let mut free = rest.checked_add(&freed).ok()?;
    let grown = additions(reserved, needs);
    for (_, addition) in &grown {
        let mut space = addition.clone();
        space.kind.reservations.pop();
        free.exclude(&space).ok()?;
    }
    let mut others = needs.clone();
    others
        .volumes
        .retain(|(path, _)| volume_at(reserved, path).is_none());
    // Only unreserved resources can be reserved.
    others.accepted_roles = vec![Role::any()];
    // Keep the ports that are already reserved, because clients, such as those of a database, may
    // depend on these numbers.
    let held = reserved_ports(&freed).filter(|port| !needs.ports.contains(port));
    if let Some(same) = fill_ports(&needs.ports, held) {
        others.ports = same;
    }
    let mut supply = supply.clone();
    supply.set_left(free);
    let (taken, _) = supply.take(&others, rng)?;
    let left = supply.left().clone();
    Some(Plan { taken, grown, left })
}
