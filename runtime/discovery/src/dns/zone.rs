//! All records of the domain, built from one snapshot.

use super::names;
use crate::catalog::{App, Endpoint, Port, Snapshot, Task};
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

#[derive(Clone, Debug)]
pub struct Settings {
    /// The domain. Like all names here, it is in lower case and has no final dot.
    pub domain: String,
    pub ttl: u32,
}

/// The records of one name.
#[derive(Debug, Default)]
pub struct Records {
    pub addresses: Vec<IpAddr>,
    /// The targets and ports of SRV records.
    pub services: Vec<(Arc<str>, u16)>,
}

#[derive(Debug)]
pub struct Zone {
    pub settings: Settings,
    pub serial: u32,
    /// The records by name. Every ancestor of a name is listed too, because resolvers treat
    /// NXDOMAIN for a name as proof that no names exist below it (RFC 8020).
    names: HashMap<String, Records>,
}

impl Zone {
    /// Creates an empty DNS zone, which is used until the first snapshot of the cluster arrives.
    pub fn unloaded(settings: Settings) -> Zone {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        Zone {
            settings,
            serial: now.unwrap_or_default().as_secs() as u32,
            names: HashMap::new(),
        }
    }

    pub fn new(settings: Settings, snapshot: &Snapshot) -> Zone {
        let mut zone = Zone::unloaded(settings);
        zone.names
            .insert(zone.settings.domain.clone(), Records::default());
        zone.add_nodes(snapshot);
        for app in &snapshot.catalog.apps {
            zone.add_app(app, snapshot);
        }
        for records in zone.names.values_mut() {
            records.addresses.sort_unstable();
            records.addresses.dedup();
            records.services.sort_unstable();
            records.services.dedup();
        }
        zone
    }

    pub fn is_loaded(&self) -> bool {
        !self.names.is_empty()
    }

    /// Whether a name is the domain or lies below it.
    pub fn covers(&self, name: &str) -> bool {
        let start = name.strip_suffix(&self.settings.domain);
        start.is_some_and(|start| start.is_empty() || start.ends_with('.'))
    }

    pub fn get(&self, name: &str) -> Option<&Records> {
        self.names.get(name)
    }

    /// Appends the zone's domain to `name`. Returns `None` if the result is not a valid DNS name.
    fn full(&self, name: &str) -> Option<String> {
        Some(format!("{name}.{}", self.settings.domain)).filter(|name| names::is_valid(name))
    }

    fn entry(&mut self, name: &str) -> Option<&mut Records> {
        let name = self.full(name)?;
        let mut ancestor = name.split_once('.')?.1;
        while !self.names.contains_key(ancestor) {
            self.names.insert(ancestor.to_owned(), Records::default());
            ancestor = ancestor.split_once('.')?.1;
        }
        Some(self.names.entry(name).or_default())
    }

    fn add_addresses(&mut self, name: &str, addresses: &[IpAddr]) {
        if !addresses.is_empty()
            && let Some(records) = self.entry(name)
        {
            records.addresses.extend(addresses);
        }
    }

    fn add_service(&mut self, name: &str, target: &str, port: u16) {
        if let Some(target) = self.full(target)
            && let Some(records) = self.entry(name)
        {
            records.services.push((Arc::from(target), port));
        }
    }

    fn add_nodes(&mut self, snapshot: &Snapshot) {
        let catalog = &snapshot.catalog;
        let mut add = |name: &str, services: &[&str], endpoint: &Endpoint| {
            self.add_addresses(name, &snapshot.addresses(&endpoint.host));
            if endpoint.port == 0 {
                return;
            }
            for service in services {
                self.add_service(service, name, endpoint.port);
            }
        };
        if let Some(leader) = &catalog.leader {
            add("leader", &["_leader._tcp", "_leader._udp"], leader);
            add("master", &[], leader);
        }
        for (index, master) in catalog.masters.iter().enumerate() {
            add("master", &[], master);
            let services = ["_master._tcp", "_master._udp"];
            add(&format!("master{index}"), &services, master);
        }
        for agent in &catalog.agents {
            add("slave", &["_slave._tcp"], agent);
        }
        for (name, endpoint) in &catalog.schedulers {
            let name = names::dotted(name);
            if !is_reserved(&name) {
                add(&name, &[&format!("_framework._tcp.{name}")], endpoint);
            }
        }
    }

    fn add_app(&mut self, app: &App, snapshot: &Snapshot) {
        let framework = names::dotted(&app.framework);
        // An app in a group has two names: `web-shop` and `web.shop`.
        let mut aliases = vec![names::label(&app.name), names::dotted(&app.name)];
        aliases.dedup();
        for task in &app.tasks {
            let hosts = snapshot.addresses(&task.host);
            let own = names::of_task(&aliases[0], &task.id, &task.agent_id);
            let is_inside = uses_container_address(task);
            let addresses = if is_inside { &task.addresses } else { &hosts };
            if addresses.is_empty() || aliases[0].is_empty() {
                continue;
            }
            for name in aliases.iter().chain([&own]) {
                self.add_addresses(&format!("{name}.{framework}"), addresses);
                self.add_addresses(&format!("{name}.{framework}.slave"), &hosts);
            }
            let direct = format!("{own}.{framework}");
            let on_agent = format!("{own}.{framework}.slave");
            for (alias, port) in aliases
                .iter()
                .flat_map(|alias| task.ports.iter().map(move |port| (alias, port)))
            {
                let target = if is_inside && !port.is_in_container {
                    &on_agent
                } else {
                    &direct
                };
                self.add_port(alias, &framework, port, (target, &on_agent));
            }
        }
    }

    /// Adds the SRV records of one port. `targets` are the task's DNS name for this port, and the
    /// DNS name of its agent.
    fn add_port(&mut self, alias: &str, framework: &str, port: &Port, targets: (&str, &str)) {
        for (protocol, applies) in [("tcp", port.is_tcp), ("udp", port.is_udp)] {
            if !applies {
                continue;
            }
            let service = format!("_{alias}._{protocol}.{framework}");
            self.add_service(&service, targets.0, port.number);
            let name = port.name.as_deref().map(names::label);
            if let Some(name) = name.filter(|name| !name.is_empty()) {
                self.add_service(&format!("_{name}.{service}"), targets.0, port.number);
            }
            if !port.is_in_container {
                self.add_service(&format!("{service}.slave"), targets.1, port.number);
            }
        }
    }
}

/// Whether the name belongs to masters or agents. A framework must not add its address to such a
/// name.
fn is_reserved(name: &str) -> bool {
    let stem = name.trim_end_matches(|letter: char| letter.is_ascii_digit());
    matches!(name, "leader" | "slave" | "ns1") || stem == "master"
}

/// Whether DNS returns the container's own address for this task. A container whose ports are all
/// mapped to the host is reached through the host instead, because its own address is on a bridge
/// that other hosts have no route to.
fn uses_container_address(task: &Task) -> bool {
    let has_inner_port = task.ports.iter().any(|port| port.is_in_container);
    !task.addresses.is_empty() && (has_inner_port || task.ports.is_empty())
}
