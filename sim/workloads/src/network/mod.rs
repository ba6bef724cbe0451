//! A cheap model of the cluster network, which any simulated users can add: hosts join, confirm
//! kills, and give their tasks addresses.

mod addresses;
mod members;

pub use addresses::Addresses;
pub use members::{AppScheduler, NetworkHosts, POLL_TOKEN, report};
