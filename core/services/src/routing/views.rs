//! Read-only queries and checks about the cluster network, routes and certificates, and the hints
//! for them.

use super::Services;
use crate::api::{
    Acme, CertificateOrder, Change, Error, NetworkHost, Problem, Route, RoutingAlert,
    RoutingAlertKind, RoutingRequest, ServedCertificate,
};
use crate::balancer_labels::{self, PortLabels};
use crate::catalog::Proposal;
use crate::definition::{App, Definition, PathId, Tls, Version as AppVersion};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::AgentId;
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

const NETWORK_DISABLED: &str =
    "The cluster network is disabled. An administrator can run `tepui network enable`.";

impl Services {
    /// The cluster network as hosts see it.
    #[must_use]
    pub fn network(&self) -> &View {
        self.shared.network.view()
    }

    /// The answer to a host's poll: what has changed since the version `applied`.
    #[must_use]
    pub fn network_update(&self, host: &HostRef, applied: Option<Version>) -> Update {
        let network = &self.shared.network;
        Update {
            subnet: network.subnet_of(host),
            ..network.feed().since(applied)
        }
    }

    /// The hosts on the cluster network, in the order of their subnets.
    #[must_use]
    pub fn network_hosts(&self, now: Now) -> Vec<NetworkHost> {
        self.shared.network.hosts(now.mono)
    }

    /// The agents on which no new instance of `app` is placed, whatever its constraints allow.
    #[must_use]
    pub fn excluded_agents(&self, app: &App) -> BTreeSet<AgentId> {
        self.shared.excluded_agents(app)
    }

    /// Whether the network is enabled, and which hosts are marked as load balancers.
    #[must_use]
    pub fn host_services(&self) -> &HostServices {
        self.ingress.host_services()
    }

    /// The account at the ACME CA.
    #[must_use]
    pub fn acme(&self) -> Option<&Acme> {
        self.ingress.acme()
    }

    /// The state of the automatic certificates, by domain.
    #[must_use]
    pub fn certificate_orders(&self) -> &BTreeMap<String, CertificateOrder> {
        self.ingress.orders()
    }

    /// The certificates that load balancers have reported, once for each load balancer.
    pub fn served_certificates(&self) -> impl Iterator<Item = &ServedCertificate> {
        self.ingress.served_certificates()
    }

    /// The notes in the latest report of the load balancer with this name.
    #[must_use]
    pub fn balancer_notes(&self, name: &str) -> &[String] {
        self.ingress.notes(name)
    }

    /// Whether load balancers must treat every peer that is not a trusted proxy as the client, and
    /// replace its `X-Real-IP`. An older cluster may rely on that header from an undeclared proxy.
    #[must_use]
    pub fn replaces_real_ip(&self) -> bool {
        self.shared.config.defaults.has_0_4()
    }

    /// Fills in what a request leaves to the cluster's defaults.
    ///
    /// The address of a load balancer is stored, so that a later change of the defaults opens no
    /// port on IPv6, where the host's firewall may have no rules.
    pub(super) fn with_defaults(&self, mut request: RoutingRequest) -> RoutingRequest {
        if let RoutingRequest::SetBalancer(_, Some(balancer)) = &mut request
            && balancer.ip.is_none()
            && self.shared.config.defaults.has_0_4()
        {
            balancer.ip = Some("::".into());
        }
        request
    }

    /// Rejects a change that gives an app a port that apps may not publish. An app that has such a
    /// port already keeps it, so that it can still be changed.
    pub(super) fn check_published_ports(
        &self,
        change: &Change,
        proposal: &Proposal,
    ) -> Result<(), Error> {
        // Restoring an app must always be possible. Its port then causes an alert.
        if matches!(
            change,
            Change::Rollback(_) | Change::AutoRevert(_) | Change::Attach { .. }
        ) {
            return Ok(());
        }
        let config = &self.shared.config;
        let is_one_app = matches!(change, Change::Apps { apps, .. } if apps.len() == 1);
        let mut problems = Vec::new();
        for app in &proposal.apps {
            let Some(after) = &app.after else { continue };
            let kept = match &app.before {
                Some(before) => config.forbidden_ports(&before.app),
                None => BTreeSet::new(),
            };
            let wanted = config.forbidden_ports(&after.app);
            let Some(&port) = wanted.difference(&kept).next() else {
                continue;
            };
            let why = config.why_not_publishable(port);
            problems.push(if !is_one_app {
                Problem::new("/", format!("{}: {why}", app.id))
            } else if balancer_labels::ports(&after.app.labels).any(|own| own == port) {
                Problem::new("/labels", why)
            } else {
                Problem::new("/publish", why)
            });
        }
        if problems.is_empty() {
            Ok(())
        } else {
            Err(Error::Invalid(problems))
        }
    }

    /// A warning for each port that an app has kept although apps may no longer publish it.
    fn forbidden_port_warnings(&self, app: &App) -> Vec<String> {
        let config = &self.shared.config;
        let warning = |port| {
            let why = config.why_not_publishable(port);
            format!("It still publishes port {port}. {why}")
        };
        let ports = config.forbidden_ports(app).into_iter();
        ports.take(PORT_WARNINGS_MAX).map(warning).collect()
    }

    /// The domains whose certificate the driver must order now, the most urgent first. A domain
    /// whose self-check failed stays in this list, so the driver must pace those checks.
    #[must_use]
    pub fn due_certificates(&self, now: Now) -> Vec<String> {
        self.ingress.due_orders(now.wall, &self.shared.secrets)
    }

    /// The apps that have `publish`.
    #[must_use]
    pub fn published_apps(&self) -> Vec<PathId> {
        self.ingress.domains.apps().into_iter().cloned().collect()
    }

