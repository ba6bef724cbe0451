//! Connects the cluster network and ingress to requests, deployments and tasks.

mod naming;

use super::{Services, Turn};
use crate::Writes;
use crate::api::{AppDifference, Change, Error, Event, Problem, RoutingRequest};
use crate::catalog::Proposal;
use crate::definition::PathId;
use crate::ingress::Reach;
use crate::service::{NETWORK_BALANCER, Timer};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::HostRef;
use tepui_core::time::Now;
use tepui_network::{Subnet, Zone};

/// The longest time that a kill waits for the hosts of the cluster network. It covers a change of
/// the scheduler's leader, and limits the delay that a lost host causes.
const NETWORK_TIMEOUT: Duration = Duration::from_secs(5);

/// After a change of more apps than this, load balancers read all apps at once.
const ANNOUNCED_APPS_MAX: usize = 100;

/// Whether load balancers may serve the routes that an app had before this change, for as long as
/// its deployment runs.
fn may_release_routes(app: &AppDifference) -> bool {
    let Some(before) = &app.before else {
        return false;
    };
    let before = &before.app.routing.published;
    let after = app.after.as_ref().map(|after| &after.app.routing.published);
    !before.is_empty() && after != Some(before)
}

impl Services {
    pub(super) fn handle_routing(
        &mut self,
        request: RoutingRequest,
        turn: &mut Turn<'_>,
    ) -> Result<(), Error> {
        let now = turn.now;
        match request {
            RoutingRequest::SetNetwork(settings) => {
                self.shared.network.configure(settings, turn.step)?;
                self.ingress.announce_network(settings.is_some(), turn.step);
                // A rollback may have restored apps that still need a virtual address.
                let apps = self.catalog.apps(&PathId::root());
                let joined = apps.filter(|one| one.app.network.is_cluster());
                self.touched.extend(joined.map(|one| one.app.id.clone()));
            }
            RoutingRequest::Poll { host, poll } => {
                // The load balancer also runs on a host that the network refuses.
                let problem = poll.report.balancer_problem.as_deref();
                self.ingress.on_poll(&host, problem, now.mono);
                let network = &mut self.shared.network;
                let changed = network.on_poll(&host, &poll, now.mono, turn.step)?;
                for agent_id in &changed {
                    self.republish_agent(agent_id);
                }
            }
            RoutingRequest::ForgetHost(subnet) => {
                if !self.remove_network_host(subnet, turn.step) {
                    let message = format!("No host has the subnet {subnet}.");
                    return Err(Error::invalid("/host", message));
                }
            }
            RoutingRequest::Revoke(ids) => {
                for host in ids.into_iter().map(HostRef::Certificate) {
                    if let Some(subnet) = self.shared.network.subnet_of(&host) {
                        self.remove_network_host(subnet, turn.step);
                    }
                    self.ingress.set_balancer(host, None, now.mono, turn.step)?;
                }
            }
            RoutingRequest::SetBalancer(host, balancer) => {
                self.ingress
                    .set_balancer(host, balancer, now.mono, turn.step)?;
            }
            RoutingRequest::BalancerReport { name, report } => {
                // Only a registration expires, which limits the number of reports.
                if self.shared.balancers.has(&name) {
                    self.ingress.on_report(&name, report);
                }
            }
            RoutingRequest::SetAcme(acme) => {
                self.ingress.set_acme(acme, turn.step)?;
                turn.emit(Event::RoutesChanged(None));
            }
            RoutingRequest::Order(domain, step) => {
                self.ingress
                    .on_order_step(&domain, step, now.wall, turn.step)?;
            }
            RoutingRequest::RetryOrder(domain) => self.ingress.retry_order(&domain, turn.step)?,
        }
        Ok(())
    }

    /// Returns whether a host had this subnet.
    fn remove_network_host(&mut self, subnet: Subnet, writes: &mut Writes) -> bool {
        let Some(agent_id) = self.shared.network.remove_member(subnet, writes) else {
            return false;
        };
        self.republish_agent(&agent_id);
        true
    }

