//! Writes what load balancers need to know about an app, and the alerts about its routing.

use super::{Number, Object};
use crate::marathon::addresses::{Address, classify};
use crate::marathon::probes::Unchecked;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_apps::{
    ACME_SECRET_PREFIX, AppView, Listener, Publication, Route, RoutingAlert, Services, Task, Tls,
};
use tepui_core::access::{self, Action};
use tepui_core::model::TaskState;
use tepui_core::time::Now;
use tepui_process::access::Caller;

/// The value of an app's key `routing`.
#[derive(Clone, Debug)]
pub struct Routing {
    routes: Vec<(Route, Vec<Server>)>,
    fallback_labels: Option<BTreeMap<String, String>>,
    closed_ports: BTreeSet<u16>,
}

#[derive(Clone, Debug)]
struct Server {
    task: Arc<Task>,
    host: String,
    port: u16,
}

impl Routing {
    /// Runs in the scheduler's loop.
    pub fn read(services: &Services, view: &AppView, caller: &Caller) -> Routing {
        let id = &view.definition.app.id;
        let mut routes = Vec::new();
        for mut route in services.balancer_routes(id) {
            route.certificate_secret = visible_secret(&route, caller).map(str::to_owned);
            let servers = servers(services, view, &route);
            routes.push((route, servers));
        }
        Routing {
            routes,
            fallback_labels: services.fallback_labels(id),
            closed_ports: services.config().closed_service_ports(&view.definition.app),
        }
    }

    pub fn write(&self, json: &mut Object<'_>, view: &AppView) {
        json.objects("routes", &self.routes, |json, (route, servers)| {
            let site = route.publication.site();
            listener(json, &route.publication);
            json.put("http2", site.is_some_and(|site| site.is_http2));
            json.put("allowHttp", site.is_some_and(|site| site.allows_http));
            json.put("certificateSecret", &route.certificate_secret);
            json.put("acmeThumbprint", &route.acme_thumbprint);
            // A load balancer that does not know `stripPrefix` must find no server. It then
            // responds with 503, instead of forwarding the wrong path.
            let mut key = "servers";
            if site.is_some_and(|site| site.strips_prefix) {
                json.empty_list(key);
                key = "strippedServers";
            }
            json.objects(key, servers, |json, server| {
                json.put("task", server.task.id.as_str());
                json.put("host", &server.host);
                json.put("port", server.port);
                json.put("acceptsTraffic", server.task.accepts_traffic());
            });
        });
        let tasks = view.tasks.values();
        let not_ready =
            tasks.filter(|task| task.state() == TaskState::Running && !task.passed_readiness_check);
        json.values("notReady", not_ready.map(|task| task.id.as_str()));
        json.put_some("fallbackLabels", self.fallback_labels.as_ref());
        if !self.closed_ports.is_empty() {
            json.put("closedPorts", &self.closed_ports);
        }
        // Load balancers of release 0.4.0 pass on a client's `X-Real-IP` without this.
        json.put("realIp", true);
        let routing = &view.definition.app.routing;
        for (key, timeout) in [
            ("responseSeconds", routing.response_timeout),
            ("idleSeconds", routing.idle_timeout),
            ("drainSeconds", routing.drain_timeout),
        ] {
            json.put_some(key, timeout.map(Number::seconds));
        }
    }
}

/// The tasks that have an address for `route`, including those that are draining.
fn servers(services: &Services, view: &AppView, route: &Route) -> Vec<Server> {
    let mut servers = Vec::new();
    let site = route.publication.site();
    if site.is_some_and(|site| site.redirect.is_some()) {
        return servers;
    }
    for task in view.tasks.values() {
        if matches!(task.state(), TaskState::Running | TaskState::Killing)
            && let Some((host, port)) = task.published_endpoint(route)
            && classify(services.network(), task, host) != Address::Foreign
        {
            servers.push(Server {
                task: Arc::clone(task),
                host: host.to_owned(),
                port,
            });
        }
    }
    servers
}

/// Writes `domain`, `path` and `tcpPort`, and `redirect` and `stripPrefix` if they are set.
fn listener(json: &mut Object<'_>, publication: &Publication) {
    match &publication.listener {
        Listener::Domain(site) => {
            json.put("domain", &site.domain);
            json.put("path", &site.path);
            json.null("tcpPort");
            json.put_some("redirect", site.redirect.as_ref());
            if site.strips_prefix {
                json.put("stripPrefix", true);
            }
        }
        Listener::Tcp(port) => {
            json.null("domain");
            json.null("path");
            json.put("tcpPort", port);
        }
    }
}

/// The secret with a route's certificate, if the caller may know its name. On a shared domain, it
/// is a secret of another team.
pub fn visible_secret<'a>(route: &'a Route, caller: &Caller) -> Option<&'a str> {
    let name = route.certificate_secret.as_deref()?;
    let is_own = matches!(&route.publication.site()?.tls, Tls::Secret(own) if own == name);
    let is_visible = is_own
        || name.starts_with(ACME_SECRET_PREFIX)
        || caller.sees_all()
        || caller.may(Action::ViewSecrets, &access::Object::secret(name));
    is_visible.then_some(name)
}

/// The secrets with the automatic certificates that were issued for an app's domains.
pub fn acme_secrets(services: &Services, view: &AppView) -> Vec<String> {
    let mut names = Vec::new();
    for route in services.routes(&view.definition.app.id) {
        if let Some(name) = route.certificate_secret
            && let Some(domain) = name.strip_prefix(ACME_SECRET_PREFIX)
            && let Some(order) = services.certificate_orders().get(domain)
            && order.validity.is_some()
        {
            names.push(name);
        }
    }
    names
}

/// The scheduler's alerts, and those about checks that cannot reach their tasks.
pub fn all_alerts(services: &Services, now: Now, unchecked: &Unchecked) -> Vec<RoutingAlert> {
    let mut alerts = services.routing_alerts(now);
    alerts.extend(unchecked.alerts(services));
    alerts
}
