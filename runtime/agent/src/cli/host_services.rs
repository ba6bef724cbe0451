//! Derives the settings of the cluster network and the load balancer from the agent's flags.

use super::Flags;
use crate::container::isolation::Isolation;
use crate::container::name_servers::NameServers;
use crate::container::networks::AgentChildren;
use crate::container::run_dir::RunDir;
use crate::container::{Containers, Reaper};
use crate::host_services::{
    Assignments, BalancerOptions, ClusterNetwork, Companions, Host, HostServices,
    InternalPortOptions, NetworkOptions, follow_hosts, maintain_fence,
};
use std::io;
use std::sync::Arc;
use tepui_core::resources::{Range, Resources, Value};
use tepui_host_network::Fence;
use tepui_http::BlockedAddresses;
use tepui_isolation::network::Networks;
use tepui_network::JOIN_NAME;
use tepui_process::cli::security::Security;

pub(super) fn cluster_network(
    companions: Companions,
    run_dir: &RunDir,
    networks: &Networks,
    name_servers: &NameServers,
    blocked: BlockedAddresses,
) -> ClusterNetwork {
    ClusterNetwork::recover(NetworkOptions {
        children: Arc::new(AgentChildren::new(companions.reaper.clone())),
        networks: networks.clone(),
        state_dir: companions.work_dir.join("meta/cluster-network"),
        run_dir: run_dir.root().to_owned(),
        default_dns: name_servers.of(JOIN_NAME),
        blocked,
        companions,
    })
}

/// `None` outside a trial cluster.
pub(super) fn fence(isolation: &Isolation, reaper: &Reaper) -> Option<Arc<Fence>> {
    tepui_http::secure::is_trial().then(|| {
        let children = Arc::new(AgentChildren::new(reaper.clone()));
        Arc::new(Fence::new(children, isolation.parent_cgroup()))
    })
}

/// The ports that an agent with these resources offers, to any role.
pub(super) fn task_ports(resources: &Resources) -> Vec<Range> {
    let mut ports = Vec::new();
    for resource in resources.iter().filter(|one| one.name() == "ports") {
        if let Value::Ranges(ranges) = &resource.value {
            ports.extend_from_slice(ranges.as_slice());
        }
    }
    ports
}

impl Flags {
    /// Starts to follow the assignments from the masters.
    pub(super) fn host_services(
        &self,
        containers: &Containers,
        security: &Security,
        assignments: &Assignments,
        task_ports: Vec<Range>,
    ) -> io::Result<HostServices> {
        let settings = containers.settings();
        let host = Host {
            hostname: self.listen.host_name(),
            ip: self.listen.advertised_ip().parse().ok(),
            masters: self.master.addresses().to_vec(),
            history: settings.history.clone(),
        };
        let security_dir = security.directory();
        let security_dir = security_dir.map(|directory| std::path::absolute(directory.path()));
        let balancer = BalancerOptions {
            companions: Companions::new(containers.reaper(), settings.work_dir.root())?,
            directory: settings.run_dir.balancer_dir(),
            security_dir: security_dir.transpose()?,
            agent_port: self.port,
            task_ports,
        };
        tepui_spawn::spawn(follow_hosts(InternalPortOptions {
            guard: Arc::clone(settings.networks.guard()),
            masters: self.master.clone(),
            further_clients: self.containers.internal_port_clients.clone(),
            file: settings.work_dir.root().join("meta/cluster-hosts.json"),
        }));
        if let Some(fence) = &settings.fence {
            tepui_spawn::spawn(maintain_fence(Arc::clone(fence), self.master.clone()));
        }
        let network = settings.cluster_network.clone();
        Ok(HostServices::start(host, assignments, network, balancer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::resources::Role;

    #[test]
    fn the_ports_of_all_roles_are_for_tasks() {
        let text = "cpus:1;ids:[1-2];ports:[10-20,30-40];ports(web):[80-80]";
        let mut ports = task_ports(&Resources::parse(text, &Role::any()).unwrap());
        ports.sort();
        let texts = Vec::from_iter(ports.iter().map(ToString::to_string));
        assert_eq!(texts, ["10-20", "30-40", "80-80"]);
    }
}
