//! Builds the template's data from the apps, and settles their conflicts over ports and routes.

use super::published::Domains;
use super::{Claim, Model, Route, Server, Service, Settings, Target, servers, sort, word};
use crate::catalog::{App, Snapshot};
use crate::haproxy::account::Account;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::balancer_labels::{self as labels, PortLabels};

const HTTPS_PORT: &str = "--https_port";
/// The group that marathon-lb's documentation uses for load balancers that face the internet.
const EXTERNAL: &str = "external";
/// HAProxy rejects timeouts of 2^31 milliseconds or more, which is a little more than this.
const TIMEOUT_SECONDS_MAX: u64 = 24 * 24 * 3_600;
const RUNS_AS_NOBODY: &str = "HAProxy runs as the user nobody, which tasks use too, and which \
                              cannot connect to apps on the cluster network. Run `useradd \
                              --system tepui-proxy` on its host, and restart the agent";

/// What uses a port of the load balancer.
#[derive(Clone)]
enum PortUser {
    /// A flag, or a description.
    Reserved(&'static str),
    App(String),
}

pub struct Builder<'a> {
    pub model: Model,
    pub settings: &'a Settings,
    pub snapshot: &'a Snapshot,
    can_listen: &'a dyn Fn(SocketAddr) -> Result<(), String>,
    ports: BTreeMap<u16, PortUser>,
    names: BTreeSet<String>,
    /// The app of each host name and path that labels have claimed.
    routes: BTreeMap<(Option<String>, Option<String>), String>,
    pub domains: Domains,
}

