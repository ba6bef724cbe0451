//! The order in which a cycle allocates agents.
//!
//! DRF chooses the next client; the order of agents decides which agent it receives. The random
//! order of Mesos spreads tasks over all agents, which leaves small unusable remainders on each.
//! With a placement [`Policy`], agents are offered in the order that the policy prefers for typical
//! tasks: see [`Policy::rank`]. The order of agents affects which client is next only indirectly: a
//! client that received a large agent has a larger share.

use super::AgentIndex;
use crate::ids::AgentId;
use crate::placement::{Capacity, Class, Free, Measure, Models, Policy, Rank};
use crate::resources::DENSE;
use crate::rng::mix;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The maximum number of classes of typical tasks. Ranking an agent takes time for each class.
pub const CLASSES_MAX: usize = 16;

/// The order in which the allocator offers agents: as ranked by a placement policy, or random, as
/// in Mesos.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct AgentOrder(Policy);

impl Default for AgentOrder {
    fn default() -> AgentOrder {
        AgentOrder(Policy::Random)
    }
}

/// The name of an order of agents is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("there is no order of agents '{given}': use one of {names}")]
pub struct UnknownOrder {
    given: String,
    names: String,
}

impl AgentOrder {
    /// The default of Tepui's masters. It has the fewest failed launches in
    /// `reports/published/planner.md`.
    pub const USUAL: AgentOrder = AgentOrder(Policy::GpuPacking);

    /// All valid orders. `GpuClustering` is not among them, because the allocator has no record of
    /// the kinds of tasks on an agent.
    pub fn all() -> impl Iterator<Item = AgentOrder> {
        let policies = Policy::all().filter(|policy| *policy != Policy::GpuClustering);
        policies.map(AgentOrder)
    }

    /// The placement policy that defines the order.
    #[must_use]
    pub const fn policy(self) -> Policy {
        self.0
    }

    /// Whether each cycle uses a new random order.
    #[must_use]
    pub fn is_random(self) -> bool {
        self.0 == Policy::Random
    }

    /// Whether the order depends on the classes of typical tasks.
    #[must_use]
    pub fn depends_on_tasks(self) -> bool {
        let same_for_all = [
            Policy::Random,
            Policy::FirstFit,
            Policy::BestFit,
            Policy::WorstFit,
        ];
        !same_for_all.contains(&self.0)
    }

    /// An agent's place in the order, lowest first. `free` holds the amounts of its free resources.
    pub(super) fn place(self, id: &AgentId, free: &[i64; DENSE], typical: &Measure) -> Place {
        let free = Free::all_of(&Capacity::of_columns(free));
        Place {
            rank: self.0.rank(&free, typical),
            tie: tie(id),
        }
    }
}

impl fmt::Display for AgentOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.to_string().to_ascii_lowercase())
    }
}

impl FromStr for AgentOrder {
    type Err = UnknownOrder;

    fn from_str(text: &str) -> Result<AgentOrder, UnknownOrder> {
        let same = |order: &AgentOrder| order.to_string().eq_ignore_ascii_case(text);
        AgentOrder::all().find(same).ok_or_else(|| {
            let names: Vec<String> = AgentOrder::all().map(|order| order.to_string()).collect();
            UnknownOrder {
                given: text.to_string(),
                names: names.join(", "),
            }
        })
    }
}

impl TryFrom<String> for AgentOrder {
    type Error = UnknownOrder;

    fn try_from(text: String) -> Result<AgentOrder, UnknownOrder> {
        text.parse()
    }
}

impl From<AgentOrder> for String {
    fn from(order: AgentOrder) -> String {
        format!("{order}")
    }
}

/// An agent's place in an order. Ties between equal ranks are broken in the same way under every
/// leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Place {
    rank: Rank,
    tie: u64,
}

/// Breaks ties with the mixed FNV-1a hash of the agent's id. Agents that registered consecutively
/// are thus not adjacent in the order, and no rack fills up first.
fn tie(id: &AgentId) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    for byte in id.as_str().bytes() {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    }
    mix(hash)
}

/// Caches the value by which each agent is sorted in the allocation order. An entry is valid until
/// its agent's free resources or the typical tasks change.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename = "AllocationIndices")]
pub(super) struct PlaceCache {
    pub(super) typical: Measure,
    /// A counter that increases whenever the typical tasks in `typical` change. Cache entries with
    /// an older version are invalid.
    pub(super) version: u32,
    /// The value of [`Mix::changes`] when `typical` was last updated.
    pub(super) seen: u64,
    pub(super) by_slot: Vec<Option<CachedPlace>>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename = "Known")]
pub(super) struct CachedPlace {
    pub(super) version: u32,
    pub(super) agent: AgentIndex,
    pub(super) free: [i64; DENSE],
    pub(super) place: Place,
}

impl PlaceCache {
    pub(super) fn new() -> PlaceCache {
        PlaceCache {
            typical: measure(&[]),
            version: 0,
            seen: 0,
            by_slot: Vec::new(),
        }
    }
}

/// The measure of fragmentation for these classes of tasks, if the models of the agents' GPUs are
/// unknown.
pub(super) fn measure(classes: &[Class]) -> Measure {
    Measure::new(classes, [Models::default()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_have_the_planners_names() {
        for order in AgentOrder::all() {
            let text = order.to_string();
            assert_eq!(text.parse(), Ok(order));
            assert_eq!(text.to_uppercase().parse(), Ok(order));
            assert_eq!(text, order.policy().to_string().to_lowercase());
        }
        let error = "tetris".parse::<AgentOrder>().unwrap_err().to_string();
        assert_eq!(
            error,
            "there is no order of agents 'tetris': use one of random, firstfit, bestfit, \
             worstfit, dotprod, gpupacking, fgd, fgdx, fgdq40"
        );
        assert!("gpuclustering".parse::<AgentOrder>().is_err());
        assert!(AgentOrder::default().is_random());
    }
}
