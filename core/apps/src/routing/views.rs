//! Read-only queries about the cluster network, routes and certificates, and the hints for them.
//! The methods of [`crate::Services`] with the same names describe the results.

use super::{Apps, Routing};
use crate::api::{
    Acme, CertificateOrder, NetworkHost, Route, RoutingAlert, RoutingAlertKind, ServedCertificate,
};
use crate::balancer_labels::{self, PortLabels};
use crate::catalog::Proposal;
use crate::definition::{App, Definition, PathId, Tls, Version as AppVersion};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::model::{HostRef, HostServices};
use tepui_core::time::Now;
use tepui_network::{Settings, Update, Version, View, Zone};

const HINTS_MAX: usize = 100;

/// How many forbidden ports of one app get a warning.
const PORT_WARNINGS_MAX: usize = 10;

/// How many alerts `why` shows for one app.
const ALERTS_IN_WHY_MAX: usize = 3;

/// How many earlier versions of an app are searched for valid labels, or for a task's port.
const HISTORY_MAX: usize = 50;

const NO_BALANCER: &str = "No load balancer serves its `publish`. An administrator can run \
                           `tepui balancer add HOST`.";

const NO_RUNNING_BALANCER: &str =
    "No load balancer runs, so it gets no traffic. `tepui balancer` shows the cause.";

const NETWORK_DISABLED: &str =
    "The cluster network is disabled. An administrator can run `tepui network enable`.";

impl Routing {
    pub fn network(&self) -> &View {
        self.network.view()
    }

    pub fn network_update(&self, host: &HostRef, applied: Option<Version>) -> Update {
        let network = &self.network;
        Update {
            subnet: network.subnet_of(host),
            ..network.feed().since(applied)
        }
    }

    pub fn network_hosts(&self, now: Now) -> Vec<NetworkHost> {
        self.network.hosts(now.mono)
    }

    pub fn host_services(&self) -> &HostServices {
        self.ingress.host_services()
    }

    pub fn acme(&self) -> Option<&Acme> {
        self.ingress.acme()
    }

    pub fn certificate_orders(&self) -> &BTreeMap<String, CertificateOrder> {
        self.ingress.orders()
    }

    pub fn served_certificates(&self) -> impl Iterator<Item = &ServedCertificate> {
        self.ingress.served_certificates()
    }

    pub fn balancer_notes(&self, name: &str) -> &[String] {
        self.ingress.notes(name)
    }

    pub fn due_certificates(&self, now: Now, apps: Apps<'_>) -> Vec<String> {
        self.ingress.due_orders(now.wall, apps.secrets)
    }

    pub fn owner_of(&self, domain: &str) -> Option<&Zone> {
        self.ingress.domains.owner_of(domain)
    }

    pub fn published_apps(&self) -> Vec<PathId> {
        self.ingress.domains.apps().into_iter().cloned().collect()
    }

    pub fn routes(&self, id: &PathId, apps: Apps<'_>) -> Vec<Route> {
        match apps.catalog.app(id) {
            Some(definition) => self.ingress.routes(id, &definition.app),
            None => Vec::new(),
        }
    }

    pub fn balancer_routes(&self, id: &PathId, apps: Apps<'_>) -> Vec<Route> {
        let mut routes = self.routes(id, apps);
        let awaited = apps.not_yet_served_by(id);
        routes.retain(|route| !awaited.contains(&&route.publication));
        for publication in apps.still_served_by(id) {
            routes.push(self.ingress.earlier_route(publication));
        }
        if let Some(change) = apps.deployments.change_of(id)
            && let Some(previous) = &change.before
        {
            routes.extend(self.ingress.released_routes(&previous.app));
        }
        if routes.is_empty() {
            return routes;
        }
        for (version, adopting) in apps.versions_of_outdated_tasks(id) {
            for route in &mut routes {
                let address = route.publication.address();
                let mut published = adopting.app.routing.published.iter();
                if let Some(same) = published.find(|other| other.address() == address) {
                    route.earlier_targets.insert(version, same.target.clone());
                }
            }
        }
        routes
    }

