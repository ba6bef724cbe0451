//! Where masters, load balancers and backups are, and the names of hosts.

use crate::{AgentState, Export, Viewer};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_apps::export::RegisteredBalancer;
use tepui_apps::{PathId, export};
use tepui_core::access::{self, Action, HostId, Object};
use tepui_core::ids::AgentId;
use tepui_core::model::{AgentInfo, HostRef, MasterInfo};
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Wall;
use tepui_core::wire::DecodeError;

/// What a host has besides its tasks and volumes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topology {
    /// The names of the agents' hosts, where they differ from the agents' own host names.
    pub names: BTreeMap<AgentId, String>,
    /// All members of the replicated log.
    pub masters: Vec<Daemon>,
    /// The marked hosts, and the other hosts from which a load balancer has registered.
    pub balancers: Vec<Daemon>,
    /// For each visible volume, its newest backup in each location.
    pub backups: Vec<BackupCopy>,
}

/// A master or a load balancer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Daemon {
    /// The name or address of its host.
    pub host: String,
    /// The reachable agents on that host. The daemon is lost when all of them are.
    pub agents: Vec<AgentId>,
    /// Whether it is running, as far as the leader knows.
    pub answers: bool,
}

/// A backup of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupCopy {
    /// The key of the volume.
    pub volume: String,
    /// It has everything that was written before this time.
    pub taken_at: Wall,
    /// The agent that stores it; `None` if it is outside the cluster.
    pub agent: Option<AgentId>,
}

/// The masters and the joined hosts, as the leader knows them.
#[derive(Debug)]
pub struct Members {
    /// Each with whether it answers.
    pub masters: Vec<(MasterInfo, bool)>,
    /// The hosts that have joined.
    pub hosts: Arc<BTreeMap<HostId, Arc<access::Host>>>,
}

impl Members {
    fn current_hosts(&self) -> impl Iterator<Item = (u64, &access::Host)> {
        let current = self.hosts.iter().filter(|(_, host)| host.revoked.is_none());
        current.map(|(id, host)| (id.0, &**host))
    }

    /// The names of the hosts that have no namesake.
    fn names(&self) -> BTreeMap<u64, &str> {
        let mut by_name: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
        for (id, host) in self.current_hosts() {
            if let Some(name) = host.wanted_name() {
                by_name.entry(name).or_default().push(id);
            }
        }
        let unique = by_name.into_iter().filter(|(_, ids)| ids.len() == 1);
        unique.map(|(name, ids)| (ids[0], name)).collect()
    }
}

impl Export {
    /// The name under which users know the host of an agent, or else the agent's id.
    #[must_use]
    pub fn host_name<'a>(&'a self, id: &'a AgentId) -> &'a str {
        let name = self.topology.as_ref().and_then(|all| all.names.get(id));
        let own = || Some(&self.agents.get(id)?.info.hostname);
        name.or_else(own).map_or(id.as_str(), String::as_str)
    }

    /// Starts the topology. The agents must be known.
    pub fn add_masters(&mut self, members: &Members) {
        let names = members.names();
        let mut topology = Topology::default();
        for (id, agent) in &self.agents {
            let name = agent.info.host.and_then(|host| names.get(&host));
            if let Some(name) = name.filter(|name| **name != agent.info.hostname) {
                topology.names.insert(id.clone(), (*name).into());
            }
        }
        for (master, answers) in &members.masters {
            let address = master.address.rsplit_once(':');
            let address = address.map_or("", |(host, _)| host.trim_matches(['[', ']']));
            let mut hosts = members.current_hosts();
            let joined = hosts.find(|(_, host)| host.master == Some(master.id));
            let joined = joined.map(|(id, _)| id);
            let agents = self.reachable_agents(&|info| match joined {
                Some(_) => info.host == joined,
                None => info.ip == address || info.hostname == address,
            });
            let name = joined.and_then(|id| names.get(&id)).copied();
            topology.masters.push(Daemon {
                host: name.unwrap_or(address).into(),
                agents,
                answers: *answers,
            });
        }
        self.topology = Some(topology);
    }

    /// Adds the load balancers and backups of an app scheduler, whose entries are still complete.
    pub fn add_balancers_and_backups(
        &mut self,
        entries: &Entries,
        viewer: &dyn Viewer,
    ) -> Result<(), DecodeError> {
        let mut balancers = Vec::new();
        let registered = export::registered_balancers(entries);
        let mut others = BTreeMap::from_iter(registered.map(|one| (one.host, one)));
        for (host, settings) in export::host_services(entries)?.balancers {
            let has_registered = others.remove(settings.hostname.as_str()).is_some();
            let agents = self.reachable_agents(&|info| match &host {
                HostRef::Certificate(id) => info.host == Some(*id),
                HostRef::Agent(id) => info.id.as_ref() == Some(id),
            });
            balancers.push(Daemon {
                host: settings.hostname,
                // The agent runs the load balancer of a marked host.
                answers: has_registered && agents.iter().any(|id| self.answers(id)),
                agents,
            });
        }
        for RegisteredBalancer { host, ip, .. } in
            others.into_values().filter(|one| !one.is_of_agent)
        {
            // A load balancer reports the kernel's name, which may lack the domain.
            let agents = self.reachable_agents(&|info| {
                let rest = info.hostname.strip_prefix(host);
                let is_own = ip.is_some_and(|ip| !ip.is_loopback() && info.ip.parse() == Ok(ip));
                is_own || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
            });
            balancers.push(Daemon {
                host: host.into(),
                answers: agents.is_empty() || agents.iter().any(|id| self.answers(id)),
                agents,
            });
        }
        let Some(topology) = &mut self.topology else {
            return Ok(());
        };
        topology.balancers.extend(balancers);
        for backup in export::backups(entries)? {
            let volume = &backup.label.volume;
            let may_see = |id: PathId| viewer.may(Action::ViewApps, &Object::app(id.as_str()));
            if PathId::of_volume(volume).is_some_and(may_see) {
                topology.backups.push(BackupCopy {
                    volume: (**volume).into(),
                    taken_at: backup.label.taken_at,
                    agent: backup.host().cloned(),
                });
            }
        }
        Ok(())
    }

    fn reachable_agents(&self, is_wanted: &dyn Fn(&AgentInfo) -> bool) -> Vec<AgentId> {
        let found = self.agents.iter().filter(|(_, agent)| {
            !matches!(agent.state, AgentState::Unreachable(_)) && is_wanted(&agent.info)
        });
        found.map(|(id, _)| id.clone()).collect()
    }
}
