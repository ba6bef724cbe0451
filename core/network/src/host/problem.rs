//! Why a host cannot use the cluster network.

use crate::{Subnet, Tunnel};
use alloc::string::String;
use core::net::Ipv4Addr;
use thiserror::Error;

/// Why a host cannot use the cluster network. The message includes the fix.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Problem {
    /// The process lacks the privileges to configure the kernel.
    #[error("the cluster network needs root: run this as root")]
    NotRoot,
    /// Two agents share a network namespace.
    #[error("another agent manages the cluster network on this host: run one agent per host")]
    OtherAgent,
    /// A program is not installed.
    #[error("the program {program} is missing: install the package {package}")]
    MissingProgram {
        /// The name of the program.
        program: &'static str,
        /// The Debian package that contains it.
        package: &'static str,
    },
    /// A CNI plugin is not installed.
    #[error(
        "the CNI plugin {0} is missing: install the package containernetworking-plugins, or set \
         --network_cni_plugins_dir"
    )]
    MissingPlugin(&'static str),
    /// The kernel lacks the tunnel's driver.
    #[error("the kernel cannot create a {} device ({reason}): {}", .tunnel.name(), fix(*.tunnel))]
    NoTunnel {
        /// The tunnel.
        tunnel: Tunnel,
        /// The error of `ip`.
        reason: String,
    },
    /// The kernel does not describe the tunnel's device.
    #[error("cannot read the settings of the device {device}: {0}", device = super::DEVICE)]
    Device(String),
    /// The kernel or `nft` lacks a feature that the rules use.
    #[error(
        "nftables rejects the network's rules ({0}): use nftables 1.0 or later, and a kernel with \
         nft_nat, nft_masq, nft_ct, nft_numgen, nft_fib_inet and nft_reject_inet"
    )]
    NoNftables(String),
    /// The network's addresses are in use for something else.
    #[error(
        "the subnet {subnet} overlaps {other}: choose another one with `tepui network enable \
         --subnet`"
    )]
    Overlap {
        /// The subnet of the cluster network.
        subnet: Subnet,
        /// Describes the route or the address.
        other: String,
    },
    /// Another socket is bound to the tunnel's port.
    #[error(
        "UDP port {0} is in use: stop the program that uses it, or choose another port with `tepui \
         network enable --port`"
    )]
    PortInUse(u16),
    /// The kernel does not answer the probes of other hosts.
    #[error(
        "this host ignores pings, so other hosts consider it lost: run `sysctl -w \
         net.ipv4.icmp_echo_ignore_all=0`, and remove that setting from /etc/sysctl.d"
    )]
    IgnoresPings,
    /// The host has no subnet.
    #[error("this host has not joined the cluster network: `tepui network` shows its state")]
    NotJoined,
    /// A container got its address before the host's subnet changed.
    #[error("the address {0} is not in this host's subnet {1}: start the container again")]
    ForeignAddress(Ipv4Addr, Subnet),
    /// Containers have all addresses of the host's subnet.
    #[error("its containers have all {0} addresses of its subnet, so new ones go to other hosts")]
    NoAddress(usize),
    /// A firewall that the agent does not change may block the network.
    #[error(
        "the nftables chain '{0}' may drop the network's packets: make it accept the tunnel's UDP \
         port, and packets from and to the network's subnet"
    )]
    Firewall(String),
    /// Other hosts do not answer probes.
    #[error(
        "the hosts with the subnets {0} do not respond through the tunnel: check that they run, \
         and that firewalls allow the UDP port that `tepui network` shows"
    )]
    Unresponsive(String),
    /// Other hosts answer only small probes.
    #[error(
        "packets of {mtu} bytes do not reach the hosts with the subnets {subnets}: lower the MTU \
         with `tepui network enable --mtu`"
    )]
    LargePackets {
        /// The network's MTU.
        mtu: u16,
        /// The hosts' subnets.
        subnets: String,
    },
    /// The socket for probes cannot be opened.
    #[error("cannot open an ICMP socket to probe other hosts ({0}): allow CAP_NET_RAW")]
    Socket(String),
    /// A file cannot be read or written.
    #[error("cannot use {path}: {reason}")]
    File {
        /// The file.
        path: String,
        /// The cause.
        reason: String,
    },
    /// A program has failed.
    #[error("`{command}` failed: {reason}")]
    Program {
        /// The program and its arguments.
        command: String,
        /// The first line of its error output.
        reason: String,
    },
    /// A thread cannot be started.
    #[error("cannot start a thread for the cluster network: {0}")]
    Thread(String),
}

fn fix(tunnel: Tunnel) -> &'static str {
    match tunnel {
        Tunnel::WireGuard => {
            "run `modprobe wireguard`, or use VXLAN, which does not encrypt: `tepui network enable \
             --tunnel vxlan`"
        }
        Tunnel::Vxlan => "run `modprobe vxlan`, or install a kernel that has this module",
    }
}