    pub fn routing_alerts(&self, now: Now, apps: Apps<'_>) -> Vec<RoutingAlert> {
        let mut alerts = Vec::new();
        for (_, text) in self.network.problems(now.mono) {
            let kind = RoutingAlertKind::Network;
            alerts.push(RoutingAlert {
                kind,
                app: None,
                balancer: None,
                text,
                is_critical: false,
            });
        }
        alerts.extend(self.ingress.host_alerts(now.mono));
        let exists = |app: Option<&PathId>| app.is_none_or(|id| apps.catalog.app(id).is_some());
        alerts.extend(self.ingress.reported_alerts(now.wall, &exists));
        let mut exposed = self.ingress.domains.apps();
        exposed.extend(self.ingress.labelled.apps_with_ports());
        for id in exposed {
            if let Some(definition) = apps.catalog.app(id) {
                alerts.extend(self.alerts_of_publish(&definition.app, now, apps));
            }
        }
        alerts
    }

    fn alerts_of_publish(&self, app: &App, now: Now, apps: Apps<'_>) -> Vec<RoutingAlert> {
        let mut alerts = self.ingress.app_alerts(app, now);
        let has_running = !apps.balancers.is_empty() || self.ingress.has_running_host(now.mono);
        if !app.routing.published.is_empty() && !has_running {
            let text = if self.has_balancers(apps) {
                NO_RUNNING_BALANCER
            } else {
                NO_BALANCER
            };
            alerts.push(RoutingAlert {
                kind: RoutingAlertKind::Route,
                app: Some(app.id.clone()),
                balancer: None,
                text: text.into(),
                // A suspended app would not answer anyway.
                is_critical: app.instances > 0,
            });
        }
        for text in apps.forbidden_port_warnings(app) {
            alerts.push(RoutingAlert {
                kind: RoutingAlertKind::Route,
                app: Some(app.id.clone()),
                balancer: None,
                text,
                is_critical: false,
            });
        }
        alerts
    }

    fn has_balancers(&self, apps: Apps<'_>) -> bool {
        self.ingress.has_balancers() || !apps.balancers.is_empty()
    }

    pub fn why_not_reachable(&self, now: Now, id: &PathId, apps: Apps<'_>) -> Option<String> {
        let app = &apps.catalog.app(id)?.app;
        let mut alerts = self.alerts_of_publish(app, now, apps);
        let is_published = !app.routing.published.is_empty();
        let is_wanted = |other: Option<&PathId>| match other {
            Some(other) => other == id,
            None => is_published || balancer_labels::host_names(&app.labels).next().is_some(),
        };
        alerts.extend(self.ingress.reported_alerts(now.wall, &is_wanted));
        if is_published {
            alerts.extend(self.ingress.host_alerts(now.mono));
        }
        let mut texts: Vec<String> = alerts.into_iter().map(|alert| alert.text).collect();
        if app.network.is_cluster() && self.network().settings().is_none() {
            // A rollback has restored the app after the network was disabled.
            texts.push(NETWORK_DISABLED.into());
        } else if app.network.is_cluster() {
            let instances = self.network().instances_of(id.as_str());
            let used: BTreeSet<_> = instances
                .map(|(address, _)| Settings::host_subnet_of(address))
                .collect();
            // While instances are missing, any host's problem may be the cause.
            let is_short = apps.services.get(id)?.missing() > 0;
            for (subnet, text) in self.network.problems(now.mono) {
                if is_short || used.contains(&subnet) {
                    texts.push(text);
                }
            }
        }
        if texts.len() > ALERTS_IN_WHY_MAX {
            let more = texts.len() - ALERTS_IN_WHY_MAX;
            texts.truncate(ALERTS_IN_WHY_MAX);
            texts.push(format!("`tepui status --json` lists {more} more."));
        }
        if texts.is_empty() {
            None
        } else {
            Some(texts.join(" "))
        }
    }

    /// Warns about what load balancers will not serve after a change.
    pub fn hints(&self, proposal: &Proposal, apps: Apps<'_>) -> Vec<String> {
        let mut hints = Vec::new();
        for after in proposal.apps.iter().filter_map(|app| app.after.as_ref()) {
            let mut texts = self.label_hints(&after.app, apps);
            texts.extend(self.publish_hints(&after.app, apps));
            texts.extend(apps.forbidden_port_warnings(&after.app));
            let id = &after.app.id;
            hints.extend(texts.into_iter().map(|text| format!("{id}: {text}")));
        }
        hints.truncate(HINTS_MAX);
        hints
    }