impl Model {
    /// Builds the model. A problem with one app excludes only that app. `can_listen` returns the
    /// reason if an address cannot be used. If the labels of two apps claim the same port or route,
    /// it goes to the app that comes first in the `previous` configuration.
    pub(crate) fn new(
        settings: &Settings,
        snapshot: &Snapshot,
        previous: &str,
        can_listen: &dyn Fn(SocketAddr) -> Result<(), String>,
    ) -> Model {
        let mut builder = Builder {
            model: Model::empty(settings),
            ports: BTreeMap::new(),
            names: BTreeSet::new(),
            routes: BTreeMap::new(),
            domains: Domains::new(&snapshot.catalog.apps),
            settings,
            snapshot,
            can_listen,
        };
        let apps = snapshot.catalog.apps.iter();
        let apps = Vec::from_iter(apps.map(|app| builder.with_valid_labels(app)));
        builder.ports = reserved_ports(settings, &apps);
        let mut ports = Vec::new();
        for app in &apps {
            let read = (0..app.ports.len()).filter_map(|index| builder.read(app, index));
            ports.extend(read.map(|(index, labels)| (app, index, labels)));
        }
        let mut service_ports = BTreeMap::new();
        for (app, index, labels) in &ports {
            if labels.port.is_none() && !settings.is_managed {
                service_ports.insert(app.ports[*index].number, app.id.as_str());
            }
        }
        for app in apps.iter().filter(|app| settings.covers_publish(app)) {
            builder.add_published(app, &service_ports);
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
}

impl Settings {
    /// Whether this load balancer follows the labels of the port with this index.
    fn covers(&self, app: &App, index: usize) -> bool {
        let mut groups = labels::groups(&app.labels, index).peekable();
        if self.is_managed {
            return groups.peek().is_none() || groups.any(|one| one == EXTERNAL || one == "*");
        }
        self.group == "*" || groups.any(|one| one == self.group || one == "*")
    }

    /// Whether this load balancer serves the app's `publish`.
    fn covers_publish(&self, app: &App) -> bool {
        // An app on the cluster network need not list any port.
        self.is_managed || (0..app.ports.len().max(1)).any(|index| self.covers(app, index))
    }

    /// How to move this load balancer away from a port that `flag` selects.
    fn port_fix(&self, flag: &str) -> String {
        if self.is_managed {
            format!("Free the port, or choose another with `tepui balancer add HOST {flag} PORT`")
        } else {
            format!("Choose another {flag}")
        }
    }
}

/// The ports that no app may use, with what they are used for.
fn reserved_ports(settings: &Settings, apps: &[Arc<App>]) -> BTreeMap<u16, PortUser> {
    let mut ports = BTreeMap::new();
    for port in &settings.reserved_ports {
        ports.insert(*port, PortUser::Reserved("Tepui's own processes"));
    }
    for port in &settings.template_ports {
        ports.insert(*port, PortUser::Reserved("--template"));
    }
    // Reserve the HTTPS port as soon as the label is set. Otherwise, while the secret is missing or
    // another label is invalid, an app on this port would receive the connections for that
    // certificate's host names.
    let names_certificate = |app: &App| {
        let has_label =
            |index| settings.covers(app, index) && labels::has_secret(&app.labels, index);
        let mut sites = app.routing.sites();
        (0..app.ports.len()).any(has_label)
            || (sites.any(|site| site.certificate_secret.is_some()) && settings.covers_publish(app))
    };
    if settings.is_managed || apps.iter().any(|app| names_certificate(app)) {
        ports.insert(settings.https_port, PortUser::Reserved(HTTPS_PORT));
    }
    ports.insert(settings.http_port, PortUser::Reserved("--http_port"));
    if !settings.is_managed {
        ports.insert(settings.health_port, PortUser::Reserved("--health_port"));
    }
    ports
}

impl Builder<'_> {
    pub fn warn(&mut self, app: &App, text: &str) {
        self.model.warnings.add(&app.id, text);
    }

    /// Replaces invalid `HAPROXY_*` labels by the app's last valid ones, if it had any.
    fn with_valid_labels(&mut self, app: &Arc<App>) -> Arc<App> {
        let Some(fallback) = &app.routing.fallback_labels else {
            return Arc::clone(app);
        };
        let mut valid = App::clone(app);
        valid.labels.retain(|key, _| !key.starts_with("HAPROXY_"));
        valid.labels.extend(fallback.clone());
        for index in 0..app.ports.len() {
            if let Err(why) = PortLabels::read(&app.labels, index)
                && (self.settings.covers(app, index) || self.settings.covers(&valid, index))
            {
                let text = format!("{why}. The last valid labels stay in use until you fix it");
                self.warn(app, &text);
            }
        }
        if (0..app.ports.len()).any(|index| self.settings.covers(&valid, index)) {
            for why in tepui_apps::balancer_labels::misspelled(&app.labels) {
                let text = format!("{why}. The last valid labels stay in use until you fix it");
                self.warn(app, &text);
            }
        }
        Arc::new(valid)
    }

    /// Reads the HAProxy labels of the app's port `index`, and warns about unsupported labels.
    /// `None` if this load balancer should not forward traffic to the port.
    fn read<'a>(&mut self, app: &'a App, index: usize) -> Option<(usize, PortLabels<'a>)> {
        if !self.settings.covers(app, index) {
            return None;
        }
        let is_unsupported = |key: &&String| labels::is_unsupported(&app.labels, key);
        for key in app.labels.keys().filter(is_unsupported) {
            let text = format!("the label {key:?} is not supported: remove it, or use --template");
            self.warn(app, &text);
        }
        let labels = PortLabels::read(&app.labels, index)
            .map_err(|why| self.warn(app, &format!("the port {index} is left out: {why}")));
        Some((index, labels.ok().filter(|labels| labels.is_enabled)?))
    }

    fn add(&mut self, app: &App, index: usize, labels: &PortLabels<'_>) {
        let declared = app.ports[index];
        if labels.secret.is_some() && labels.hosts.is_empty() {
            self.warn(app, &format!("HTTPS needs HAPROXY_{index}_VHOST"));
        }
        let has_routes = !labels.hosts.is_empty() || !labels.paths.is_empty();
        let wanted = match labels.port {
            Some(port) => port,
            None if self.settings.is_managed => 0,
            None if app.routing.closed_ports.contains(&declared.number) => {
                let text = format!(
                    "the service port {} is left out: apps may not publish it. Choose another \
                     port, or ask an administrator to allow it with --publishable_ports of `tepui \
                     service`",
                    declared.number
                );
                self.warn(app, &text);
                0
            }
            None => declared.number,
        };
        let is_own = self.domains.has_port(app, wanted);
        let port = (wanted != 0 && !is_own && self.listen(app, wanted)).then_some(wanted);
        if port.is_none() && !has_routes {
            return;
        }
        let is_http = has_routes || labels.is_sticky || declared.is_http;
        let mode = labels.mode.unwrap_or(if is_http { "http" } else { "tcp" });
        let name = self.unique_name(plain_name(app, index));
        let mut tls = labels.secret.is_some();
        if mode == "http" {
            let claims_before = self.model.claims.len();
            self.add_routes(app, &name, labels);
            tls |= self.model.claims.len() > claims_before;
        } else if has_routes || labels.is_sticky {
            let fix = format!("remove HAPROXY_{index}_MODE");
            self.warn(
                app,
                &format!("host names, paths and cookies need the mode http: {fix}"),
            );
        }
        let service = Service {
            index,
            tls,
            mode,
            balance: labels.balance.unwrap_or("roundrobin"),
            sticky: labels.is_sticky && mode == "http",
            ..self.service(app, name, Target::Port(index), port)
        };
        self.model.services.push(service);
    }

