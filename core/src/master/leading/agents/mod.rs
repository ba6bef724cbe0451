//! The agents: how they register, return and are lost.

mod agent;
mod executors;
mod hosts;
mod loss;
mod messages;
mod oversubscription;
mod pending;
mod reachability;
mod records;
mod registration;
mod returning;
mod storing;

pub(super) use agent::Agent;
pub(super) use pending::Pending;
pub(super) use records::Agents;
