//! The interfaces, addresses and name servers that CNI plugins assigned to a container.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::net::IpAddr;
use std::path::PathBuf;

/// The networks of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attached {
    /// The network namespace that the container must join.
    pub namespace: PathBuf,
    /// One interface for each network, in the order of the request.
    pub interfaces: Vec<Interface>,
}

/// A container's interface in one network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Interface {
    /// The network's name.
    pub network: String,
    /// The interface's name in the container, such as `eth0`.
    pub name: String,
    /// The container's addresses, for `container_status.network_infos` of the task's status.
    pub addresses: Vec<IpAddr>,
    /// The network's own name servers.
    pub dns: Dns,
}

/// Name servers and how to use them, as in `/etc/resolv.conf`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Dns {
    /// Addresses of name servers.
    pub nameservers: Vec<String>,
    /// The domain of the container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub domain: Option<String>,
    /// Domains in which to look up short names.
    pub search: Vec<String>,
    /// Options of the resolver, such as `ndots:2`.
    pub options: Vec<String>,
}

impl Interface {
    /// Reads the result of the last plugin of a network.
    pub(super) fn parse(network: &str, name: &str, result: &Value) -> Interface {
        let dns = result.get("dns").cloned().unwrap_or_default();
        Interface {
            network: network.to_owned(),
            name: name.to_owned(),
            addresses: addresses(result),
            dns: serde_json::from_value(dns).unwrap_or_default(),
        }
    }
}

/// The container's addresses in a plugin's result. Before CNI version 0.3, a result had at most one
/// IPv4 and one IPv6 address.
pub(super) fn addresses(result: &Value) -> Vec<IpAddr> {
    let list = result.get("ips").and_then(Value::as_array);
    let new = list
        .into_iter()
        .flatten()
        .filter(|ip| is_inside(result, ip))
        .filter_map(|ip| ip.get("address"));
    let old = ["ip4", "ip6"].into_iter();
    let old = old.filter_map(|kind| result.get(kind)?.get("ip"));
    let texts = new.chain(old).filter_map(Value::as_str);
    texts.filter_map(without_prefix).collect()
}

/// Whether the address belongs to an interface in the container. Plugins also list the addresses of
/// interfaces on the host.
fn is_inside(result: &Value, ip: &Value) -> bool {
    let index = ip.get("interface").and_then(Value::as_u64);
    let interfaces = result.get("interfaces").and_then(Value::as_array);
    let Some((index, interfaces)) = index.zip(interfaces) else {
        return true;
    };
    let interface = usize::try_from(index)
        .ok()
        .and_then(|at| interfaces.get(at));
    let namespace = interface.and_then(|interface| interface.get("sandbox"));
    namespace
        .and_then(Value::as_str)
        .is_some_and(|path| !path.is_empty())
}

fn without_prefix(address: &str) -> Option<IpAddr> {
    let (address, _) = address.split_once('/').unwrap_or((address, ""));
    address.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_the_containers_addresses_count() {
        let result = json!({
            "interfaces": [{"name": "br0"}, {"name": "eth0", "sandbox": "/run/ns"}],
            "ips": [
                {"interface": 0, "address": "10.0.0.1/24"},
                {"interface": 1, "address": "10.0.0.2/24"},
                {"address": "fd00::2/64"},
                {"interface": 9, "address": "10.0.0.9/24"},
                {"address": "broken"},
            ],
            "dns": {"nameservers": ["10.0.0.1"]},
        });
        let found = Interface::parse("n", "eth0", &result);
        let texts: Vec<String> = found.addresses.iter().map(ToString::to_string).collect();
        assert_eq!(texts, ["10.0.0.2", "fd00::2"]);
        assert_eq!(found.dns.nameservers, ["10.0.0.1"]);
    }

    #[test]
    fn the_old_form_is_understood() {
        let result = json!({"ip4": {"ip": "10.0.0.3/24"}, "dns": null});
        let found = Interface::parse("n", "eth0", &result);
        assert_eq!(found.addresses, [IpAddr::from([10, 0, 0, 3])]);
    }
}
