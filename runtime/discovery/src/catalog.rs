//! The running tasks of a cluster, in one form for all sources. All strings in it are untrusted.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// A host name or an IP address, and a port.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    pub host: String,
    pub port: u16,
}

impl Endpoint {
    /// Parses `host:port`, also within a URL or a process id such as `slave(1)@host:port`.
    pub fn parse(text: &str) -> Option<Endpoint> {
        let text = text.split_once("//").map_or(text, |(_, rest)| rest);
        let authority = text.split('/').next()?.rsplit('@').next()?;
        let (host, port) = authority.rsplit_once(':')?;
        Some(Endpoint {
            host: host.trim_matches(['[', ']']).to_owned(),
            port: port.parse().ok()?,
        })
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Catalog {
    pub leader: Option<Endpoint>,
    pub masters: Vec<Endpoint>,
    pub agents: Vec<Endpoint>,
    /// The names of frameworks, and the addresses of their schedulers. The port may be 0.
    pub schedulers: Vec<(String, Endpoint)>,
    pub apps: Vec<Arc<App>>,
}

/// An app, or the tasks of one framework that have the same name.
///
/// With `Eq`, two `Arc`s of the same app are compared without reading its tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct App {
    pub id: String,
    pub framework: String,
    /// The app's name from its discovery information. Without one, this is the name of the app's
    /// tasks.
    pub name: String,
    pub labels: BTreeMap<String, String>,
    /// The app's ports. Its tasks list their ports in the same order.
    pub ports: Vec<ServicePort>,
    /// The tasks in the state `TASK_RUNNING`, except those that are being killed.
    pub tasks: Vec<Task>,
    /// The tasks that are about to be killed. Only Marathon's API reports them.
    pub draining: Vec<Task>,
    /// The minimum number of instances of an autoscaled app.
    pub instances_min: Option<u64>,
    /// Empty unless the source is a `tepui service` that supports `publish`.
    pub routing: Routing,
}

/// How load balancers must route an app's traffic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Routing {
    pub published: Vec<Publication>,
    /// If the app's `HAPROXY_*` labels are invalid: the last valid ones.
    pub fallback_labels: Option<BTreeMap<String, String>>,
    pub response_timeout: Option<Duration>,
    pub idle_timeout: Option<Duration>,
    pub drain_timeout: Option<Duration>,
    /// The app's service ports that must not be opened.
    pub closed_ports: BTreeSet<u16>,
}

/// An entry of an app's `publish`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publication {
    pub listener: Listener,
    /// The tasks that have the published port, including those that are draining.
    pub upstreams: Vec<Upstream>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Listener {
    Domain(Site),
    Tcp(u16),
}

/// A domain, or a path under it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Site {
    /// It may start with `*.`.
    pub domain: String,
    /// The path prefix, without a final slash.
    pub path: Option<String>,
    /// Whether the app speaks HTTP/2 without TLS.
    pub is_http2: bool,
    /// Whether plain HTTP is served even though the domain has a certificate.
    pub allows_http: bool,
    /// The secret with the domain's certificate. It may not exist yet.
    pub certificate_secret: Option<String>,
    /// The ACME account's thumbprint, if the domain's challenges must be answered.
    pub acme_thumbprint: Option<String>,
    /// The domain to which requests are redirected, instead of reaching the app.
    pub redirect: Option<String>,
    pub strips_prefix: bool,
}

impl Site {
    /// The path to remove from the start of each request's path.
    pub fn stripped_prefix(&self) -> Option<&str> {
        if self.strips_prefix {
            self.path.as_deref()
        } else {
            None
        }
    }
}

/// Where a task receives the traffic of a publication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upstream {
    pub task: String,
    pub endpoint: Endpoint,
    pub accepts_traffic: bool,
}

impl Listener {
    /// A text such as `shop.example/api` or `port 5432`, which is unique in the cluster.
    pub fn address(&self) -> String {
        match self {
            Listener::Domain(site) => {
                let path = site.path.as_deref().unwrap_or_default();
                format!("{}{path}", site.domain)
            }
            Listener::Tcp(port) => format!("port {port}"),
        }
    }
}

impl Routing {
    pub fn sites(&self) -> impl Iterator<Item = &Site> {
        self.published.iter().filter_map(|one| match &one.listener {
            Listener::Domain(site) => Some(site),
            Listener::Tcp(_) => None,
        })
    }

    /// The upstreams of all publications.
    pub fn upstreams(&self) -> impl Iterator<Item = &Upstream> {
        self.published.iter().flat_map(|one| &one.upstreams)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ServicePort {
    /// The service port; 0 if there is none.
    pub number: u16,
    /// Whether a health check uses HTTP on this port.
    pub is_http: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Task {
    pub id: String,
    pub agent_id: String,
    /// The name or address of the agent.
    pub host: String,
    /// The addresses of the container.
    pub addresses: Vec<IpAddr>,
    pub ports: Vec<Port>,
    /// True if all health checks pass, or if there are none, and no readiness check is pending.
    pub is_healthy: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Port {
    pub number: u16,
    /// Whether the number is a port of the container's own address, and not of the host.
    pub is_in_container: bool,
    pub name: Option<String>,
    pub is_tcp: bool,
    pub is_udp: bool,
}

impl Port {
    /// Creates a host port. `protocols` is a comma-separated list; if it is empty, the port is both
    /// TCP and UDP.
    pub fn new(number: u16, name: Option<&str>, protocols: &str) -> Port {
        let has = |name: &str| {
            protocols
                .split(',')
                .any(|one| one.eq_ignore_ascii_case(name))
        };
        Port {
            number,
            is_in_container: false,
            name: name.map(str::to_owned),
            // Assume TCP unless only UDP is named, because some frameworks name an application
            // protocol instead, such as `http`.
            is_tcp: has("tcp") || !has("udp"),
            is_udp: has("udp") || protocols.is_empty(),
        }
    }
}

impl Catalog {
    /// All host names and addresses, with repetitions.
    pub fn hosts(&self) -> impl Iterator<Item = &str> {
        let schedulers = self.schedulers.iter().map(|(_, endpoint)| endpoint);
        let nodes = self.leader.iter().chain(&self.masters).chain(&self.agents);
        let tasks = (self.apps.iter()).flat_map(|app| app.tasks.iter().chain(&app.draining));
        let upstreams = self.apps.iter().flat_map(|app| app.routing.upstreams());
        let endpoints = nodes
            .chain(schedulers)
            .chain(upstreams.map(|one| &one.endpoint));
        let hosts = endpoints.map(|endpoint| &*endpoint.host);
        hosts.chain(tasks.map(|task| &*task.host))
    }
}

/// The catalog of services, together with the IP addresses to which its host names resolve.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    pub catalog: Arc<Catalog>,
    pub hosts: Arc<BTreeMap<String, Vec<IpAddr>>>,
}

impl Snapshot {
    /// The addresses of a host, those of IPv4 first. Empty if its name could not be resolved.
    pub fn addresses(&self, host: &str) -> Vec<IpAddr> {
        match host.parse() {
            Ok(address) => vec![address],
            Err(_) => self.hosts.get(host).cloned().unwrap_or_default(),
        }
    }
}
