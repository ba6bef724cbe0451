//! The names of the hosts of a secure cluster.

use super::{Cluster, Master};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name of each host that has one. Other hosts are known by their address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostNames {
    /// The names by the hosts' ids.
    pub by_host: BTreeMap<u64, Arc<str>>,
    /// The names of the masters' hosts, by [`Master::id`].
    pub by_master: BTreeMap<Arc<str>, Arc<str>>,
}

impl Cluster {
    /// The name of an agent's host, if the host has one.
    #[must_use]
    pub fn host_name(&self, agent_id: &str) -> Option<&Arc<str>> {
        if self.host_names.by_host.is_empty() {
            return None;
        }
        self.host_names.by_host.get(&self.agent(agent_id)?.host_id?)
    }

    /// What to call an agent: the name of its host, or else [`Cluster::hostname`].
    #[must_use]
    pub fn name<'a>(&'a self, agent_id: &'a Arc<str>) -> &'a Arc<str> {
        self.host_name(agent_id)
            .unwrap_or_else(|| self.hostname(agent_id))
    }

    /// The name of a master's host, if the host has one.
    #[must_use]
    pub fn master_name(&self, master: &Master) -> Option<&Arc<str>> {
        self.host_names.by_master.get(&master.id)
    }
}
