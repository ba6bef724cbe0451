//! What really is on the hosts, whatever the scheduler reports. The model reports [`Fact`]s to
//! the checks. It judges only the calls that no agent could execute, and the calls of the shipped
//! machines that it runs.
//!
//! | module | contents |
//! |---|---|
//! | [`weather`] | which hosts have been free of faults, and for how long |
//! | [`rows`], [`processes`] | the contents of volumes, and the processes that write them |
//! | [`calls`] | the calls of the scheduler's `AgentJobs`, and how long they take |
//! | [`transfers`], [`backups`], [`place`] | the agents' work on volumes, and its faults |
//! | [`network`], [`machines`] | the hosts' part in the cluster network |
//! | [`registry`], [`images`] | an outside registry, and the agents' copies of images |
//! | [`balancer`] | a load balancer |
//! | [`ca`], [`acme`], [`certificates`] | CAs, and the ACME client with and without their faults |

mod acme;
mod backups;
mod balancer;
pub(crate) mod ca;
mod calls;
mod certificates;
pub(crate) mod images;
pub(crate) mod machines;
mod network;
mod place;
mod processes;
pub(crate) mod registry;
pub(crate) mod rows;
mod transfers;
mod weather;

pub(crate) use acme::{ACME_TOKEN, AcmeDriver};
pub(crate) use backups::{FOREIGN_BACKUP, HANGS};
pub(crate) use calls::CALL_TOKEN;
pub(crate) use certificates::Certificates;
pub(crate) use network::Network;
pub(crate) use place::Snapshot;
pub(crate) use processes::{Running, has_processes};
pub(crate) use transfers::Trouble;

use super::Context;
use super::driver::requests::{agent_id, intervention};
use crate::operator::model::Order;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    AgentCall, AgentError, AgentErrorKind, AgentResponse, BackupCommand, CheckId, Transfer,
    VolumeSet,
};
use tepui_core::access::{self, Bytes, HostId};
use tepui_core::ids::{MasterId, TaskId};
use tepui_core::message::operator::Request as MasterRequest;
use tepui_core::procedure::ProcedureId;
use tepui_core::resources::{Resource, Resources};
use tepui_core::rng::Rng;
use tepui_core::time::Wall;
use tepui_network::View;
use tepui_sim::replicated::{Intervention, Process};

/// The invariant of the calls to agents.
pub(crate) const CALLS: &str = "site.agents-get-the-right-calls";

type CallResult = Result<AgentResponse, AgentError>;

/// Something that has happened on the hosts.
#[derive(Debug)]
pub(crate) enum Fact {
    /// A process has started, and has written its first rows.
    Started(Process),
    /// A process has received its first signal.
    Signalled(TaskId),
    /// A process has ended with this status, and has written its last rows.
    Ended(Process, Option<i32>),
    /// The newest leader has probed a task of the deployers.
    Probed(TaskId, CheckId),
    /// The process with this address on the cluster network has passed a check.
    Passed(TaskId, Ipv4Addr),
    /// A host has applied an update of the cluster network, and now has this view.
    Updated {
        host: String,
        view: Box<View>,
        sent: Arc<machines::Snapshot>,
    },
    /// A call has ended, with this kind of error if it has failed.
    Answered(Box<AgentCall>, Option<AgentErrorKind>),
    /// A transfer needs the volume with this key for itself, but a process uses it.
    InUse(Arc<Transfer>, String),
    /// A transfer reads the volume or the backup with this key or id.
    Reading(Arc<Transfer>, String),
    /// The spare of an operation has received all its data.
    Delivered(ProcedureId, VolumeSet),
    /// An agent has failed an operation with the trouble that was prepared for it.
    MetTrouble(ProcedureId),
    /// A backup reads the volume with this key.
    BackingUp(String, Option<BackupCommand>),
    /// An agent has deleted the backup with this id.
    BackupDeleted(Arc<str>),
    /// The place has deleted a snapshot, which was readable or not.
    Forgotten(Box<Snapshot>, bool),
    /// The place has stored the masters' state.
    StateSaved,
    /// A host has the whole image with this digest.
    ImageArrived(String),
    /// A host has deleted the image with this digest, as its list says.
    ImageDeleted(String),
    /// A fault has hit the backups of this host, with effects up to this time.
    Disturbed(String, Duration),
}