    /// An HTTP service with the default settings, which listens on `port` if there is one.
    pub fn service(&self, app: &App, name: String, target: Target, port: Option<u16>) -> Service {
        let server = |(address, task): (SocketAddr, &str)| Server {
            task: task.to_owned(),
            name: word(&address.to_string(), ""),
            address: address.to_string(),
            ip: address.ip().to_string(),
            port: address.port(),
        };
        let is_plain =
            |(key, value): &(&String, &String)| labels::is_word(key) && labels::is_word(value);
        let plain = app.labels.iter().filter(is_plain);
        let seconds =
            |timeout: Duration| (timeout.as_secs_f64().ceil() as u64).clamp(1, TIMEOUT_SECONDS_MAX);
        let servers = servers(self.snapshot, app, &target);
        Service {
            name,
            app: word(&app.id, "/"),
            id: app.id.clone(),
            index: 0,
            published: matches!(target, Target::Published(_)),
            target,
            http2: false,
            strip_prefix: None,
            real_ip: true,
            response_seconds: app.routing.response_timeout.map(seconds),
            idle_seconds: app.routing.idle_timeout.map(seconds),
            instances_min: app.instances_min,
            waiting: None,
            tls: false,
            port,
            address: port.map(|port| SocketAddr::new(self.settings.ip, port).to_string()),
            mode: "http",
            balance: "roundrobin",
            sticky: false,
            labels: plain
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect(),
            servers: servers.into_iter().map(server).collect(),
        }
    }

    /// Takes a port for an app. If that is impossible, this warns and returns false.
    pub fn listen(&mut self, app: &App, port: u16) -> bool {
        let settings = self.settings;
        if let Some(allowed) = &settings.publishable_ports
            && !allowed.contains(port)
        {
            let text = format!(
                "port {port} is left out: this load balancer's --publishable_ports are {allowed}. \
                 Choose another port"
            );
            self.warn(app, &text);
            return false;
        }
        let mut offered = settings.task_ports.iter();
        if let Some(range) = offered.find(|range| range.contains(&u64::from(port))) {
            let text = format!(
                "port {port} is left out: the load balancer's host gives the ports {}-{} to tasks. \
                 Choose another port",
                range.start(),
                range.end()
            );
            self.warn(app, &text);
            return false;
        }
        let why = match self.ports.get(&port).cloned() {
            Some(PortUser::App(other)) => {
                self.warn_port_taken(app, port, &other);
                return false;
            }
            Some(PortUser::Reserved(user)) => format!("it is used for {user}. Choose another port"),
            None => {
                self.ports.insert(port, PortUser::App(app.id.clone()));
                match (self.can_listen)(SocketAddr::new(self.settings.ip, port)) {
                    Ok(()) => return true,
                    Err(why) => format!("{why}. Free the port, or choose another"),
                }
            }
        };
        self.warn(app, &format!("port {port} is left out: {why}"));
        false
    }

    pub fn warn_port_taken(&mut self, app: &App, port: u16, other: &str) {
        self.model.warnings.add_conflict(&app.id, other, |other| {
            format!("port {port} is left out: it is used for {other}. Choose another port")
        });
    }

