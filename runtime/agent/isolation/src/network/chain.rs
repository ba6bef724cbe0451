//! Runs the plugins of a network in sequence.

use super::attached::addresses;
use super::config::{MESOS, NetworkConfig, is_name};
use super::join::Join;
use super::plugin::{Action, Plugins, Target};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::net::IpAddr;

/// The CNI capability that a plugin declares if it supports port mappings.
const PORT_MAPPINGS: &str = "portMappings";

/// The standard CNI plugins that only create interfaces. They ignore the port mappings in Mesos'
/// arguments.
const WITHOUT_PORTS: [&str; 8] = [
    "bridge",
    "ptp",
    "macvlan",
    "ipvlan",
    "vlan",
    "host-device",
    "dhcp",
    "loopback",
];

/// A container's attachment to one network, stored until it is detached.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Joined {
    pub config: NetworkConfig,
    pub request: Join,
    /// The name of the interface in the container.
    pub interface: String,
    /// The result of the last plugin that ran. `None` if the agent died before the first plugin
    /// returned.
    pub result: Option<Value>,
}

impl Joined {
    /// Validates the request, before any plugin runs.
    ///
    /// # Errors
    /// If a plugin is not installed, or port mappings would have no effect.
    pub(crate) fn verify(&self, plugins: &Plugins) -> Result<(), String> {
        for plugin in &self.config.plugins {
            let kind = plugin.get("type").and_then(Value::as_str);
            plugins.find(kind.unwrap_or_default()).map_err(|error| {
                let file = self.config.file.display();
                format!(
                    "cannot join network '{}' ({file}): {error}",
                    self.config.name
                )
            })?;
        }
        self.check_ports()?;
        self.check_internal_ports()
    }

    /// Chooses the newest CNI version that the configuration file lists and all its plugins
    /// support. If there is none, a plugin later refuses to attach the container, and its error
    /// explains why.
    pub fn choose_version(&mut self, plugins: &Plugins) {
        let mut left = std::mem::take(&mut self.config.offered);
        if left.len() < 2 {
            return;
        }
        let all = self.config.plugins.iter();
        let kinds = all
            .flat_map(|plugin| {
                [
                    plugin.get("type"),
                    plugin.get("ipam").map(|ipam| &ipam["type"]),
                ]
            })
            .flatten()
            .filter_map(Value::as_str)
            .filter(|kind| is_name(kind));
        for supported in kinds.filter_map(|kind| plugins.versions(kind)) {
            left.retain(|version| supported.iter().any(|one| one == version));
        }
        if let Some(newest) = left.first() {
            self.config.version = Some(String::from(*newest));
        }
    }

    /// The container's addresses to which host ports are forwarded.
    pub fn published(&self) -> Vec<IpAddr> {
        if self.request.port_mappings.is_empty() {
            return Vec::new();
        }
        self.addresses()
    }

    /// The container's addresses on the network.
    pub fn addresses(&self) -> Vec<IpAddr> {
        self.result.as_ref().map(addresses).unwrap_or_default()
    }

    /// Attaches the container. `store` is called whenever the result has changed, before the next
    /// plugin runs, because plugins such as `firewall` need that result to undo their changes.
    ///
    /// # Errors
    /// If a plugin fails. The caller must then call [`Joined::delete`], to undo the changes of the
    /// earlier plugins.
    pub(crate) fn add(
        &mut self,
        plugins: &Plugins,
        target: &Target,
        mut store: impl FnMut(&Joined) -> Result<(), String>,
    ) -> Result<(), String> {
        for plugin in &self.config.plugins {
            let config = self.prepare(plugin, self.result.as_ref());
            let result = Some(plugins.call(Action::Add, target, &config)?);
            if result != self.result {
                self.result = result;
                store(self)?;
            }
        }
        Ok(())
    }

