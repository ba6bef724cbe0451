//! Lets simulated users start, cancel and list the masters' procedures. It is not part of the API
//! for scheduler authors.

use super::{Context, Intervention};
use crate::machine::{SimNode, Spec};
use crate::node::NodeIndex;
use crate::world::World;
use std::time::Duration;
use tepui_core::message::hosts::{DrainMethod, DrainOrder, HostOrder, RemovalOrder, RemovedHost};
use tepui_core::message::operator::{Refusal, Request};
use tepui_core::model::{AgentInfo, DrainConfig};
use tepui_core::procedure::{ProcedureId, ProcedureView, Start};
use tepui_core::scheduler::replicated::Replicated;

impl World {
    /// The order that `tepui hosts remove` gives for a host with these nodes, of which at most one
    /// is a master. `None` while no master leads.
    pub(crate) fn removal_of(
        &self,
        nodes: &[NodeIndex],
        timeout: Duration,
    ) -> Option<RemovalOrder> {
        let (leader, _) = self.observer.leading?;
        let registry = self.registry(leader)?;
        let is_own = |info: &AgentInfo| {
            nodes.iter().any(|node| {
                matches!(&self.node(*node).spec, Spec::Agent(spec)
                    if spec.info.hostname == info.hostname && spec.info.port == info.port)
            })
        };
        let running = registry.admitted().iter();
        let running = running.filter(|(_, admission)| is_own(&admission.info));
        let lost = registry.unreachable().iter();
        let lost = lost.filter(|(_, one)| is_own(&one.admission.info));
        let master = nodes.iter().find_map(|node| self.master_id(*node));
        Some(RemovalOrder {
            name: self.node(*nodes.last()?).name.clone(),
            is_replaced: false,
            host: RemovedHost::Anonymous(master),
            drain: DrainOrder {
                agents: running.map(|(id, _)| id.clone()).collect(),
                method: DrainMethod::StartFirst {
                    moves_timeout: timeout,
                },
                config: DrainConfig::default(),
            },
            lost: lost.map(|(id, _)| id.clone()).collect(),
            leaves_volumes: false,
        })
    }
}

impl<'a, L: Replicated> Context<'a, L> {
    /// Starts a procedure about hosts. The request is repeated until it has a final answer.
    #[doc(hidden)]
    pub fn start_procedure(&mut self, start: Start, order: HostOrder) {
        let order = Box::new(order);
        self.intervene(Intervention::Ask(Request::StartProcedure { start, order }));
    }

    /// Cancels a procedure about hosts, once its start is answered.
    #[doc(hidden)]
    pub fn cancel_procedure(&mut self, id: ProcedureId, reactivate: bool) {
        let request = Request::CancelProcedure { id, reactivate };
        self.intervene(Intervention::Ask(request));
    }

    /// The leading master's procedures. `None` while no master leads.
    #[doc(hidden)]
    #[must_use]
    pub fn procedures(&self) -> Option<Vec<ProcedureView>> {
        let (node, _) = self.world.observer.leading?;
        match &self.world.node(node).machine {
            Some(SimNode::Master(master)) => master.procedures(),
            _ => None,
        }
    }

    /// Why the start of a procedure was finally refused, if it was.
    #[doc(hidden)]
    #[must_use]
    pub fn procedure_refusal(&self, id: &ProcedureId) -> Option<&'a Refusal> {
        let seen = self.world.observer.procedures.seen().get(id)?;
        seen.refusal.as_ref().map(|(refusal, _)| refusal)
    }

    /// The order to remove a host that consists of the named nodes, such as `agent-2` and
    /// `master-2`. `None` while no master leads.
    #[doc(hidden)]
    #[must_use]
    pub fn removal_of(&self, names: &[&str], timeout: Duration) -> Option<RemovalOrder> {
        let nodes = Vec::from_iter(names.iter().flat_map(|name| self.world.named(name)));
        self.world.removal_of(&nodes, timeout)
    }
}
