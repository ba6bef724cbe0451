//! The data that a template receives. No string in it can break out of a line or a word of the
//! configuration.

mod builder;
mod published;

use super::account::{Account, Relay};
use super::warnings::Warnings;
use crate::catalog::{App, Snapshot, Task, Upstream};
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use tepui_apps::PortList;

/// The backend that answers for the paths of a published domain that no app serves.
const UNPUBLISHED: &str = "unpublished";

/// The settings, taken from flags, that shape HAProxy's configuration, such as the address and the
/// ports on which it listens.
#[derive(Clone, Debug)]
pub struct Settings {
    pub ip: IpAddr,
    pub http_port: u16,
    pub https_port: u16,
    pub health_port: u16,
    /// The ports on which the template itself listens.
    pub template_ports: BTreeSet<u16>,
    /// `*` means all apps. A managed load balancer has no group.
    pub group: String,
    pub account: Option<Account>,
    pub chroot: Option<String>,
    pub relay: Option<Relay>,
    /// The addresses and subnets whose forwarding headers are trusted.
    pub trusted_proxies: Vec<String>,
    /// Whether an agent runs this load balancer, which then opens no service ports.
    pub is_managed: bool,
    /// The ports of Tepui's own processes, which no app may use.
    pub reserved_ports: BTreeSet<u16>,
    /// The ports that this host's agent offers to tasks, which no app may use either.
    pub task_ports: Vec<RangeInclusive<u64>>,
    /// Whether this process starts and supervises HAProxy.
    pub is_supervised: bool,
    /// Whether HAProxy has the option `idle-close-on-response`.
    pub keeps_idle_connections: bool,
    /// Whether the template has the rules that `publish` needs.
    pub supports_publish: bool,
    /// Whether the template has the rules for `redirect` and `stripPrefix`.
    pub supports_rewrites: bool,
    /// The only ports that apps may get. Without a list, the scheduler alone decides.
    pub publishable_ports: Option<PortList>,
}

#[derive(Debug, Serialize)]
pub struct Model {
    /// The user that HAProxy switches to. `None` if it keeps the user that starts it.
    account: Option<Account>,
    chroot: Option<String>,
    managed: bool,
    supervised: bool,
    keeps_idle_connections: bool,
    trusted_proxies: Vec<String>,
    relay: Option<Relay>,
    /// Whether `http_address` is opened.
    serves_http: bool,
    http_address: String,
    health_address: String,
    pub services: Vec<Service>,
    redirects: Vec<Redirect>,
    /// The routes, most specific first, because HAProxy uses the first match.
    routes: Vec<Route>,
    /// Like `routes`, but not empty if the HTTP port is unavailable.
    #[serde(skip)]
    all_routes: Vec<Route>,
    /// The ACME account's thumbprint, by the domain whose challenges it answers.
    challenges: BTreeMap<String, String>,
    /// The HTTPS frontend. `None` unless a certificate is served.
    pub https: Option<Https>,
    https_port: u16,
    /// HAProxy's stats socket, which provides the traffic counters for autoscaling and graphs.
    /// `None` if no traffic is measured.
    pub counters: Option<Counters>,
    /// The routes that request TLS, those of older apps first.
    #[serde(skip)]
    pub claims: Vec<Claim>,
    /// Warnings that say what was left out of the HAProxy configuration, and why.
    #[serde(skip)]
    pub warnings: Warnings,
}

#[derive(Debug, Serialize)]
pub struct Https {
    address: String,
    /// The path of the file that lists the certificates, for HAProxy's `crt-list` option.
    certificates: String,
    routes: Vec<Route>,
}

/// A backend that redirects its requests to another domain.
#[derive(Debug, Serialize)]
struct Redirect {
    name: String,
    domain: String,
    /// The path to remove from the start of each request's path.
    strip_prefix: Option<String>,
}

/// HAProxy's stats socket, from which the traffic counters of apps are read.
#[derive(Debug, Serialize)]
pub struct Counters {
    pub path: String,
    /// The socket's owner, unless that is root.
    pub uid: Option<u32>,
}

/// The socket at which connections are held while a service has no running instance, and for how
/// many seconds they may wait.
#[derive(Debug, Serialize)]
pub struct Waiting {
    pub address: String,
    pub seconds: u64,
}

/// An app's request to serve a host name with the certificate in a secret.
#[derive(Debug)]
pub struct Claim {
    pub app: String,
    pub host: String,
    pub secret: String,
    route: Route,
}

/// Selects the port of an app's tasks to which a service forwards.
#[derive(Clone, Debug)]
pub enum Target {
    /// The port with this index.
    Port(usize),
    /// The port of the publication with this address.
    Published(String),
}

