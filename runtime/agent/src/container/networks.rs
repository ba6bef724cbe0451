//! Networks of containers, through CNI plugins.

use super::launch::Containers;
use super::reaper::Reaper;
use super::share::Share;
use super::stop::Stop;
use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;
use tepui_core::ids::ContainerId;
use tepui_core::resources::Resources;
use tepui_isolation::network::{Attached, Children, Interface, Join, Label, PortMapping, Running};
use tepui_mesos::v1;
use tepui_mesos::v1::network_info::{IpAddress, Protocol};
use tepui_network::{JOIN_NAME, LOOPBACK_NAME};
use tokio::runtime::Handle;

/// The time limit for one call of a network (CNI) plugin.
pub const PLUGIN_TIMEOUT: Duration = Duration::from_secs(60);

/// Starts CNI network plugins and restic as child processes of the agent.
#[derive(Debug)]
pub struct AgentChildren {
    reaper: Reaper,
    /// The cluster network also starts programs from threads outside the runtime.
    runtime: Handle,
}

impl AgentChildren {
    /// Must be called within the agent's runtime.
    #[must_use]
    pub fn new(reaper: Reaper) -> AgentChildren {
        AgentChildren {
            reaper,
            runtime: Handle::current(),
        }
    }
}

impl tepui_restic::Children for AgentChildren {
    fn start(&self, command: &mut Command) -> io::Result<tepui_restic::Running> {
        let Running { pid, exited } = Children::start(self, command)?;
        Ok(tepui_restic::Running { pid, exited })
    }
}

impl Children for AgentChildren {
    fn start(&self, command: &mut Command) -> io::Result<Running> {
        let child = self.reaper.spawn(command)?;
        let (end, exited) = mpsc::channel();
        self.runtime.spawn(async move {
            // Ignore a failed send, which means that the caller has stopped waiting for the plugin.
            let _ = end.send(child.exited.await.unwrap_or(-1));
        });
        Ok(Running {
            pid: child.pid,
            exited,
        })
    }
}

/// The networks that a description requests. An entry without a name means the host's network.
/// `resources` are the container's resources, and limit which host ports it may map. Containers
/// that API clients start have none, and may map any port.
///
/// # Errors
/// If the description maps a host port that is not among the container's resources.
pub(super) fn requested(
    info: Option<&v1::ContainerInfo>,
    resources: Option<&Resources>,
) -> Result<Vec<Join>, String> {
    let ports = resources.map(|resources| Share::from(resources.clone()).ports());
    let infos = info.into_iter().flat_map(|info| &info.network_infos);
    // Skip networks without a name. Some frameworks request port mappings on the host's own
    // network, and as in Mesos, these have no effect.
    let named = infos.filter(|info| info.name.as_ref().is_some_and(|name| !name.is_empty()));
    let joins = named.map(|info| {
        let labels = info.labels.iter().flat_map(|labels| &labels.labels);
        let mappings = info.port_mappings.iter();
        Ok(Join {
            name: info.name.clone().unwrap_or_default(),
            port_mappings: mappings
                .map(|mapping| port_mapping(mapping, ports.as_deref()))
                .collect::<Result<_, String>>()?,
            labels: labels
                .map(|label| Label {
                    key: label.key.clone().unwrap_or_default(),
                    value: label.value.clone(),
                })
                .collect(),
        })
    });
    joins.collect()
}

fn port_mapping(
    mapping: &v1::network_info::PortMapping,
    allowed: Option<&[RangeInclusive<u32>]>,
) -> Result<PortMapping, String> {
    let port = |port: Option<u32>| {
        let port = port.unwrap_or_default();
        u16::try_from(port).map_err(|_| format!("there is no port {port}"))
    };
    let host_port = port(mapping.host_port)?;
    let is_allowed = |ranges: &[RangeInclusive<u32>]| {
        ranges.iter().any(|range| range.contains(&host_port.into()))
    };
    if !allowed.is_none_or(is_allowed) {
        return Err(format!("Port [{host_port}] not included in resources"));
    }
    Ok(PortMapping {
        host_port,
        container_port: port(mapping.container_port)?,
        protocol: mapping.protocol.clone(),
        internal: mapping.internal == Some(true),
    })
}

/// The networks of a container as its tasks' statuses show them.
fn shown(attached: &Attached, info: Option<&v1::ContainerInfo>) -> Vec<v1::NetworkInfo> {
    let infos = info.into_iter().flat_map(|info| &info.network_infos);
    let shown = attached.interfaces.iter().map(|interface: &Interface| {
        let same = |info: &&v1::NetworkInfo| info.name.as_ref() == Some(&interface.network);
        let given = infos.clone().find(same).cloned().unwrap_or_default();
        v1::NetworkInfo {
            name: Some(interface.network.clone()),
            ip_addresses: interface.addresses.iter().copied().map(address).collect(),
            ..given
        }
    });
    shown.collect()
}

impl Containers {
    /// In a trial cluster, makes sure that a container on these networks cannot reach the outside.
    /// Blocks.
    pub(super) fn confine(&self, joins: &[Join], is_revocable: bool) -> Result<(), String> {
        let Some(fence) = &self.settings().fence else {
            return Ok(());
        };
        let covered = [JOIN_NAME, LOOPBACK_NAME, "bridge"];
        let loaded = match joins.iter().find(|one| !covered.contains(&&*one.name)) {
            Some(other) => Err(format!("it is on the network '{}'", other.name)),
            // Its cgroup may have another parent.
            None if is_revocable => Err(String::from("it has revocable resources")),
            None => (fence.load(&BTreeSet::new(), false)).map_err(|problem| problem.to_string()),
        };
        loaded.map_err(|why| format!("a trial cluster cannot confine this container: {why}"))
    }

    /// Creates a container's network namespace, and attaches it to the requested networks. Blocks.
    pub(super) fn attach(&self, id: &str, joins: &[Join], stop: &Stop) -> Result<Attached, String> {
        let settings = self.settings();
        if joins.iter().all(|join| join.name != JOIN_NAME) {
            let is_alone = matches!(joins, [only] if only.name == LOOPBACK_NAME);
            let attached = settings
                .networks
                .attach(id, if is_alone { &[] } else { joins });
            return attached.map_err(|error| error.to_string());
        }
        let [join] = joins else {
            return Err(format!(
                "the network '{JOIN_NAME}' cannot be combined with others: request only one"
            ));
        };
        let network = &settings.cluster_network;
        network.attach(id, join, || stop.is_requested())
    }

    /// Stores the addresses of an executor's container, so that the statuses of its tasks show
    /// them. Does nothing for other containers.
    pub(super) fn show_networks(
        &self,
        id: &str,
        info: Option<&v1::ContainerInfo>,
        attached: &Attached,
    ) {
        if let Ok(id) = ContainerId::new(id) {
            let mut history = self.settings().history.lock();
            history.set_networks(&id, shown(attached, info));
        }
    }
}

/// An address in the API's format.
#[must_use]
pub fn address(ip: IpAddr) -> IpAddress {
    let protocol = match ip {
        IpAddr::V4(_) => Protocol::Ipv4,
        IpAddr::V6(_) => Protocol::Ipv6,
    };
    IpAddress {
        protocol: Some(protocol),
        ip_address: Some(ip.to_string()),
    }
}
