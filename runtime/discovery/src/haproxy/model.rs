//! What a template receives. No text in it can end a line or a word of the configuration.

use super::account::Account;
use super::labels::{self, PortLabels};
use crate::catalog::{App, Snapshot, Task};
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

/// The flags that decide what is served.
#[derive(Clone, Debug)]
pub struct Settings {
    pub ip: IpAddr,
    pub http_port: u16,
    pub health_port: u16,
    pub group: Option<String>,
    pub account: Option<Account>,
}

#[derive(Debug, Serialize)]
pub struct Model {
    /// Absent if HAProxy keeps the user that starts it.
    account: Option<Account>,
    http_address: String,
    health_address: String,
    services: Vec<Service>,
    /// The most specific first, because HAProxy uses the first that matches.
    routes: Vec<Route>,
    /// What was left out, and why.
    #[serde(skip)]
    pub warnings: BTreeSet<String>,
}

/// One port of an application.
#[derive(Debug, Serialize)]
struct Service {
    /// Unique.
    name: String,
    app: String,
    index: usize,
    /// Absent if the service is only reached through routes.
    port: Option<u16>,
    address: Option<String>,
    mode: &'static str,
    balance: &'static str,
    sticky: bool,
    /// Those of the application's labels that are plain words.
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

#[derive(Debug, Serialize)]
struct Route {
    host: Option<String>,
    path: Option<String>,
    backend: String,
}

struct Builder<'a> {
    model: Model,
    settings: &'a Settings,
    snapshot: &'a Snapshot,
    can_listen: &'a dyn Fn(SocketAddr) -> Result<(), String>,
    /// What each port is used for.
    ports: BTreeMap<u16, String>,
    names: BTreeSet<String>,
    routes: BTreeSet<(Option<String>, Option<String>)>,
}

impl Model {
    /// A problem of one application leaves out only that application. `can_listen` tells why an
    /// address cannot be used. If two applications claim a port or a route, it stays with the one
    /// that comes first in the `previous` configuration.
    pub fn new(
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
                warnings: BTreeSet::new(),
            },
            ports: BTreeMap::from([
                (settings.http_port, String::from("--http_port")),
                (settings.health_port, String::from("--health_port")),
            ]),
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
            let rank = ranks.get(&*plain_name(app, *index));
            // A label must not take the service port of another application.
            (labels.port.is_some(), rank.copied().unwrap_or(usize::MAX))
        });
        for (app, index, labels) in ports {
            builder.add(app, index, &labels);
        }
        builder.finish()
    }
}

impl Builder<'_> {
    fn warn(&mut self, app: &App, text: &str) {
        self.model.warnings.insert(format!("{:?}: {text}", app.id));
    }

    /// The labels of a port, if it is to be served.
    fn read<'a>(&mut self, app: &'a App, index: usize) -> Option<(usize, PortLabels<'a>)> {
        if let Some(own) = &self.settings.group {
            labels::groups(&app.labels, index).find(|group| group == own || *group == "*")?;
        }
        for key in app.labels.keys().filter(|key| labels::is_unsupported(key)) {
            self.warn(
                app,
                &format!("the label {key:?} is not supported: use --template"),
            );
        }
        let labels = PortLabels::read(&app.labels, index);
        let labels = labels.map_err(|why| self.warn(app, &format!("not served: {why}")));
        Some((index, labels.ok().filter(|labels| labels.is_enabled)?))
    }

    fn add(&mut self, app: &App, index: usize, labels: &PortLabels<'_>) {
        let declared = app.ports[index];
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
        let is_plain =
            |(key, value): &(&String, &String)| labels::is_word(key) && labels::is_word(value);
        let plain = app.labels.iter().filter(is_plain);
        self.model.services.push(Service {
            name,
            app: word(&app.id, "/"),
            index,
            port,
            address: port.map(|port| SocketAddr::new(self.settings.ip, port).to_string()),
            mode,
            balance: labels.balance.unwrap_or("roundrobin"),
            sticky: labels.is_sticky && mode == "http",
            labels: plain
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect(),
            servers: self.servers(app, index),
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
        let warn = |why| self.warn(app, &format!("port {port} is not served: {why}"));
        result.map_err(warn).is_ok()
    }

    fn name(&mut self, app: &App, index: usize) -> String {
        let mut name = plain_name(app, index);
        if self.names.contains(&name) {
            // No other name contains a colon.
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
            if !self.routes.insert((host.clone(), path.clone())) {
                let route: String = host.iter().chain(path).map(String::as_str).collect();
                self.warn(app, &format!("{route} is served by another application"));
                continue;
            }
            self.model.routes.push(Route {
                host: host.clone(),
                path: path.clone(),
                backend: backend.to_owned(),
            });
        }
    }

    fn servers(&self, app: &App, index: usize) -> Vec<Server> {
        let address = |task: &Task| {
            let port = task
                .ports
                .get(index)
                .filter(|port| port.is_tcp && port.number != 0)?;
            let inner = task.addresses.first().filter(|_| port.is_in_container);
            let host = || self.snapshot.addresses(&task.host).first().copied();
            Some(SocketAddr::new(inner.copied().or_else(host)?, port.number))
        };
        let healthy = app.tasks.iter().filter(|task| task.is_healthy);
        let addresses: BTreeSet<SocketAddr> = healthy.filter_map(address).collect();
        let mut addresses: Vec<SocketAddr> = addresses.into_iter().collect();
        // Ports are random. So this order mixes the hosts, and a retry soon reaches another one.
        addresses.sort_by_key(|address| address.port().reverse_bits());
        let server = |address: SocketAddr| Server {
            name: word(&address.to_string(), ""),
            address: address.to_string(),
            ip: address.ip().to_string(),
            port: address.port(),
        };
        addresses.into_iter().map(server).collect()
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
        model.routes.sort_by_key(|route| {
            (
                route.host.is_none(),
                Reverse(route.path.as_ref().map(String::len)),
            )
        });
        model
    }
}

/// The name of a service, unless another one has the same.
fn plain_name(app: &App, index: usize) -> String {
    format!("{}_{index}", word(app.id.trim_start_matches('/'), ""))
}

/// Replaces all but letters, digits, dots, hyphens and the characters of `also`.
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
