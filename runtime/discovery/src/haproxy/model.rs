//! The data that a template receives. No string in it can break out of a line or a word of the
//! configuration.

use super::account::Account;
use crate::catalog::{App, Snapshot, Task};
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use tepui_services::balancer_labels::{self as labels, PortLabels};

const HTTPS_PORT: &str = "--https_port";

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
    pub group: Option<String>,
    pub account: Option<Account>,
}

#[derive(Debug, Serialize)]
pub struct Model {
    /// The user that HAProxy switches to. `None` if it keeps the user that starts it.
    account: Option<Account>,
    http_address: String,
    health_address: String,
    pub services: Vec<Service>,
    /// The routes, most specific first, because HAProxy uses the first match.
    routes: Vec<Route>,
    /// The HTTPS frontend. `None` unless a certificate is served.
    pub https: Option<Https>,
    https_port: u16,
    /// HAProxy's stats socket, which provides the traffic counters for autoscaling. `None` unless
    /// an app is autoscaled.
    pub counters: Option<Counters>,
    /// The routes that request TLS, those of older apps first.
    #[serde(skip)]
    pub claims: Vec<Claim>,
    /// Warnings that say what was left out of the HAProxy configuration, and why.
    #[serde(skip)]
    pub warnings: BTreeSet<String>,
}

#[derive(Debug, Serialize)]
pub struct Https {
    address: String,
    /// The path of the file that lists the certificates, for HAProxy's `crt-list` option.
    certificates: String,
    routes: Vec<Route>,
}

/// HAProxy's stats socket, from which the traffic counters of autoscaled apps are read.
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

/// One port of an app.
#[derive(Debug, Serialize)]
pub struct Service {
    /// The service's unique name in the configuration.
    pub name: String,
    app: String,
    /// The app's ID exactly as its scheduler reports it.
    #[serde(skip)]
    pub id: String,
    pub index: usize,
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

#[derive(Debug, Serialize)]
struct Server {
    name: String,
    address: String,
    ip: String,
    port: u16,
}

#[derive(Clone, Debug, Serialize)]
struct Route {
    host: Option<String>,
    path: Option<String>,
    backend: String,
    /// Whether plain HTTP is redirected to HTTPS.
    redirect: bool,
}

struct Builder<'a> {
    model: Model,
    settings: &'a Settings,
    snapshot: &'a Snapshot,
    can_listen: &'a dyn Fn(SocketAddr) -> Result<(), String>,
    /// The ports that are already taken, each with a description of what uses it.
    ports: BTreeMap<u16, String>,
    names: BTreeSet<String>,
    routes: BTreeSet<(Option<String>, Option<String>)>,
}

impl Model {
    /// Builds the model. A problem with one app excludes only that app. `can_listen` returns the
    /// reason if an address cannot be used. If two apps claim the same port or route, it goes to
    /// the app that comes first in the `previous` configuration.
    pub(crate) fn new(
        settings: &Settings,
        snapshot: &Snapshot,
        previous: &str,
        can_listen: &dyn Fn(SocketAddr) -> Result<(), String>,
    ) -> Model {
        let address = |port| SocketAddr::new(settings.ip, port).to_string();
        let mut builder = Builder {
            model: Model {
                account: settings.account.clone(),
                http_address: address(settings.http_port),
                health_address: address(settings.health_port),
                services: Vec::new(),
                routes: Vec::new(),
                https: None,
                https_port: settings.https_port,
                counters: None,
                claims: Vec::new(),
                warnings: BTreeSet::new(),
            },
            ports: reserved_ports(settings, snapshot),
            names: BTreeSet::new(),
            routes: BTreeSet::new(),
            settings,
            snapshot,
            can_listen,
        };
        let mut ports = Vec::new();
        for app in &snapshot.catalog.apps {
            let read = (0..app.ports.len()).filter_map(|index| builder.read(app, index));
            ports.extend(read.map(|(index, labels)| (app, index, labels)));
        }
        let backends = previous
            .lines()
            .filter_map(|line| line.strip_prefix("backend "));
        let ranks: BTreeMap<&str, usize> = backends.zip(0..).collect();
        ports.sort_by_cached_key(|(app, index, labels)| {
            let rank = ranks
                .get(&*plain_name(app, *index))
                .copied()
                .unwrap_or(usize::MAX);
            // Earlier entries win conflicts. Ports set by a label come last, so that a label cannot
            // take another app's service port. Next comes the order in the previous configuration.
            // Without one, apps with a certificate come first, so that they get their host names
            // and redirects.
            (labels.port.is_some(), rank, labels.secret.is_none())
        });
        for (app, index, labels) in ports {
            builder.add(app, index, &labels);
        }
        builder.finish()
    }

    /// Adds a warning for each app's request for HTTPS, saying that it cannot be met. Call this for
    /// a configuration that has no certificates.
    pub fn leave_out_https(&mut self) {
        let text = |claim: &Claim| format!("{:?}: HTTPS needs --marathon and --output", claim.app);
        self.warnings.extend(self.claims.iter().map(text));
    }

