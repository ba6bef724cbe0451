//! Explains why a domain is not served, or has no certificate.

use super::Ingress;
use crate::api::{RoutingAlert, RoutingAlertKind, ServedCertificate, Validity};
use crate::definition::{App, PathId, Tls, Version};
use crate::routing::network::POLLING;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_core::time::{Now, Time, Wall};

/// A certificate causes a warning in the last sixth of its lifetime, but at most this long before
/// it expires.
const WARNING_MILLIS_MAX: i64 = 21 * 24 * 3_600 * 1_000;

fn alert(kind: RoutingAlertKind, app: Option<&PathId>, text: String) -> RoutingAlert {
    let app = app.cloned();
    RoutingAlert {
        kind,
        app,
        balancer: None,
        text,
        is_critical: false,
    }
}

/// Formats a time in UTC, without fractions of a second.
pub fn time(at: Wall) -> String {
    let text = format!("{}", Version(Wall(at.0 - at.0.rem_euclid(1_000))));
    text.replace(".000", "")
}

/// The warning for a certificate that expires soon or has expired.
fn expiry(domain: &str, validity: Validity, now: Wall) -> Option<String> {
    let earliest = Wall(validity.until.0.saturating_sub(WARNING_MILLIS_MAX));
    if now < validity.after_sixths(5).max(earliest) {
        return None;
    }
    let verb = if now < validity.until {
        "expires"
    } else {
        "expired"
    };
    let until = time(validity.until);
    Some(format!("The certificate of {domain} {verb} at {until}."))
}

impl Ingress {
    /// Whether a host is marked as a load balancer, or one that serves `publish` has reported.
    pub fn has_balancers(&self) -> bool {
        !self.host_services.balancers.is_empty() || !self.reports.is_empty()
    }

    /// Whether a marked host has recently reported that its load balancer runs.
    pub fn has_running_host(&self, now: Time) -> bool {
        let mut contacts = self.contacts.values();
        contacts.any(|(polled_at, problem)| now.since(*polled_at) < POLLING && problem.is_none())
    }

    /// The problems of marked hosts.
    pub fn host_alerts(&self, now: Time) -> Vec<RoutingAlert> {
        let mut alerts = Vec::new();
        for (host, (polled_at, problem)) in &self.contacts {
            let name = &self.host_services.balancers[host].hostname;
            let text = if now.since(*polled_at) >= POLLING {
                format!(
                    "The load balancer's host {name} does not report. Check that its agent runs, \
                     or run `tepui balancer remove {name}`."
                )
            } else if let Some(problem) = problem {
                format!("The load balancer on {name} does not run: {problem}")
            } else {
                continue;
            };
            alerts.push(RoutingAlert {
                balancer: Some(name.clone()),
                ..alert(RoutingAlertKind::Route, None, text)
            });
        }
        alerts
    }

    /// What load balancers have left out, and their certificates that expire soon. Equal problems
    /// of several load balancers appear once. `is_wanted` selects the apps.
    pub fn reported_alerts(
        &self,
        now: Wall,
        is_wanted: &dyn Fn(Option<&PathId>) -> bool,
    ) -> Vec<RoutingAlert> {
        let mut problems: BTreeMap<(Option<&PathId>, &str), Vec<&str>> = BTreeMap::new();
        let mut expiring = BTreeSet::new();
        for (name, report) in &self.reports {
            // The name of `tepui haproxy` starts with its host.
            let host = name.split('/').next().unwrap_or_default();
            for (app, text) in &report.problems {
                if is_wanted(app.as_ref()) {
                    problems.entry((app.as_ref(), text)).or_default().push(host);
                }
            }
            for served in &report.certificates {
                if is_wanted(Some(&served.app))
                    && let Some(text) = expiry(&served.domain, served.validity, now)
                    // `app_alerts` covers automatic certificates.
                    && self.domains.tls(&served.domain) != Tls::Automatic
                    // A load balancer may still serve the certificate of a removed domain.
                    && !self.was_automatic(served)
                {
                    expiring.insert((&served.app, text));
                }
            }
        }
        let mut alerts = Vec::new();
        for ((app, text), hosts) in problems {
            let balancer = (hosts.len() == 1).then(|| String::from(hosts[0]));
            let source = match &balancer {
                Some(host) => format!("The load balancer on {host} reports"),
                None => format!("{} load balancers report", hosts.len()),
            };
            let text = format!("{source}: {}.", text.trim_end_matches('.'));
            alerts.push(RoutingAlert {
                balancer,
                ..alert(RoutingAlertKind::Route, app, text)
            });
        }
        for (app, text) in expiring {
            let text = format!("{text} Store a new one with `tepui secret set`.");
            alerts.push(alert(RoutingAlertKind::Certificate, Some(app), text));
        }
        alerts
    }

    /// Whether the certificate is one that the cluster has ordered.
    fn was_automatic(&self, served: &ServedCertificate) -> bool {
        let order = self.orders.get(&served.domain);
        order.is_some_and(|order| order.validity == Some(served.validity))
    }

    /// The problems with an app's `publish` that the scheduler finds itself.
    pub fn app_alerts(&self, app: &App, now: Now) -> Vec<RoutingAlert> {
        let mut alerts = Vec::new();
        let id = &app.id;
        let mut domains = BTreeSet::new();
        for publication in &app.routing.published {
            if let Some(conflict) = self.domains.conflict(id, publication) {
                let why = conflict.explain(id, publication);
                let text = format!("{} gets no traffic. {why}", publication.address());
                alerts.push(alert(RoutingAlertKind::Route, Some(id), text));
            } else if let Some(site) = publication.site() {
                domains.insert(&site.domain);
            }
        }
        for domain in domains {
            if let Some(text) = self.why_no_certificate(domain, now.wall) {
                alerts.push(alert(RoutingAlertKind::Certificate, Some(id), text));
            }
        }
        alerts
    }

    /// Explains why a domain's automatic certificate is missing or is not being renewed.
    fn why_no_certificate(&self, domain: &str, now: Wall) -> Option<String> {
        if self.domains.tls(domain) != Tls::Automatic {
            return None;
        }
        let order = self.orders.get(domain)?;
        let expiry = order
            .validity
            .and_then(|validity| expiry(domain, validity, now));
        if self.acme.is_none() {
            return expiry.map(|text| format!("{text} Run `tepui acme enable` to renew it."));
        }
        let Some(error) = &order.error else {
            let advice = format!("Run `tepui acme retry {domain}` to renew it now.");
            return expiry.map(|text| format!("{text} {advice}"));
        };
        let state = match (expiry, order.validity) {
            (Some(text), _) => format!("{text} Its renewal fails"),
            (None, Some(_)) => format!("The renewal of the certificate of {domain} fails"),
            (None, None) => format!("{domain} has no certificate yet"),
        };
        let mut text = format!("{state}: {}.", error.trim_end_matches('.'));
        if now < order.not_before {
            text.push_str(&format!(
                " The next attempt is at {}, or after `tepui acme retry {domain}`.",
                time(order.not_before)
            ));
        }
        Some(text)
    }
}