/// The faults of the agents' work that a run has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Faults {
    /// Sometimes work is done, and its result is lost.
    pub loses_results: bool,
    /// Sometimes a transfer breaks off. Those of the group with named volumes break off only by a
    /// [`Trouble`], because all others must succeed.
    pub breaks_transfers: bool,
    /// Disks for backups fail for a while, and lose files.
    pub troubles_backups: bool,
}

#[derive(Debug)]
pub(crate) struct Hosts {
    pub weather: weather::Weather,
    pub rows: rows::Rows,
    pub processes: BTreeMap<TaskId, Running>,
    /// The volumes whose disks are not mounted, each with its host.
    pub missing: BTreeMap<String, String>,
    pub backups: backups::Backups,
    pub place: place::Place,
    pub registry: registry::Registry,
    /// By host.
    pub stores: BTreeMap<String, images::Store>,
    pub network: Network,
    pub balancer: balancer::Balancer,
    /// The facts that the checks have not seen yet.
    pub facts: Vec<Fact>,
    faults: Faults,
    rng: Rng,
    calls: calls::Calls,
    transfers: transfers::Transfers,
    last_identity: u64,
    replaced_disks: Vec<String>,
}

/// The key of the volumes that a reserved resource belongs to, from the label `instance`.
pub(crate) fn volume_id(item: &Resource) -> Option<&str> {
    let mut labels = item.kind.reservations.last()?.labels.iter();
    labels.find_map(|(name, key)| (**name == *"instance").then_some(&**key))
}

pub(crate) fn volume_ids(resources: &Resources) -> BTreeSet<&str> {
    let volumes = resources.iter().filter(|item| item.kind.volume().is_some());
    volumes.filter_map(volume_id).collect()
}

/// Whether the host has the volume; `None` while its agent does not run.
pub(crate) fn has_volume(cx: &Context<'_>, host: &str, key: &str) -> Option<bool> {
    let mut all = cx.reserved_on(host)?.iter();
    Some(all.any(|item| item.kind.volume().is_some() && volume_id(item) == Some(key)))
}

/// Whether the agent on a host runs, and the scheduler's leader can reach it.
fn responds(cx: &Context<'_>, host: &str) -> bool {
    let pair = cx.node(host).zip(cx.leader_node());
    cx.reserved_on(host).is_some() && pair.is_none_or(|(node, own)| cx.are_linked(node, own))
}

fn failure(kind: AgentErrorKind, why: &str) -> AgentError {
    let why = why.into();
    AgentError { kind, why }
}

fn failed(why: &str) -> AgentError {
    failure(AgentErrorKind::Other, why)
}

fn not_ready(why: &str) -> AgentError {
    failure(AgentErrorKind::NotReady, why)
}

impl Hosts {
    pub fn new(faults: Faults, network: Network, rng: Rng) -> Hosts {
        Hosts {
            weather: weather::Weather::default(),
            rows: rows::Rows::default(),
            processes: BTreeMap::new(),
            missing: BTreeMap::new(),
            backups: backups::Backups::default(),
            place: place::Place::default(),
            registry: registry::Registry::default(),
            stores: BTreeMap::new(),
            network,
            balancer: balancer::Balancer::default(),
            facts: Vec::new(),
            faults,
            rng,
            calls: calls::Calls::default(),
            transfers: transfers::Transfers::default(),
            last_identity: 0,
            replaced_disks: Vec::new(),
        }
    }

    /// Adds the scenario's hosts. Only those that `join` can be removed by an operation.
    pub fn begin(&mut self, cx: &mut Context<'_>, join: bool) {
        for number in 1..=cx.agents().count() as u32 {
            let name = format!("agent-{number}");
            (self.weather.hosts).insert(name.clone(), weather::Host::default());
            if join {
                let has_master = cx.node(&format!("master-{number}")).is_some();
                self.join(cx, &name, has_master.then_some(MasterId(number)));
            }
        }
        if let Network::Machines(machines) = &mut self.network {
            machines.begin(cx, &mut self.facts);
        }
    }

