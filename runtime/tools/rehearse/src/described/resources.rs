//! Tracks an agent's resources while its tasks are added one by one, for a snapshot that was saved
//! by release 0.2.0.

use super::{failure, items, text};
use serde_json::Value;
use std::sync::Arc;
use tepui_core::ids::AgentId;
use tepui_core::model::{AgentInfo, ResourceOperation};
use tepui_core::resources::{
    self, Attributes, Reservation, Resource, ResourceKind, Resources, Role, Scalar,
};
use tepui_export::{Agent, AgentState};

/// Returns the name and amount of each numeric entry in an object such as `{"cpus": 4, "ports":
/// "[1-2]"}`. Other entries are skipped.
pub(crate) fn amounts(object: &Value) -> Result<Vec<(&str, Scalar)>, String> {
    let mut all = Vec::new();
    for (name, value) in object.as_object().into_iter().flatten() {
        if let Some(amount) = value.as_f64() {
            all.push((name.as_str(), Scalar::from_f64(amount).map_err(failure)?));
        }
    }
    Ok(all)
}

/// Parses ports in the form `[1-2,5-5]`. Any other text yields no ports.
pub fn ports(ranges: &str) -> Resources {
    Resources::parse(&format!("ports:{ranges}"), &Role::any()).unwrap_or_default()
}

fn scalar(name: &str, amount: Scalar, role: Option<&Role>) -> Resource {
    let mut kind = ResourceKind::plain(name);
    kind.reservations
        .extend(role.cloned().map(Reservation::fixed));
    Resource::new(kind, resources::Value::Scalar(amount))
}

/// Reads a resource list in Mesos' full JSON form. Returns the name and amount of each scalar
/// resource, and whether it is a volume. Skips revocable resources and disks with a `source`, which
/// not every task can use.
fn full_amounts(list: &Value) -> Result<Vec<(&str, Scalar, bool)>, String> {
    let mut all = Vec::new();
    for item in items(list) {
        let is_usual = item["revocable"].is_null() && item["disk"]["source"].is_null();
        if let Some(amount) = item["scalar"]["value"].as_f64()
            && is_usual
        {
            let amount = Scalar::from_f64(amount).map_err(failure)?;
            let is_volume = item["disk"]["persistence"].is_object();
            all.push((text(&item["name"]), amount, is_volume));
        }
    }
    Ok(all)
}

/// An agent's resources. A snapshot from Tepui 0.2.0 does not distinguish dynamic from static
/// reservations, so all reservations are initially treated as static.
pub struct Host {
    pub info: AgentInfo,
    /// All resources of the agent, including the reservations and volumes that the scheduler has
    /// created.
    total: Resources,
    pub free: Resources,
    /// The sizes of the volumes that no instance was found for, with their roles.
    idle_volumes: Vec<(Role, Scalar)>,
}

impl Host {
    pub(crate) fn of(page: &Value, id: &AgentId, port: u16) -> Result<Host, String> {
        let mut all = Vec::from_iter(ports(text(&page["resources"]["ports"])).iter().cloned());
        let mut idle_volumes = Vec::new();
        if page["unreserved_resources_full"].is_array() {
            for (name, amount, _) in full_amounts(&page["unreserved_resources_full"])? {
                all.push(scalar(name, amount, None));
            }
        } else {
            let amounts = amounts(&page["resources"])?.into_iter();
            all.extend(amounts.map(|(name, amount)| scalar(name, amount, None)));
        }
        for (role, list) in page["reserved_resources_full"]
            .as_object()
            .into_iter()
            .flatten()
        {
            let role = Role::new(role).map_err(failure)?;
            for (name, amount, is_volume) in full_amounts(list)? {
                all.push(scalar(name, amount, Some(&role)));
                idle_volumes.extend(is_volume.then(|| (role.clone(), amount)));
            }
        }
        let total = Resources::new(all).map_err(failure)?;
        let attribute = |(name, value): (&String, &Value)| match value.as_str() {
            Some(value) => format!("{name}:{value}"),
            None => format!("{name}:{value}"),
        };
        let attributes = page["attributes"].as_object().into_iter().flatten();
        let attributes = Vec::from_iter(attributes.map(attribute)).join(";");
        let info = AgentInfo {
            id: Some(id.clone()),
            hostname: text(&page["hostname"]).into(),
            ip: String::new(),
            port,
            resources: total.clone(),
            attributes: Attributes::parse(&attributes).map_err(failure)?,
            domain: None,
            host: None,
        };
        Ok(Host {
            info,
            free: total.clone(),
            total,
            idle_volumes,
        })
    }

