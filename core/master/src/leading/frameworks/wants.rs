//! Tells the allocator which agents each framework accepts, and the minimum size of its offers.
//! This is repeated whenever the description of a framework or an agent changes.

use super::super::Leading;
use alloc::vec::Vec;
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex};

impl Leading {
    /// Enables offers to a subscribed framework, according to its current description.
    pub(super) fn offer_to(&mut self, index: FrameworkIndex) {
        let framework = &self.frameworks[index];
        let info = &framework.info;
        let suppressed = &framework.suppressed;
        self.allocation.put_framework(index, info, suppressed, true);
        self.note_wants(index);
    }

    /// Tells the allocator which agents a framework accepts, and the minimum size of its offers.
    fn note_wants(&mut self, framework: FrameworkIndex) {
        let info = self.frameworks[framework].info.clone();
        let mut is_choosy = false;
        for role in &info.roles {
            let wanted = info.wants.get(role);
            let mut excluded = Vec::new();
            if let Some(wanted) = wanted.filter(|wanted| !wanted.agents.is_empty()) {
                is_choosy = true;
                let agents = self.agents.iter();
                let unfit = agents.filter(|(_, agent)| !wanted.takes(&agent.info));
                excluded.extend(unfit.map(|(index, _)| index));
            }
            let least = wanted.and_then(|wanted| wanted.least.clone());
            self.allocation.set_wants(framework, role, least, &excluded);
        }
        self.frameworks.set_choosy(framework, is_choosy);
    }

    /// Checks an agent's new description against the frameworks' offer constraints, and tells the
    /// allocator which frameworks do not accept the agent.
    pub(in super::super) fn apply_offer_constraints(&mut self, agent: AgentIndex) {
        let host = &self.agents[agent].info;
        for framework in self.frameworks.choosy() {
            for (role, wanted) in &self.frameworks[framework].info.wants {
                let excluded = !wanted.takes(host);
                self.allocation.exclude(framework, role, agent, excluded);
            }
        }
    }
}
