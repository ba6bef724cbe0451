//! Applies requests, and changes of apps and tasks, to the cluster network and the ingress.

use super::ingress::{Ingress, Reach};
use super::{Order, Routing, Turn};
use crate::api::{AppDifference, Error, Event, RoutingRequest};
use crate::catalog::Proposal;
use crate::definition::PathId;
use crate::service::NETWORK_BALANCER;
use alloc::collections::BTreeSet;
use alloc::format;
use core::time::Duration;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::HostRef;
use tepui_network::Subnet;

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

impl Routing {
    /// Fails if an administrator's request has invalid settings, or conflicts with the apps.
    pub fn check_request(&self, request: &RoutingRequest) -> Result<(), Error> {
        match request {
            RoutingRequest::SetNetwork(settings) => self.network.check_settings(*settings),
            RoutingRequest::SetBalancer(host, Some(balancer)) => {
                self.ingress.check_balancer(host, balancer)
            }
            RoutingRequest::RetryOrder(domain) => self.ingress.check_retry(domain),
            _ => Ok(()),
        }
    }

    pub(super) fn handle_request(
        &mut self,
        request: RoutingRequest,
        turn: &mut Turn<'_>,
    ) -> Result<(), Error> {
        let now = turn.now;
        match request {
            RoutingRequest::SetNetwork(settings) => {
                self.network.configure(settings, turn.step)?;
                self.ingress.announce_network(settings.is_some(), turn.step);
                // A rollback may have restored apps that still need a virtual address.
                let apps = turn.apps.catalog.apps(&PathId::root());
                let joined = apps.filter(|one| one.app.network.is_cluster());
                let orders = joined.map(|one| Order::Converge(one.app.id.clone()));
                turn.orders.extend(orders);
            }
            RoutingRequest::Poll { host, poll } => {
                // The load balancer also runs on a host that the network refuses.
                let problem = poll.report.balancer_problem.as_deref();
                self.ingress.on_poll(&host, problem, now.mono);
                let network = &mut self.network;
                let changed = network.on_poll(&host, &poll, now.mono, turn.step)?;
                for agent_id in &changed {
                    self.republish_agent(agent_id, turn);
                }
            }
            RoutingRequest::ForgetHost(subnet) => {
                if !self.remove_network_host(subnet, turn) {
                    let message = format!("No host has the subnet {subnet}.");
                    return Err(Error::invalid("/host", message));
                }
            }
            RoutingRequest::Revoke(ids) => {
                for host in ids.into_iter().map(HostRef::Certificate) {
                    if let Some(subnet) = self.network.subnet_of(&host) {
                        self.remove_network_host(subnet, turn);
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
                if turn.apps.balancers.has(&name) {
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
            RoutingRequest::RetryOrder(domain) => {
                self.ingress.retry_order(&domain, now.wall, turn.step)?;
            }
        }
        Ok(())
    }

    /// Takes the hosts of a restored state off the network, so that new hosts send them nothing.
    pub fn forget_earlier_hosts(&mut self, turn: &mut Turn<'_>) {
        for subnet in self.network.silent_hosts() {
            self.remove_network_host(subnet, turn);
        }
    }

    /// Returns whether a host had this subnet.
    fn remove_network_host(&mut self, subnet: Subnet, turn: &mut Turn<'_>) -> bool {
        let Some(agent_id) = self.network.remove_member(subnet, turn.step) else {
            return false;
        };
        self.republish_agent(&agent_id, turn);
        true
    }

    /// Reacts to a change of an agent's membership in the network, which decides whether the
    /// addresses of its tasks count, and whether it can get new ones.
    fn republish_agent(&mut self, agent_id: &AgentId, turn: &mut Turn<'_>) {
        for task_id in turn.apps.by_agent.get(agent_id).into_iter().flatten() {
            let service = PathId::of_task(task_id).and_then(|id| turn.apps.services.get(&id));
            if let Some(task) = service.and_then(|service| service.tasks().all().get(task_id)) {
                self.network.publish_task(task_id, Some(task));
                turn.orders.push(Order::Converge(task.app_id().clone()));
            }
        }
        turn.orders.push(Order::RequestOffers);
    }

    /// Publishes an app and its `changed` tasks on the cluster network. The kill of a task that
    /// this takes out of service waits for the hosts.
    pub(super) fn publish_on_network(
        &mut self,
        id: &PathId,
        changed: &BTreeSet<TaskId>,
        turn: &mut Turn<'_>,
    ) {
        let apps = turn.apps;
        for task_id in changed {
            let task = apps.services[id].tasks().get(task_id);
            self.network.publish_task(task_id, task.map(|task| &**task));
            if task.is_none() {
                self.drain_timers.cancel(task_id);
            } else if apps.balancers.awaits(task_id, NETWORK_BALANCER)
                && self.network.start_draining(task_id)
            {
                let end = turn.now.mono + NETWORK_TIMEOUT;
                self.drain_timers.set(task_id.clone(), end);
            }
        }
        let latest = apps.catalog.app(id).map(|definition| &*definition.app);
        self.network.publish_app(id, latest, turn.step);
    }

    /// Lets the kill of a task proceed, as far as the cluster network is concerned.
    pub(super) fn end_network_drain(&mut self, task_id: TaskId, turn: &mut Turn<'_>) {
        self.network.stop_draining(&task_id);
        self.drain_timers.cancel(&task_id);
        turn.orders.push(Order::ReleaseKill(task_id));
    }

    /// Ends a step: releases the kills that the hosts have caught up with, and tells the driver if
    /// the view has changed.
    pub(super) fn settle_network(&mut self, turn: &mut Turn<'_>) {
        for task_id in self.network.take_drained(turn.now.mono) {
            self.end_network_drain(task_id, turn);
        }
        let changes = self.network.feed().version().changes;
        if core::mem::replace(&mut self.announced_changes, changes) != changes {
            turn.emit(Event::NetworkChanged);
        }
    }

    /// Applies a committed proposal to the domains.
    pub(super) fn commit(&mut self, proposal: &Proposal, turn: &mut Turn<'_>) {
        self.ingress.labelled.apply(&proposal.apps);
        let owners = self.ingress.domains.owners_in(&proposal.apps);
        let reach = self.ingress.domains.apply(&proposal.apps, turn.step);
        if reach != Reach::Nobody {
            let Ingress {
                released, domains, ..
            } = &mut self.ingress;
            released.update(owners, domains, turn.now.wall, turn.step);
            self.ingress.prune_orders(turn.now.wall, turn.step);
            self.announce_routes(proposal, reach, turn);
        }
    }

    /// Tells load balancers which apps they must read again.
    fn announce_routes(&self, proposal: &Proposal, reach: Reach, turn: &mut Turn<'_>) {
        let mut deploying = turn.apps.deployments.plans().flat_map(|plan| &plan.apps);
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
}