    /// Detaches the container: the plugins undo their changes in reverse order. The call is
    /// idempotent.
    ///
    /// # Errors
    /// If any plugin fails. The remaining plugins are still called.
    pub(crate) fn delete(&self, plugins: &Plugins, target: &Target) -> Result<(), String> {
        let result = if self.has_version(0, 4) {
            self.result.as_ref()
        } else {
            None
        };
        let mut errors = Vec::new();
        for plugin in self.config.plugins.iter().rev() {
            let config = self.prepare(plugin, result);
            errors.extend(plugins.call(Action::Delete, target, &config).err());
        }
        if errors.is_empty() {
            Ok(())
        } else {
            Err(errors.join("; "))
        }
    }

    /// Has the plugins check that the container's attachment is unchanged.
    ///
    /// # Errors
    /// If a plugin reports a change.
    pub(crate) fn check(&self, plugins: &Plugins, target: &Target) -> Result<(), String> {
        if self.config.is_check_disabled || !self.has_version(0, 4) {
            return Ok(());
        }
        for plugin in &self.config.plugins {
            let config = self.prepare(plugin, self.result.as_ref());
            match plugins.call(Action::Check, target, &config) {
                Err(error) if !self.is_false_alarm(&error) => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Whether a failed check can be ignored. Version 1.1 of the `portmap` plugin looks for IPv6
    /// rules even if the container has no IPv6 address. It does so last, so this error means that
    /// the IPv4 rules were found.
    fn is_false_alarm(&self, error: &str) -> bool {
        let result = self.result.as_ref().map(addresses).unwrap_or_default();
        error.contains("could not check ipv6 dnat") && result.iter().all(IpAddr::is_ipv4)
    }

    /// Builds the configuration that is passed to one CNI plugin for this container, from the
    /// plugin's entry in the network's configuration.
    fn prepare(&self, plugin: &Map<String, Value>, result: Option<&Value>) -> Map<String, Value> {
        let mut config = plugin.clone();
        config.insert(String::from("name"), Value::from(self.config.name.clone()));
        if let Some(version) = &self.config.version {
            config.insert(String::from("cniVersion"), Value::from(version.clone()));
        }
        if self.has_version(1, 0) {
            // From CNI 1.0 on, `capabilities` is read only by the runtime, and is not passed to the
            // plugin.
            config.remove("capabilities");
        }
        if maps_ports(plugin) && !self.request.port_mappings.is_empty() {
            let ports = self.request.runtime_port_mappings();
            let ports = Map::from_iter([(String::from(PORT_MAPPINGS), ports)]);
            config.insert(String::from("runtimeConfig"), Value::Object(ports));
        }
        let arguments = config.entry("args").or_insert_with(|| Map::new().into());
        if let Value::Object(arguments) = arguments {
            arguments.insert(String::from(MESOS), self.request.mesos_arguments());
        }
        if let Some(result) = result {
            config.insert(String::from("prevResult"), result.clone());
        }
        config
    }

    /// Refuses port mappings that would have no effect.
    fn check_ports(&self) -> Result<(), String> {
        let ignores = |plugin: &Map<String, Value>| {
            let kind = plugin.get("type").and_then(Value::as_str);
            !maps_ports(plugin) && kind.is_some_and(|kind| WITHOUT_PORTS.contains(&kind))
        };
        if self.request.port_mappings.is_empty() || !self.config.plugins.iter().all(ignores) {
            return Ok(());
        }
        Err(format!(
            "the network '{}' cannot map ports: add the plugin 'portmap' with the capability \
             'portMappings' to {}, or set `internal: false` in the mapping",
            self.config.name,
            self.config.file.display()
        ))
    }

    /// Refuses internal ports that the agent's firewall rules might not cover.
    fn check_internal_ports(&self) -> Result<(), String> {
        let is_portmap = |plugin: &Map<String, Value>| {
            maps_ports(plugin) && plugin.get("type").is_some_and(|kind| kind == "portmap")
        };
        let ports = self.request.port_mappings.iter();
        for port in ports.filter(|port| port.internal) {
            let protocol = port.protocol_name();
            if !["tcp", "udp", "sctp"].contains(&protocol.as_str()) {
                let protocol = protocol.escape_debug();
                return Err(format!("invalid protocol '{protocol}': use tcp or udp"));
            }
            // Other plugins can forward packets in ways that bypass iptables.
            if !self.config.plugins.iter().any(is_portmap) {
                return Err(format!(
                    "the network '{}' cannot have internal ports: add the plugin 'portmap' with \
                     the capability 'portMappings' to {}, or set `internal: false` in the mapping",
                    self.config.name,
                    self.config.file.display()
                ));
            }
        }
        Ok(())
    }

    /// Whether the network's CNI version is at least `major.minor`.
    fn has_version(&self, major: u32, minor: u32) -> bool {
        let version = self.config.version.as_deref().unwrap_or("0.1.0");
        let mut parts = version.split('.').map(|part| part.parse().unwrap_or(0));
        let mut next = || parts.next().unwrap_or(0);
        (next(), next()) >= (major, minor)
    }
}

fn maps_ports(plugin: &Map<String, Value>) -> bool {
    let capabilities = plugin.get("capabilities");
    capabilities.and_then(|all| all.get(PORT_MAPPINGS)) == Some(&Value::Bool(true))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::PortMapping;
    use serde_json::json;
    use std::path::PathBuf;

    fn joined(version: &str, plugin: &Value) -> Joined {
        let request = Join {
            name: String::from("n"),
            port_mappings: vec![PortMapping {
                host_port: 31_000,
                container_port: 80,
                protocol: Some(String::from("TCP")),
                internal: false,
            }],
            labels: Vec::new(),
        };
        Joined {
            config: NetworkConfig {
                name: String::from("n"),
                version: Some(version.to_owned()),
                offered: Vec::new(),
                is_check_disabled: false,
                plugins: vec![plugin.as_object().unwrap().clone()],
                file: PathBuf::from("/n.conf"),
            },
            request,
            interface: String::from("eth0"),
            result: None,
        }
    }

    #[test]
    fn a_plugin_gets_the_request_in_both_forms() {
        let plugin = json!({"type": "portmap", "capabilities": {"portMappings": true}});
        let joined = joined("1.0.0", &plugin);
        let config = joined.prepare(&joined.config.plugins[0], Some(&json!({"ips": []})));
        assert_eq!(
            Value::Object(config),
            json!({
                "type": "portmap",
                "name": "n",
                "cniVersion": "1.0.0",
                "runtimeConfig": {"portMappings": [
                    {"hostPort": 31_000, "containerPort": 80, "protocol": "tcp"}
                ]},
                "args": {"org.apache.mesos": {"network_info": {
                    "name": "n",
                    "port_mappings": [
                        {"host_port": 31_000, "container_port": 80, "protocol": "TCP"}
                    ],
                }}},
                "prevResult": {"ips": []},
            })
        );
    }

    #[test]
    fn port_mappings_without_effect_are_refused() {
        let error = joined("1.0.0", &json!({"type": "bridge"})).check_ports();
        assert!(
            error
                .unwrap_err()
                .starts_with("the network 'n' cannot map ports")
        );
        let other = joined("1.0.0", &json!({"type": "made-for-mesos"}));
        assert_eq!(other.check_ports(), Ok(()));
    }

    #[test]
    fn internal_ports_need_the_standard_plugin() {
        let mut other = joined("1.0.0", &json!({"type": "made-for-mesos"}));
        assert_eq!(other.check_internal_ports(), Ok(()));
        other.request.port_mappings[0].internal = true;
        let error = other.check_internal_ports().unwrap_err();
        assert!(error.contains("cannot have internal ports"), "{error}");
    }

    #[test]
    fn versions_are_compared_by_numbers() {
        let has = |version| joined(version, &json!({"type": "x"})).has_version(0, 4);
        assert_eq!(
            ["0.3.1", "0.4.0", "0.10.0", "1.0.0"].map(has),
            [false, true, true, true]
        );
    }
}
