//! Checks whether a host can use the network. None of them changes the host.

use crate::programs::{BRIDGE, CONNTRACK, IP, NFT, UNSHARE, WG, first_line, items};
use crate::{CNI_PLUGINS, DEVICE, Problem, device, rules};
use rustix::process::geteuid;
use serde_json::Value;
use std::fs;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::path::PathBuf;
use tepui_isolation::network::Children;
use tepui_network::host::Layout;
use tepui_network::{Settings, Subnet, Tunnel};

/// Routes with a shorter prefix stand for the default route. VPNs use two with the prefix 1.
const ROUTE_PREFIX_MIN: u8 = 8;

/// Checks that the programs are installed, and that the kernel has the tunnel and accepts the
/// rules. It tries both in temporary network namespaces.
///
/// # Errors
/// The first thing that is missing.
pub fn check_support(tunnel: Tunnel, children: &dyn Children) -> Result<(), Problem> {
    if !geteuid().is_root() {
        return Err(Problem::NotRoot);
    }
    IP.require()?;
    // Fails with its own message where namespaces are not allowed.
    UNSHARE.run(children, "--net ip link show", "")?;
    let kind = match tunnel {
        Tunnel::WireGuard => "wireguard",
        Tunnel::Vxlan => "vxlan id 1 dstport 4789",
    };
    let arguments = format!("--net ip link add {DEVICE} type {kind}");
    let created = UNSHARE.output(children, &arguments, "")?;
    if created.status != 0 {
        let reason = first_line(&created.stderr);
        return Err(Problem::NoTunnel { tunnel, reason });
    }
    match tunnel {
        Tunnel::WireGuard => WG.require()?,
        Tunnel::Vxlan => BRIDGE.require()?,
    }
    NFT.require()?;
    CONNTRACK.require()?;
    let script = rules::example(&Layout::example(Settings::new(tunnel)));
    let loaded = UNSHARE.output(children, "--net nft -f -", &script)?;
    if loaded.status != 0 {
        return Err(Problem::NoNftables(first_line(&loaded.stderr)));
    }
    Ok(())
}

/// Checks that the host uses neither the network's addresses nor its port for something else.
///
/// # Errors
/// The first conflict.
pub fn check_settings(settings: &Settings, children: &dyn Children) -> Result<(), Problem> {
    no_overlap(children, settings.subnet)?;
    port_is_available(children, settings.port)
}

/// Checks that the port is free, or belongs to the network's device.
pub fn port_is_available(children: &dyn Children, port: u16) -> Result<(), Problem> {
    match device::read(children)? {
        Some(device) if device.port == Some(port) && device.is_up => Ok(()),
        _ => port_is_free(port),
    }
}

pub fn port_is_free(port: u16) -> Result<(), Problem> {
    let wildcards: [IpAddr; 2] = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
    for address in wildcards {
        // Other errors mean that IPv6 is disabled.
        if UdpSocket::bind((address, port)).is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
        {
            return Err(Problem::PortInUse(port));
        }
    }
    Ok(())
}

/// Checks the routes of all tables. The table `local` has one for each of the host's addresses.
pub fn no_overlap(children: &dyn Children, subnet: Subnet) -> Result<(), Problem> {
    // `match` selects the routes that contain the subnet, and `root` those inside it.
    for selector in ["match", "root"] {
        let arguments = format!("-j -4 route show table all {selector} {subnet}");
        let routes = IP.json(children, &arguments)?;
        if let Some(other) = items(&routes).iter().find_map(foreign_route) {
            return Err(Problem::Overlap { subnet, other });
        }
    }
    Ok(())
}

