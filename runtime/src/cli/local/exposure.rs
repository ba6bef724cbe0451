//! What `tepui local` prints if other hosts can reach it.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use tepui_process::cli::exposure::is_beyond_loopback;
use tepui_process::cli::{process, report};

/// Prints the warning. If the cluster listens on all addresses of this host, also lists those
/// addresses.
pub(super) fn announce(ip: IpAddr, port: u16) {
    if !is_beyond_loopback(ip) {
        return;
    }
    let user = process::user_name().unwrap_or_else(|| String::from("this user"));
    report(format_args!(
        "warning: --ip={ip} has no authentication: every client in --open-to can run \
         commands as {user}"
    ));
    if ip.is_unspecified() {
        let routes = std::fs::read_to_string("/proc/net/fib_trie").unwrap_or_default();
        for own in own_addresses(&routes) {
            let address = SocketAddr::from((own, port));
            report(format_args!("other hosts reach it at http://{address}"));
        }
    }
}

/// Extracts this host's IPv4 addresses, except loopback ones, from the kernel's routing table
/// `routes`. In that table, each local address is followed by the line `/32 host LOCAL`.
fn own_addresses(routes: &str) -> BTreeSet<Ipv4Addr> {
    let pairs = routes.lines().zip(routes.lines().skip(1));
    let own = pairs
        .filter(|(_, next)| next.trim() == "/32 host LOCAL")
        .filter_map(|(line, _)| line.rsplit(' ').next()?.parse::<Ipv4Addr>().ok());
    own.filter(|ip| !ip.is_loopback()).collect()
}

#[test]
fn only_addresses_that_others_can_use_are_named() {
    let routes = "  |-- 10.0.0.0\n     /24 link UNICAST\n  |-- 10.0.0.3\n     /32 host LOCAL\n  \
                  |-- 127.0.0.1\n     /32 host LOCAL\n";
    assert_eq!(own_addresses(routes), [Ipv4Addr::new(10, 0, 0, 3)].into());
}
