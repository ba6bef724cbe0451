//! The operator's settings, and how they divide the network's addresses.
//!
//! The first three quarters of the subnet are split into one `/24` for each host. The last quarter
//! has the virtual addresses: that of the name server, and one for each app.

use crate::Subnet;
use core::net::Ipv4Addr;
use core::ops::RangeInclusive;
use serde::{Deserialize, Serialize};
use thiserror::Error;

const HOST_PREFIX: u8 = 24;
const HOST_ADDRESSES: u32 = 256;

/// A `/12` allows 3,072 hosts. Every host receives every change, which limits their number.
const PREFIXES: RangeInclusive<u8> = 12..=22;

/// Ranges that cannot be routed between hosts: "this network", loopback, link-local, and multicast
/// together with the reserved addresses above it.
const UNUSABLE: [Subnet; 4] = [
    Subnet::containing(Ipv4Addr::UNSPECIFIED, 8),
    Subnet::containing(Ipv4Addr::LOCALHOST, 8),
    Subnet::containing(Ipv4Addr::new(169, 254, 0, 0), 16),
    Subnet::containing(Ipv4Addr::new(224, 0, 0, 0), 3),
];

/// The lowest MTU that IPv4 hosts must support, up to the size of jumbo frames.
const MTUS: RangeInclusive<u16> = 576..=9_000;

/// How packets travel between hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tunnel {
    /// The kernel's WireGuard, which encrypts and authenticates packets.
    WireGuard,
    /// VXLAN, which does neither.
    Vxlan,
}

impl Tunnel {
    /// The name in flags and in the API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Tunnel::WireGuard => "wireguard",
            Tunnel::Vxlan => "vxlan",
        }
    }

    /// The tunnel with this [name](Self::name).
    #[must_use]
    pub fn parse(name: &str) -> Option<Tunnel> {
        let mut all = [Tunnel::WireGuard, Tunnel::Vxlan].into_iter();
        all.find(|tunnel| tunnel.name().eq_ignore_ascii_case(name))
    }

    /// The default UDP port. It differs from the protocol's usual port, which a VPN or another
    /// overlay network on the same host may use.
    #[must_use]
    pub const fn default_port(self) -> u16 {
        match self {
            Tunnel::WireGuard => 51_871,
            Tunnel::Vxlan => 4_793,
        }
    }
}

/// The settings of the cluster network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// All addresses of the network.
    pub subnet: Subnet,
    /// How packets travel between hosts.
    pub tunnel: Tunnel,
    /// The UDP port of the tunnel on every host.
    pub port: u16,
    /// The largest packet inside the network, in bytes.
    pub mtu: u16,
}

/// Why [`Settings`] are invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SettingsError {
    /// The subnet is too large or too small.
    #[error("the subnet {0} must have a prefix from /12 (3,072 hosts) to /22 (3 hosts)")]
    Size(Subnet),
    /// The subnet contains addresses that cannot be routed.
    #[error(
        "the subnet {0} overlaps the reserved range {1}: use a private one, such as 10.60.0.0/14"
    )]
    Reserved(Subnet, Subnet),
    /// The port is 0.
    #[error("the tunnel's port must be from 1 to 65535")]
    Port,
    /// The MTU is out of range.
    #[error("the MTU {0} must be from 576 to 9000")]
    Mtu(u16),
}

impl Settings {
    /// Allows 768 hosts and 65,533 apps. The large cloud providers, Docker, Podman and the
    /// usual Kubernetes distributions do not use it by default.
    pub const DEFAULT_SUBNET: Subnet = Subnet::containing(Ipv4Addr::new(10, 60, 0, 0), 14);

    /// Leaves room for either tunnel's headers on a link with an MTU of 1,450, which is common at
    /// cloud providers.
    pub const DEFAULT_MTU: u16 = 1_370;

    /// The default settings for a tunnel.
    #[must_use]
    pub const fn new(tunnel: Tunnel) -> Settings {
        Settings {
            subnet: Settings::DEFAULT_SUBNET,
            tunnel,
            port: tunnel.default_port(),
            mtu: Settings::DEFAULT_MTU,
        }
    }

    /// Checks the settings. The other methods require valid ones.
    ///
    /// # Errors
    /// The first setting that is invalid.
    pub fn validate(&self) -> Result<(), SettingsError> {
        if !PREFIXES.contains(&self.subnet.prefix()) {
            return Err(SettingsError::Size(self.subnet));
        }
        if let Some(range) = UNUSABLE.into_iter().find(|one| one.overlaps(self.subnet)) {
            return Err(SettingsError::Reserved(self.subnet, range));
        }
        if self.port == 0 {
            return Err(SettingsError::Port);
        }
        if !MTUS.contains(&self.mtu) {
            return Err(SettingsError::Mtu(self.mtu));
        }
        Ok(())
    }

    fn quarter(&self) -> u32 {
        (self.subnet.size() / 4) as u32
    }

    /// The subnets that hosts can have, in ascending order.
    pub fn host_subnets(&self) -> impl DoubleEndedIterator<Item = Subnet> + use<> {
        let subnet = self.subnet;
        let count = 3 * self.quarter() / HOST_ADDRESSES;
        (0..count)
            .map(move |index| Settings::host_subnet_of(subnet.address(index * HOST_ADDRESSES)))
    }

    /// The subnet of the host that has a container with this address.
    #[must_use]
    pub const fn host_subnet_of(address: Ipv4Addr) -> Subnet {
        Subnet::containing(address, HOST_PREFIX)
    }

    /// The range of the virtual addresses.
    #[must_use]
    pub fn virtual_subnet(&self) -> Subnet {
        let first = self.subnet.address(3 * self.quarter());
        Subnet::containing(first, self.subnet.prefix() + 2)
    }

    /// The virtual address of the name server, which is the same on all hosts.
    #[must_use]
    pub fn name_server(&self) -> Ipv4Addr {
        self.virtual_subnet().address(1)
    }

    /// How many apps can have a virtual address. The first two addresses and the last one are
    /// reserved.
    #[must_use]
    pub fn apps_max(&self) -> usize {
        self.quarter() as usize - 3
    }

    /// All virtual addresses for apps, in the order in which they are tried for the app `id`.
    ///
    /// The order depends only on the id. So an app that is deleted and created again usually gets
    /// the same address, which clients such as nginx have cached.
    pub fn app_addresses(&self, id: &str) -> impl Iterator<Item = Ipv4Addr> + use<> {
        let subnet = self.virtual_subnet();
        let count = self.apps_max() as u32;
        let start = fnv_1a(id) % count;
        (0..count).map(move |step| subnet.address(2 + (start + step) % count))
    }
}

fn fnv_1a(text: &str) -> u32 {
    let mut hash: u32 = 0x811c_9dc5;
    for byte in text.bytes() {
        hash = (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    }
    hash
}