    fn label_hints(&self, app: &App, apps: Apps<'_>) -> Vec<String> {
        let mut hints = Vec::new();
        // Other load balancers, such as marathon-lb, read the same labels by their own rules.
        if !self.has_balancers(apps) {
            return hints;
        }
        for error in invalid_labels(app) {
            hints.push(format!(
                "{error}. Load balancers keep using the app's last valid labels, if it had any."
            ));
        }
        for key in app.labels.keys() {
            if balancer_labels::is_unsupported(&app.labels, key) {
                let key = crate::plain_text(key);
                hints.push(format!("`tepui haproxy` ignores the label {key}."));
            }
        }
        let own = Zone::of_app(app.id.as_str());
        for host in balancer_labels::host_names(&app.labels) {
            let owner = self.ingress.domains.owner_of(&host);
            if owner.is_some_and(|owner| *owner != own) {
                hints.push(format!(
                    "{host} belongs to another top-level group, so load balancers ignore it in \
                     this app's labels."
                ));
            }
        }
        hints
    }

    fn publish_hints(&self, app: &App, apps: Apps<'_>) -> Vec<String> {
        let mut hints = Vec::new();
        if !app.routing.published.is_empty() && !self.has_balancers(apps) {
            hints.push(NO_BALANCER.into());
        }
        let mut sites = app.routing.sites();
        if self.ingress.acme().is_none()
            && let Some(site) = sites.find(|site| site.tls == Tls::Automatic)
        {
            hints.push(format!(
                "{} gets no certificate until an administrator runs `tepui acme enable`. To serve \
                 only HTTP, set `tls: none`.",
                site.domain
            ));
        }
        let secrets = apps.secrets;
        for name in app.certificate_secrets() {
            if secrets.is_known() && secrets.get(name).is_none() {
                let name = crate::plain_text(name);
                hints.push(format!(
                    "the secret {name} for its certificate does not exist. Create it with `tepui \
                     secret set {name}`."
                ));
            }
        }
        hints
    }
}

impl Apps<'_> {
    pub fn fallback_labels(self, id: &PathId) -> Option<BTreeMap<String, String>> {
        let is_valid = |app: &App| invalid_labels(app).next().is_none();
        if is_valid(&self.catalog.app(id)?.app) {
            return None;
        }
        let valid = self.history(id).find(|one| is_valid(&one.app))?;
        let mut labels = valid.app.labels.clone();
        labels.retain(|key, _| key.starts_with("HAPROXY_"));
        // Without such labels there was no route to keep, and a load balancer without a group
        // would expose the ports that the invalid labels may have been meant to hide.
        if labels.is_empty() {
            return None;
        }
        Some(labels)
    }

    /// For each version from which an outdated task was launched: the last version under which that
    /// task was current. Its `publish` may have been corrected without a restart.
    fn versions_of_outdated_tasks(self, id: &PathId) -> BTreeMap<AppVersion, Arc<Definition>> {
        let mut found = BTreeMap::new();
        let tasks = self.services.get(id).into_iter();
        let outdated = tasks.flat_map(|service| service.tasks().members(|class| class.is_outdated));
        for task in outdated {
            found.entry(task.definition.version).or_insert_with(|| {
                let adopting = self.history(id).find(|one| one.adopts(&task.definition));
                adopting.unwrap_or_else(|| Arc::clone(&task.definition))
            });
        }
        found
    }

    /// The newest stored versions of an app, newest first.
    fn history(self, id: &PathId) -> impl Iterator<Item = Arc<Definition>> {
        let versions = self.catalog.app_versions(id).unwrap_or_default();
        let newest = versions.iter().rev().take(HISTORY_MAX);
        newest.filter_map(move |version| self.catalog.archive.get(id, *version))
    }

    /// A warning for each port that an app has kept although apps may no longer publish it.
    fn forbidden_port_warnings(self, app: &App) -> Vec<String> {
        let config = self.config;
        let warning = |port| {
            let why = config.why_not_publishable(port);
            format!("It still publishes port {port}. {why}")
        };
        let ports = config.forbidden_ports(app).into_iter();
        ports.take(PORT_WARNINGS_MAX).map(warning).collect()
    }
}

/// The first invalid `HAPROXY_*` label of each of an app's ports, and the misspelled ones.
fn invalid_labels(app: &App) -> impl Iterator<Item = balancer_labels::InvalidLabel> {
    let has_labels = app.labels.keys().any(|key| key.starts_with("HAPROXY_"));
    let count = if has_labels { app.ports.len() } else { 0 };
    let invalid = (0..count).filter_map(|index| PortLabels::read(&app.labels, index).err());
    invalid.chain(balancer_labels::misspelled(&app.labels))
}
