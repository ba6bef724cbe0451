//! Converts the `routing` that `tepui service` adds to an app for `embed=routes`. Marathon omits
//! it.

use super::apps::nullable;
use crate::catalog::{Endpoint, Listener, Publication, Routing, Site, Task, Upstream};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ListedRouting {
    #[serde(deserialize_with = "nullable")]
    routes: Vec<ListedRoute>,
    /// The ids of the running tasks that have not passed their readiness check.
    #[serde(deserialize_with = "nullable")]
    pub not_ready: BTreeSet<String>,
    fallback_labels: Option<BTreeMap<String, String>>,
    response_seconds: Option<f64>,
    idle_seconds: Option<f64>,
    drain_seconds: Option<f64>,
    closed_ports: BTreeSet<u16>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ListedRoute {
    domain: Option<String>,
    path: Option<String>,
    tcp_port: Option<u16>,
    #[serde(deserialize_with = "nullable")]
    http2: bool,
    #[serde(deserialize_with = "nullable")]
    allow_http: bool,
    certificate_secret: Option<String>,
    acme_thumbprint: Option<String>,
    #[serde(deserialize_with = "nullable")]
    servers: Vec<ListedServer>,
    redirect: Option<String>,
    strip_prefix: bool,
    /// With `strip_prefix`, the servers are here instead of in `servers`.
    stripped_servers: Vec<ListedServer>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ListedServer {
    task: String,
    host: String,
    port: u16,
    accepts_traffic: bool,
}

impl ListedRouting {
    /// `before` is the app's routing from the previous read, and `tasks` are its running tasks.
    pub fn convert(&self, before: Option<&Routing>, tasks: &[Task]) -> Routing {
        // A new leader has no health check results yet. A task that served must continue to, until
        // a check fails.
        let healthy = tasks.iter().filter(|task| task.is_healthy);
        let healthy: BTreeSet<&str> = healthy.map(|task| &*task.id).collect();
        let upstreams = before.into_iter().flat_map(Routing::upstreams);
        let kept = upstreams.filter(|one| one.accepts_traffic && healthy.contains(&*one.task));
        let kept: BTreeSet<&str> = kept.map(|one| &*one.task).collect();
        let upstream = |server: &ListedServer| Upstream {
            task: server.task.clone(),
            endpoint: Endpoint {
                host: server.host.clone(),
                port: server.port,
            },
            accepts_traffic: server.accepts_traffic || kept.contains(&*server.task),
        };
        let publication = |route: &ListedRoute| {
            let servers = route.servers.iter().chain(&route.stripped_servers);
            Some(Publication {
                listener: route.listener()?,
                upstreams: servers.map(upstream).collect(),
            })
        };
        let duration = |seconds: Option<f64>| Duration::try_from_secs_f64(seconds?).ok();
        Routing {
            published: self.routes.iter().filter_map(publication).collect(),
            fallback_labels: self.fallback_labels.clone(),
            response_timeout: duration(self.response_seconds),
            idle_timeout: duration(self.idle_seconds),
            drain_timeout: duration(self.drain_seconds),
            closed_ports: self.closed_ports.clone(),
        }
    }
}

impl ListedRoute {
    /// `None` for a kind of route that a later release has added.
    fn listener(&self) -> Option<Listener> {
        let Some(domain) = &self.domain else {
            return self.tcp_port.map(Listener::Tcp);
        };
        Some(Listener::Domain(Site {
            domain: domain.clone(),
            path: self.path.clone(),
            is_http2: self.http2,
            allows_http: self.allow_http,
            certificate_secret: self.certificate_secret.clone(),
            acme_thumbprint: self.acme_thumbprint.clone(),
            redirect: self.redirect.clone(),
            strips_prefix: self.strip_prefix,
        }))
    }
}
