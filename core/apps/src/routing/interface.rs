//! Everything that enters or leaves [`Routing`].

use super::Routing;
use crate::api::{Error, Event, Output, RoutingRequest};
use crate::catalog::{Catalog, Proposal};
use crate::definition::PathId;
use crate::deployments::Deployments;
use crate::service::{Balancers, Service};
use crate::{Config, Writes};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::time::{Now, Time};
use tepui_workload::SecretVersions;

/// What has happened in the scheduler.
#[derive(Clone, Copy)]
pub enum Input<'a> {
    /// A change was committed to the catalog, and its deployment has not started yet.
    Committed(&'a Proposal),
    /// An app may have changed, and these of its tasks have changed or ended.
    AppChanged(&'a PathId, &'a BTreeSet<TaskId>),
    /// The registration of the load balancer with this name has expired.
    BalancerExpired(&'a str),
    /// [`Routing::deadline`] has passed. Each such input fires one timer.
    Timeout,
    /// All apps have converged, and the kills of this step are not sent yet.
    StepEnds,
}

/// A change outside this machine. The host applies the orders after each input, in sequence.
pub enum Order {
    /// Converge the app at the end of the step, which publishes it again.
    Converge(PathId),
    /// Request offers again, because other agents can use the network now.
    RequestOffers,
    /// The kill of this task no longer waits for the hosts of the cluster network.
    ReleaseKill(TaskId),
}

/// What this machine can read of the apps.
#[derive(Clone, Copy)]
pub struct Apps<'a> {
    pub catalog: &'a Catalog,
    pub services: &'a BTreeMap<PathId, Service>,
    pub by_agent: &'a BTreeMap<AgentId, BTreeSet<TaskId>>,
    pub deployments: &'a Deployments,
    pub balancers: &'a Balancers,
    pub secrets: &'a SecretVersions,
    pub config: &'a Config,
}

/// The current step of the scheduler.
pub struct Turn<'a> {
    pub now: Now,
    pub apps: Apps<'a>,
    /// The writes and events of the whole step, which are committed together.
    pub step: &'a mut Writes,
    pub orders: Vec<Order>,
}

impl Turn<'_> {
    pub(super) fn emit(&mut self, event: Event) {
        self.step.emit(Output::Event(self.now.wall, event));
    }
}

impl Routing {
    pub fn handle(&mut self, input: Input<'_>, turn: &mut Turn<'_>) {
        match input {
            Input::Committed(proposal) => self.commit(proposal, turn),
            Input::AppChanged(id, tasks) => self.publish_on_network(id, tasks, turn),
            Input::BalancerExpired(name) => self.ingress.forget_report(name),
            Input::Timeout => {
                if let Some(task_id) = self.drain_timers.pop_due(turn.now.mono) {
                    self.end_network_drain(task_id, turn);
                }
            }
            Input::StepEnds => self.settle_network(turn),
        }
    }

    pub fn request(&mut self, request: RoutingRequest, turn: &mut Turn<'_>) -> Result<(), Error> {
        self.handle_request(with_defaults(request), turn)
    }

    /// When the next [`Input::Timeout`] is due.
    pub fn deadline(&self) -> Option<Time> {
        self.drain_timers.next()
    }
}

/// Makes a load balancer without an address listen on all of them. The address is stored, because a
/// record without one means only IPv4, for which the host's firewall may have its only rules.
fn with_defaults(mut request: RoutingRequest) -> RoutingRequest {
    if let RoutingRequest::SetBalancer(_, Some(balancer)) = &mut request
        && balancer.ip.is_none()
    {
        balancer.ip = Some("::".into());
    }
    request
}
