//! Lost hosts, other programs that change the kernel, and settings that a host cannot use.

use crate::bed::{Bed, Host, is_available};
use crate::namespace::{PORT, wait_until};
use std::collections::{BTreeMap, BTreeSet};
use std::net::UdpSocket;
use std::sync::Arc;
use std::time::Instant;
use tepui_host_network::{
    HostNetwork, Options, Problem, check_peers, check_support, is_configured,
};
use tepui_isolation::network::OwnChildren;
use tepui_network::{Change, Tunnel};

fn kernel_state(host: &Host) -> String {
    let script = "ip -d -o link | grep vxlan || true
        ip route; nft list tables inet; iptables -S | grep TEPUI || true";
    host.namespace.shell(script)
}

#[test]
fn a_lost_host_gets_no_new_connections() {
    if !is_available() {
        return;
    }
    let mut bed = Bed::new(Tunnel::Vxlan, 2);
    let service = bed.app("/db", &[]);
    let _near = bed.instance(0, "/db", "near");
    let far = bed.instance(1, "/db", "far");
    let client = bed.container(0, "/", None);
    bed.deliver();
    let host = &bed.hosts[0];
    let reaches_far = || client.namespace.ask(service).starts_with("far");
    wait_until("the far instance answers", reaches_far);
    let list_probes = format!("conntrack -L -p icmp -d {}", bed.hosts[1].subnet.gateway());
    wait_until("its host has answered a probe", || {
        let probes = host.namespace.shell(&list_probes);
        !probes.is_empty() && !probes.contains("UNREPLIED")
    });

    bed.switch.shell("ip link set port1 nomaster");
    let lost_at = Instant::now();
    wait_until("the far instance is out of use", || {
        let backends = host.namespace.shell("nft list map inet tepui backends");
        !backends.contains(&far.address.to_string())
    });
    println!("out of use after {:.1?}", lost_at.elapsed());
    assert!((0..20).all(|_| !reaches_far()));
    let lost = BTreeSet::from([bed.hosts[1].subnet]);
    wait_until("it is reported", || host.status().unresponsive == lost);
    bed.switch.shell("ip link set port1 master switch");
    wait_until("the far instance answers again", reaches_far);
    assert!(host.status().unresponsive.is_empty());
}

#[test]
fn a_path_that_drops_large_packets_is_reported_until_the_mtu_is_lowered() {
    if !is_available() {
        return;
    }
    let mut bed = Bed::unconfigured(Tunnel::Vxlan, 2);
    bed.switch.shell("ip link set port1 mtu 1300");
    bed.deliver();
    let check = |bed: &Bed| bed.hosts[0].namespace.enter(|| check_peers(&OwnChildren));
    let message = check(&bed).unwrap_err().to_string();
    assert!(message.starts_with("packets of 1370 bytes"), "{message}");
    let far = BTreeSet::from([bed.hosts[1].subnet]);
    wait_until("it is reported", || {
        bed.hosts[0].status().drop_large_packets == far
    });
    bed.reconfigure(|settings| settings.mtu = 1_200);
    assert_eq!(check(&bed), Ok(()));
    assert!(bed.hosts[0].status().drop_large_packets.is_empty());
}