/// Describes a route, unless it can coexist with the network's routes.
fn foreign_route(route: &Value) -> Option<String> {
    let destination = route["dst"].as_str()?;
    let device = route["dev"].as_str().unwrap_or("several devices");
    let prefix = match destination.split_once('/') {
        Some((_, prefix)) => prefix.parse().ok()?,
        None if destination == "default" => 0,
        None => 32,
    };
    // The `ptp` plugin adds the gateway address and the container's route to each veth device.
    let is_of_container = prefix == 32 && device.starts_with("veth");
    if device == DEVICE || is_of_container || prefix < ROUTE_PREFIX_MIN {
        return None;
    }
    match route["type"].as_str() {
        None | Some("unicast") => Some(format!("this host's route to {destination} on {device}")),
        Some("local") => Some(format!("this host's address {destination} on {device}")),
        Some(_) => None,
    }
}

pub fn answers_pings() -> Result<(), Problem> {
    match fs::read_to_string("/proc/sys/net/ipv4/icmp_echo_ignore_all") {
        Ok(value) if value.trim() != "0" => Err(Problem::IgnoresPings),
        _ => Ok(()),
    }
}

pub fn has_plugins(directories: &[PathBuf]) -> Result<(), Problem> {
    for plugin in CNI_PLUGINS {
        if !directories.iter().any(|one| one.join(plugin).is_file()) {
            return Err(Problem::MissingPlugin(plugin));
        }
    }
    Ok(())
}

/// Looks for firewalls that drop packets by default, and to which the agent adds no exception.
///
/// # Errors
/// The first such nftables chain. Its rules are not examined, so it may accept the network's
/// packets after all.
pub fn check_firewall(children: &dyn Children) -> Result<(), Problem> {
    let listed = NFT.json(children, "-j list chains")?;
    match items(&listed["nftables"]).iter().find_map(strict_chain) {
        Some(chain) => Err(Problem::Firewall(chain)),
        None => Ok(()),
    }
}

fn strict_chain(entry: &Value) -> Option<String> {
    let field = |name: &str| entry["chain"][name].as_str();
    let family = field("family")?;
    let table = field("table")?;
    let name = field("name")?;
    let hooks = ["input", "forward", "output"];
    if !hooks.contains(&field("hook")?) || !["ip", "ip6", "inet"].contains(&family) {
        return None;
    }
    let is_of_iptables = table == "filter" && family != "inet";
    if is_of_iptables && ["INPUT", "FORWARD"].contains(&name) {
        return None;
    }
    // firewalld's chains have the policy `accept`, but end with a rule that rejects.
    if field("policy") == Some("drop") || table == "firewalld" {
        return Some(format!("{family} {table} {name}"));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_routes_to_other_machines_and_addresses_overlap() {
        let harmless = [
            json!({"dst": "default", "dev": "eth0"}),
            json!({"dst": "0.0.0.0/1", "dev": "tun0"}),
            json!({"dst": "10.0.0.0/8", "type": "unreachable"}),
            json!({"dst": "10.60.1.0/24", "dev": DEVICE}),
            json!({"dst": "10.60.0.2", "dev": "veth1a2b3c4d"}),
        ];
        for route in harmless {
            assert_eq!(foreign_route(&route), None);
        }
        let route = foreign_route(&json!({"dst": "10.0.0.0/8", "dev": "eth1"}));
        assert_eq!(route.unwrap(), "this host's route to 10.0.0.0/8 on eth1");
        let address = foreign_route(&json!({"dst": "10.77.0.9", "dev": "lo", "type": "local"}));
        assert_eq!(address.unwrap(), "this host's address 10.77.0.9 on lo");
    }

    #[test]
    fn firewalls_without_an_exception_are_found() {
        let strict = |family: &str, table: &str, name: &str, policy: &str| {
            strict_chain(&json!({"chain": {
                "family": family, "table": table, "name": name, "hook": "input", "policy": policy,
            }}))
        };
        assert_eq!(strict("ip", "filter", "INPUT", "drop"), None);
        assert_eq!(strict("inet", "filter", "input", "accept"), None);
        assert!(strict("inet", "firewalld", "filter_INPUT", "accept").is_some());
        let found = strict("inet", "filter", "input", "drop");
        assert_eq!(found.unwrap(), "inet filter input");
    }
}
