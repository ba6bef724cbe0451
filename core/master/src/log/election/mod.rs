//! Leader election: failure detection by heartbeats, a pre-vote, and the leader's lease.
//!
//! Safety does not depend on this module; ballots ensure it ([`crate::log`]). The module decides
//! when a master campaigns, and when a leader stops. The pre-vote (Ongaro, "Consensus: Bridging
//! Theory and Practice", section 9.6) is rejected by all masters that receive heartbeats from a
//! leader. So a master that restarts, or that only lost its connection to the leader, does not
//! disturb the cluster.

mod lease;
mod suspicion;

pub use lease::Lease;
pub use suspicion::{Election, PreVoteStep, Voter};

#[cfg(test)]
mod tests;
