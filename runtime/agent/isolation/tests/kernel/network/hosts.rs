//! Networks on hosts with a strict firewall, or with other versions of the plugins.

use super::cases::{Bed, TIMEOUT, joins, output};
use std::fs;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;
use tepui_isolation::network::{PortMapping, within};

/// A script that simulates another host at 10.77.9.2, which routes all its traffic through this
/// host.
const NEIGHBOUR: &str = "ip netns add other; ip link add near type veth peer far netns other
    ip address add 10.77.9.1/24 dev near; ip link set near up
    ip -n other address add 10.77.9.2/24 dev far; ip -n other link set far up
    ip -n other route add default via 10.77.9.1";

#[test]
#[ignore = "all_cases_hold_in_namespaces_of_their_own runs it"]
fn other_hosts_reach_mapped_ports_where_forwarding_is_dropped() {
    let bed = Bed::new();
    output("sh", &["-ec", NEIGHBOUR]);
    output("iptables", &["-P", "FORWARD", "DROP"]);
    let connects = |to: SocketAddr, timeout| {
        let connect = || TcpStream::connect_timeout(&to, timeout).is_ok();
        within(Path::new("/run/netns/other"), connect).unwrap()
    };
    // Only the network `bridge` has the `firewall` plugin.
    for network in ["front", "bridge"] {
        let mut requests = joins(&[network]);
        requests[0].port_mappings.push(PortMapping {
            host_port: 31_082,
            container_port: 80,
            protocol: None,
        });
        let web = bed.networks.attach("web", &requests).unwrap();
        let listener = within(&web.namespace, || TcpListener::bind("0.0.0.0:80"));
        let _listener = listener.unwrap().unwrap();
        assert!(
            connects("10.77.9.1:31082".parse().unwrap(), TIMEOUT),
            "{network}"
        );
        let direct = SocketAddr::new(web.interfaces[0].addresses[0], 80);
        assert!(!connects(direct, Duration::from_millis(200)), "{network}");
        bed.networks.check("web").unwrap();
        bed.networks.detach("web").unwrap();
        bed.assert_clean();
    }
    output("iptables", &["-P", "FORWARD", "ACCEPT"]);
    output("sh", &["-ec", "ip link delete near; ip netns delete other"]);
}

#[test]
#[ignore = "all_cases_hold_in_namespaces_of_their_own runs it"]
fn the_version_is_one_that_all_plugins_have() {
    let bed = Bed::new();
    let seen = bed.directory.path().join("seen");
    let script = format!(
        r#"test $CNI_COMMAND = VERSION && exec echo '{{"supportedVersions": ["0.3.1", "0.4.0"]}}'
        cat >{0}; grep -q '"cniVersion":"1' {0} && exec echo '{{"code": 1}}'
        exec /usr/lib/cni/portmap <{0}"#,
        seen.display()
    );
    bed.install("portmap", &script);
    let file = r#"{"cniVersions": ["0.3.1", "1.0.0", "0.4.0", "9.0.0"], "name": "back", "plugins": [
        {"type": "bridge", "bridge": "test-back",
         "ipam": {"type": "host-local", "subnet": "10.77.2.0/24"}}, {"type": "portmap"}]}"#;
    bed.configure("20-back.conf", file);
    for network in ["back", "bridge"] {
        bed.join("old", &[network]);
        bed.networks.detach("old").unwrap();
        let seen = fs::read_to_string(&seen).unwrap();
        assert!(seen.contains(r#""cniVersion":"0.4.0""#), "{seen}");
    }
    bed.assert_clean();
}
