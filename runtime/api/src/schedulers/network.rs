//! What the scheduler of apps reports under `/v2/network`, `/v2/balancers` and `/v2/acme`.

use super::report::report;
use serde::{Deserialize, Serialize};

report! {
    /// The response to `GET /v2/network`.
    /// The scheduler's description of the network.
    #[derive(Debug, Default, Serialize, Deserialize)]
    #[serde(default)]
    pub struct Network {
        pub enabled: bool => "enabled",
        pub tunnel: Option<String> => "tunnel",
        pub subnet: Option<String> => "subnet",
        pub port: Option<u16> => "port",
        pub mtu: Option<u16> => "mtu",
        pub name_server: Option<String> => "nameServer",
        pub hosts: Vec<Host> => "hosts",
        pub apps: Vec<App> => "apps",
        pub problems: Vec<String> => "problems",
    }
}

report! {
    /// A host of the cluster network.
    #[derive(Debug, Default, Serialize, Deserialize)]
    #[serde(default)]
    pub struct Host {
        pub name: String => "name",
        pub agent_id: String => "agentId",
        pub address: String => "address",
        pub subnet: String => "subnet",
        pub instances: usize => "instances",
        pub polling: bool => "polling",
        pub problem: Option<String> => "problem",
    }
}

report! {
    /// An app on the cluster network.
    #[derive(Debug, Default, Serialize, Deserialize)]
    #[serde(default)]
    pub struct App {
        pub id: String => "id",
        pub name: String => "name",
        pub address: String => "address",
        pub instances: usize => "instances",
        pub ready: usize => "ready",
        pub allow_from: Vec<String> => "allowFrom",
    }
}

impl Network {
    #[must_use]
    pub fn is_wireguard(&self) -> bool {
        self.tunnel.as_deref() == Some("wireguard")
    }

    /// The settings, as in `10.60.0.0/14 over WireGuard, UDP port 51871, MTU 1370`.
    #[must_use]
    pub fn settings(&self) -> String {
        let tunnel = if self.is_wireguard() {
            "WireGuard"
        } else {
            "VXLAN (unencrypted)"
        };
        format!(
            "{} over {tunnel}, UDP port {}, MTU {}",
            self.subnet.as_deref().unwrap_or_default(),
            self.port.unwrap_or_default(),
            self.mtu.unwrap_or_default()
        )
    }
}

report! {
    /// The response to `GET /v2/balancers`.
    /// The scheduler's response to `GET /v2/balancers`.
    #[derive(Debug, Default, Deserialize)]
    #[serde(default)]
    pub struct Balancers {
        pub balancers: Vec<Registered> => "balancers",
        pub hosts: Vec<MarkedHost> => "hosts",
    }
}

report! {
    /// A running `tepui haproxy`.
    #[derive(Debug, Default, Deserialize)]
    #[serde(default)]
    pub struct Registered {
        /// The host's name, a slash, and what distinguishes the load balancers on one host.
        pub name: String => "name",
        /// What is no problem but worth knowing, such as the features that an old HAProxy lacks.
        #[serde(default)]
        pub notes: Vec<String> => "notes" if any,
        #[serde(skip)]
        pub unconfirmed_tasks: usize => "unconfirmedTasks",
    }
}

report! {
    /// A host on which the agent runs a load balancer.
    #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
    #[serde(default)]
    pub struct MarkedHost {
        pub name: String => "name",
        pub host_id: Option<String> => "hostId",
        pub agent_id: Option<String> => "agentId",
        pub ip: Option<String> => "ip",
        pub http_port: u16 => "httpPort",
        pub https_port: u16 => "httpsPort",
        pub trusted_proxies: Vec<String> => "trustedProxies",
    }
}

impl Registered {
    #[must_use]
    pub fn host(&self) -> &str {
        self.name.split('/').next().unwrap_or_default()
    }
}

impl Balancers {
    #[must_use]
    pub fn is_registered(&self, host: &MarkedHost) -> bool {
        self.balancers.iter().any(|one| one.host() == host.name)
    }
}

impl MarkedHost {
    #[must_use]
    pub fn is_named(&self, name: &str) -> bool {
        let mut ids = self.host_id.iter().chain(&self.agent_id);
        self.name == name || ids.any(|id| id == name)
    }

    /// The addresses on which the load balancer listens.
    #[must_use]
    pub fn addresses(&self) -> &str {
        match self.ip.as_deref() {
            None | Some("0.0.0.0") => "all IPv4",
            Some("::") => "all",
            Some(ip) => ip,
        }
    }

    #[must_use]
    pub fn is_same_host(&self, other: &MarkedHost) -> bool {
        self.host_id == other.host_id && (self.host_id.is_some() || self.agent_id == other.agent_id)
    }
}

report! {
    /// The response to `GET /v2/acme`.
    #[derive(Debug, Default, Serialize, Deserialize)]
    #[serde(default)]
    pub struct Account {
        pub enabled: bool => "enabled",
        pub directory: Option<String> => "directory",
        pub email: Option<String> => "email",
        pub skip_self_check: Option<bool> => "skipSelfCheck",
    }
}

impl Account {
    #[must_use]
    pub fn describe(&self) -> String {
        if !self.enabled {
            return "Automatic certificates are disabled. Enable them with: tepui acme enable"
                .into();
        }
        let directory = self.directory.as_deref().unwrap_or_default();
        let mut text = format!("Published domains get their certificates from {directory}.");
        if let Some(email) = &self.email {
            text += &format!(" The contact is {email}.");
        }
        if self.skip_self_check == Some(true) {
            text += " The self-check is skipped.";
        }
        text + " `tepui domains` shows the certificates."
    }
}
