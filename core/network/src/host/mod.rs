//! The decisions of one host. The agent and the simulator drive the same four machines:
//!
//! | machine | decides |
//! |---|---|
//! | [`Poller`] | when to poll the scheduler, to retry, and to give up a poll that is out of date |
//! | [`Follower`] | which updates reach the kernel, what a poll reports, when a container joins |
//! | [`Setup`] | what to change in the kernel and in which order, and what to restore |
//! | [`Schedule`] | when to probe the other hosts, and which of them are lost |
//!
//! They are separate because the agent runs them on different threads: a slow program must delay
//! neither the probes nor the agent's other work. None of them stores anything. After a restart,
//! the kernel stays as it is until a snapshot arrives.

mod follower;
mod peers;
mod poller;
mod probes;
mod problem;
mod setup;
mod table;

pub use follower::{
    Admission, Follower, Identity, Maintenance, Membership, Observation, Readiness, Report,
};
pub use peers::{Layout, Peer, Peers, is_key};
pub use poller::{CHECK_INTERVAL, Poller, PollerInput, PollerOutput, RESPONSE_TIMEOUT};
pub use probes::{Schedule, Size, TICK, Targets};
pub use problem::Problem;
pub use setup::{Operation, Outcome, Setup, Status};
pub use table::{Difference, Element, Translation};
pub use tepui_core::time::Time;

/// The name of the tunnel's network device.
pub const DEVICE: &str = "tepui-net";

#[cfg(test)]
mod tests;
