//! Makes one host's kernel match a [`tepui_network::View`].
//!
//! - One WireGuard or VXLAN device, [`DEVICE`], connects the host to all others.
//! - The CNI plugin `ptp` gives each container a routed veth pair. All of a container's packets
//!   therefore pass the host's firewall, also those to a container on the same host.
//! - One nftables table translates virtual addresses, and keeps zones apart.
//! - ICMP echo requests through the tunnel find the hosts that must not get new connections.
//!
//! The kernel carries all traffic, so connections do not depend on the agent's process.
//! [`HostNetwork`] is the entry point. Its methods block while `ip`, `wg` or `nft` run.

mod checks;
mod device;
mod flows;
mod host;
mod iptables;
mod key;
mod layout;
mod lock;
mod network;
mod peers;
mod probe;
mod problem;
mod programs;
mod rules;

pub use checks::{check_firewall, check_settings, check_support};
pub use device::is_configured;
pub use network::{HostNetwork, Options, Status};
pub use probe::check_peers;
pub use problem::Problem;

/// The name of the tunnel's network device.
pub const DEVICE: &str = "tepui-net";

/// The port of the host's gateway address to which DNS queries for the name server are redirected.
pub const DNS_PORT: u16 = 5_354;

/// The name of the network in its CNI configuration.
pub const CNI_NAME: &str = "tepui-cluster";

/// The CNI plugins that containers need to join the network.
pub const CNI_PLUGINS: [&str; 3] = ["ptp", "host-local", "portmap"];
