//! The questions about the cluster network, load balancers, domains, ACME and the place for
//! backups, and their answers.

use super::Domains;
use super::protocol::Question;
use super::report::report;
use crate::time::Moment;
use serde::{Deserialize, Serialize};

macro_rules! questions {
    ($($question:ident = $name:literal -> $answer:ty;)+) => {$(
        #[derive(Clone, Copy, Debug, Serialize, Deserialize)]
        pub struct $question;

        impl Question for $question {
            const NAME: &'static str = $name;
            type Answer = $answer;
        }
    )+};
}

questions! {
    ShowNetwork = "network" -> Network;
    ListBalancers = "balancers" -> Balancers;
    ListDomains = "domains" -> Domains;
    ShowAcme = "acme" -> Account;
    ShowBackupPlace = "backup-place" -> BackupPlace;
}

report! {
    /// The cluster network, with the apps that the caller may see.
    #[derive(Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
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
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[cfg_attr(test, schemars(rename = "NetworkHost"))]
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
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[cfg_attr(test, schemars(rename = "NetworkApp"))]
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
    /// The running load balancers, and the hosts that must run one.
    #[derive(Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Balancers {
        pub balancers: Vec<Registered> => "balancers",
        pub hosts: Vec<MarkedHost> => "hosts",
    }
}

report! {
    /// A running `tepui haproxy`.
    #[derive(Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[cfg_attr(test, schemars(rename = "RunningBalancer"))]
    #[serde(default)]
    pub struct Registered {
        /// The host's name, a slash, and what distinguishes the load balancers on one host.
        pub name: String => "name",
        /// What is no problem but worth knowing, such as the features that an old HAProxy lacks.
        #[serde(default)]
        pub notes: Vec<String> => "notes" if any,
        /// How many kills wait until it has stopped routing to their tasks.
        pub unconfirmed_tasks: usize => "unconfirmedTasks",
    }
}

report! {
    /// A host on which the agent runs a load balancer.
    #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[cfg_attr(test, schemars(rename = "BalancerHost"))]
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
    pub fn is_registered(&self, host: &str) -> bool {
        self.balancers.iter().any(|one| one.host() == host)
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
}

report! {
    /// The account at the CA from which domains get their certificates.
    #[derive(Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[cfg_attr(test, schemars(rename = "AcmeAccount"))]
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

report! {
    /// The place for backups outside the cluster.
    #[derive(Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct BackupPlace {
        /// `None` if backups go to other hosts.
        pub url: Option<String> => "url",
        pub state_saved_at: Option<Moment> => "stateSavedAt",
        /// Whether a requested backup of the state is waiting or running.
        pub saving: bool => "saving",
        /// Set in a trial cluster.
        pub read_only: bool => "readOnly",
        /// Why the last attempt to save the state failed.
        pub failure: Option<String> => "failure",
        /// The apps and named volumes that have data, but no `backup` schedule.
        pub unscheduled: Vec<String> => "unscheduled",
        /// After a restore of the cluster: how many more agents must join before its volumes are
        /// restored.
        pub missing_hosts: u32 => "missingHosts",
        /// The volumes that are not restored yet.
        pub restoring: Vec<PendingRestore> => "restoring",
    }
}

report! {
    /// A volume of a restored cluster that does not have its data yet.
    #[derive(Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct PendingRestore {
        /// The app, or the name of the named volume.
        pub name: String => "name",
        /// Why the last attempt failed.
        pub failure: Option<String> => "failure",
    }
}