    /// Reacts to a change of an agent's membership in the network, which decides whether the
    /// addresses of its tasks count, and whether it can get new ones.
    fn republish_agent(&mut self, agent_id: &AgentId) {
        let on_agent = self.shared.by_agent.get(agent_id).cloned();
        for task_id in on_agent.into_iter().flatten() {
            if let Some(task) = self.task(&task_id).cloned() {
                self.shared.network.publish_task(&task_id, Some(&task));
                self.touched.insert(task.app_id().clone());
            }
        }
        self.shared.pool.wake();
    }

    /// Publishes an app and its changed tasks on the cluster network. The kill of a task that this
    /// takes out of service waits for the hosts.
    pub(super) fn publish_on_network(&mut self, id: &PathId, now: Now, writes: &mut Writes) {
        let shared = &mut self.shared;
        if let Some(service) = self.services.get_mut(id) {
            for task_id in service.take_network_changes() {
                let task = service.tasks().get(&task_id);
                shared
                    .network
                    .publish_task(&task_id, task.map(|task| &**task));
                let timer = Timer::NetworkDrain(task_id.clone());
                if task.is_none() {
                    shared.timers.cancel(&timer);
                } else if shared.balancers.awaits(&task_id, NETWORK_BALANCER)
                    && shared.network.start_draining(&task_id)
                {
                    shared.timers.set(timer, now.mono + NETWORK_TIMEOUT);
                }
            }
        }
        let latest = self.catalog.app(id).map(|definition| &*definition.app);
        shared.network.publish_app(id, latest, writes);
    }

    /// Publishes all apps and tasks for a new leader, before any host can read the view.
    ///
    /// Stored addresses that must be assigned or released are left for the first step, which can
    /// write.
    pub(super) fn restore_network_view(&mut self) {
        let network = &mut self.shared.network;
        network.set_defaults(self.shared.config.defaults);
        if network.settings().is_none() {
            return;
        }
        for service in self.services.values() {
            for task in service.tasks().all().values() {
                network.publish_task(&task.id, Some(task));
            }
        }
        let with_address: Vec<PathId> = network.apps().cloned().collect();
        for id in &with_address {
            let latest = self.catalog.app(id).map(|definition| &*definition.app);
            if network.needs_address(id, latest) {
                network.publish_app(id, latest, &mut Writes::default());
            }
        }
        self.touched.extend(with_address);
    }

    /// Lets the kill of a task proceed, as far as the cluster network is concerned.
    pub(super) fn end_network_drain(&mut self, task_id: &TaskId, now: Now) {
        let shared = &mut self.shared;
        shared.network.stop_draining(task_id);
        shared.timers.cancel(&Timer::NetworkDrain(task_id.clone()));
        shared.confirm(NETWORK_BALANCER, task_id, now);
    }

    /// Ends a step: releases the kills that the hosts have caught up with, and tells the driver if
    /// the view has changed.
    pub(super) fn settle_network(&mut self, turn: &mut Turn<'_>) {
        for task_id in self.shared.network.take_drained(turn.now.mono) {
            self.end_network_drain(&task_id, turn.now);
        }
        let changes = self.shared.network.feed().version().changes;
        if core::mem::replace(&mut self.announced_changes, changes) != changes {
            turn.emit(Event::NetworkChanged);
        }
    }

    /// Applies a committed proposal to the domains and the network. All new apps get their names
    /// at once, even those that wait for a later step of the deployment.
    pub(super) fn commit_routing(&mut self, proposal: &Proposal, turn: &mut Turn<'_>) {
        self.ingress.labelled.apply(&proposal.apps);
        let reach = self.ingress.domains.apply(&proposal.apps, turn.step);
        if reach != Reach::Nobody {
            self.ingress.prune_orders(turn.now.wall, turn.step);
            self.announce_routes(proposal, reach, turn);
        }
        for app in &proposal.apps {
            self.publish_on_network(&app.id, turn.now, turn.step);
        }
    }

