//! How traffic reaches an app. Changing these settings replaces no task.

use super::{App, PathId};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The longest accepted [`Routing::drain_timeout`].
pub const DRAIN_TIMEOUT_MAX: Duration = Duration::from_secs(3_600);

/// What an app publishes on the load balancers, and who may connect to it on the cluster network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Routing {
    /// The domains and TCP ports that lead to the app (`publish`).
    pub published: Vec<Publication>,
    /// The top-level groups that may connect on the cluster network, besides the app's own
    /// (`allowFrom`). The root group stands for the apps that are in no group.
    pub allowed: Vec<PathId>,
    /// Whether all groups may connect (`*` in `allowFrom`).
    pub is_open: bool,
    /// How long a load balancer waits for the app's response.
    pub response_timeout: Option<Duration>,
    /// How long a load balancer keeps an idle WebSocket or TCP connection open.
    pub idle_timeout: Option<Duration>,
    /// How long the stop of an instance waits for its open requests and connections.
    pub drain_timeout: Option<Duration>,
}

/// One way in which load balancers expose an app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publication {
    /// Where clients connect.
    pub listener: Listener,
    /// The port of the app that receives the traffic.
    pub target: TargetPort,
}

/// Where clients of a published app connect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Listener {
    /// HTTP and HTTPS requests for a domain.
    Domain(Site),
    /// TCP connections to this port of the load balancers.
    Tcp(u16),
}

/// A domain, or a path under it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Site {
    /// The domain in lower case, without a final dot. It may start with `*.`.
    pub domain: String,
    /// The path prefix, without a final slash. `None` for the whole domain.
    pub path: Option<String>,
    /// Where the certificate comes from.
    pub tls: Tls,
    /// Whether plain HTTP is served even though the domain has a certificate, instead of being
    /// redirected to HTTPS.
    pub allows_http: bool,
    /// Whether the load balancer speaks HTTP/2 without TLS to the app, as gRPC requires.
    pub is_http2: bool,
    /// Other top-level groups whose apps may publish paths under this domain.
    pub shared_with: Vec<PathId>,
    /// The domain to which requests are redirected, instead of reaching the app.
    #[serde(default)]
    pub redirect: Option<String>,
    /// Whether `path` is removed from the start of each request's path.
    #[serde(default)]
    pub strips_prefix: bool,
}

/// Where the certificate of a domain comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tls {
    /// From the cluster's ACME CA, if the operator has configured one.
    #[default]
    Automatic,
    /// The domain has no HTTPS.
    Off,
    /// From the secret with this name.
    Secret(String),
}

/// Selects a port of an app.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TargetPort {
    /// The app's first port.
    #[default]
    First,
    /// The port with this name.
    Name(String),
    /// The port with this number in the container. On the cluster network, the app need not list
    /// it among its ports.
    Number(u16),
}

impl Routing {
    /// The names of the secrets that contain the app's own certificates.
    pub fn certificate_secrets(&self) -> impl Iterator<Item = &str> {
        self.sites().filter_map(|site| match &site.tls {
            Tls::Secret(name) => Some(name.as_str()),
            Tls::Automatic | Tls::Off => None,
        })
    }

    /// The published domains.
    pub fn sites(&self) -> impl Iterator<Item = &Site> {
        self.published.iter().filter_map(Publication::site)
    }

    /// Converts equivalent settings to one form, so that they compare as equal.
    pub fn normalise(&mut self) {
        self.allowed.sort();
        self.allowed.dedup();
        for publication in &mut self.published {
            let Listener::Domain(site) = &mut publication.listener else {
                continue;
            };
            site.domain = site.domain.trim_end_matches('.').to_ascii_lowercase();
            if let Some(target) = &mut site.redirect {
                *target = target.trim_end_matches('.').to_ascii_lowercase();
            }
            if let Some(path) = &mut site.path {
                path.truncate(path.trim_end_matches('/').len());
            }
            site.path.take_if(|path| path.is_empty());
            if let Tls::Secret(name) = &mut site.tls
                && name.starts_with('/')
            {
                name.remove(0);
            }
            site.shared_with.sort();
            site.shared_with.dedup();
        }
    }
}

impl Publication {
    /// The domain and its settings. `None` for a TCP port.
    #[must_use]
    pub fn site(&self) -> Option<&Site> {
        match &self.listener {
            Listener::Domain(site) => Some(site),
            Listener::Tcp(_) => None,
        }
    }

    /// The domain, or a text such as `port 5432`. Each such name belongs to one top-level group.
    #[must_use]
    pub fn name(&self) -> String {
        match &self.listener {
            Listener::Domain(site) => site.domain.clone(),
            Listener::Tcp(port) => format!("port {port}"),
        }
    }

    /// The [name](Self::name) followed by the path. Only one app can publish each such address.
    #[must_use]
    pub fn address(&self) -> String {
        let path = self.site().and_then(|site| site.path.as_deref());
        format!("{}{}", self.name(), path.unwrap_or_default())
    }
}

impl App {
    /// The index of the port that `target` selects among the app's ports.
    #[must_use]
    pub fn port_index(&self, target: &TargetPort) -> Option<usize> {
        self.ports.iter().position(|port| match target {
            TargetPort::First => true,
            TargetPort::Name(name) => port.name.as_ref() == Some(name),
            TargetPort::Number(number) => port.container_port == *number,
        })
    }

    /// The names of the secrets with the app's own certificates, from `publish` and from labels.
    pub fn certificate_secrets(&self) -> impl Iterator<Item = &str> {
        let labelled = crate::balancer_labels::certificate_secrets(&self.labels);
        self.routing.certificate_secrets().chain(labelled)
    }

    /// Whether the definition asks Tepui to route traffic to the app, through the cluster network
    /// or a load balancer.
    #[must_use]
    pub fn is_routed(&self) -> bool {
        self.network.is_cluster()
            || !self.routing.published.is_empty()
            || self.labels.keys().any(|key| key.starts_with("HAPROXY_"))
    }
}
