//! The rules for networks and ports.

use super::Rules;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use tepui_workload::{ContainerKind, Network, Port, Protocol};

const PORTS_MAX: usize = 1_000;

pub(super) fn are_unique<T: Ord>(mut items: impl Iterator<Item = T>) -> bool {
    let mut seen = BTreeSet::new();
    items.all(|item| seen.insert(item))
}

/// Whether the non-zero port numbers are unique for each protocol. A number may occur once for TCP
/// and once for UDP.
fn are_distinct(ports: &[Port], number: impl Fn(&Port) -> u16) -> bool {
    // Check all ports that use TCP, and then all that use UDP. A port can use both.
    [Protocol::Udp, Protocol::Tcp].into_iter().all(|without| {
        let others = ports.iter().filter(|port| port.protocol != without);
        are_unique(others.map(&number).filter(|number| *number != 0))
    })
}

impl Rules<'_> {
    /// Validates the app's networks, and that its type of container supports them.
    pub(super) fn networks(&mut self) {
        let app = self.app;
        let kind = app.container.as_ref().map(|container| container.kind);
        let is_docker = kind == Some(ContainerKind::Docker);
        match &app.network {
            Network::Host | Network::Bridge => {}
            Network::None => {
                let message = "only a container of type DOCKER can run without a network";
                self.require(is_docker, "/networks", message);
                let message = "must be empty if the container has no network";
                self.require(app.ports.is_empty(), "/container/portMappings", message);
            }
            Network::Named(_) if app.network.is_cluster() => {
                // Tepui's own runtime runs the container, because Docker Engine cannot join.
                let needs_engine = app
                    .container
                    .as_ref()
                    .is_some_and(|own| own.privileged || !own.parameters.is_empty());
                let message = "the cluster network does not support `privileged` or Docker \
                               `parameters`: remove them, or use the mode container/bridge";
                self.require(!needs_engine, "/networks", message);
            }
            Network::Named(networks) => {
                let names = || networks.iter().map(|network| &network.name);
                let are_named = !networks.is_empty() && names().all(|name| !name.is_empty());
                let message = "networks of mode 'container' must have a name";
                let is_reserved = names().any(|name| name == tepui_network::JOIN_NAME);
                let advice = "that name is reserved: omit the name to join the cluster network";
                self.require(!is_reserved, "/networks", advice);
                self.require(are_named, "/networks", message);
                let message = "Duplicate networks are not allowed";
                self.require(are_unique(names()), "/networks", message);
                let message = "a container of type DOCKER may only join one network";
                self.require(!is_docker || networks.len() <= 1, "/networks", message);
            }
        }
    }

    /// Validates the app's ports: their number, that their names and numbers are unique, and the
    /// networks that they name.
    pub(super) fn ports(&mut self) {
        let app = self.app;
        let is_host = app.network == Network::Host;
        let path = if is_host {
            "/portDefinitions"
        } else {
            "/container/portMappings"
        };
        if !self.at_most(app.ports.len(), PORTS_MAX, path) {
            return;
        }
        let names = app.ports.iter().filter_map(|port| port.name.as_ref());
        self.require(are_unique(names), path, "Port names must be unique.");
        if is_host {
            let numbers = app.service_ports().filter(|port| *port != 0);
            self.require(are_unique(numbers), path, "Ports must be unique.");
        } else {
            let distinct = are_distinct(&app.ports, |port| port.service_port);
            self.require(distinct, path, "Service ports must be unique.");
            let host_ports = Port::needed(&app.ports).into_iter();
            let message = "Host ports must be unique. Use the protocol 'udp,tcp' for both.";
            self.require(are_unique(host_ports.filter(|p| *p != 0)), path, message);
        }
        for (index, port) in app.ports.iter().enumerate() {
            let allowed = |c: char| matches!(c, 'a'..='z' | '0'..='9' | '-' | '_');
            let is_name = port.name.iter().all(|name| name.chars().all(allowed));
            let message = "must consist of lower-case letters, digits, hyphens and underscores";
            self.require(is_name, &format!("{path}({index})/name"), message);
            let is_joined = |name: &String| match &app.network {
                Network::Named(all) => all.iter().any(|network| network.name == *name),
                Network::Host | Network::Bridge | Network::None => false,
            };
            let place = format!("{path}({index})/networkNames");
            let message = "must name only networks that are listed in networks";
            self.require(port.networks.iter().all(is_joined), &place, message);
            let is_clear = port.host_port.is_none() || port.networks.len() <= 1;
            self.require(
                is_clear,
                &place,
                "must name one network, to which the hostPort leads",
            );
        }
    }
}