/// One port of an app.
#[derive(Debug, Serialize)]
pub struct Service {
    /// The service's unique name in the configuration.
    pub name: String,
    app: String,
    /// The app's ID exactly as its scheduler reports it.
    #[serde(skip)]
    pub id: String,
    /// The index of the port, or of the entry in `publish`.
    index: usize,
    #[serde(skip)]
    pub target: Target,
    published: bool,
    /// Whether the app speaks HTTP/2 without TLS.
    pub http2: bool,
    /// The path to remove from the start of each request's path.
    strip_prefix: Option<String>,
    /// Always true. Operators' templates may test it.
    real_ip: bool,
    response_seconds: Option<u64>,
    idle_seconds: Option<u64>,
    /// The minimum number of instances, if the app is autoscaled.
    #[serde(skip)]
    pub instances_min: Option<u64>,
    pub waiting: Option<Waiting>,
    tls: bool,
    /// The service port. `None` if the service is only reached through routes.
    port: Option<u16>,
    address: Option<String>,
    pub mode: &'static str,
    balance: &'static str,
    sticky: bool,
    /// The app's labels that are plain words.
    labels: BTreeMap<String, String>,
    servers: Vec<Server>,
}

impl Service {
    /// The ID of the task behind each server, by the server's name.
    pub fn tasks(&self) -> BTreeMap<String, String> {
        let servers = self.servers.iter();
        servers
            .map(|server| (server.name.clone(), server.task.clone()))
            .collect()
    }
}

#[derive(Debug, Serialize)]
struct Server {
    name: String,
    #[serde(skip)]
    task: String,
    address: String,
    ip: String,
    port: u16,
}

#[derive(Clone, Debug, Default, Serialize)]
struct Route {
    host: Option<String>,
    path: Option<String>,
    backend: String,
    /// Whether plain HTTP is redirected to HTTPS.
    redirect: bool,
    /// Whether the route comes from `publish`. Its path then matches whole segments.
    published: bool,
    /// If `host` is a wildcard: the domain below which it matches, such as `shop.example`.
    parent: Option<String>,
    /// Whether `redirect` is set as soon as the host name has a certificate.
    #[serde(skip)]
    wants_redirect: bool,
    #[serde(skip)]
    app: String,
}

impl Model {
    fn empty(settings: &Settings) -> Model {
        let address = |port| SocketAddr::new(settings.ip, port).to_string();
        // A managed load balancer opens no port for this, but HAProxy needs at least one listener.
        let health_address = match &settings.relay {
            _ if !settings.is_managed => address(settings.health_port),
            Some(relay) => format!("{}/idle", relay.directory),
            None => format!("127.0.0.1:{}", settings.health_port),
        };
        Model {
            account: settings.account.clone(),
            chroot: settings.chroot.clone(),
            managed: settings.is_managed,
            supervised: settings.is_supervised,
            keeps_idle_connections: settings.keeps_idle_connections,
            trusted_proxies: settings.trusted_proxies.clone(),
            relay: settings.relay.clone(),
            serves_http: false,
            http_address: address(settings.http_port),
            health_address,
            services: Vec::new(),
            redirects: Vec::new(),
            routes: Vec::new(),
            all_routes: Vec::new(),
            challenges: BTreeMap::new(),
            https: None,
            https_port: settings.https_port,
            counters: None,
            claims: Vec::new(),
            warnings: Warnings::default(),
        }
    }

    /// Adds a warning for each app's request for HTTPS, saying that it cannot be met. Call this for
    /// a configuration that has no certificates.
    pub fn leave_out_https(&mut self) {
        for claim in &self.claims {
            (self.warnings).add(&claim.app, "HTTPS needs --marathon and --output");
        }
    }