    /// Adds the HTTPS routes of those claims whose secret is the one that was chosen for their host
    /// name. `certificates` is the path of a `crt-list`.
    pub fn serve_https(&mut self, ip: IpAddr, certificates: String, has: impl Fn(&Claim) -> bool) {
        let mut routes = Vec::new();
        let mut seen = BTreeSet::new();
        for claim in self.claims.iter().filter(|claim| has(claim)) {
            routes.extend(
                (seen.insert((&claim.host, &claim.route.path))).then(|| claim.route.clone()),
            );
        }
        // If an app serves a path on an HTTPS host but lacks that host's certificate, only warn,
        // and do not block the path. Otherwise any app could claim a path and so block it for the
        // app that has the certificate.
        let hosts = BTreeSet::from_iter(seen.iter().map(|(host, _)| *host));
        for Route { host, path, .. } in &self.routes {
            if let (Some(host), Some(text)) = (host, path)
                && hosts.contains(host)
                && !seen.contains(&(host, path))
            {
                self.warnings.insert(format!(
                    "https://{host}{text} does not reach its app: give that app the TLS_SECRET \
                     of {host}"
                ));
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

impl Settings {
    /// Whether the port with this index is in this load balancer's group.
    fn covers(&self, app: &App, index: usize) -> bool {
        match &self.group {
            Some(own) => labels::groups(&app.labels, index).any(|one| one == own || one == "*"),
            None => true,
        }
    }
}

/// The ports that no app may use, with what they are used for.
fn reserved_ports(settings: &Settings, snapshot: &Snapshot) -> BTreeMap<u16, String> {
    let mut ports = BTreeMap::new();
    for port in &settings.template_ports {
        ports.insert(*port, String::from("--template"));
    }
    // Reserve the HTTPS port as soon as the label is set. Otherwise, while the secret is missing or
    // another label is invalid, an app on this port would receive the connections for that
    // certificate's host names.
    let names_certificate = |app: &App| {
        (0..app.ports.len())
            .any(|index| settings.covers(app, index) && labels::has_secret(&app.labels, index))
    };
    let mut apps = snapshot.catalog.apps.iter();
    if apps.any(|app| names_certificate(app)) {
        ports.insert(settings.https_port, String::from(HTTPS_PORT));
    }
    ports.insert(settings.http_port, String::from("--http_port"));
    ports.insert(settings.health_port, String::from("--health_port"));
    ports
}

impl Builder<'_> {
    fn warn(&mut self, app: &App, text: &str) {
        self.model.warnings.insert(format!("{:?}: {text}", app.id));
    }

    /// Reads the HAProxy labels of the app's port `index`, and warns about unsupported labels.
    /// `None` if this load balancer should not forward traffic to the port.
    fn read<'a>(&mut self, app: &'a App, index: usize) -> Option<(usize, PortLabels<'a>)> {
        if !self.settings.covers(app, index) {
            return None;
        }
        let is_unsupported = |key: &&String| labels::is_unsupported(&app.labels, key);
        for key in app.labels.keys().filter(is_unsupported) {
            self.warn(
                app,
                &format!("the label {key:?} is not supported: use --template"),
            );
        }
        let labels = PortLabels::read(&app.labels, index)
            .map_err(|why| self.warn(app, &format!("left out: {why}")));
        Some((index, labels.ok().filter(|labels| labels.is_enabled)?))
    }

    fn add(&mut self, app: &App, index: usize, labels: &PortLabels<'_>) {
        let declared = app.ports[index];
        if labels.secret.is_some() && labels.hosts.is_empty() {
            self.warn(app, &format!("HTTPS needs HAPROXY_{index}_VHOST"));
        }
        let has_routes = !labels.hosts.is_empty() || !labels.paths.is_empty();
        let wanted = labels.port.unwrap_or(declared.number);
        let port = (wanted != 0 && self.listen(app, wanted)).then_some(wanted);
        if port.is_none() && !has_routes {
            return;
        }
        let is_http = has_routes || labels.is_sticky || declared.is_http;
        let mode = labels.mode.unwrap_or(if is_http { "http" } else { "tcp" });
        let name = self.name(app, index);
        if mode == "http" {
            self.add_routes(app, &name, labels);
        } else if has_routes || labels.is_sticky {
            self.warn(app, "host names, paths and cookies need the mode http");
        }
        let server = |address: SocketAddr| Server {
            name: word(&address.to_string(), ""),
            address: address.to_string(),
            ip: address.ip().to_string(),
            port: address.port(),
        };
        let is_plain =
            |(key, value): &(&String, &String)| labels::is_word(key) && labels::is_word(value);
        let plain = app.labels.iter().filter(is_plain);
        self.model.services.push(Service {
            name,
            app: word(&app.id, "/"),
            id: app.id.clone(),
            index,
            instances_min: app.instances_min,
            waiting: None,
            tls: labels.secret.is_some(),
            port,
            address: port.map(|port| SocketAddr::new(self.settings.ip, port).to_string()),
            mode,
            balance: labels.balance.unwrap_or("roundrobin"),
            sticky: labels.is_sticky && mode == "http",
            labels: plain
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect(),
            servers: Vec::from_iter(addresses(self.snapshot, app, index).into_iter().map(server)),
        });
    }

    fn listen(&mut self, app: &App, port: u16) -> bool {
        let result = match self.ports.entry(port) {
            Entry::Vacant(free) => {
                free.insert(format!("{:?}", app.id));
                (self.can_listen)(SocketAddr::new(self.settings.ip, port))
            }
            Entry::Occupied(user) => Err(format!("it is used for {}", user.get())),
        };
        let warn = |why| self.warn(app, &format!("port {port} is left out: {why}"));
        result.map_err(warn).is_ok()
    }

    fn name(&mut self, app: &App, index: usize) -> String {
        let mut name = plain_name(app, index);
        if self.names.contains(&name) {
            // Plain names never contain a colon, so this suffix makes the name unique.
            name = format!("{name}:{}", self.names.len());
        }
        self.names.insert(name.clone());
        name
    }

    fn add_routes(&mut self, app: &App, backend: &str, labels: &PortLabels<'_>) {
        let or_any = |items: Vec<String>| match items.is_empty() {
            true => vec![None],
            false => items.into_iter().map(Some).collect(),
        };
        let hosts = or_any(
            labels
                .hosts
                .iter()
                .map(|host| host.to_lowercase())
                .collect(),
        );
        let paths = or_any(labels.paths.iter().map(|path| (*path).to_owned()).collect());
        for (host, path) in hosts
            .iter()
            .flat_map(|host| paths.iter().map(move |path| (host, path)))
        {
            if host.is_none() && path.is_none() {
                continue;
            }
            let route = Route {
                host: host.clone(),
                path: path.clone(),
                backend: backend.to_owned(),
                redirect: labels.redirects && host.is_some(),
            };
            // Track HTTPS claims separately from plain routes: an app that wins the plain route
            // must not get the HTTPS route as well.
            let claim = host.as_ref().zip(labels.secret);
            // Allow no HTTPS for host names with a trailing dot. Clients omit that dot from the
            // SNI, but not from the `Host` header, so they would verify another app's certificate
            // and then reach this app.
            let claim = claim.filter(|(host, _)| !host.ends_with('.'));
            self.model.claims.extend(claim.map(|(host, secret)| Claim {
                app: app.id.clone(),
                host: host.clone(),
                secret: secret.to_owned(),
                route: route.clone(),
            }));
            if !self.routes.insert((host.clone(), path.clone())) {
                let route: String = host.iter().chain(path).map(String::as_str).collect();
                self.warn(app, &format!("{route} is served by another app"));
                continue;
            }
            self.model.routes.push(route);
        }
    }

    fn finish(self) -> Model {
        let mut model = self.model;
        let address = SocketAddr::new(self.settings.ip, self.settings.http_port);
        if !model.routes.is_empty()
            && let Err(why) = (self.can_listen)(address)
        {
            model.routes.clear();
            let text = format!("host names and paths are not served on {address}: {why}");
            model
                .warnings
                .insert(format!("{text}. Choose another --http_port"));
        }
        let address = SocketAddr::new(self.settings.ip, self.settings.https_port);
        let is_free = || match self.ports.get(&address.port()) {
            Some(user) if user != HTTPS_PORT => Err(format!("it is used for {user}")),
            _ => (self.can_listen)(address),
        };
        if !model.claims.is_empty()
            && let Err(why) = is_free()
        {
            model.claims.clear();
            let text = format!("HTTPS is not served on {address}: {why}");
            (model.warnings).insert(format!("{text}. Choose another {HTTPS_PORT}"));
        }
        sort(&mut model.routes);
        model
    }
}

fn sort(routes: &mut [Route]) {
    routes.sort_by_key(|route| {
        let length = route.path.as_ref().map(String::len);
        (route.host.is_none(), Reverse(length))
    });
}

/// The addresses of an app's healthy instances, for the port with this index.
pub fn addresses(snapshot: &Snapshot, app: &App, index: usize) -> Vec<SocketAddr> {
    let address = |task: &Task| {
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
    };
    let healthy = app.tasks.iter().filter(|task| task.is_healthy);
    let addresses: BTreeSet<SocketAddr> = healthy.filter_map(address).collect();
    let mut addresses: Vec<SocketAddr> = addresses.into_iter().collect();
    // Sort by the port, which is effectively random. This interleaves the hosts, so that a retry
    // soon reaches another host.
    addresses.sort_by_key(|address| address.port().reverse_bits());
    addresses
}

/// A service's name in the configuration, before any suffix is added to make it unique.
fn plain_name(app: &App, index: usize) -> String {
    format!("{}_{index}", word(app.id.trim_start_matches('/'), ""))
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
