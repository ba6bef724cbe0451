//! `/v2/domains`: what apps publish on the load balancers, and the state of the certificates.

use super::call::{Answer, Call, aside, json};
use super::rights::sees;
use crate::marathon::error::Error;
use crate::marathon::write::routing::visible_secret;
use std::collections::BTreeMap;
use tepui_api::schedulers::{Certificate, Domains, Published, Report};
use tepui_apps::{
    ACME_SECRET_PREFIX, CertificateOrder, Listener, PathId, Publication, Route, Services, Site,
    Tls, Validity,
};
use tepui_core::time::{Now, Wall};
use tepui_process::access::Caller;

/// One entry of an app's `publish`.
struct Listed {
    app: PathId,
    publication: Publication,
    is_served: bool,
    lacks_balancer: bool,
    source: Source,
    certificate: Option<CertificateOrder>,
}

/// Where the certificate of a domain comes from.
enum Source {
    Automatic,
    Off,
    /// The secret's name is missing if the caller may not see it.
    Secret(Option<String>),
}

impl Source {
    /// The owner of a shared domain selects its certificate, so the route overrides the site.
    fn of(site: &Site, route: Option<&Route>, caller: &Caller) -> Source {
        let Some(route) = route else {
            return match &site.tls {
                Tls::Automatic => Source::Automatic,
                Tls::Off => Source::Off,
                Tls::Secret(name) => Source::Secret(Some(name.clone())),
            };
        };
        match route.certificate_secret.as_deref() {
            Some(name) if name.strip_prefix(ACME_SECRET_PREFIX) == Some(&*site.domain) => {
                Source::Automatic
            }
            Some(_) => Source::Secret(visible_secret(route, caller).map(str::to_owned)),
            // ACME is not enabled yet.
            None if site.tls == Tls::Automatic => Source::Automatic,
            None => Source::Off,
        }
    }
}

/// For each domain, the certificate that expires first on any load balancer.
fn served_certificates(services: &Services) -> BTreeMap<&str, Validity> {
    let mut earliest: BTreeMap<&str, Validity> = BTreeMap::new();
    for served in services.served_certificates() {
        let known = earliest.entry(&served.domain).or_insert(served.validity);
        if served.validity.until < known.until {
            *known = served.validity;
        }
    }
    earliest
}

/// When the first certificate that is in use expires.
pub fn earliest_expiry(services: &Services) -> Option<Wall> {
    let served = services.served_certificates();
    let mut times: Vec<Wall> = served.map(|one| one.validity.until).collect();
    // The record of an order outlives the domain, so only published domains count.
    for id in services.published_apps() {
        for route in services.routes(&id) {
            let secret = route.certificate_secret.unwrap_or_default();
            if let Some(domain) = secret.strip_prefix(ACME_SECRET_PREFIX)
                && let Some(order) = services.certificate_orders().get(domain)
                && let Some(validity) = order.validity
            {
                times.push(validity.until);
            }
        }
    }
    times.into_iter().min()
}

fn read(services: &Services, caller: &Caller) -> Vec<Listed> {
    let has_balancers =
        !services.host_services().balancers.is_empty() || !services.balancers().is_empty();
    let served = served_certificates(services);
    let mut all = Vec::new();
    for id in services.published_apps() {
        let Some(app) = services.stored_app(&id).filter(|_| sees(caller, &id)) else {
            continue;
        };
        let routes = services.routes(&id);
        for publication in &app.routing.published {
            let route = routes.iter().find(|one| one.publication == *publication);
            let mut listed = Listed {
                app: id.clone(),
                publication: publication.clone(),
                is_served: has_balancers && route.is_some(),
                lacks_balancer: !has_balancers && route.is_some(),
                source: Source::Off,
                certificate: None,
            };
            if let Some(site) = publication.site() {
                listed.source = Source::of(site, route, caller);
                listed.certificate = match listed.source {
                    // Without a route, the domain and its certificate belong to another group.
                    _ if route.is_none() => None,
                    Source::Off => None,
                    Source::Automatic => services.certificate_orders().get(&site.domain).cloned(),
                    Source::Secret(_) => served.get(&*site.domain).map(|one| CertificateOrder {
                        validity: Some(*one),
                        ..CertificateOrder::default()
                    }),
                };
            }
            all.push(listed);
        }
    }
    all
}

fn published(listed: &Listed, now: Now) -> Published {
    let (tls, secret) = match &listed.source {
        Source::Automatic => ("auto", None),
        Source::Off => ("none", None),
        Source::Secret(name) => ("secret", name.as_deref()),
    };
    let site = listed.publication.site();
    Published {
        address: listed.publication.address(),
        domain: site.map(|site| site.domain.clone()),
        path: site.and_then(|site| site.path.clone()),
        tcp_port: match listed.publication.listener {
            Listener::Tcp(port) => Some(port),
            Listener::Domain(_) => None,
        },
        app: listed.app.to_string(),
        served: listed.is_served,
        lacks_balancer: listed.lacks_balancer,
        tls: Some(tls.into()),
        secret: secret.map(String::from),
        certificate: listed
            .certificate
            .as_ref()
            .map(|order| certificate(order, now)),
        redirect: site.and_then(|site| site.redirect.clone()),
        strip_prefix: site.is_some_and(|site| site.strips_prefix),
    }
}

fn certificate(order: &CertificateOrder, now: Now) -> Certificate {
    let is_waiting = order.error.is_some() && now.wall < order.not_before;
    Certificate {
        from: order.validity.map(|one| one.from.into()),
        until: order.validity.map(|one| one.until.into()),
        // A change of the CA makes all certificates due, by setting a time long ago.
        renew_at: order.renew_at.map(|at| at.max(now.wall).into()),
        error: order.error.clone(),
        next_attempt: is_waiting.then(|| order.not_before.into()),
    }
}

/// What the apps publish that the caller may see, in the order of the addresses.
pub async fn all(call: &Call) -> Result<Vec<Published>, Error> {
    let caller = call.caller.clone();
    let reading = call.read(move |services, now| (read(services, &caller), now));
    let (mut all, now) = reading.await?;
    aside(300 * all.len(), move || {
        all.sort_by_cached_key(|listed| listed.publication.address());
        all.iter().map(|one| published(one, now)).collect()
    })
    .await
}

pub async fn list(call: &Call) -> Answer {
    let domains = all(call).await?;
    aside(300 * domains.len(), move || {
        json(Domains { domains }.to_json())
    })
    .await
}
