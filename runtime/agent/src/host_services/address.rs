//! Finds the address at which other hosts reach this one.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};

/// The address of an agent that listens on all addresses: the one from which it reaches the first
/// of `peers`, or else that of its host name. Blocks while names are resolved.
pub(super) fn detect(peers: &[String], hostname: &str) -> IpAddr {
    let resolved = peers.iter().flat_map(ToSocketAddrs::to_socket_addrs);
    let mut sources = resolved.flatten().filter_map(source_for);
    if let Some(address) = sources.find(|address| !address.is_loopback()) {
        return address;
    }
    let named = (hostname, 0).to_socket_addrs().into_iter().flatten();
    let mut named = named.map(|address| address.ip());
    let found = named.find(|address| !address.is_loopback());
    found.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST))
}

/// The source address that the host's routes select for `peer`. No packet is sent.
fn source_for(peer: SocketAddr) -> Option<IpAddr> {
    let socket = match peer {
        SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?,
        SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).ok()?,
    };
    socket.connect(peer).ok()?;
    Some(socket.local_addr().ok()?.ip().to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_is_the_last_resort() {
        let peers = [String::from("127.0.0.1:5050"), String::from("no port")];
        assert_eq!(detect(&peers, "192.0.2.7"), IpAddr::from([192, 0, 2, 7]));
        assert_eq!(detect(&peers, "127.0.1.1"), IpAddr::from([127, 0, 0, 1]));
    }
}
