//! Makes one host's kernel match a [`tepui_network::View`].
//!
//! - One WireGuard or VXLAN device, [`DEVICE`], connects the host to all others.
//! - The CNI plugin `ptp` gives each container a routed veth pair. All of a container's packets
//!   therefore pass the host's firewall, also those to a container on the same host.
//! - One nftables table translates virtual addresses, and keeps zones and segments apart.
//! - ICMP echo requests through the tunnel find the hosts that must not get new connections.
//!
//! The kernel carries all traffic, so connections do not depend on the agent's process.
//! The machines of [`tepui_network::host`] decide, and this package executes their operations.
//! [`HostNetwork`] is the entry point. Its methods block while `ip`, `wg` or `nft` run.

mod checks;
mod device;
mod fence;
mod flows;
mod iptables;
mod kernel;
mod key;
mod lock;
mod network;
mod peers;
mod probe;
mod programs;
mod resolver;
mod rules;

pub use checks::{check_firewall, check_settings, check_support};
pub use device::is_configured;
pub use fence::Fence;
pub use network::{HostNetwork, Options};
pub use probe::check_peers;
pub use resolver::redirect_docker_resolver;
pub use tepui_network::host::{DEVICE, Problem, Status};

use std::fmt::Display;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Instant;
use tepui_network::host::Time;

/// The port of the host's gateway address to which DNS queries for the name server are redirected.
pub const DNS_PORT: u16 = 5_354;

/// The name of the network in its CNI configuration.
pub const CNI_NAME: &str = "tepui-cluster";

/// The CNI plugins that containers need to join the network.
pub const CNI_PLUGINS: [&str; 3] = ["ptp", "host-local", "portmap"];

/// The time for the machines of [`tepui_network::host`].
#[must_use]
pub fn monotonic_now() -> Time {
    static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);
    Time::ZERO + EPOCH.elapsed()
}

fn file_problem(path: &Path, reason: &dyn Display) -> Problem {
    Problem::File {
        path: path.display().to_string(),
        reason: reason.to_string(),
    }
}
