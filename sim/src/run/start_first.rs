//! Simulates the master requests of `tepui drain --start-first`: deactivating the agents before
//! their tasks are moved, and draining them afterwards. The simulated users of apps request the
//! moves.

use super::Run;
use super::operators::Want;
use crate::node::NodeIndex;
use crate::replicated::{Cue, Evacuation};
use crate::scenario::{StartFirst, Target};
use crate::time::SimTime;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::ids::AgentId;
use tepui_core::message::operator::Request;
use tepui_core::model::DrainConfig;

#[derive(Debug)]
struct Drain {
    agents: Vec<(NodeIndex, AgentId)>,
    config: DrainConfig,
    /// The ids of the requests to deactivate the agents that have not been answered yet.
    deactivations: BTreeSet<u64>,
    evacuation: Evacuation,
}

/// The drains whose moves have not ended, by the id of their [`Evacuation`].
#[derive(Debug, Default)]
pub(super) struct Drains(BTreeMap<u64, Drain>);

impl Run<'_> {
    /// Starts a drain with `start_first`. Returns `false` if the step must wait for its agents to
    /// register.
    pub(super) fn drain_start_first(
        &mut self,
        target: &Target,
        options: StartFirst,
        since: Option<SimTime>,
    ) -> bool {
        let Some(agents) = self.registered_agents(target, since) else {
            return false;
        };
        let id = self.operators.next_order;
        for (_, agent_id) in &agents {
            let agent_id = agent_id.clone();
            self.order(Want::Ask(Request::DeactivateAgent { agent_id }));
        }
        let nodes: Vec<NodeIndex> = agents.iter().map(|(node, _)| *node).collect();
        let evacuation = Evacuation {
            id,
            name: format!("drain {} with start_first", self.names(&nodes)),
            agents: agents.iter().map(|(_, id)| id.clone()).collect(),
            since: self.world.now.since(SimTime::ZERO),
            timeout: options.timeout,
        };
        let drain = Drain {
            agents,
            config: options.drain,
            deactivations: (id..self.operators.next_order).collect(),
            evacuation,
        };
        self.operators.start_first.0.insert(id, drain);
        true
    }

    /// Starts the moves of a drain once all its agents are deactivated. Call this when an order has
    /// its final response.
    pub(super) fn begin_moves_after(&mut self, order: u64) {
        for drain in self.operators.start_first.0.values_mut() {
            if drain.deactivations.remove(&order) && drain.deactivations.is_empty() {
                self.world.cue(Cue::Evacuate(&drain.evacuation));
            }
        }
    }

    pub(super) fn on_moves_ended(&mut self, id: u64, is_complete: bool) {
        // Do nothing if the drain is no longer listed. It may have been cancelled when all faults
        // were healed.
        let Some(drain) = self.operators.start_first.0.remove(&id) else {
            return;
        };
        if !is_complete {
            // After a timeout, `tepui drain` leaves the agents deactivated and their remaining
            // tasks running.
            return;
        }
        for (node, agent_id) in drain.agents {
            self.operators.drained.insert(node);
            let config = drain.config;
            self.order(Want::Ask(Request::DrainAgent { agent_id, config }));
        }
    }

    pub(super) fn moves_are_done(&self) -> Result<(), String> {
        match self.operators.start_first.0.values().next() {
            None => Ok(()),
            Some(drain) => Err(format!("{} still moves tasks", drain.evacuation.name)),
        }
    }
}
