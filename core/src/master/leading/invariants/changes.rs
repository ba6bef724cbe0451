//! Checks a leader's invariants, but adds up the resources of only those agents on which they have
//! changed. That sum is the most expensive part of a check.
//!
//! The changes are found by comparing the terms of each sum with those of the previous check. So
//! the result is the same as that of a full check, and the leader keeps no record of its changes.

use super::{Agent, INVARIANTS, Leading, agent_books_balance};
use crate::allocator;
use crate::invariant::{self, Cost, Violation};
use crate::master::arena::AgentIndex;
use crate::resources::Resources;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The id of the invariant that adds up the resources of each agent.
const NO_DOUBLE_OFFER: &str = "master.no-double-offer";

/// What earlier checks of a leader have found to add up. The default leads to a full check.
#[derive(Debug, Default)]
pub struct Checked {
    /// By the agent's slot.
    agents: Vec<Option<Terms>>,
    /// How many sums were computed.
    #[cfg(test)]
    pub(crate) sums: u64,
}

/// Everything that [`agent_books_balance`] reads. Unchanged resources share their memory with the
/// leader's, so comparing them is cheap.
#[derive(Debug)]
struct Terms {
    total: Resources,
    shrank: bool,
    free: Option<Resources>,
    held: Resources,
    offered: Vec<Resources>,
    used: Vec<Resources>,
}

fn offered(leading: &Leading, index: AgentIndex) -> impl Iterator<Item = &Resources> {
    let numbers = leading.offers.of_agent(index).iter();
    numbers.map(|number| &leading.offers[*number].offer.resources)
}

fn used<'a>(
    leading: &'a Leading,
    index: AgentIndex,
    agent: &'a Agent,
) -> impl Iterator<Item = &'a Resources> {
    let tasks = leading.tasks.on_agent(index).iter();
    let tasks = tasks
        .map(|task| &leading.tasks[*task])
        .filter(|task| task.charged);
    let executors = agent.executors.values().filter(|executor| executor.charged);
    let tasks = tasks.map(|task| &task.info.resources);
    tasks.chain(executors.map(|executor| &executor.info.resources))
}

impl Terms {
    fn of(leading: &Leading, index: AgentIndex, agent: &Agent) -> Terms {
        Terms {
            total: agent.total.clone(),
            shrank: agent.shrank,
            free: leading.allocation.free(index).cloned(),
            held: leading.claims.held_on(index),
            offered: offered(leading, index).cloned().collect(),
            used: used(leading, index, agent).cloned().collect(),
        }
    }

    fn are_current(&self, leading: &Leading, index: AgentIndex, agent: &Agent) -> bool {
        self.total == agent.total
            && self.shrank == agent.shrank
            && self.free.as_ref() == leading.allocation.free(index)
            && self.held == leading.claims.held_on(index)
            && offered(leading, index).eq(&self.offered)
            && used(leading, index, agent).eq(&self.used)
    }
}

impl Checked {
    fn books_balance(&mut self, leading: &Leading) -> Result<(), String> {
        for (index, agent) in leading.agents.iter() {
            let slot = index.slot() as usize;
            if self.agents.len() <= slot {
                self.agents.resize_with(slot + 1, || None);
            }
            let known = self.agents[slot].as_ref();
            if known.is_some_and(|terms| terms.are_current(leading, index, agent)) {
                continue;
            }
            #[cfg(test)]
            {
                self.sums += 1;
            }
            agent_books_balance(leading, index, agent)
                .map_err(|why| format!("{}: {why}", agent.id))?;
            self.agents[slot] = Some(Terms::of(leading, index, agent));
        }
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