    /// Takes up to `wanted` of the resource `name` from the free resources that are reserved for
    /// `role`, or that are unreserved if it is `None`. Returns what was taken.
    fn take_scalar(&mut self, name: &str, wanted: Scalar, role: Option<&Role>) -> Resource {
        let kind = scalar(name, wanted, role).kind;
        let free = self.free.filter(|item| item.kind == kind).scalar(name);
        let taken = scalar(name, wanted.min(free), role);
        self.free.exclude(&taken).expect("that much is free");
        taken
    }

    /// Takes a task's resources from the agent, as far as they are free. Reserved resources are
    /// taken first.
    pub(crate) fn take(&mut self, wanted: &Value, role: &Role) -> Result<Resources, String> {
        let mut taken = ports(text(&wanted["ports"])).intersection(&self.free);
        self.use_up(&taken)?;
        for (name, amount) in amounts(wanted)? {
            let reserved = Some(role).filter(|role| !role.is_any());
            for role in reserved.map(Some).into_iter().chain([None]) {
                let left = amount.saturating_sub(taken.scalar(name));
                let item = self.take_scalar(name, left, role);
                taken.include(&item).map_err(failure)?;
            }
        }
        Ok(taken.allocated_to(role))
    }

    /// Removes the static reservation of an amount, so that the scheduler can reserve it
    /// dynamically.
    pub(crate) fn unreserve(
        &mut self,
        name: &str,
        amount: Scalar,
        role: &Role,
    ) -> Result<(), String> {
        let reserved = self.take_scalar(name, amount, Some(role));
        let unreserved = Resource::new(ResourceKind::plain(name), reserved.value.clone());
        for all in [&mut self.total, &mut self.info.resources] {
            all.exclude(&reserved).map_err(failure)?;
            all.include(&unreserved).map_err(failure)?;
        }
        self.free.include(&unreserved).map_err(failure)
    }

    /// Assigns an idle volume of this size to an app instance, by removing the first such volume
    /// from the host's idle volumes.
    pub fn claim_volume(&mut self, size: Scalar) {
        let mut volumes = self.idle_volumes.iter();
        if let Some(index) = volumes.position(|(_, own)| *own == size) {
            self.idle_volumes.remove(index);
        }
    }

    pub(crate) fn apply(
        &mut self,
        operation: &ResourceOperation,
        role: &Role,
    ) -> Result<(), String> {
        let operation = operation.unmarked(Some(role)).map_err(failure)?;
        let conversions = operation.conversions().map_err(failure)?;
        self.total = self.total.apply(&conversions).map_err(failure)?;
        self.free = self.free.apply(&conversions).map_err(failure)?;
        Ok(())
    }

    pub(crate) fn use_up(&mut self, used: &Resources) -> Result<(), String> {
        self.free = (self.free.checked_sub(&used.unallocated())).map_err(failure)?;
        Ok(())
    }

    pub fn into_agent(mut self) -> Agent {
        let mut load = Resources::default();
        for (role, size) in std::mem::take(&mut self.idle_volumes) {
            let mut item = self.take_scalar("disk", size, Some(&role));
            item.kind.allocation = Some(role);
            load.include(&item).expect("it is a part of the total");
        }
        Agent {
            info: Arc::new(self.info),
            kept: self.total.kept(),
            state: AgentState::Connected,
            load,
        }
    }
}
