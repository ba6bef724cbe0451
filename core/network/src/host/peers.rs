//! A host's place in the network, and the other hosts that its tunnel can reach.

use crate::{Settings, Subnet, Tunnel, View};
use alloc::collections::BTreeMap;
use alloc::string::String;
use core::net::{IpAddr, Ipv4Addr};

/// The parameters whose change requires setting up the host again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    /// The network's settings.
    pub settings: Settings,
    /// The subnet of this host's containers.
    pub own: Subnet,
    /// The address to which other hosts send the tunnel's packets.
    pub address: IpAddr,
}

impl Layout {
    /// The host's own address on the network.
    #[must_use]
    pub fn gateway(&self) -> Ipv4Addr {
        self.own.gateway()
    }

    /// Valid parameters for checks that do not depend on the host's place in the network.
    #[must_use]
    pub fn example(settings: Settings) -> Layout {
        Layout {
            settings,
            own: Settings::host_subnet_of(settings.subnet.address(0)),
            address: IpAddr::V4(Ipv4Addr::LOCALHOST),
        }
    }
}

/// Another host, as the tunnel's device needs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Where the tunnel's packets go.
    pub address: IpAddr,
    /// With WireGuard, a valid key.
    pub public_key: String,
}

/// The other hosts, by their subnets.
pub type Peers = BTreeMap<Subnet, Peer>;

/// The other hosts that the tunnel can reach. One host with unusable values must not make the
/// configuration of all others fail, so it is left out. Probes then report it as unresponsive.
pub(super) fn reachable(view: &View, layout: &Layout) -> Peers {
    let network = layout.settings.subnet;
    let mut peers = Peers::new();
    for (subnet, host) in view.hosts() {
        let Ok(address) = host.address.parse::<IpAddr>() else {
            continue;
        };
        let is_inside = matches!(address, IpAddr::V4(address) if network.contains(address));
        let is_unicast = !address.is_unspecified() && !address.is_multicast();
        let suits_tunnel = match layout.settings.tunnel {
            Tunnel::WireGuard => is_key(&host.public_key),
            // A VXLAN device uses one IP version.
            Tunnel::Vxlan => address.is_ipv4() == layout.address.is_ipv4(),
        };
        let is_peer = *subnet != layout.own && network.overlaps(*subnet);
        if is_peer && is_unicast && suits_tunnel && !is_inside {
            let public_key = host.public_key.clone();
            let peer = Peer {
                address,
                public_key,
            };
            peers.insert(*subnet, peer);
        }
    }
    peers
}

/// Whether `wg` accepts this text as a key: 32 bytes in canonical Base64.
#[must_use]
pub fn is_key(text: &str) -> bool {
    let [digits @ .., last, b'='] = text.as_bytes() else {
        return false;
    };
    let is_digit = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/".contains(byte);
    // The last digit has two unused bits, which must be zero.
    digits.len() == 42 && digits.iter().all(is_digit) && b"AEIMQUYcgkosw048".contains(last)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;

    #[test]
    fn keys_that_wg_rejects_are_recognized() {
        let start = "A".repeat(42);
        assert!(is_key(&format!("{start}E=")));
        for text in ["", "=", &format!("{start}B="), &format!("\n{start}E=")] {
            assert!(!is_key(text), "{text}");
        }
    }
}
