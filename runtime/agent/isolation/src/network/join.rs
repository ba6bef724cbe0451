//! The request to join a network, and how it reaches the plugins.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// A container's request to join one network: the parts of Mesos' `NetworkInfo` that matter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Join {
    /// The `name` in the network's configuration file.
    pub name: String,
    /// The host ports to forward to the container.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub port_mappings: Vec<PortMapping>,
    /// Labels to pass to the plugins.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<Label>,
}

/// A host port that is forwarded to the container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortMapping {
    /// The port on the host.
    pub host_port: u16,
    /// The port in the container.
    pub container_port: u16,
    /// `tcp` or `udp`. `None` means `tcp`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<String>,
    /// Whether only the cluster's hosts and containers may connect.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub internal: bool,
}

impl PortMapping {
    /// The protocol as plugins and iptables write it.
    pub(super) fn protocol_name(&self) -> String {
        self.protocol.as_deref().unwrap_or("tcp").to_lowercase()
    }
}

/// A label of a network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Label {
    /// The label's name.
    pub key: String,
    /// The label's value, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
}

impl Join {
    /// The port mappings as the plugin `portmap` expects them.
    pub(super) fn runtime_port_mappings(&self) -> Value {
        let mappings = self.port_mappings.iter().map(|mapping| {
            json!({
                "hostPort": mapping.host_port,
                "containerPort": mapping.container_port,
                "protocol": mapping.protocol_name(),
            })
        });
        mappings.collect()
    }

    /// Formats this request to join a network as the `network_info` JSON that CNI plugins written
    /// for Mesos expect.
    pub(super) fn mesos_arguments(&self) -> Value {
        let mut network_info = json!({ "name": self.name });
        if !self.port_mappings.is_empty() {
            network_info["port_mappings"] = json!(self.port_mappings);
        }
        if !self.labels.is_empty() {
            network_info["labels"] = json!({ "labels": self.labels });
        }
        json!({ "network_info": network_info })
    }
}
