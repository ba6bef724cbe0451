//! Adds the domains and TCP ports of `publish`, which take precedence over labels. The scheduler
//! has already settled the conflicts between publications.

use super::builder::Builder;
use super::{Claim, Redirect, Route, Service, Target, UNPUBLISHED, wildcard_of, word};
use crate::catalog::{App, Listener, Publication, Site};
use crate::haproxy::file::digest;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_apps::balancer_labels::{PortLabels, is_word};
use tepui_network::Zone;

/// What `publish` has claimed, and labels must respect.
#[derive(Default)]
pub struct Domains {
    /// The top-level groups that publish each domain, even on other load balancers.
    zones: BTreeMap<String, BTreeSet<Zone>>,
    /// The domains that this load balancer serves.
    served: BTreeMap<String, Domain>,
    /// The app of each TCP port that this load balancer serves.
    ports: BTreeMap<u16, String>,
}

#[derive(Default)]
struct Domain {
    secret: Option<String>,
    /// The app of each path. The empty path stands for the whole domain.
    apps: BTreeMap<String, String>,
}

impl Domains {
    pub fn new(apps: &[Arc<App>]) -> Domains {
        let mut domains = Domains::default();
        for app in apps {
            for site in app.routing.sites() {
                let zones = domains.zones.entry(site.domain.clone()).or_default();
                zones.insert(Zone::of_app(&app.id));
            }
        }
        domains
    }

    /// Whether the app's labels may use this host name.
    pub fn admits(&self, app: &App, host: &str) -> bool {
        let host = host.trim_end_matches('.');
        let covering = || self.zones.get(&wildcard_of(host)?);
        let zones = self.zones.get(host).or_else(covering);
        zones.is_none_or(|zones| zones.contains(&Zone::of_app(&app.id)))
    }

    /// The app that publishes exactly the host name and path of a label.
    pub fn publisher(&self, host: &str, path: Option<&str>) -> Option<&str> {
        let domain = self.served.get(host.trim_end_matches('.'))?;
        let path = path.unwrap_or_default().trim_end_matches('/');
        domain.apps.get(path).map(String::as_str)
    }

    pub fn secret(&self, host: &str) -> Option<&str> {
        self.served.get(host)?.secret.as_deref()
    }

    pub fn has_port(&self, app: &App, port: u16) -> bool {
        self.ports.get(&port) == Some(&app.id)
    }
}

/// Whether the site's strings are safe in HAProxy's configuration. The scheduler validates them
/// too, but it is not trusted with this host.
fn is_plain(site: &Site) -> bool {
    let has_only = |text: &str, others: &[u8]| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || others.contains(&byte);
        (1..=253).contains(&text.len()) && text.bytes().all(is_allowed)
    };
    let name = site.domain.trim_prefix("*.");
    let is_path = |path: &str| path.starts_with('/') && has_only(path, b"/._~-");
    is_word(name)
        && has_only(name, b".-")
        && site.path.as_deref().is_none_or(is_path)
        && (site.redirect.as_deref()).is_none_or(|target| has_only(target, b".-"))
        && (site.acme_thumbprint.as_deref()).is_none_or(|text| has_only(text, b"_-"))
}

/// Whether two publications can share a backend, and with it the health checks.
fn have_same_backend(one: &Publication, other: &Publication) -> bool {
    let (Listener::Domain(site), Listener::Domain(other_site)) = (&one.listener, &other.listener)
    else {
        return false;
    };
    // Only the upstreams show whether both lead to the same port of the app.
    site.is_http2 == other_site.is_http2
        && site.stripped_prefix() == other_site.stripped_prefix()
        && !one.upstreams.is_empty()
        && one.upstreams == other.upstreams
}

/// The route for a whole domain, without its backend.
fn domain_route(domain: &str) -> Route {
    Route {
        host: Some(domain.to_owned()),
        parent: domain.strip_prefix("*.").map(str::to_owned),
        published: true,
        ..Route::default()
    }
}

