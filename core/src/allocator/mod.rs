//! Decides which framework is offered which resources: hierarchical dominant resource fairness over
//! a tree of roles.
//!
//! [`Allocator`] tracks the free and allocated resources of every agent. It offers all that an
//! agent has free to one framework at a time, always to the one with the smallest share at that
//! moment (Ghodsi et al., "Dominant Resource Fairness", NSDI 2011, in the form of Mesos'
//! hierarchical allocator). It is a plain struct whose methods the leading master calls. It has no
//! side effects, and its only outside input is the current time.
//!
//! # Rules
//!
//! - An allocation contains all free resources of one agent that one role may have and the
//!   framework accepts: the unreserved ones, and those reserved for the role or an ancestor. Quotas
//!   may reduce it. Offered resources count as allocated.
//! - Shares are exact. They are fractions of the total resources of all agents, active or not.
//!   Reserved resources count towards a share only while they are allocated.
//! - Revocable resources count towards shares, but not towards quotas.
//! - Shared volumes stay available while in use and do not count towards a role's share.
//! - Agents are allocated in random order, which each cycle draws from the allocator's own random
//!   stream, or in the order of a placement policy ([`Options::agent_order`]).
//! - A *client* is a framework in one of its roles. A cycle visits only agents and clients for
//!   which something changed. The result is the same as if it visited all of them; the property
//!   tests compare it with a model that does.
//!
//! - The quota of a top-level role also applies to all roles below it. Resources that are missing
//!   from the role's guarantee are kept free for it, and are allocated to it first. The role never
//!   receives more than its limits.
//!
//! # How the master uses it
//!
//! The caller identifies agents and frameworks by its own indices.
//!
//! Call [`Allocator::allocate`] when [`Allocator::deadline`] is due and turn each [`Allocation`]
//! into an offer. When an offer or a task ends (decline, the unused part of an accept, rescind,
//! terminal update), return its resources through [`Allocator::recover_resources`]. Pass resources
//! as the agent reports them, with the role that they are allocated to as a separate argument:
//! `allocation_info` inside them is ignored.

mod accepts;
mod agent;
mod agents;
mod allowance;
pub mod arena;
mod bits;
mod borrowed;
mod client;
mod conditions;
mod convert;
mod counted;
mod cycle;
mod explain;
mod figures;
mod filter;
mod frameworks;
mod hierarchical;
mod invariants;
mod order;
mod prospects;
mod quota;
mod quota_cycle;
mod quotas;
mod ranking;
mod records;
mod recover;
mod share;
mod slots;
mod terms;
mod tree;

use crate::ids::{AgentId, FrameworkId};
use crate::resources::{ConversionError, Quantities, Resources, ResourcesError, Role, Scalar};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use thiserror::Error;

pub use crate::allocator::arena::{AgentIndex, FrameworkIndex};
pub use accepts::Accepts;
pub use explain::{
    Cause, Explanation, Finding, Holder, NEAREST_MAX, Near, Question, Remedy, Rival, Unanswered,
    Unmet, Wanted,
};
pub use figures::{Figures, RoleFigures};
pub use hierarchical::Allocator;
pub use invariants::INVARIANTS;
pub use order::{AgentOrder, CLASSES_MAX, UnknownOrder};

/// The maximum number of agents in one cluster.
pub const AGENTS_MAX: usize = 1 << 20;
/// The maximum number of clients (pairs of framework and role).
pub const CLIENTS_MAX: usize = 1 << 20;

/// The allocator's configuration.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Options {
    /// The time between two regular cycles, and the shortest duration of a filter.
    pub allocation_interval: Duration,
    /// An offer must contain at least one of these amounts, so that frameworks do not receive
    /// offers that are too small to use.
    pub min_allocatable: Vec<Quantities>,
    /// The order in which the allocator goes through the agents when it offers their resources.
    pub agent_order: AgentOrder,
}

impl Default for Options {
    /// Mesos' defaults: an interval of one second, offers of at least 0.01 CPUs or 32 MB, and a
    /// random order.
    fn default() -> Options {
        let at_least = |name: &str, milli| {
            let mut least = Quantities::ZERO;
            least.add_milli(&Arc::from(name), milli);
            least
        };
        Options {
            allocation_interval: Duration::from_secs(1),
            min_allocatable: [at_least("cpus", 10), at_least("mem", 32_000)].into(),
            agent_order: AgentOrder::default(),
        }
    }
}

/// The resources of one agent that the allocator assigns to one framework in one role. They become
/// the content of an offer.
#[derive(Clone, Debug, PartialEq)]
pub struct Allocation {
    /// The framework that receives the offer.
    pub framework: FrameworkIndex,
    /// The framework's role to which the resources are allocated.
    pub role: Role,
    /// The agent that has the resources.
    pub agent: AgentIndex,
    /// The resources as the agent reports them, without `allocation_info`.
    pub resources: Resources,
}

/// Why an operation was rejected. The allocator is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AllocatorError {
    /// The allocator has no such agent, because the agent was removed.
    #[error("the agent is not known to the allocator (any more)")]
    UnknownAgent,
    /// The framework was removed.
    #[error("the framework is not known to the allocator (any more)")]
    UnknownFramework,
    /// A framework with this id exists already.
    #[error("framework {0} is known to the allocator already")]
    FrameworkTwice(FrameworkId),
    /// The resources to recover are not allocated to this framework, or those to claim are not
    /// free.
    #[error("not all of these resources of agent {0} belong to the given holder")]
    NotHeld(AgentId),
    /// With this agent, the cluster's total of some resource would overflow 64 bits.
    #[error("the resources of agent {0} are too large to be counted with those of the others")]
    TooLarge(AgentId),
    /// The limit [`AGENTS_MAX`] or [`CLIENTS_MAX`] is reached.
    #[error("more than {0} are too many")]
    Many(usize),
    /// The role is not a top-level role, or the quota guarantees more than its limits allow.
    #[error("role {0} cannot have this quota")]
    Quota(Role),
    /// The requested weight is zero, which is not allowed.
    #[error("a weight of {0} is not allowed: it must be more than 0")]
    Weight(Scalar),
    /// An operation on resources failed. [`ResourcesError`] says why.
    #[error(transparent)]
    Resources(#[from] ResourcesError),
    /// See [`ConversionError`].
    #[error(transparent)]
    Conversion(#[from] ConversionError),
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod properties;
#[cfg(test)]
mod tests;
