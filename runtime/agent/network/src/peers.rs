//! Tells the tunnel's device where the other hosts are.

use crate::device::{self, mac_address};
use crate::key::KeyPair;
use crate::programs::{BRIDGE, IP, WG};
use crate::{DEVICE, Problem};
use std::net::SocketAddr;
use tepui_isolation::network::Children;
use tepui_network::Tunnel;
use tepui_network::host::{Layout, Peers};

/// Sets the WireGuard device's key, port and peers. `wg syncconf` changes only what differs, so
/// sessions continue.
pub fn configure_wireguard(
    children: &dyn Children,
    layout: &Layout,
    key: &KeyPair,
    peers: &Peers,
) -> Result<(), Problem> {
    let port = layout.settings.port;
    let private = &key.private;
    let mut config = format!("[Interface]\nPrivateKey = {private}\nListenPort = {port}\n");
    for (subnet, peer) in peers {
        let public = &peer.public_key;
        let endpoint = SocketAddr::new(peer.address, port);
        config += &format!(
            "[Peer]\nPublicKey = {public}\nEndpoint = {endpoint}\nAllowedIPs = {subnet}\n"
        );
    }
    WG.run(children, &format!("syncconf {DEVICE} /dev/stdin"), &config)
        .map(drop)
}

/// Routes the peers' subnets through the device, and removes the routes of other hosts. The kernel
/// already has the entries of `known`.
pub fn route(
    children: &dyn Children,
    layout: &Layout,
    known: &Peers,
    peers: &Peers,
) -> Result<(), Problem> {
    let source = layout.gateway();
    let is_vxlan = layout.settings.tunnel == Tunnel::Vxlan;
    let mut forwarding = String::new();
    let mut routes = String::new();
    for (subnet, peer) in peers {
        if known.get(subnet) == Some(peer) {
            continue;
        }
        if is_vxlan {
            let mac = mac_address(*subnet);
            let gateway = subnet.gateway();
            let address = peer.address;
            forwarding += &format!("fdb replace {mac} dev {DEVICE} dst {address} self permanent\n");
            routes += &format!(
                "neighbour replace {gateway} lladdr {mac} dev {DEVICE} nud permanent\n\
                 route replace {subnet} via {gateway} dev {DEVICE} onlink src {source}\n"
            );
        } else {
            routes += &format!("route replace {subnet} dev {DEVICE} src {source}\n");
        }
    }
    if !forwarding.is_empty() {
        BRIDGE.run(children, "-batch -", &forwarding)?;
    }
    if !routes.is_empty() {
        IP.run(children, "-batch -", &routes)?;
    }
    remove_others(children, layout, peers)
}

fn remove_others(children: &dyn Children, layout: &Layout, peers: &Peers) -> Result<(), Problem> {
    let mut forwarding = String::new();
    let mut routes = String::new();
    for subnet in device::routes()? {
        if subnet == layout.settings.subnet || peers.contains_key(&subnet) {
            continue;
        }
        routes += &format!("route delete {subnet} dev {DEVICE}\n");
        if layout.settings.tunnel == Tunnel::Vxlan {
            routes += &format!("neighbour delete {} dev {DEVICE}\n", subnet.gateway());
            forwarding += &format!("fdb delete {} dev {DEVICE} self\n", mac_address(subnet));
        }
    }
    // Ignore the exit codes: an entry may be gone already.
    if !routes.is_empty() {
        IP.output(children, "-force -batch -", &routes)?;
    }
    if !forwarding.is_empty() {
        BRIDGE.output(children, "-force -batch -", &forwarding)?;
    }
    Ok(())
}
