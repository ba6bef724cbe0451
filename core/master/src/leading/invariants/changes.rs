//! Checks a leader's invariants, but adds up the resources of only those agents on which they have
//! changed. That sum is the most expensive part of a check.
//!
//! The changes are found by comparing the terms of each sum with those of the previous check. So
//! the result is the same as that of a full check, and the leader keeps no record of its changes.

use super::{Agent, INVARIANTS, Leading, agent_books_balance, offered, sum_of_used, used};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_core::allocator;
use tepui_core::allocator::arena::AgentIndex;
use tepui_core::invariant::{self, Cost, Violation};
use tepui_core::resources::Resources;

/// The id of the invariant that adds up the resources of each agent.
const NO_DOUBLE_OFFER: &str = "master.no-double-offer";

/// What earlier checks of a leader have found to add up. The default leads to a full check.
#[derive(Debug, Default)]
pub struct Checked {
    /// By the agent's slot.
    agents: Vec<Option<Terms>>,
    /// How many sums of all resources of an agent were computed.
    #[cfg(test)]
    pub(crate) sums: u64,
    /// How many sums of used resources were computed.
    #[cfg(test)]
    pub(crate) sums_of_used: u64,
}

/// Everything that the sums of one agent read. Unchanged resources share their memory with the
/// leader's, so comparing them is cheap.
#[derive(Debug)]
struct Terms {
    total: Resources,
    shrank: bool,
    used: Vec<Resources>,
    /// Depends only on the fields above. Tasks change much less often than offers.
    sum_of_used: Resources,
    /// The terms with which `sum_of_used` has added up to `total`.
    unused: Option<Unused>,
}

#[derive(Debug)]
struct Unused {
    free: Option<Resources>,
    held: Resources,
    offered: Vec<Resources>,
}

impl Terms {
    fn of(leading: &Leading, index: AgentIndex, agent: &Agent) -> Result<Terms, String> {
        Ok(Terms {
            total: agent.total.clone(),
            shrank: agent.shrank,
            used: used(leading, index, agent).cloned().collect(),
            sum_of_used: sum_of_used(leading, index, agent)?,
            unused: None,
        })
    }

    /// Whether `sum_of_used` is still right.
    fn is_use_current(&self, leading: &Leading, index: AgentIndex, agent: &Agent) -> bool {
        self.total == agent.total
            && self.shrank == agent.shrank
            && used(leading, index, agent).eq(&self.used)
    }
}

impl Unused {
    fn of(leading: &Leading, index: AgentIndex) -> Unused {
        Unused {
            free: leading.allocation.free(index).cloned(),
            held: leading.claims.held_on(index),
            offered: offered(leading, index).cloned().collect(),
        }
    }

    fn is_current(&self, leading: &Leading, index: AgentIndex) -> bool {
        self.free.as_ref() == leading.allocation.free(index)
            && self.held == leading.claims.held_on(index)
            && offered(leading, index).eq(&self.offered)
    }
}

impl Checked {
    fn books_balance(&mut self, leading: &Leading) -> Result<(), String> {
        for (index, agent) in leading.agents.iter() {
            self.check_agent(leading, index, agent)
                .map_err(|why| format!("{}: {why}", agent.id))?;
        }
        Ok(())
    }

    fn check_agent(
        &mut self,
        leading: &Leading,
        index: AgentIndex,
        agent: &Agent,
    ) -> Result<(), String> {
        let slot = index.slot() as usize;
        if self.agents.len() <= slot {
            self.agents.resize_with(slot + 1, || None);
        }
        let terms = match &mut self.agents[slot] {
            Some(terms) if terms.is_use_current(leading, index, agent) => terms,
            outdated => {
                #[cfg(test)]
                {
                    self.sums_of_used += 1;
                }
                outdated.insert(Terms::of(leading, index, agent)?)
            }
        };
        if let Some(unused) = &terms.unused
            && unused.is_current(leading, index)
        {
            return Ok(());
        }
        #[cfg(test)]
        {
            self.sums += 1;
        }
        agent_books_balance(leading, index, agent, &terms.sum_of_used)?;
        terms.unused = Some(Unused::of(leading, index));
        Ok(())
    }
}

impl Leading {
    /// The same result as [`Self::check`] with [`Cost::Linear`]. Uses and updates `checked`.
    pub(crate) fn check_changes(&self, checked: &mut Checked) -> Vec<Violation> {
        let mut violations = Vec::new();
        for one in INVARIANTS {
            let result = if one.id == NO_DOUBLE_OFFER {
                checked.books_balance(self)
            } else {
                (one.holds)(self)
            };
            if let Err(found) = result {
                let invariant = one.id;
                violations.push(Violation { invariant, found });
            }
        }
        let allocator = self.allocation.allocator();
        violations.extend(invariant::check(
            allocator::INVARIANTS,
            allocator,
            Cost::Linear,
        ));
        violations
    }
}
