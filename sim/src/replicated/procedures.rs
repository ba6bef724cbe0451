//! Lets simulated users follow the masters' procedures. It is not part of the API for scheduler
//! authors.

use super::{Context, Process};
use crate::checker::SeenProcedure;
use crate::machine::{SimNode, Spec};
use crate::node::NodeIndex;
use crate::world::World;
use std::time::Duration;
use tepui_core::message::hosts::{DrainMethod, DrainOrder, RemovalOrder, RemovedHost};
use tepui_core::message::operator::{Answer, Refusal, Request};
use tepui_core::model::{AgentInfo, DrainConfig};
use tepui_core::procedure::ProcedureId;
use tepui_core::scheduler::replicated::Replicated;
use tepui_core_master::MasterNode;

/// An event outside the users' own scheduler.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub enum ClusterEvent<'a> {
    /// The leading master's registry has changed.
    Stored,
    /// An operator's request has its final response.
    Answered(&'a Request, &'a Result<Answer, Refusal>),
    /// A process of another replicated scheduler has started.
    OtherStarted(&'a Process),
    /// Such a process has ended.
    OtherEnded(&'a Process),
}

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
    /// The leading master. `None` until it serves.
    #[doc(hidden)]
    #[must_use]
    pub fn leading_master(&self) -> Option<&'a MasterNode> {
        let (node, _) = self.world.observer.leading?;
        match &self.world.node(node).machine {
            Some(SimNode::Master(master)) if master.leading().is_some() => Some(master),
            _ => None,
        }
    }

    /// The node of [`Self::leader`].
    #[doc(hidden)]
    #[must_use]
    pub fn leader_node(&self) -> Option<NodeIndex> {
        Some(self.group.leader(self.world)?.0)
    }

    /// The order to remove a host that consists of the named nodes, such as `agent-2` and
    /// `master-2`. `None` while no master leads.
    #[doc(hidden)]
    #[must_use]
    pub fn removal_of(&self, names: &[&str], timeout: Duration) -> Option<RemovalOrder> {
        let nodes = Vec::from_iter(names.iter().flat_map(|name| self.world.named(name)));
        self.world.removal_of(&nodes, timeout)
    }

    /// Whether the deadline of a procedure has passed on the clock of the leading master.
    #[must_use]
    pub fn is_overdue(&self, id: &ProcedureId) -> bool {
        let seen = self.world.observer.procedures.seen().get(id);
        seen.is_some_and(SeenProcedure::is_overdue)
    }
}