impl Builder<'_> {
    /// Adds an app's `publish`. `service_ports` has the app of each service port that is opened.
    pub fn add_published(&mut self, app: &App, service_ports: &BTreeMap<u16, &str>) {
        let mut backends: Vec<(&Publication, String)> = Vec::new();
        for (index, publication) in app.routing.published.iter().enumerate() {
            let site = match &publication.listener {
                Listener::Domain(site) => site,
                Listener::Tcp(port) => {
                    self.add_tcp_port(app, index, *port, service_ports.get(port).copied());
                    continue;
                }
            };
            if !is_plain(site) {
                let address = publication.listener.address();
                self.warn(
                    app,
                    &format!("{address:?} is left out: use a valid domain and path"),
                );
                continue;
            }
            if (site.redirect.is_some() || site.strips_prefix) && !self.settings.supports_rewrites {
                self.leave_out_rewrite(app, site);
                continue;
            }
            if let Some(domain) = &site.redirect {
                let name = self.backend_name(app, &publication.listener.address());
                self.model.redirects.push(Redirect {
                    name: name.clone(),
                    domain: domain.clone(),
                    strip_prefix: site.stripped_prefix().map(str::to_owned),
                });
                self.add_site(app, site, name);
                continue;
            }
            // A sleeping app has no upstreams, so sharing would change its backends, and those of
            // the waiting requests, whenever it wakes.
            let can_sleep = app.instances_min == Some(0);
            let mut earlier = backends.iter();
            let same = earlier.find(|(other, _)| have_same_backend(publication, other));
            let backend = match same {
                Some((_, backend)) if !can_sleep => backend.clone(),
                _ => {
                    let service = Service {
                        http2: site.is_http2,
                        strip_prefix: site.stripped_prefix().map(str::to_owned),
                        tls: true,
                        ..self.published_service(app, index, None)
                    };
                    let backend = service.name.clone();
                    backends.push((publication, backend.clone()));
                    self.model.services.push(service);
                    backend
                }
            };
            self.add_site(app, site, backend);
        }
    }

    /// Handles a site with `redirect` or `stripPrefix` that the template would serve wrongly.
    fn leave_out_rewrite(&mut self, app: &App, site: &Site) {
        let text = format!(
            "{}{} is left out, because the --template has no rules for `redirect` and \
             `stripPrefix`. An administrator can copy them from `tepui haproxy --print_template`",
            site.domain,
            site.path.as_deref().unwrap_or_default()
        );
        self.warn(app, &text);
        // Otherwise the requests would reach the app of a shorter path, or of a wildcard.
        if self.settings.supports_publish {
            self.add_site(app, site, UNPUBLISHED.to_owned());
        }
    }

    /// The name does not depend on the entry's index, so that it survives changes of other entries.
    fn backend_name(&mut self, app: &App, address: &str) -> String {
        let id = word(app.id.trim_start_matches('/'), "");
        self.unique_name(format!("{id}:p{}", &digest(address.as_bytes())[..8]))
    }

    fn add_tcp_port(&mut self, app: &App, index: usize, port: u16, service_of: Option<&str>) {
        // The scheduler assigned the service port, and clients already use it.
        if let Some(other) = service_of.filter(|other| *other != app.id) {
            return self.warn_port_taken(app, port, other);
        }
        if port != 0 && self.listen(app, port) {
            self.domains.ports.insert(port, app.id.clone());
            let service = Service {
                mode: "tcp",
                sticky: false,
                ..self.published_service(app, index, Some(port))
            };
            self.model.services.push(service);
        }
    }

    /// The service for the entry of `publish` with this index.
    fn published_service(&mut self, app: &App, index: usize, port: Option<u16>) -> Service {
        let address = app.routing.published[index].listener.address();
        let name = self.backend_name(app, &address);
        // Labels are per port, and only with a single port is it clear which ones apply.
        let labels = match app.ports.len() {
            0 | 1 => PortLabels::read(&app.labels, 0).unwrap_or_default(),
            _ => PortLabels::default(),
        };
        Service {
            index,
            balance: labels.balance.unwrap_or("roundrobin"),
            sticky: labels.is_sticky,
            ..self.service(app, name, Target::Published(address), port)
        }
    }

    fn add_site(&mut self, app: &App, site: &Site, backend: String) {
        let route = Route {
            path: site.path.clone(),
            backend,
            wants_redirect: !site.allows_http,
            app: app.id.clone(),
            ..domain_route(&site.domain)
        };
        let domain = self.domains.served.entry(site.domain.clone()).or_default();
        let path = site.path.clone().unwrap_or_default();
        domain.apps.insert(path, app.id.clone());
        if let Some(secret) = &site.certificate_secret {
            domain.secret = Some(secret.clone());
            self.model.claims.push(Claim {
                app: app.id.clone(),
                host: site.domain.clone(),
                secret: secret.clone(),
                route: route.clone(),
            });
        }
        if let Some(thumbprint) = &site.acme_thumbprint {
            (self.model.challenges).insert(site.domain.clone(), thumbprint.clone());
        }
        let needs_support = site.is_http2
            || site.acme_thumbprint.is_some()
            || site.path.is_some()
            || route.parent.is_some()
            || app.routing.response_timeout.is_some()
            || app.routing.idle_timeout.is_some();
        if needs_support && !self.settings.supports_publish {
            let text = format!(
                "{} is served like a label's host name, because the --template has no rules for \
                 `publish`: for its paths, wildcards, HTTP/2, timeouts and automatic certificates. \
                 An administrator can copy them from `tepui haproxy --print_template`",
                site.domain
            );
            self.warn(app, &text);
        }
        self.model.routes.push(route);
    }

    /// Adds a last route to each domain of which only some paths are published. Otherwise its other
    /// paths would reach a wildcard's app, or an app whose label has a path for all host names.
    pub fn close_published_domains(&mut self) {
        if !self.settings.supports_publish {
            return;
        }
        for (name, domain) in &self.domains.served {
            if !domain.apps.contains_key("") {
                self.model.routes.push(Route {
                    backend: UNPUBLISHED.to_owned(),
                    ..domain_route(name)
                });
            }
        }
    }
}
