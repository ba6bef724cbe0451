//! Requests and views for the cluster network, the load balancers and their certificates.

use super::Task;
use crate::definition::{PathId, Publication, TargetPort, Version};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::model::{BalancerHost, HostRef};
use tepui_core::time::Wall;
use tepui_network::{Poll, Settings, Subnet};

/// The prefix of the secrets in which certificates from the ACME CA are stored. The domain follows.
pub const ACME_SECRET_PREFIX: &str = "tepui-acme/";

/// A request about the cluster network, the load balancers or certificates. The driver checks the
/// caller's permissions. The answer is [`super::Reply::Done`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum RoutingRequest {
    /// Enables or reconfigures the cluster network. `None` disables it.
    SetNetwork(Option<Settings>),
    /// A host's report. A new host gets a subnet.
    Poll {
        /// The authenticated host.
        host: HostRef,
        /// What the host sent.
        poll: Poll,
    },
    /// Takes the host with this subnet off the network. It rejoins if its agent still runs.
    ForgetHost(Subnet),
    /// Takes the hosts with these certificate ids off the network, and stops their load balancers.
    Revoke(BTreeSet<u64>),
    /// Marks a host as a load balancer, or removes the mark.
    SetBalancer(HostRef, Option<BalancerHost>),
    /// What a registered load balancer does not serve, and its certificates.
    BalancerReport {
        /// The name under which the load balancer has registered.
        name: String,
        /// The report, which replaces the previous one.
        report: BalancerReport,
    },
    /// Configures the ACME CA. `None` stops orders and renewals.
    SetAcme(Option<Acme>),
    /// Records a step of the order of a domain's certificate.
    Order(String, OrderStep),
    /// Ends the backoff of a domain's certificate order.
    RetryOrder(String),
}

/// What a load balancer reports about its configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalancerReport {
    /// What the load balancer has left out, and why. Without an app, it concerns all apps.
    pub problems: Vec<(Option<PathId>, String)>,
    /// The certificates that it serves.
    pub certificates: Vec<ServedCertificate>,
    /// What an administrator should know, although it is no problem, such as the features that an
    /// old HAProxy lacks.
    #[serde(default)]
    pub notes: Vec<String>,
}

/// A certificate that a load balancer serves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServedCertificate {
    /// The app that has the domain.
    pub app: PathId,
    /// The domain.
    pub domain: String,
    /// When the certificate is valid.
    pub validity: Validity,
}

/// The period in which a certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Validity {
    /// The start.
    pub from: Wall,
    /// The end.
    pub until: Wall,
}

/// The account at an ACME CA, whose terms the operator has accepted. Its key is in a secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acme {
    /// The URL of the CA's directory.
    pub directory: String,
    /// The email address that the CA may write to.
    pub email: Option<String>,
    /// The PEM certificates that verify the CA's server. `None` for the host's trust store.
    pub trusted_roots: Option<String>,
    /// The thumbprint of the account's key, with which load balancers answer HTTP-01 challenges.
    pub thumbprint: String,
    /// Whether to order without first fetching the challenge. This is for hosts that cannot reach
    /// their own public address.
    pub skips_self_check: bool,
}

/// What has happened in the order of a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OrderStep {
    /// The scheduler could not fetch the challenge itself, for this reason. The CA was not asked.
    SelfCheckFailed(String),
    /// The CA is about to be asked. This counts as a failure until another step follows, so that a
    /// leader that crashes cannot exceed the CA's rate limits.
    Started,
    /// The order has failed.
    Failed {
        /// The cause, and how to fix it.
        why: String,
        /// How long the CA wants the client to wait.
        retry_after: Option<Duration>,
    },
    /// The domain's secret contains this certificate.
    Issued {
        /// When the certificate is valid.
        validity: Validity,
        /// When the CA suggests renewing it. By default, that is after two thirds of its lifetime.
        renew_at: Option<Wall>,
    },
}

impl OrderStep {
    /// How much of a failure's text is kept. It can have a long link from the CA.
    pub const WHY_CHARS_MAX: usize = 900;
}

/// The state of a domain's certificate from the ACME CA.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateOrder {
    /// The validity of the latest certificate.
    pub validity: Option<Validity>,
    /// When the latest certificate is due for renewal.
    pub renew_at: Option<Wall>,
    /// The failed orders since the last success.
    pub failures: u32,
    /// No order starts before this time.
    pub not_before: Wall,
    /// Why the last attempt failed.
    pub error: Option<String>,
}

/// A publication for which load balancers accept traffic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The entry of the app's `publish`.
    pub publication: Publication,
    /// The secret with the domain's certificate, which the domain's owner selects. It may not exist
    /// yet. `None` if the domain has no HTTPS.
    pub certificate_secret: Option<String>,
    /// The ACME account's thumbprint, if load balancers must answer the domain's challenges.
    pub acme_thumbprint: Option<String>,
    /// The ports of outdated tasks, which may listen elsewhere than new ones. The key is the
    /// version from which a task was launched. Only [`crate::Services::balancer_routes`] fills
    /// this in.
    pub earlier_targets: BTreeMap<Version, TargetPort>,
}

/// A host on the cluster network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkHost {
    /// The addresses of the host's containers.
    pub subnet: Subnet,
    /// The identity under which the host has joined.
    pub host: HostRef,
    /// The host's agent.
    pub agent_id: AgentId,
    /// The host's name.
    pub hostname: String,
    /// The address of the host's end of the tunnel.
    pub address: String,
    /// Why the host cannot run containers on the network.
    pub problem: Option<String>,
    /// Whether the host has polled recently.
    pub is_polling: bool,
    /// The number of app instances on the host.
    pub instances: usize,
}

/// A problem with the cluster network, a route or a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoutingAlert {
    /// What the problem concerns.
    pub kind: RoutingAlertKind,
    /// The affected app. `None` for a problem of a host.
    pub app: Option<PathId>,
    /// The name of the load balancer's host, if exactly one load balancer has the problem.
    pub balancer: Option<String>,
    /// The cause and the fix, in whole sentences.
    pub text: String,
    /// Whether no load balancer serves the app.
    pub is_critical: bool,
}

/// What a [`RoutingAlert`] concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RoutingAlertKind {
    /// A host cannot use the cluster network, or cannot reach another host.
    Network,
    /// A load balancer does not serve something that an app publishes.
    Route,
    /// A certificate cannot be ordered, or expires soon.
    Certificate,
}

impl Task {
    /// Whether the task should get new requests and connections: it runs, is healthy, and has
    /// passed its readiness check and its warm-up.
    #[must_use]
    pub fn accepts_traffic(&self) -> bool {
        let is_warming_up = self.awaits_min_uptime && self.definition.app.rollout.warms_up;
        self.is_up() && self.passed_readiness_check && !is_warming_up
    }

    /// The host and port at which this task receives the traffic of a route.
    #[must_use]
    pub fn published_endpoint(&self, route: &Route) -> Option<(&str, u16)> {
        let app = &self.definition.app;
        let earlier = route.earlier_targets.get(&self.definition.version);
        let target = earlier.unwrap_or(&route.publication.target);
        match target {
            TargetPort::Number(port) if app.network.is_cluster() => {
                Some((self.ip_addresses.first()?, *port))
            }
            _ => self.endpoint(app.port_index(target)?),
        }
    }
}
