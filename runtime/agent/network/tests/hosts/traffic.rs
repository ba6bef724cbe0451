//! Who reaches whom.

use crate::bed::{Bed, Host, is_available};
use crate::namespace::{Connection, Namespace, PORT, TIMEOUT, wait_until};
use rustix::process::Uid;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, UdpSocket};
use tepui_host_network::{DNS_PORT, check_peers};
use tepui_isolation::network::OwnChildren;
use tepui_network::{Change, Tunnel};

#[test]
fn containers_reach_their_apps_over_vxlan() {
    if is_available() {
        containers_reach_their_apps(Bed::new(Tunnel::Vxlan, 3));
    }
}

/// Needs two or three hosts, and returns them for further checks.
pub fn containers_reach_their_apps(mut bed: Bed) -> Bed {
    let last = bed.hosts.len() - 1;
    let web_address = bed.app("/shop/web", &[]);
    let db_address = bed.app("/shop/db", &[]);
    let blog_address = bed.app("/blog/db", &[]);
    let web = bed.instance(0, "/shop/web", "web");
    let first = bed.instance(1, "/shop/db", "first");
    let blog = bed.instance(0, "/blog/db", "blog");
    let job = bed.container(last, "/blog", None);
    bed.deliver();
    let client = &web.namespace;

    let first_sees_web = format!("first sees {}", web.address);
    assert_eq!(client.ask(db_address), first_sees_web);
    assert_eq!(client.ask(first.address), first_sees_web);
    assert!(client.ask(web_address).starts_with("web"));
    let blog_sees_job = format!("blog sees {}", job.address);
    assert_eq!(job.namespace.ask(blog_address), blog_sees_job);

    assert!(client.is_refused(blog_address) && client.is_refused(blog.address));
    for stranger in [&blog.namespace, &job.namespace] {
        assert!(stranger.is_refused(db_address) && stranger.is_refused(first.address));
    }
    assert!(client.is_refused(bed.settings().subnet.address(9_999)));
    bed.app("/shop/db", &["/blog"]);
    bed.app("/blog/db", &["*"]);
    bed.deliver();
    assert!(job.namespace.ask(db_address).starts_with("first"));
    assert!(client.ask(blog_address).starts_with("blog"));

    bed.hosts[0].namespace.serve("dns", DNS_PORT);
    let name_server = bed.settings().name_server();
    let dns_sees_web = format!("dns sees {}", web.address);
    assert_eq!(client.connect(name_server, 53).unwrap().ask(), dns_sees_web);
    client.flow(name_server, 53).wait_for(&dns_sees_web);

    // A rolling update, during which all agents restart.
    let connection = client.connect(db_address, PORT).unwrap();
    let flow = client.flow(db_address, PORT);
    flow.wait_for("first");
    let second = bed.instance(last, "/shop/db", "second");
    let show_link = "ip -o link show tepui-net";
    let device = bed.hosts[0].namespace.shell(show_link);
    bed.hosts.iter_mut().for_each(Host::start);
    assert_eq!(connection.ask(), first_sees_web);
    bed.deliver();
    assert_eq!(bed.hosts[0].namespace.shell(show_link), device);
    let mut answers = BTreeSet::new();
    wait_until("both instances have answered", || {
        answers.insert(client.ask(db_address));
        answers.len() == 2
    });
    bed.set_ready(first.address, "/shop/db", false);
    bed.deliver();
    assert!(client.ask(db_address).starts_with("second"));
    flow.wait_for("second");
    bed.set_ready(second.address, "/shop/db", false);
    bed.deliver();
    assert!(client.is_refused(db_address));
    assert_eq!(connection.ask(), first_sees_web);

    // The receiving host rejects a client that the sending host still allows.
    bed.hosts[0].stop();
    bed.app("/shop/db", &[]);
    bed.deliver();
    assert!(blog.namespace.is_refused(first.address));
    bed.hosts[0].start();
    bed.deliver();

    let peers = bed.hosts[0].namespace.enter(|| check_peers(&OwnChildren));
    assert_eq!(peers, Ok(()));
    bed.assert_no_problems();
    bed
}

fn connect_as_nobody(host: &Namespace, address: Ipv4Addr, port: u16) -> Result<String, ErrorKind> {
    let connection = host.enter(|| {
        // This affects only the thread, which then ends.
        rustix::thread::set_thread_uid(Uid::from_raw(65_534)).unwrap();
        Connection::open(address, port)
    });
    Ok(connection.map_err(|error| error.kind())?.ask())
}

