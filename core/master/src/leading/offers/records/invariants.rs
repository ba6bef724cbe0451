//! Invariants that concern offers alone.

use super::Offers;
use alloc::format;
use alloc::string::String;

impl Offers {
    /// Checks that the sets of offers by agent and by framework contain exactly the valid offers.
    pub(crate) fn are_found_everywhere(&self) -> Result<(), String> {
        for (number, offered) in &self.by_number {
            let at_agent = self.of_agent[offered.agent].contains(number);
            let at_framework = self.of_framework[offered.framework].contains(number);
            if !at_agent || !at_framework {
                return Err(format!("{} is not found", offered.offer.id));
            }
        }
        let count = self.by_number.len();
        let at_agents: usize = self.of_agent.iter().map(|(_, own)| own.len()).sum();
        let at_frameworks: usize = self.of_framework.iter().map(|(_, own)| own.len()).sum();
        if at_agents == count && at_frameworks == count {
            return Ok(());
        }
        Err(format!(
            "{count} offers, {at_agents} of agents, {at_frameworks} of frameworks"
        ))
    }
}
