//! Hosts the [routing machine](crate::routing): passes inputs and queries to it, and applies its
//! orders.

use super::{Services, Turn};
use crate::api::{Acme, CertificateOrder, NetworkHost, Route, RoutingAlert, ServedCertificate};
use crate::catalog::Catalog;
use crate::definition::{App, PathId};
use crate::deployments::Deployments;
use crate::routing::{self, Apps, Input, Order, Routing};
use crate::service::{NETWORK_BALANCER, NetworkAccess, Service, Shared};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use tepui_core::ids::AgentId;
use tepui_core::model::{HostRef, HostServices};
use tepui_core::time::Now;
use tepui_network::{Update, Version, View, Zone};

pub(super) fn view<'a>(
    catalog: &'a Catalog,
    services: &'a BTreeMap<PathId, Service>,
    shared: &'a Shared,
    deployments: &'a Deployments,
) -> Apps<'a> {
    Apps {
        catalog,
        services,
        by_agent: &shared.by_agent,
        deployments,
        balancers: &shared.balancers,
        secrets: &shared.secrets,
        config: &shared.config,
    }
}

impl Services {
    pub(super) fn apps_for_routing(&self) -> Apps<'_> {
        view(
            &self.catalog,
            &self.services,
            &self.shared,
            &self.deployments,
        )
    }

    /// Calls one of the machine's entry points, and applies its orders.
    pub(super) fn with_routing<T>(
        &mut self,
        turn: &mut Turn<'_>,
        act: impl FnOnce(&mut Routing, &mut routing::Turn<'_>) -> T,
    ) -> T {
        let now = turn.now;
        let mut own = routing::Turn {
            now,
            apps: view(
                &self.catalog,
                &self.services,
                &self.shared,
                &self.deployments,
            ),
            step: turn.step,
            orders: Vec::new(),
        };
        let result = act(&mut self.routing, &mut own);
        for order in own.orders {
            match order {
                Order::Converge(id) => {
                    self.touched.insert(id);
                }
                Order::RequestOffers => self.shared.pool.wake(),
                Order::ReleaseKill(task_id) => self.shared.confirm(NETWORK_BALANCER, &task_id, now),
            }
        }
        result
    }

    pub(super) fn tell_routing(&mut self, input: Input<'_>, turn: &mut Turn<'_>) {
        self.with_routing(turn, |routing, turn| routing.handle(input, turn));
    }

    /// Tells the machine about an app, and about its tasks that have changed since the last time.
    pub(super) fn publish(&mut self, id: &PathId, turn: &mut Turn<'_>) {
        let service = self.services.get_mut(id);
        let tasks = service
            .map(Service::take_network_changes)
            .unwrap_or_default();
        self.tell_routing(Input::AppChanged(id, &tasks), turn);
    }

    /// The agents on which no new instance of `app` is placed, whatever its constraints allow.
    #[must_use]
    pub fn excluded_agents(&self, app: &App) -> BTreeSet<AgentId> {
        self.routing.excluded_agents(app)
    }

    /// The cluster network as hosts see it.
    #[must_use]
    pub fn network(&self) -> &View {
        self.routing.network()
    }

    /// The answer to a host's poll: what has changed since the version `applied`.
    #[must_use]
    pub fn network_update(&self, host: &HostRef, applied: Option<Version>) -> Update {
        self.routing.network_update(host, applied)
    }

    /// The hosts on the cluster network, in the order of their subnets.
    #[must_use]
    pub fn network_hosts(&self, now: Now) -> Vec<NetworkHost> {
        self.routing.network_hosts(now)
    }

    /// Whether the network is enabled, and which hosts are marked as load balancers.
    #[must_use]
    pub fn host_services(&self) -> &HostServices {
        self.routing.host_services()
    }

    /// The account at the ACME CA.
    #[must_use]
    pub fn acme(&self) -> Option<&Acme> {
        self.routing.acme().filter(|_| !self.shared.config.is_trial)
    }

    /// The state of the automatic certificates, by domain.
    #[must_use]
    pub fn certificate_orders(&self) -> &BTreeMap<String, CertificateOrder> {
        self.routing.certificate_orders()
    }

    /// The certificates that load balancers have reported, once for each load balancer.
    pub fn served_certificates(&self) -> impl Iterator<Item = &ServedCertificate> {
        self.routing.served_certificates()
    }

    /// The notes in the latest report of the load balancer with this name.
    #[must_use]
    pub fn balancer_notes(&self, name: &str) -> &[String] {
        self.routing.balancer_notes(name)
    }

    /// The domains whose certificate the driver must order now, the most urgent first. A domain
    /// whose self-check failed stays in this list, so the driver must pace those checks.
    #[must_use]
    pub fn due_certificates(&self, now: Now) -> Vec<String> {
        self.routing.due_certificates(now, self.apps_for_routing())
    }

    /// The top-level group that owns a published domain.
    #[must_use]
    pub fn owner_of(&self, domain: &str) -> Option<&str> {
        self.routing.owner_of(domain).map(Zone::as_str)
    }

    /// The apps that have `publish`.
    #[must_use]
    pub fn published_apps(&self) -> Vec<PathId> {
        self.routing.published_apps()
    }

    /// The entries of an app's `publish` that conflict with no other app.
    #[must_use]
    pub fn routes(&self, id: &PathId) -> Vec<Route> {
        self.routing.routes(id, self.apps_for_routing())
    }

    /// What load balancers receive for an app now: its [routes](Self::routes), and during a
    /// deployment also those that the deployment removes. A site thus stays up if the deployment
    /// fails and is rolled back.
    #[must_use]
    pub fn balancer_routes(&self, id: &PathId) -> Vec<Route> {
        self.routing.balancer_routes(id, self.apps_for_routing())
    }

    /// If an app's `HAPROXY_*` labels are invalid or misspelled: the labels of its newest version
    /// with valid ones. Load balancers use those instead, so that a typo does not take a site
    /// offline.
    #[must_use]
    pub fn fallback_labels(&self, id: &PathId) -> Option<BTreeMap<String, String>> {
        self.apps_for_routing().fallback_labels(id)
    }

    /// All problems of the cluster network, routes and certificates.
    #[must_use]
    pub fn routing_alerts(&self, now: Now) -> Vec<RoutingAlert> {
        self.routing.routing_alerts(now, self.apps_for_routing())
    }

    /// Explains what keeps traffic from reaching an app. This is not part of [`Self::why`], because
    /// its cost grows with the reports of hosts and load balancers.
    #[must_use]
    pub fn why_not_reachable(&self, now: Now, id: &PathId) -> Option<String> {
        self.routing
            .why_not_reachable(now, id, self.apps_for_routing())
    }
}