#[test]
fn others_reach_only_mapped_ports_even_if_iptables_drops_by_default() {
    if !is_available() {
        return;
    }
    let mut bed = Bed::new(Tunnel::Vxlan, 2);
    let service = bed.app("/shop/web", &["*"]);
    let web = bed.container(1, "/shop", Some(31_000));
    web.namespace.serve("web", PORT);
    bed.set_ready(web.address, "/shop/web", true);
    let client = bed.container(0, "/blog", None);
    bed.deliver();
    let [near, far] = &bed.hosts[..] else {
        panic!("there are two hosts");
    };
    for host in [near, far] {
        host.namespace.shell(
            "iptables -P FORWARD DROP; iptables -P INPUT DROP; iptables -A INPUT -i lo -j ACCEPT
             iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT",
        );
    }
    assert!(client.namespace.ask(service).starts_with("web"));

    bed.switch.serve("outside", PORT);
    let masqueraded = format!("outside sees {}", near.address);
    assert_eq!(client.namespace.ask(Bed::OUTSIDE), masqueraded);
    let mapped = bed.switch.connect(far.address, 31_000).unwrap();
    assert_eq!(mapped.ask(), format!("web sees {}", Bed::OUTSIDE));
    for from in [&client.namespace, &web.namespace] {
        let mapped = from.connect(far.address, 31_000).unwrap();
        assert!(mapped.ask().starts_with("web"));
    }

    let route = format!("ip route add {} via {}", bed.settings().subnet, far.address);
    bed.switch.shell(&route);
    far.namespace.serve("host", PORT);
    for address in [service, web.address, far.subnet.gateway()] {
        assert!(bed.switch.is_refused(address), "{address}");
    }
    assert!(client.namespace.is_refused(far.subnet.gateway()));

    for host in [near, far] {
        for address in [service, web.address] {
            assert!(host.namespace.ask(address).starts_with("web"));
            let refused = connect_as_nobody(&host.namespace, address, PORT);
            assert_eq!(refused, Err(ErrorKind::ConnectionRefused));
        }
    }
    for address in [far.address, Ipv4Addr::LOCALHOST] {
        let answer = connect_as_nobody(&far.namespace, address, 31_000).unwrap();
        assert!(answer.starts_with("web"));
    }
}

/// Counts the UDP packets to `port` that pass all other rules of the input hook.
fn count_arrivals(namespace: &Namespace, port: u16) {
    namespace.shell(&format!(
        "nft 'table ip test {{ chain input {{ type filter hook input priority 100;
         udp dport {port} udp length 13 counter; }}; }}'"
    ));
}

fn has_counted(namespace: &Namespace, packets: u32) -> bool {
    let table = namespace.shell("nft list table ip test");
    table.contains(&format!("packets {packets} "))
}

fn send(from: &Namespace, source: Ipv4Addr, destination: Ipv4Addr, port: u16) {
    let socket = from.enter(|| UdpSocket::bind((source, 0)).unwrap());
    socket.send_to(b"hello", (destination, port)).unwrap();
}

#[test]
fn wrong_source_addresses_and_tunnel_packets_of_strangers_are_dropped() {
    if !is_available() {
        return;
    }
    let mut bed = Bed::new(Tunnel::Vxlan, 2);
    let db = bed.instance(0, "/shop/db", "db");
    let friend = bed.container(0, "/shop", None);
    let stranger = bed.container(0, "/blog", None);
    bed.deliver();
    let any = Ipv4Addr::UNSPECIFIED;

    // The last packet of each series is allowed, and shows that the counter works.
    count_arrivals(&db.namespace, PORT);
    let borrow = format!("ip address add {}/32 dev lo", friend.address);
    stranger.namespace.shell(&borrow);
    send(&stranger.namespace, friend.address, db.address, PORT);
    send(&friend.namespace, any, db.address, PORT);
    wait_until("one packet has arrived", || has_counted(&db.namespace, 1));

    let port = bed.settings().port;
    let [near, far] = &bed.hosts[..] else {
        panic!("there are two hosts");
    };
    count_arrivals(&far.namespace, port);
    send(&bed.switch, any, far.address, port);
    send(&friend.namespace, any, far.address, port);
    send(&near.namespace, any, far.address, port);
    wait_until("one packet has arrived", || has_counted(&far.namespace, 1));

    let removed = bed.hosts.pop().unwrap();
    bed.feed.publish(Change::Host(removed.subnet, None));
    bed.deliver();
    let script = "nft list set inet tepui members4; bridge fdb; ip route";
    let state = bed.hosts[0].namespace.shell(script);
    assert!(
        !state.contains("192.0.2.2\n") && !state.contains("192.0.2.2 "),
        "{state}"
    );
    assert!(!state.contains(&removed.subnet.to_string()), "{state}");
}

#[test]
fn replies_from_a_mapped_port_do_not_reach_the_tunnel() {
    if !is_available() {
        return;
    }
    let mut bed = Bed::new(Tunnel::Vxlan, 2);
    let client = bed.container(0, "/blog", None);
    let server = bed.container(1, "/blog", Some(31_000));
    let [near, far] = &bed.hosts[..] else {
        panic!("there are two hosts");
    };
    let any = Ipv4Addr::UNSPECIFIED;
    let bind = |namespace: &Namespace, port: u16| {
        let socket = namespace.enter(|| UdpSocket::bind((any, port)).unwrap());
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket
    };
    let listener = bind(&server.namespace, PORT);
    let exchange_from = |port: u16| {
        let socket = bind(&client.namespace, port);
        socket.send_to(b"?", (far.address, 31_000)).unwrap();
        let (_, source) = listener.recv_from(&mut [0; 16]).unwrap();
        assert_eq!(source.port(), port);
        listener.send_to(b"hello", source).unwrap();
        socket
    };

    let port = bed.settings().port;
    count_arrivals(&near.namespace, port);
    exchange_from(port);
    assert_eq!(exchange_from(port + 1).recv(&mut [0; 16]).unwrap(), 5);
    send(&far.namespace, any, near.address, port);
    wait_until("one packet has arrived", || has_counted(&near.namespace, 1));
}
