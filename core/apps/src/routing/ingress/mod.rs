//! Ingress: which hosts run load balancers, which group owns each domain, and the certificates.

mod alerts;
mod certificates;
mod domains;
mod labels;
mod ports;
mod released;

pub use alerts::time;
pub use domains::{Domains, Reach, wildcard_of};
pub use labels::Labelled;
pub use ports::{InvalidPortList, PortList};

use crate::api::{Acme, BalancerReport, CertificateOrder, Error, Route, ServedCertificate};
use crate::definition::{App, PathId, Publication, Tls};
use crate::keys::{self, ACME, ACME_DIRECTORY, CERTIFICATE, HOST_SERVICES};
use crate::{ACME_SECRET_PREFIX, Writes, plain_text};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::IpAddr;
use ipnet::IpNet;
use released::Released;
use serde::{Deserialize, Serialize};
use tepui_core::model::{BalancerHost, HostRef, HostServices};
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Time;
use tepui_core::wire::{self, DecodeError};

/// Every heartbeat to an agent lists the marked hosts, so there can be only a few.
const BALANCER_HOSTS_MAX: usize = 32;
const TRUSTED_PROXIES_MAX: usize = 32;

/// How many problems, and how many certificates, are kept from one load balancer's report.
const REPORTED_MAX: usize = 10_000;
const NOTES_MAX: usize = 10;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ingress {
    pub domains: Domains,
    #[serde(default)]
    pub released: Released,
    host_services: HostServices,
    acme: Option<Acme>,
    /// The directory of the CA that was configured last, even if ACME is disabled now.
    acme_directory: Option<String>,
    orders: BTreeMap<String, CertificateOrder>,
    /// For each marked host: when it last polled or was marked, and why its load balancer does not
    /// run.
    contacts: BTreeMap<HostRef, (Time, Option<String>)>,
    /// The latest report of each registered load balancer.
    reports: BTreeMap<Arc<str>, BalancerReport>,
    #[serde(skip)]
    pub labelled: Labelled,
}

#[cfg(test)]
pub fn trace(tracer: &mut tepui_schema::Tracer) {
    tracer.trace::<HostServices>(HOST_SERVICES);
    tracer.trace::<Acme>(ACME);
    tracer.trace::<String>(ACME_DIRECTORY);
    tracer.trace::<CertificateOrder>(CERTIFICATE);
    tracer.trace::<tepui_network::Zone>(keys::DOMAIN);
}

#[cfg(test)]
pub fn trace_released(tracer: &mut tepui_schema::Tracer) {
    tracer.trace::<released::ReleasedName>(keys::RELEASED_DOMAIN);
}

/// Checks the settings that the host passes to HAProxy.
fn validate(balancer: &BalancerHost) -> Result<(), Error> {
    if balancer
        .ip
        .as_ref()
        .is_some_and(|ip| ip.parse::<IpAddr>().is_err())
    {
        return Err(Error::invalid("/ip", "must be an IP address"));
    }
    let (http, https) = (balancer.http_port, balancer.https_port);
    if http == 0 || https == 0 || http == https {
        let message = "the ports for HTTP and HTTPS must differ, and be from 1 to 65535";
        return Err(Error::invalid("/httpPort", message));
    }
    let is_range = |text: &String| text.parse::<IpNet>().is_ok() || text.parse::<IpAddr>().is_ok();
    let proxies = &balancer.trusted_proxies;
    if proxies.len() > TRUSTED_PROXIES_MAX || !proxies.iter().all(is_range) {
        let message = format!(
            "must be at most {TRUSTED_PROXIES_MAX} addresses or subnets, such as 10.0.0.0/24"
        );
        return Err(Error::invalid("/trustedProxies", message));
    }
    Ok(())
}

