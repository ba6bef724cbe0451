//! The parameters whose change requires setting up the host again.

use nix::unistd::User;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use tepui_network::{Settings, Subnet};

/// Besides root, the processes of these users may connect to containers from the host. They run
/// health checks and load balancers.
const USERS: [&str; 3] = ["tepui", "tepui-proxy", "haproxy"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    pub settings: Settings,
    /// The subnet of this host's containers.
    pub own: Subnet,
    /// The address to which other hosts send the tunnel's packets.
    pub address: IpAddr,
}

impl Layout {
    pub fn gateway(&self) -> Ipv4Addr {
        self.own.gateway()
    }

    /// Valid parameters for checks that do not depend on the host's place in the network.
    pub fn example(settings: Settings) -> Layout {
        Layout {
            settings,
            own: Settings::host_subnet_of(settings.subnet.address(0)),
            address: IpAddr::V4(Ipv4Addr::LOCALHOST),
        }
    }
}

/// The IDs of the users whose processes may connect to containers from the host.
pub fn trusted_users() -> BTreeSet<u32> {
    let mut ids = BTreeSet::from([0]);
    for name in USERS {
        if let Ok(Some(user)) = User::from_name(name) {
            ids.insert(user.uid.as_raw());
        }
    }
    ids
}