    /// The entries of an app's `publish` that conflict with no other app.
    #[must_use]
    pub fn routes(&self, id: &PathId) -> Vec<Route> {
        match self.catalog.app(id) {
            Some(definition) => self.ingress.routes(id, &definition.app),
            None => Vec::new(),
        }
    }

    /// What load balancers receive for an app now: its [routes](Self::routes), and during a
    /// deployment also those that the deployment removes. A site thus stays up if the deployment
    /// fails and is rolled back.
    #[must_use]
    pub fn balancer_routes(&self, id: &PathId) -> Vec<Route> {
        let mut routes = self.routes(id);
        if let Some(running) = self.deployments.locking(id)
            && let Ok(index) = running.plan.apps.binary_search_by(|app| app.id.cmp(id))
            && let Some(previous) = &running.plan.apps[index].before
        {
            routes.extend(self.ingress.released_routes(&previous.app));
        }
        if routes.is_empty() {
            return routes;
        }
        for (version, adopting) in self.versions_of_outdated_tasks(id) {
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

    /// For each version from which an outdated task was launched: the last version under which that
    /// task was current. Its `publish` may have been corrected without a restart.
    fn versions_of_outdated_tasks(&self, id: &PathId) -> BTreeMap<AppVersion, Arc<Definition>> {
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
    fn history(&self, id: &PathId) -> impl Iterator<Item = Arc<Definition>> {
        let versions = self.catalog.app_versions(id).unwrap_or_default();
        let newest = versions.iter().rev().take(HISTORY_MAX);
        newest.filter_map(|version| self.catalog.archive.get(id, *version))
    }

    /// If an app's `HAPROXY_*` labels are invalid or misspelled: the labels of its newest version
    /// with valid ones. Load balancers use those instead, so that a typo does not take a site
    /// offline.
    #[must_use]
    pub fn fallback_labels(&self, id: &PathId) -> Option<BTreeMap<String, String>> {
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

    /// All problems of the cluster network, routes and certificates.
    #[must_use]
    pub fn routing_alerts(&self, now: Now) -> Vec<RoutingAlert> {
        let mut alerts = Vec::new();
        for (_, text) in self.shared.network.problems(now.mono) {
            let kind = RoutingAlertKind::Network;
            alerts.push(RoutingAlert {
                kind,
                app: None,
                text,
            });
        }
        alerts.extend(self.ingress.host_alerts(now.mono));
        let exists = |app: Option<&PathId>| app.is_none_or(|id| self.catalog.app(id).is_some());
        alerts.extend(self.ingress.reported_alerts(now.wall, &exists));
        let mut exposed = self.ingress.domains.apps();
        exposed.extend(self.ingress.labelled.apps_with_ports());
        for id in exposed {
            if let Some(definition) = self.catalog.app(id) {
                alerts.extend(self.alerts_of_publish(&definition.app, now));
            }
        }
        alerts
    }

    fn alerts_of_publish(&self, app: &App, now: Now) -> Vec<RoutingAlert> {
        let mut alerts = self.ingress.app_alerts(app, now);
        if !app.routing.published.is_empty() && !self.has_balancers() {
            alerts.push(RoutingAlert {
                kind: RoutingAlertKind::Route,
                app: Some(app.id.clone()),
                text: NO_BALANCER.into(),
            });
        }
        for text in self.forbidden_port_warnings(app) {
            alerts.push(RoutingAlert {
                kind: RoutingAlertKind::Route,
                app: Some(app.id.clone()),
                text,
            });
        }
        alerts
    }

    fn has_balancers(&self) -> bool {
        self.ingress.has_balancers() || !self.shared.balancers.is_empty()
    }

    /// Explains what keeps traffic from reaching an app. This is not part of [`Self::why`], because
    /// its cost grows with the reports of hosts and load balancers.
    #[must_use]
    pub fn why_not_reachable(&self, now: Now, id: &PathId) -> Option<String> {
        let app = &self.catalog.app(id)?.app;
        let mut alerts = self.alerts_of_publish(app, now);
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
            let is_short = self.services.get(id)?.missing() > 0;
            for (subnet, text) in self.shared.network.problems(now.mono) {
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
    pub(super) fn routing_hints(&self, proposal: &Proposal) -> Vec<String> {
        let mut hints = Vec::new();
        for after in proposal.apps.iter().filter_map(|app| app.after.as_ref()) {
            let mut texts = self.label_hints(&after.app);
            texts.extend(self.publish_hints(&after.app));
            texts.extend(self.forbidden_port_warnings(&after.app));
            let id = &after.app.id;
            hints.extend(texts.into_iter().map(|text| format!("{id}: {text}")));
        }
        hints.truncate(HINTS_MAX);
        hints
    }

    fn label_hints(&self, app: &App) -> Vec<String> {
        let mut hints = Vec::new();
        // Other load balancers, such as marathon-lb, read the same labels by their own rules.
        if !self.has_balancers() {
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

    fn publish_hints(&self, app: &App) -> Vec<String> {
        let mut hints = Vec::new();
        if !app.routing.published.is_empty() && !self.has_balancers() {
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
        let secrets = &self.shared.secrets;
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

/// The first invalid `HAPROXY_*` label of each of an app's ports, and the misspelled ones.
fn invalid_labels(app: &App) -> impl Iterator<Item = balancer_labels::InvalidLabel> {
    let has_labels = app.labels.keys().any(|key| key.starts_with("HAPROXY_"));
    let count = if has_labels { app.ports.len() } else { 0 };
    let invalid = (0..count).filter_map(|index| PortLabels::read(&app.labels, index).err());
    invalid.chain(balancer_labels::misspelled(&app.labels))
}
