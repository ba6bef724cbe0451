//! The ports of a task, and the environment variables that tell the task their numbers.

use super::Network;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The label of a port in a task's discovery information that contains its service port.
pub const SERVICE_PORT_LABEL: &str = "service-port";

/// A port of a task, on any kind of network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Port {
    /// The port inside a container that has its own network. 0 means the same number as the host
    /// port. This field is unused on the host's network.
    pub container_port: u16,
    /// The port of the host. `Some(0)` stands for any offered port, and `None` for a port that is
    /// only reachable in the container's network.
    pub host_port: Option<u16>,
    /// The port at which load balancers serve all instances; 0 if there is none.
    pub service_port: u16,
    /// The transport protocols.
    pub protocol: Protocol,
    /// The port's name, by which health checks, environment variables and DNS refer to it.
    pub name: Option<String>,
    /// The port's labels, which load balancers and other tools read.
    pub labels: BTreeMap<String, String>,
    /// The named networks in which the port is available; empty means all. A host port is mapped to
    /// the first of them.
    #[serde(default)]
    pub networks: Vec<String>,
    /// Whether only the cluster's hosts may connect to the mapped host port. Clients then find the
    /// port through a load balancer, so the task's variables have the container's port.
    #[serde(default)]
    pub is_internal: bool,
    /// Whether everyone may connect to the mapped host port although its number is not fixed
    /// (`internal: false`).
    #[serde(default)]
    pub is_public: bool,
}

/// The transport protocols of a port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protocol {
    /// Written as `tcp`.
    #[default]
    Tcp,
    /// The UDP protocol, written as `udp` in definitions.
    Udp,
    /// TCP and UDP on the same port number, written as `udp,tcp`.
    Both,
}

impl Protocol {
    /// Parses `tcp`, `udp`, `udp,tcp` or `tcp,udp`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Protocol> {
        match text {
            "tcp" => Some(Protocol::Tcp),
            "udp" => Some(Protocol::Udp),
            "udp,tcp" | "tcp,udp" => Some(Protocol::Both),
            _ => None,
        }
    }

    /// The protocol's name in Marathon's API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Protocol::Tcp => "tcp",
            Protocol::Udp => "udp",
            Protocol::Both => "udp,tcp",
        }
    }
}

impl Port {
    /// The host ports that a task with these ports needs, as [`crate::Needs::ports`] lists them.
    #[must_use]
    pub fn needed(ports: &[Port]) -> Vec<u16> {
        ports.iter().filter_map(|port| port.host_port).collect()
    }

    /// Returns the host port of each of `ports`, if it has one. `host_ports` are the ports that the
    /// placement has assigned.
    #[must_use]
    pub fn assigned(ports: &[Port], host_ports: &[u16]) -> Vec<Option<u16>> {
        let mut taken = host_ports.iter().copied();
        let next = |port: &Port| port.host_port.and_then(|_| taken.next());
        ports.iter().map(next).collect()
    }

    /// The value of `internal` in the definition. `None` if the default applies.
    #[must_use]
    pub fn chosen_internal(&self) -> Option<bool> {
        (self.is_internal || self.is_public).then_some(self.is_internal)
    }

    /// Whether only the cluster's hosts may connect to the mapped host port of a task that was
    /// launched on `network`.
    pub(crate) fn admits_only_hosts(&self, network: &Network) -> bool {
        // The plugins of an operator's network may map ports in ways that the agent cannot filter.
        let is_built_in = match network {
            Network::Bridge => true,
            Network::Named(all) => all.iter().all(|one| one.name == tepui_network::JOIN_NAME),
            Network::Host | Network::None => false,
        };
        // Clients find an arbitrary port through a load balancer. Unlike `is_internal`, this
        // leaves the task's variables as Marathon sets them.
        let is_arbitrary = self.host_port == Some(0);
        self.is_internal || (is_arbitrary && is_built_in && !self.is_public)
    }

    /// The index of the network into which the host port is mapped.
    #[must_use]
    pub fn network_index(&self, network: &Network) -> usize {
        let Network::Named(all) = network else {
            return 0;
        };
        let index = all.iter().position(|one| self.networks.contains(&one.name));
        index.unwrap_or(0)
    }

    /// The ports as a program in a container with its own network sees them: each has the number
    /// that the program must listen on, and no host port.
    #[must_use]
    pub fn seen_from_inside(ports: &[Port], host_ports: &[u16]) -> Vec<Port> {
        let assigned = ports.iter().zip(Port::assigned(ports, host_ports));
        let inside = |(port, host): (&Port, Option<u16>)| Port {
            container_port: port.inside(host),
            host_port: None,
            ..port.clone()
        };
        assigned.map(inside).collect()
    }

    /// The port on which the task listens inside its container, if the container has its own
    /// network.
    pub(crate) fn inside(&self, host_port: Option<u16>) -> u16 {
        match self.container_port {
            0 => host_port.unwrap_or(0),
            port => port,
        }
    }
}

/// `PORT`, `PORTS`, `PORT0`, `PORT_8080` and `PORT_NAME` as Marathon sets them. `host_ports` are
/// those of the placement. The number in `PORT_8080` is the container port if there is one, and
/// else the service port.
#[must_use]
pub fn port_variables(ports: &[Port], host_ports: &[u16]) -> Vec<(String, String)> {
    let mut variables = Vec::new();
    let mut numbers = Vec::new();
    for (index, (port, host)) in ports
        .iter()
        .zip(Port::assigned(ports, host_ports))
        .enumerate()
    {
        let number = host.unwrap_or(port.container_port);
        let declared = [port.container_port, port.service_port];
        let declared = declared.into_iter().find(|declared| *declared != 0);
        let text = number.to_string();
        variables.push((format!("PORT{index}"), text.clone()));
        variables.push((format!("PORT_{}", declared.unwrap_or(number)), text.clone()));
        if let Some(name) = &port.name {
            variables.push((format!("PORT_{}", variable_name(name)), text.clone()));
        }
        numbers.push(text);
    }
    if let Some(first) = numbers.first() {
        variables.push((String::from("PORT"), first.clone()));
        variables.push((String::from("PORTS"), numbers.join(",")));
    }
    variables
}

/// Converts a name for use in an environment variable's name: upper case, with `_` for everything
/// but letters and digits.
#[must_use]
pub fn variable_name(name: &str) -> String {
    let convert = |letter: char| {
        if letter.is_ascii_alphanumeric() {
            letter.to_ascii_uppercase()
        } else {
            '_'
        }
    };
    name.chars().map(convert).collect()
}