    /// Adds the HTTPS routes of those claims whose secret is the one that was chosen for their host
    /// name. `certificates` is the path of a `crt-list`.
    pub fn serve_https(&mut self, ip: IpAddr, certificates: String, has: impl Fn(&Claim) -> bool) {
        let mut routes = Vec::new();
        let mut seen = BTreeSet::new();
        for claim in self.claims.iter().filter(|claim| has(claim)) {
            if seen.insert((&claim.host, &claim.route.path)) {
                routes.push(claim.route.clone());
            }
        }
        let hosts = BTreeSet::from_iter(seen.iter().map(|(host, _)| *host));
        for route in self.routes.iter_mut().chain(&mut routes) {
            let has_certificate = route.host.as_ref().is_some_and(|host| hosts.contains(host));
            route.redirect |= route.wants_redirect && has_certificate;
        }
        for route in &self.all_routes {
            let Some(host) = &route.host else { continue };
            if !hosts.contains(host) {
                // Clients reach this name with the wildcard's certificate. They must not end up at
                // the wildcard's app.
                if wildcard_of(host).is_some_and(|wildcard| hosts.contains(&wildcard)) {
                    routes.push(Route {
                        redirect: false,
                        ..route.clone()
                    });
                }
            } else if route.backend == UNPUBLISHED {
                routes.push(route.clone());
            } else if let Some(path) = &route.path
                && !seen.contains(&(host, &route.path))
            {
                // If an app serves a path on an HTTPS host but lacks that host's certificate, only
                // warn, and do not block the path. Otherwise any app could claim a path and so
                // block it for the app that has the certificate.
                let text = format!(
                    "https://{host}{path} does not reach its app: give that app the TLS_SECRET of \
                     {host}"
                );
                self.warnings.add(&route.app, &text);
            }
        }
        sort(&mut routes);
        self.https = Some(Https {
            address: SocketAddr::new(ip, self.https_port).to_string(),
            certificates,
            routes,
        });
    }
}

/// The wildcard that covers a host name, such as `*.shop.example` for `api.shop.example`.
pub fn wildcard_of(host: &str) -> Option<String> {
    match host.split_once('.')? {
        ("*", _) => None,
        (_, parent) => Some(format!("*.{parent}")),
    }
}

/// Puts exact host names before wildcards, and those before routes for any host. Within each kind,
/// longer paths come first.
fn sort(routes: &mut [Route]) {
    routes.sort_by_key(|route| {
        let length = route.path.as_ref().map(String::len);
        (
            route.host.is_none(),
            route.parent.is_some(),
            Reverse(length),
        )
    });
}

/// The address of a task's TCP port with this index.
pub fn port_address(snapshot: &Snapshot, task: &Task, index: usize) -> Option<SocketAddr> {
    let port = task
        .ports
        .get(index)
        .filter(|port| port.is_tcp && port.number != 0)?;
    let inner = if port.is_in_container {
        task.addresses.first()
    } else {
        None
    };
    let host = || snapshot.addresses(&task.host).first().copied();
    Some(SocketAddr::new(inner.copied().or_else(host)?, port.number))
}

pub fn upstream_address(snapshot: &Snapshot, upstream: &Upstream) -> Option<SocketAddr> {
    let ip = *snapshot.addresses(&upstream.endpoint.host).first()?;
    (upstream.endpoint.port != 0).then(|| SocketAddr::new(ip, upstream.endpoint.port))
}

/// The addresses of an app's instances that should get new requests.
pub fn addresses(snapshot: &Snapshot, app: &App, target: &Target) -> Vec<SocketAddr> {
    let servers = servers(snapshot, app, target).into_iter();
    servers.map(|(address, _)| address).collect()
}

/// Like [`addresses`], with the ID of the task at each address.
fn servers<'a>(snapshot: &Snapshot, app: &'a App, target: &Target) -> Vec<(SocketAddr, &'a str)> {
    let tasks: BTreeMap<SocketAddr, &str> = match target {
        Target::Port(index) => {
            let healthy = app.tasks.iter().filter(|task| task.is_healthy);
            healthy
                .filter_map(|task| Some((port_address(snapshot, task, *index)?, &*task.id)))
                .collect()
        }
        Target::Published(address) => {
            let mut published = app.routing.published.iter();
            let found = published.find(|one| one.listener.address() == *address);
            let upstreams = found.into_iter().flat_map(|one| &one.upstreams);
            let ready = upstreams.filter(|one| one.accepts_traffic);
            ready
                .filter_map(|one| Some((upstream_address(snapshot, one)?, &*one.task)))
                .collect()
        }
    };
    let mut servers = Vec::from_iter(tasks);
    // Sort by the port, which is effectively random. This interleaves the hosts, so that a retry
    // soon reaches another host.
    servers.sort_by_key(|(address, _)| address.port().reverse_bits());
    servers
}

/// Converts `text` to a single word for HAProxy's configuration. Every character except ASCII
/// letters, digits, dots, hyphens and those in `also` is replaced with `_`. Leading hyphens are
/// removed, and the result has at most 200 characters.
fn word(text: &str, also: &str) -> String {
    let convert = |letter: char| {
        let is_plain = letter.is_ascii_alphanumeric() || ".-".contains(letter);
        if is_plain || also.contains(letter) {
            letter
        } else {
            '_'
        }
    };
    text.trim_start_matches('-')
        .chars()
        .take(200)
        .map(convert)
        .collect()
}
