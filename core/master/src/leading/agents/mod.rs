//! The agents: how they register, return and are lost.

mod agent;
mod conflict;
mod duplicates;
mod executors;
mod hosts;
mod loss;
mod messages;
mod overbooking;
mod oversubscription;
mod pending;
mod reachability;
mod records;
mod registration;
mod returning;
mod storing;
mod waits;

pub(super) use agent::Agent;
pub use conflict::{Conflict, ConflictKind};
pub(super) use duplicates::Duplicates;
pub(super) use pending::Pending;
pub(super) use records::Agents;
pub(super) use waits::Waits;
pub use waits::{AgentWait, WaitReason};
