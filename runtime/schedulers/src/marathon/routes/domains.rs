//! `/v2/domains`: what apps publish on the load balancers, and the state of the certificates.

use super::call::{Answer, Call, aside, json};
use super::rights::sees;
use crate::marathon::write::routing::visible_secret;
use crate::marathon::write::{self, Object, Timestamp};
use std::collections::BTreeMap;
use tepui_core::time::{Now, Wall};
use tepui_process::access::Caller;
use tepui_services::{
    ACME_SECRET_PREFIX, CertificateOrder, PathId, Publication, Route, Services, Site, Tls, Validity,
};

/// One entry of an app's `publish`.
struct Listed {
    app: PathId,
    publication: Publication,
    is_served: bool,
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

fn write_domain(json: &mut Object<'_>, listed: &Listed, now: Now) {
    json.put("address", listed.publication.address());
    write::routing::listener(json, &listed.publication);
    json.put("app", listed.app.as_str());
    json.put("served", listed.is_served);
    let (tls, secret) = match &listed.source {
        Source::Automatic => ("auto", None),
        Source::Off => ("none", None),
        Source::Secret(name) => ("secret", name.as_deref()),
    };
    json.put("tls", tls);
    json.put("secret", secret);
    let Some(order) = &listed.certificate else {
        return json.null("certificate");
    };
    json.object("certificate", |json| {
        json.put("from", order.validity.map(|one| Timestamp(one.from)));
        json.put("until", order.validity.map(|one| Timestamp(one.until)));
        // A change of the CA makes all certificates due, by setting a time long ago.
        let renew_at = order.renew_at.map(|at| at.max(now.wall));
        json.put("renewAt", renew_at.map(Timestamp));
        json.put("error", &order.error);
        if order.error.is_some() && now.wall < order.not_before {
            json.put("nextAttempt", Timestamp(order.not_before));
        } else {
            json.null("nextAttempt");
        }
    });
}

pub async fn list(call: &Call) -> Answer {
    let caller = call.caller.clone();
    let reading = call.read(move |services, now| (read(services, &caller), now));
    let (mut all, now) = reading.await?;
    aside(300 * all.len(), move || {
        all.sort_by_cached_key(|listed| listed.publication.address());
        json(write::object(|json| {
            json.objects("domains", &all, |json, one| write_domain(json, one, now));
        }))
    })
    .await
}
