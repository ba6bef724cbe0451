//! The scheduler's side of the cluster network: it assigns subnets to hosts and virtual addresses
//! to apps, and publishes which instances are ready. [`tepui_network`] describes the model.
//!
//! Settings, hosts and virtual addresses are stored. Instances are derived from the tasks.

mod alerts;
mod hosts;

pub use hosts::POLLING;

use crate::Writes;
use crate::api::{Error, Task};
use crate::corrupt;
use crate::definition::{App, PathId};
use crate::keys::{self, ADDRESS, NETWORK, NETWORK_HOST, key};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use core::net::Ipv4Addr;
use hosts::{Contact, Member};
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::{Now, Time, Wall};
use tepui_core::wire::{self, DecodeError};
use tepui_network::{
    AppEntry, AppNames, Change, Feed, InstanceEntry, Settings, Subnet, View, Zone,
};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ClusterNetwork {
    feed: Feed,
    members: BTreeMap<Subnet, Member>,
    /// The latest poll of each member in this term.
    contacts: BTreeMap<Subnet, Contact>,
    /// When this term began. A member without a contact counts as having polled then.
    began: Time,
    /// The virtual address of each app, and the reverse.
    addresses: BTreeMap<PathId, u32>,
    used_addresses: BTreeSet<u32>,
    /// The address and launch time under which each task is in `claims`.
    task_addresses: BTreeMap<TaskId, (u32, Wall)>,
    /// The tasks with each address. There are several if a host has reused the address of a task
    /// whose final status has not arrived yet. The newest one is published.
    claims: BTreeMap<u32, BTreeMap<(Wall, TaskId), InstanceEntry>>,
    /// The tasks whose kill waits until the hosts have applied this number of changes.
    draining: BTreeMap<TaskId, u64>,
}

#[cfg(test)]
pub fn trace(tracer: &mut tepui_schema::Tracer) {
    tracer.trace::<Settings>(NETWORK);
    tracer.trace::<Member>(NETWORK_HOST);
    tracer.trace::<u32>(ADDRESS);
}

impl ClusterNetwork {
    /// Loads the settings, hosts and virtual addresses. The caller then publishes all tasks and
    /// apps.
    pub fn restore(now: Now, term: u64, entries: &Entries) -> Result<ClusterNetwork, DecodeError> {
        let mut network = ClusterNetwork {
            feed: Feed::new(term, now.wall.0),
            began: now.mono,
            ..ClusterNetwork::default()
        };
        let Some(settings) = entries.get(NETWORK) else {
            return Ok(network);
        };
        let settings: Settings = wire::decode(settings)?;
        settings.validate().map_err(|_| corrupt(NETWORK))?;
        network.feed.publish(Change::Settings(Some(settings)));
        for (name, bytes) in keys::with_prefix(entries, NETWORK_HOST) {
            let subnet = name.parse().map_err(|_| corrupt(name))?;
            network.insert_member(subnet, wire::decode(bytes)?);
        }
        for (name, bytes) in keys::with_prefix(entries, ADDRESS) {
            let id = PathId::parse(name).map_err(|_| corrupt(name))?;
            let address: u32 = wire::decode(bytes)?;
            if network.used_addresses.insert(address) {
                network.addresses.insert(id, address);
            }
        }
        Ok(network)
    }

    /// Writes the entries that [`Self::restore`] reads.
    pub fn store_all(&self, writes: &mut Writes) {
        if let Some(settings) = self.settings() {
            writes.put(NETWORK.into(), wire::encode(settings));
        }
        for (subnet, member) in &self.members {
            writes.put(key(NETWORK_HOST, subnet), wire::encode(member));
        }
        for (id, address) in &self.addresses {
            writes.put(key(ADDRESS, id), wire::encode(address));
        }
    }

    pub fn feed(&self) -> &Feed {
        &self.feed
    }

    pub fn view(&self) -> &View {
        self.feed.view()
    }

    pub fn settings(&self) -> Option<&Settings> {
        self.view().settings()
    }

    /// The apps that have a virtual address.
    pub fn apps(&self) -> impl ExactSizeIterator<Item = &PathId> {
        self.addresses.keys()
    }

    pub fn has_app(&self, id: &PathId) -> bool {
        self.addresses.contains_key(id)
    }

    fn changes_subnet(&self, new: Option<Settings>) -> bool {
        self.settings().map(|settings| settings.subnet) != new.map(|settings| settings.subnet)
    }

    /// Refuses invalid settings, and disabling the network or changing its subnet while an app uses
    /// it.
    pub fn check_settings(&self, new: Option<Settings>) -> Result<(), Error> {
        if let Some(Err(error)) = new.as_ref().map(Settings::validate) {
            return Err(Error::invalid("/", error.to_string()));
        }
        if self.changes_subnet(new)
            && let Some(id) = self.apps().next()
        {
            let message = format!(
                "The network's addresses are in use, for example by {id}. Delete the apps on the \
                 cluster network, or move them to another network, and try again."
            );
            return Err(Error::invalid("/subnet", message));
        }
        Ok(())
    }

    /// Enables, reconfigures or disables the network.
    pub fn configure(&mut self, new: Option<Settings>, writes: &mut Writes) -> Result<(), Error> {
        self.check_settings(new)?;
        if self.changes_subnet(new) {
            while let Some((&subnet, _)) = self.members.first_key_value() {
                self.remove_member(subnet, writes);
            }
        }
        match &new {
            Some(settings) => writes.put(NETWORK.into(), wire::encode(settings)),
            None => writes.delete(NETWORK.into()),
        }
        self.feed.publish(Change::Settings(new));
        Ok(())
    }