    /// Gives a host a new identity, which its agent has from its next start on. Only the first
    /// hosts have a master, and only at first.
    pub fn join(&mut self, cx: &mut Context<'_>, name: &str, master: Option<MasterId>) {
        self.last_identity += 1;
        let identity = self.last_identity;
        self.weather.hosts.entry(name.into()).or_default().identity = identity;
        let host = access::Host {
            names: vec![name.into()],
            master,
            key: Bytes::from(&identity.to_le_bytes()[..]),
            authority: 1,
            joined: Wall(0),
            revoked: None,
        };
        let change = access::Change::Join {
            token: None,
            id: HostId(identity),
            host,
        };
        cx.intervene(Intervention::Ask(MasterRequest::ChangeAccess(vec![change])));
        cx.intervene(Intervention::PowerOff(name.into()));
        cx.intervene(Intervention::Identify(name.into(), identity));
        cx.intervene(Intervention::PowerOn(name.into()));
    }

    /// Executes an order about a host or about the masters. Returns the host that it disturbs.
    pub fn execute(&mut self, cx: &mut Context<'_>, order: &Order) -> Option<String> {
        if let Some(asked) = intervention(order, cx.framework_id()) {
            cx.intervene(asked);
        }
        match order {
            Order::Drain { agent_id: id }
            | Order::Deactivate { agent_id: id }
            | Order::Reactivate { agent_id: id }
            | Order::MarkGone { agent_id: id } => {
                self.weather.asked.push(agent_id(id));
                self.weather.host_of(id)
            }
            Order::Unmount(host) | Order::Mount(host) => {
                self.restart(cx, host, matches!(order, Order::Unmount(_)));
                Some(host.clone())
            }
            Order::ReplaceDisk(host) | Order::CloneHost { to: host, .. } => {
                self.missing.retain(|_, own| own != host);
                self.backups.files.retain(|_, file| file.host != *host);
                self.stores.remove(host);
                self.replaced_disks.push(host.clone());
                Some(host.clone())
            }
            Order::BeginMaintenance(host)
            | Order::EndMaintenance(host)
            | Order::PowerOff(host)
            | Order::PowerOn(host) => Some(host.clone()),
            _ => None,
        }
    }

    /// Restarts a host, with or without the disk that has its volumes.
    fn restart(&mut self, cx: &mut Context<'_>, host: &str, is_unmounted: bool) {
        let own = self.weather.hosts.get_mut(host).expect("it is listed");
        own.is_unmounted = is_unmounted;
        self.missing.retain(|_, own| own != host);
        for (key, content) in &self.rows.disks {
            if is_unmounted && content.host == host && has_volume(cx, host, key) != Some(false) {
                self.missing.insert(key.clone(), host.into());
            }
        }
        cx.intervene(Intervention::PowerOff(host.into()));
        cx.intervene(Intervention::PowerOn(host.into()));
    }

    /// Forgets the contents of replaced disks. Their processes have written their last rows by now.
    pub fn clear_replaced_disks(&mut self) {
        for host in std::mem::take(&mut self.replaced_disks) {
            self.rows.disks.retain(|_, content| content.host != host);
        }
    }

    /// The keys of the volumes whose disks are not mounted.
    pub fn missing_keys(&self) -> BTreeSet<Arc<str>> {
        self.missing.keys().map(|key| key.as_str().into()).collect()
    }

    /// Fails unless the agent has the volume, with its data.
    pub fn find(&self, cx: &Context<'_>, host: &str, key: &str) -> Result<(), AgentError> {
        if has_volume(cx, host, key) != Some(true) {
            return Err(not_ready("it has no such volume"));
        }
        if self.missing.contains_key(key) {
            return Err(failed("the data is missing"));
        }
        Ok(())
    }
}