    /// Tells load balancers which apps they must read again.
    fn announce_routes(&self, proposal: &Proposal, reach: Reach, turn: &mut Turn<'_>) {
        let running = self.deployments.iter();
        let mut deploying = running.flat_map(|running| &running.plan.apps);
        // A released route ends when another app takes its name.
        if reach == Reach::OtherApps
            || proposal.apps.len() > ANNOUNCED_APPS_MAX
            || deploying.any(may_release_routes)
        {
            return turn.emit(Event::RoutesChanged(None));
        }
        for app in &proposal.apps {
            turn.emit(Event::RoutesChanged(Some(app.id.clone())));
        }
    }

    /// Rejects a change that needs a disabled or full network, or takes another app's domain or
    /// name.
    pub(super) fn check_routing(&self, change: &Change, proposal: &Proposal) -> Result<(), Error> {
        // Restoring an app must always be possible. `why` then explains what is not served.
        if matches!(
            change,
            Change::Rollback(_) | Change::AutoRevert(_) | Change::Attach { .. }
        ) {
            return Ok(());
        }
        let mut problems = Vec::new();
        let mut report = |id: &PathId, path: &str, message: String| {
            let is_one_app = matches!(change, Change::Apps { apps, .. } if apps.len() == 1);
            if is_one_app {
                problems.push(Problem::new(path, message));
            } else {
                problems.push(Problem::new("/", format!("{id}: {message}")));
            }
        };
        let network = &self.shared.network;
        let mut count = network.apps().len();
        for app in &proposal.apps {
            let id = &app.id;
            let [was_joined, is_joined] = [&app.before, &app.after].map(|version| {
                version
                    .as_ref()
                    .is_some_and(|one| one.app.network.is_cluster())
            });
            // A rollback can leave an app without an address. Users must still be able to stop it.
            if was_joined || !is_joined || network.has_app(id) {
                continue;
            }
            count += 1;
            let message = match network.settings() {
                None => String::from(
                    "The cluster network is disabled. An administrator can run `tepui network \
                     enable`. For a CNI network, give the network's name.",
                ),
                Some(settings) if count > settings.apps_max() => format!(
                    "The cluster network {} has addresses for only {} apps.",
                    settings.subnet,
                    settings.apps_max()
                ),
                Some(_) => continue,
            };
            report(id, "/networks", message);
        }
        for (id, index, why) in self.ingress.domains.refusals(&proposal.apps) {
            report(&id, &format!("/publish({index})"), why);
        }
        for (id, index, domain) in self.domains_taken_from_labels(proposal) {
            let why = format!(
                "An app of another top-level group serves {domain} with a HAPROXY_n_VHOST or \
                 HAPROXY_n_PORT label. That group must remove the label, or publish and share the \
                 domain."
            );
            report(&id, &format!("/publish({index})"), why);
        }
        for refusal in self.naming_refusals(proposal) {
            report(refusal.app, refusal.path, refusal.why);
        }
        if problems.is_empty() {
            Ok(())
        } else {
            Err(Error::Invalid(problems))
        }
    }

    /// The newly published domains and ports that another group serves by a label. Labels have no
    /// owner, but publishing the same name would take that group's traffic.
    fn domains_taken_from_labels(&self, proposal: &Proposal) -> Vec<(PathId, usize, String)> {
        let mut new = Vec::new();
        for after in proposal.apps.iter().filter_map(|app| app.after.as_ref()) {
            for (index, publication) in after.app.routing.published.iter().enumerate() {
                let name = publication.name();
                if self.ingress.domains.owner_of(&name).is_none() {
                    new.push((after.app.id.clone(), index, name));
                }
            }
        }
        if new.is_empty() {
            return new;
        }
        let changed: BTreeSet<&PathId> = proposal.apps.iter().map(|app| &app.id).collect();
        let ingress = &self.ingress;
        new.retain(|(id, _, name)| {
            let own = Zone::of_app(id.as_str());
            let mut losers = ingress.labelled.losers(name, &ingress.domains);
            losers.any(|other| !changed.contains(other) && Zone::of_app(other.as_str()) != own)
        });
        new
    }
}
