//! What simulated users can see of the whole cluster, beyond their own scheduler. It is not part of
//! the API for scheduler authors.

use super::Context;
use crate::machine::{SimNode, Spec};
use crate::observe::Observer;
use tepui_core::model::AgentInfo;
use tepui_core::scheduler::replicated::Replicated;
use tepui_core_master::leading::{ClaimView, Leading};

impl<'a, L: Replicated> Context<'a, L> {
    /// Whether there has been no fault, and no operator has acted on hosts, tasks or frameworks.
    #[doc(hidden)]
    #[must_use]
    pub fn is_calm(&self) -> bool {
        self.world.is_calm()
    }

    /// Whether a framework currently breaks the rules, for example by hoarding offers.
    #[doc(hidden)]
    #[must_use]
    pub fn is_any_misbehaving(&self) -> bool {
        !self.world.misbehaving.is_empty()
    }

    /// The state of the leading master.
    #[doc(hidden)]
    #[must_use]
    pub fn leading(&self) -> Option<&'a Leading> {
        let (node, _) = self.world.observer.leading?;
        match &self.world.node(node).machine {
            Some(SimNode::Master(master)) => master.leading(),
            _ => None,
        }
    }

    /// The claims of all frameworks at the leading master.
    #[doc(hidden)]
    #[must_use]
    pub fn claims(&self) -> Vec<ClaimView> {
        let Some(((node, _), leading)) = self.world.observer.leading.zip(self.leading()) else {
            return Vec::new();
        };
        leading.claims(self.world.node(node).clock.read(self.world.now))
    }

    /// The descriptions of all agents of the scenario, whether they run or not.
    #[doc(hidden)]
    pub fn agents(&self) -> impl Iterator<Item = &'a AgentInfo> + use<'a, L> {
        self.world.nodes.iter().filter_map(|node| match &node.spec {
            Spec::Agent(spec) => Some(&spec.info),
            _ => None,
        })
    }

    /// Whether the agent is in another region than the masters.
    #[doc(hidden)]
    #[must_use]
    pub fn is_remote(&self, agent: &AgentInfo) -> bool {
        let home = self.world.nodes.iter().find_map(|node| match &node.spec {
            Spec::Master(config) => config.leading.region.as_ref(),
            _ => None,
        });
        match (home, &agent.domain) {
            (Some(home), Some(domain)) => domain.region != *home,
            _ => false,
        }
    }

    /// The run's counters and checkers.
    #[doc(hidden)]
    #[must_use]
    pub fn observer(&self) -> &'a Observer {
        &self.world.observer
    }
}