    /// Whether an app needs a virtual address. `latest` is the app's latest definition, or `None`
    /// if it was deleted. An app that has left the network keeps its address until its last
    /// instance there has stopped.
    pub fn needs_address(&self, id: &PathId, latest: Option<&App>) -> bool {
        latest.is_some_and(|app| app.network.is_cluster())
            || self.view().instances_of(id.as_str()).next().is_some()
    }

    /// Publishes an app's virtual address and who may connect, or withdraws them if it no longer
    /// [needs an address](Self::needs_address).
    pub fn publish_app(&mut self, id: &PathId, latest: Option<&App>, writes: &mut Writes) {
        let Some(settings) = self.settings().copied() else {
            return;
        };
        if !self.needs_address(id, latest) {
            if let Some(address) = self.addresses.remove(id) {
                self.used_addresses.remove(&address);
                writes.delete(key(ADDRESS, id));
                self.feed.publish(Change::App(id.as_str().into(), None));
            }
            return;
        }
        let Some(address) = self.address_for(id, &settings, writes) else {
            return;
        };
        let mut entry = AppEntry {
            address,
            allowed: BTreeSet::new(),
            is_open: false,
            names: self.names_of(latest),
        };
        if let Some(app) = latest {
            let allowed = app.routing.allowed.iter();
            entry.allowed = allowed.map(|id| Zone::of_group(id.as_str())).collect();
            entry.is_open = app.routing.is_open;
        }
        self.feed
            .publish(Change::App(id.as_str().into(), Some(entry)));
    }

    fn names_of(&self, latest: Option<&App>) -> AppNames {
        let naming = latest.map(|app| app.naming.clone()).unwrap_or_default();
        AppNames {
            aliases: naming.aliases,
            has_identity: naming.has_identity,
            segments: naming.segments,
            is_strict: true,
        }
    }

    /// Returns the app's virtual address, and assigns one if it has none. `None` if all are in
    /// use, which only a rollback can cause.
    fn address_for(
        &mut self,
        id: &PathId,
        settings: &Settings,
        writes: &mut Writes,
    ) -> Option<u32> {
        if let Some(address) = self.addresses.get(id) {
            return Some(*address);
        }
        let mut candidates = settings.app_addresses(id.as_str()).map(Ipv4Addr::to_bits);
        let address = candidates.find(|address| !self.used_addresses.contains(address))?;
        self.used_addresses.insert(address);
        self.addresses.insert(id.clone(), address);
        writes.put(key(ADDRESS, id), wire::encode(&address));
        Some(address)
    }

    /// The address of a task on this network. An address outside the subnet of the task's own host
    /// is ignored, so that a host cannot redirect an app's traffic to another app.
    pub fn address_of(&self, task: &Task) -> Option<Ipv4Addr> {
        if !task.definition.app.network.is_cluster() {
            return None;
        }
        let address: Ipv4Addr = task.ip_addresses.first()?.parse().ok()?;
        let subnet = Settings::host_subnet_of(address);
        let is_own = self.members.get(&subnet)?.agent_id == task.agent.id;
        if is_own && address != subnet.gateway() {
            Some(address)
        } else {
            None
        }
    }

    /// Publishes the current state of a task. `task` is `None` if the task has ended.
    pub fn publish_task(&mut self, task_id: &TaskId, task: Option<&Task>) {
        let before = self.task_addresses.remove(task_id);
        if let Some((address, staged_at)) = before
            && let Some(claims) = self.claims.get_mut(&address)
        {
            claims.remove(&(staged_at, task_id.clone()));
        }
        if let Some(task) = task
            && let Some(address) = self.address_of(task)
        {
            let address = address.to_bits();
            let entry = InstanceEntry {
                app: Arc::from(task.app_id().as_str()),
                is_ready: task.accepts_traffic(),
                number: task.number,
                segments: task.definition.app.naming.segments.clone(),
            };
            let claims = self.claims.entry(address).or_default();
            claims.insert((task.staged_at, task_id.clone()), entry);
            self.task_addresses
                .insert(task_id.clone(), (address, task.staged_at));
            self.publish_address(address);
        }
        if let Some((address, _)) = before {
            self.publish_address(address);
        }
        if task.is_none() {
            self.draining.remove(task_id);
        }
    }

    fn publish_address(&mut self, address: u32) {
        let claims = self.claims.get(&address);
        let newest = claims.and_then(|claims| claims.values().next_back().cloned());
        if newest.is_none() {
            self.claims.remove(&address);
        }
        self.feed.publish(Change::Instance(address, newest));
    }

    /// Makes a task's kill wait until the hosts have applied the current view. Returns whether it
    /// was not waiting yet.
    pub fn start_draining(&mut self, task_id: &TaskId) -> bool {
        if self.draining.contains_key(task_id) {
            return false;
        }
        self.draining
            .insert(task_id.clone(), self.feed.version().changes);
        true
    }

    pub fn stop_draining(&mut self, task_id: &TaskId) {
        self.draining.remove(task_id);
    }

    /// Removes and returns the draining tasks to which no polling host sends new connections.
    pub fn take_drained(&mut self, now: Time) -> alloc::vec::Vec<TaskId> {
        let mut drained = alloc::vec::Vec::new();
        if self.draining.is_empty() {
            return drained;
        }
        let applied = self.applied_by_all(now);
        self.draining.retain(|task_id, needed| {
            if *needed <= applied {
                drained.push(task_id.clone());
            }
            *needed > applied
        });
        drained
    }
}