impl Ingress {
    /// Loads the stored state. `apps` are the latest definitions of all apps.
    pub fn restore<'a>(
        now: Time,
        entries: &Entries,
        apps: impl Iterator<Item = &'a App>,
    ) -> Result<Ingress, DecodeError> {
        let apps = Vec::from_iter(apps);
        let mut ingress = Ingress {
            domains: Domains::restore(entries, apps.iter().copied())?,
            released: Released::restore(entries)?,
            labelled: Labelled::of(apps.into_iter()),
            ..Ingress::default()
        };
        if let Some(bytes) = entries.get(HOST_SERVICES) {
            ingress.host_services = wire::decode(bytes)?;
        }
        for host in ingress.host_services.balancers.keys() {
            ingress.contacts.insert(host.clone(), (now, None));
        }
        if let Some(bytes) = entries.get(ACME) {
            ingress.acme = Some(wire::decode(bytes)?);
        }
        if let Some(bytes) = entries.get(ACME_DIRECTORY) {
            ingress.acme_directory = Some(wire::decode(bytes)?);
        }
        for (domain, bytes) in keys::with_prefix(entries, CERTIFICATE) {
            ingress.orders.insert(domain.into(), wire::decode(bytes)?);
        }
        Ok(ingress)
    }

    /// Builds the indices, which are not serialised. `apps` are the latest definitions of all apps.
    pub fn rebuild_indices<'a>(&mut self, apps: impl Iterator<Item = &'a App>) {
        self.domains.rebuild_indices();
        self.labelled = Labelled::of(apps);
    }

    /// Whether the indices match `apps`, the latest definitions of all apps.
    pub fn has_exact_indices<'a>(&self, apps: impl Iterator<Item = &'a App>) -> bool {
        let mut domains = self.domains.clone();
        domains.rebuild_indices();
        domains == self.domains && Labelled::of(apps) == self.labelled
    }

    /// Formats the stored state, for comparisons in simulations.
    pub fn lasting_state(&self) -> String {
        let Ingress {
            domains,
            released,
            host_services,
            acme,
            acme_directory,
            orders,
            ..
        } = self;
        format!("{domains:?} {released:?} {host_services:?} {acme:?} {acme_directory:?} {orders:?}")
    }

    pub fn host_services(&self) -> &HostServices {
        &self.host_services
    }

    /// The entry is never deleted: agents stop a service only if they are told so explicitly.
    fn store_host_services(&self, writes: &mut Writes) {
        writes.put(HOST_SERVICES.into(), wire::encode(&self.host_services));
    }

    /// Tells agents whether the cluster network is enabled.
    pub fn announce_network(&mut self, is_enabled: bool, writes: &mut Writes) {
        self.host_services.has_network = is_enabled;
        self.store_host_services(writes);
    }

    /// Fails if the host cannot be marked as a load balancer with these settings.
    pub fn check_balancer(&self, host: &HostRef, balancer: &BalancerHost) -> Result<(), Error> {
        validate(balancer)?;
        let all = &self.host_services.balancers;
        if all.len() >= BALANCER_HOSTS_MAX && !all.contains_key(host) {
            let message = format!("At most {BALANCER_HOSTS_MAX} hosts can be load balancers.");
            return Err(Error::invalid("/host", message));
        }
        Ok(())
    }

    /// Marks a host as a load balancer, or removes the mark.
    pub fn set_balancer(
        &mut self,
        host: HostRef,
        balancer: Option<BalancerHost>,
        now: Time,
        writes: &mut Writes,
    ) -> Result<(), Error> {
        if let Some(balancer) = &balancer {
            self.check_balancer(&host, balancer)?;
        }
        let all = &mut self.host_services.balancers;
        if let Some(mut balancer) = balancer {
            balancer.hostname = plain_text(&balancer.hostname);
            all.insert(host.clone(), balancer);
            self.contacts.insert(host, (now, None));
        } else if all.remove(&host).is_some() {
            self.contacts.remove(&host);
        } else {
            return Ok(());
        }
        self.store_host_services(writes);
        Ok(())
    }

    /// Records the poll of a host, if it is marked as a load balancer.
    pub fn on_poll(&mut self, host: &HostRef, problem: Option<&str>, now: Time) {
        if let Some(contact) = self.contacts.get_mut(host) {
            *contact = (now, problem.map(plain_text));
        }
    }

    pub fn on_report(&mut self, name: &str, mut report: BalancerReport) {
        report.problems.truncate(REPORTED_MAX);
        report.certificates.truncate(REPORTED_MAX);
        for (_, text) in &mut report.problems {
            *text = plain_text(text);
        }
        report.notes.truncate(NOTES_MAX);
        for text in &mut report.notes {
            *text = plain_text(text);
        }
        for certificate in &mut report.certificates {
            certificate.domain = plain_text(&certificate.domain);
        }
        self.reports.insert(name.into(), report);
    }

    pub fn served_certificates(&self) -> impl Iterator<Item = &ServedCertificate> {
        let reports = self.reports.values();
        reports.flat_map(|report| &report.certificates)
    }

    pub fn notes(&self, name: &str) -> &[String] {
        match self.reports.get(name) {
            Some(report) => &report.notes,
            None => &[],
        }
    }

    pub fn forget_report(&mut self, name: &str) {
        self.reports.remove(name);
    }

    /// The publications of an app that load balancers receive. Those that conflict with another
    /// app are left out.
    pub fn routes(&self, id: &PathId, app: &App) -> Vec<Route> {
        let mut routes = Vec::new();
        for publication in &app.routing.published {
            if self.domains.conflict(id, publication).is_none() {
                routes.push(self.route(publication, self.domains.tls(&publication.name())));
            }
        }
        routes
    }

    /// The routes of an app's previous version that no app publishes any more.
    pub fn released_routes(&self, previous: &App) -> Vec<Route> {
        let mut routes = Vec::new();
        for publication in &previous.routing.published {
            if self.domains.is_available(&previous.id, publication) {
                routes.push(self.earlier_route(publication));
            }
        }
        routes
    }

    /// The route of a publication that only an app's previous version has.
    pub fn earlier_route(&self, publication: &Publication) -> Route {
        let mut tls = self.domains.tls(&publication.name());
        if tls == Tls::Off
            && let Some(site) = publication.site()
        {
            tls = site.tls.clone();
        }
        self.route(publication, tls)
    }

    fn route(&self, publication: &Publication, tls: Tls) -> Route {
        let mut route = Route {
            publication: publication.clone(),
            certificate_secret: None,
            acme_thumbprint: None,
            earlier_targets: BTreeMap::new(),
        };
        match tls {
            Tls::Secret(secret) => route.certificate_secret = Some(secret),
            Tls::Automatic => {
                let name = publication.name();
                // A certificate stays in use after ACME is disabled, until it expires.
                if self.acme.is_some() || self.orders.contains_key(&name) {
                    route.certificate_secret = Some(format!("{ACME_SECRET_PREFIX}{name}"));
                }
                route.acme_thumbprint = self.acme.as_ref().map(|one| one.thumbprint.clone());
            }
            Tls::Off => {}
        }
        route
    }
}