    pub fn unique_name(&mut self, mut name: String) -> String {
        if self.names.contains(&name) {
            // No other name ends with a colon and a number, so this suffix makes the name unique.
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
        for host in &hosts {
            if let Some(host) = host
                && !self.domains.admits(app, host)
            {
                let text = format!(
                    "{host} is left out, because another top-level group publishes \
                     it. Remove the label. If that group shares the domain, use `publish`"
                );
                self.warn(app, &text);
                continue;
            }
            for path in paths.iter().filter(|path| host.is_some() || path.is_some()) {
                let route = Route {
                    host: host.clone(),
                    path: path.clone(),
                    backend: backend.to_owned(),
                    redirect: labels.redirects && host.is_some(),
                    app: app.id.clone(),
                    ..Route::default()
                };
                self.add_route(route, labels.secret);
            }
        }
    }

    /// Adds the route of a label, with the certificate in `secret`.
    fn add_route(&mut self, route: Route, secret: Option<&str>) {
        let host = route.host.as_deref().unwrap_or_default();
        let publisher = self.domains.publisher(host, route.path.as_deref());
        // The certificate of a published domain is chosen in `publish`.
        let published_secret = self.domains.secret(host);
        // An app that moves its host name to `publish` keeps HTTPS by its label, until `publish`
        // provides a certificate.
        let may_claim = publisher.is_none_or(|id| id == route.app && published_secret.is_none());
        // Allow no HTTPS for host names with a trailing dot. Clients omit that dot from the SNI,
        // but not from the `Host` header, so they would verify another app's certificate and then
        // reach this app.
        let is_plain_host = route.host.is_some() && !host.ends_with('.');
        // Track HTTPS claims separately from plain routes: an app that wins the plain route must
        // not get the HTTPS route as well.
        if let Some(secret) = published_secret.or(secret)
            && may_claim
            && is_plain_host
        {
            self.model.claims.push(Claim {
                app: route.app.clone(),
                host: host.to_owned(),
                secret: secret.to_owned(),
                route: route.clone(),
            });
        }
        if publisher == Some(route.app.as_str()) {
            return;
        }
        let key = (route.host.clone(), route.path.clone());
        if let Some(other) = publisher.or(self.routes.get(&key).map(String::as_str)) {
            let address = format!("{host}{}", route.path.as_deref().unwrap_or_default());
            self.model
                .warnings
                .add_conflict(&route.app, other, |other| {
                    format!("{address} is served by {other}. Choose another host name or path")
                });
            return;
        }
        self.routes.insert(key, route.app.clone());
        self.model.routes.push(route);
    }

    fn finish(mut self) -> Model {
        self.close_published_domains();
        let settings = self.settings;
        let mut model = self.model;
        if settings.is_managed && settings.account.as_ref().is_some_and(Account::is_nobody) {
            model.warnings.add_general(RUNS_AS_NOBODY);
        }
        sort(&mut model.routes);
        model.all_routes.clone_from(&model.routes);
        let address = SocketAddr::new(settings.ip, settings.http_port);
        model.serves_http = settings.is_managed || !model.routes.is_empty();
        if model.serves_http
            && let Err(why) = (self.can_listen)(address)
        {
            model.serves_http = false;
            model.routes.clear();
            let fix = settings.port_fix("--http_port");
            let text = format!("host names and paths are not served on {address}: {why}. {fix}");
            model.warnings.add_general(&text);
        }
        let address = SocketAddr::new(settings.ip, settings.https_port);
        let is_free = || match self.ports.get(&address.port()) {
            Some(PortUser::App(_)) => Err(String::from("it is used for an app")),
            Some(PortUser::Reserved(user)) if *user != HTTPS_PORT => {
                Err(format!("it is used for {user}"))
            }
            _ => (self.can_listen)(address),
        };
        if !model.claims.is_empty()
            && let Err(why) = is_free()
        {
            model.claims.clear();
            let fix = settings.port_fix(HTTPS_PORT);
            let text = format!("HTTPS is not served on {address}: {why}. {fix}");
            model.warnings.add_general(&text);
        }
        model
    }
}

/// A service's name in the configuration, before any suffix is added to make it unique.
fn plain_name(app: &App, index: usize) -> String {
    format!("{}_{index}", word(app.id.trim_start_matches('/'), ""))
}
