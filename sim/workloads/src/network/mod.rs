//! A cheap model of the cluster network, which any simulated users can add: hosts join, confirm
//! kills, and give their tasks addresses.
//!
//! It has no kernel, and does not run [`tepui_network::host`]. Those machines keep the whole view
//! on each host and work every second, so a run would cost the product of hosts and instances. The
//! logic `network` runs them on three hosts.

mod addresses;
mod members;

pub use addresses::{Addresses, join_of};
pub use members::{AppScheduler, NetworkHosts, POLL_TOKEN};