#[test]
fn what_others_remove_is_restored_and_settings_change_under_a_connection() {
    if !is_available() {
        return;
    }
    let mut bed = Bed::new(Tunnel::Vxlan, 2);
    let service = bed.app("/db", &[]);
    let db = bed.instance(1, "/db", "db");
    let client = bed.container(0, "/", None);
    bed.deliver();
    let connection = client.namespace.connect(service, PORT).unwrap();
    assert!(connection.ask().starts_with("db"));

    let host = &bed.hosts[0].namespace;
    let state = "nft list ruleset; ip route";
    for damage in [
        "nft flush ruleset",
        "ip link delete tepui-net",
        "nft flush table inet tepui; iptables -F",
    ] {
        host.shell(damage);
        let route = host.shell(&format!("ip route get {} || true", db.address));
        assert!(!route.contains("eth0"), "{route}");
        wait_until(&format!("'{damage}' is undone"), || {
            let state = host.shell(state);
            let parts = ["goto to_container", "jump TEPUI-FORWARD", "10.60.1.0/24"];
            parts.iter().all(|part| state.contains(part))
        });
        assert!(client.namespace.ask(service).starts_with("db"));
        assert!(connection.ask().starts_with("db"));
    }

    bed.reconfigure(|settings| {
        settings.port = 4_800;
        settings.mtu = 1_200;
    });
    bed.assert_no_problems();
    assert!(connection.ask().starts_with("db"));

    let moved = &mut bed.hosts[0];
    bed.feed.publish(Change::Host(moved.subnet, None));
    moved.subnet = "10.60.7.0/24".parse().unwrap();
    bed.feed.publish(moved.entry());
    bed.deliver();
    let newcomer = bed.container(0, "/", None);
    assert_eq!(newcomer.namespace.ask(service), "db sees 10.60.7.2");
}

#[test]
fn settings_that_a_host_cannot_use_change_nothing() {
    if !is_available() {
        return;
    }
    let mut bed = Bed::unconfigured(Tunnel::Vxlan, 1);
    let problem = |bed: &Bed| bed.hosts[0].status().problem;
    let original = kernel_state(&bed.hosts[0]);
    let route = "10.0.0.0/8 via 192.0.2.254";
    let namespace = &bed.hosts[0].namespace;
    namespace.shell(&format!("ip route add {route}"));
    bed.deliver();
    let message = problem(&bed).unwrap().to_string();
    assert!(message.contains("route to 10.0.0.0/8 on eth0"), "{message}");
    assert!(bed.hosts[0].call(HostNetwork::cni_config).is_err());
    let namespace = &bed.hosts[0].namespace;
    assert!(!namespace.enter(is_configured));
    assert_eq!(namespace.shell("nft list tables inet"), "");
    namespace.shell(&format!("ip route delete {route}"));
    wait_until("the host has joined", || problem(&bed).is_none());

    let configured = kernel_state(&bed.hosts[0]);
    let _socket = namespace.enter(|| UdpSocket::bind("0.0.0.0:4800").unwrap());
    bed.reconfigure(|settings| settings.port = 4_800);
    assert_eq!(problem(&bed), Some(Problem::PortInUse(4_800)));
    assert_eq!(kernel_state(&bed.hosts[0]), configured);

    if let Err(missing) = check_support(Tunnel::WireGuard, &OwnChildren) {
        assert!(missing.to_string().contains("--tunnel vxlan"), "{missing}");
        bed.reconfigure(|settings| settings.tunnel = Tunnel::WireGuard);
        assert_eq!(problem(&bed), Some(missing));
        assert_eq!(kernel_state(&bed.hosts[0]), configured);
        bed.reconfigure(|settings| settings.tunnel = Tunnel::Vxlan);
    }

    let ignore = "echo 1 >/proc/sys/net/ipv4/icmp_echo_ignore_all";
    bed.hosts[0].namespace.shell(ignore);
    bed.reconfigure(|settings| settings.port = 4_801);
    assert_eq!(problem(&bed), Some(Problem::IgnoresPings));

    let directory = tempfile::tempdir().unwrap();
    let options = Options {
        state_dir: directory.path().to_owned(),
        plugins_dirs: Vec::new(),
        containers: BTreeMap::new(),
    };
    let mut update = bed.feed.since(None);
    update.subnet = Some(bed.hosts[0].subnet);
    bed.hosts[0].namespace.enter(|| {
        let second = HostNetwork::start(options, Arc::new(OwnChildren)).unwrap();
        second.apply(&update);
        assert_eq!(second.status().problem, Some(Problem::OtherAgent));
        second.teardown();
        assert!(is_configured());
    });

    // A new process removes what the previous one has set up.
    bed.hosts[0].start();
    bed.feed.publish(Change::Settings(None));
    bed.deliver();
    assert_eq!(kernel_state(&bed.hosts[0]), original);
}
