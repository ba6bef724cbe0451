//! Sends queries to a server on the loopback interface, and decodes with another implementation.

use super::forward::{read_message, write_message};
use super::*;
use crate::catalog::{App, Catalog, Endpoint, Port, Snapshot, Task};
use proptest::prelude::*;
use simple_dns::rdata::{OPT, RData};
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};
use std::time::Duration;
use tokio::net::TcpStream;

fn settings(domain: &str) -> Settings {
    Settings {
        domain: domain.into(),
        ttl: 5,
    }
}

fn zone(domain: &str, instances: u16) -> Zone {
    let task = |index: u16| Task {
        id: format!("web.{index}"),
        agent_id: String::from("abc-S1"),
        host: String::from("node"),
        addresses: vec![[172, 17, 0, 2].into()],
        ports: vec![Port::new(31_000 + index, Some("http"), "tcp")],
        is_healthy: true,
    };
    let mut inside = task(0);
    inside.ports[0].is_in_container = true;
    let app = |name: &str, tasks| App {
        name: name.into(),
        framework: String::from("marathon"),
        tasks,
        ..App::default()
    };
    let apps = [
        app("web.shop", (0..instances).map(task).collect()),
        app("My_DB!", vec![inside]),
        app(&"long.".repeat(99), vec![task(0)]),
        app("ü", vec![task(0)]),
    ];
    let endpoint = |text| Endpoint::parse(text).unwrap();
    let catalog = Catalog {
        leader: Some(endpoint("10.0.0.2:5050")),
        masters: vec![endpoint("10.0.0.1:5050"), endpoint("10.0.0.2:5050")],
        agents: vec![endpoint("node:5051")],
        schedulers: vec![(String::from("leader"), endpoint("6.6.6.6:1"))],
        apps: apps.map(Arc::new).into(),
    };
    let snapshot = Snapshot {
        catalog: Arc::new(catalog),
        hosts: Arc::new([(String::from("node"), vec![[10, 0, 1, 1].into()])].into()),
    };
    Zone::new(settings(domain), &snapshot)
}

async fn start(zone: Zone, resolvers: &[SocketAddr]) -> SocketAddr {
    start_on("127.0.0.1:0", zone, resolvers).await
}

/// The clients of `tepui dns` with these flags.
fn clients(flags: &[&str]) -> Clients {
    use clap::{Args, FromArgMatches};
    let command = Flags::augment_args(clap::Command::new("dns"));
    let matches = command.get_matches_from([&["dns", "--master=127.0.0.1:1"], flags].concat());
    Clients::Only(Flags::from_arg_matches(&matches).unwrap().forward_for)
}

async fn start_on(address: &str, zone: Zone, resolvers: &[SocketAddr]) -> SocketAddr {
    start_for(clients(&[]), address, zone, resolvers).await
}

async fn start_for(
    clients: Clients,
    address: &str,
    zone: Zone,
    resolvers: &[SocketAddr],
) -> SocketAddr {
    loop {
        let udp = UdpSocket::bind(address).await.unwrap();
        let address = udp.local_addr().unwrap();
        let udp = Datagrams::new(udp).unwrap();
        if let Ok(tcp) = TcpListener::bind(address).await {
            let zones = watch::channel(Arc::new(zone)).1;
            tokio::spawn(server::serve(udp, tcp, zones, resolvers.to_vec(), clients));
            return address;
        }
    }
}

fn query(name: &str, kind: TYPE, udp_bytes: Option<u16>) -> Vec<u8> {
    let mut packet = Packet::new_query(7);
    let name = Name::new_unchecked(name);
    packet.questions = vec![Question::new(name, kind.into(), CLASS::IN.into(), false)];
    *packet.opt_mut() = udp_bytes.map(|udp_packet_size| OPT {
        opt_codes: Vec::new(),
        udp_packet_size,
        version: 0,
        flags: 0,
    });
    packet.build_bytes_vec().unwrap()
}

async fn over_udp(server: SocketAddr, message: &[u8]) -> Vec<u8> {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    socket.send_to(message, server).await.unwrap();
    let mut reply = Vec::with_capacity(65_535);
    assert_eq!(socket.recv_buf_from(&mut reply).await.unwrap().1, server);
    reply
}

async fn over_tcp(server: SocketAddr, message: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(server).await.unwrap();
    write_message(&mut stream, message).await.unwrap();
    read_message(&mut stream).await.unwrap()
}

/// Sends a DNS query over UDP. Returns the reply as text: its response code, and the sorted
/// addresses and ports from all its sections.
async fn ask(server: SocketAddr, name: &str, kind: TYPE) -> String {
    let reply = over_udp(server, &query(name, kind, None)).await;
    let packet = Packet::parse(&reply).unwrap();
    assert_eq!(
        (packet.id(), packet.questions[0].qname.to_string()),
        (7, name.into())
    );
    let sections = [
        &packet.answers,
        &packet.name_servers,
        &packet.additional_records,
    ];
    let describe = |record: &simple_dns::ResourceRecord<'_>| match &record.rdata {
        RData::A(a) => std::net::Ipv4Addr::from(a.address).to_string(),
        RData::SRV(service) => format!(":{}", service.port),
        other => format!("{:?}", other.type_code()),
    };
    let mut parts: Vec<String> = sections.into_iter().flatten().map(describe).collect();
    parts.sort();
    parts.insert(0, format!("{:?}", packet.rcode()));
    parts.join(" ")
}

#[tokio::test]
async fn names_are_those_of_mesos_dns() {
    let server = start(zone("mesos", 2), &[]).await;
    let both = "NoError 10.0.1.1 10.0.1.1 :31000 :31001";
    let cases = [
        ("leader.mesos", TYPE::A, "NoError 10.0.0.2"),
        ("master.mesos", TYPE::A, "NoError 10.0.0.1 10.0.0.2"),
        ("_leader._tcp.mesos", TYPE::SRV, "NoError 10.0.0.2 :5050"),
        ("_slave._tcp.mesos", TYPE::SRV, "NoError 10.0.1.1 :5051"),
        ("WEB-shop.Marathon.mesos", TYPE::A, "NoError 10.0.1.1"),
        ("web.shop.marathon.mesos", TYPE::A, "NoError 10.0.1.1"),
        ("_web-shop._tcp.marathon.mesos", TYPE::SRV, both),
        ("_web-shop._tcp.marathon.slave.mesos", TYPE::SRV, both),
        ("_http._web.shop._tcp.marathon.mesos", TYPE::SRV, both),
        ("my-db.marathon.mesos", TYPE::A, "NoError 172.17.0.2"),
        ("my-db.marathon.slave.mesos", TYPE::A, "NoError 10.0.1.1"),
        ("_web-shop._udp.marathon.mesos", TYPE::SRV, "NameError SOA"),
        ("leader.mesos", TYPE::AAAA, "NoError SOA"),
        ("_tcp.marathon.mesos", TYPE::A, "NoError SOA"),
        ("mesos", TYPE::NS, "NoError 127.0.0.1 NS"),
        ("notmesos", TYPE::A, "Refused"),
    ];
    for (name, kind, expected) in cases {
        assert_eq!(ask(server, name, kind).await, expected, "{name}");
    }
    let task_id = "liquor-store.b8db9f73-562f-11e4-a088-c20493233aa5";
    assert_eq!(names::of_task("shop", task_id, "1-S0"), "shop-4dfjd-s0");
    assert!(names::of_task(&"x".repeat(63), task_id, "1-S0").ends_with("x-4dfjd-s0"));
}

#[tokio::test]
async fn large_answers_are_truncated_and_complete_over_tcp() {
    let server = start(zone("mesos", 300), &[]).await;
    let message = |udp_bytes| query("_web-shop._tcp.marathon.mesos", TYPE::SRV, udp_bytes);
    for (udp_bytes, limit) in [
        (None, 512),
        (Some(0), 512),
        (Some(900), 900),
        (Some(4096), 1232),
    ] {
        let reply = over_udp(server, &message(udp_bytes)).await;
        let packet = Packet::parse(&reply).unwrap();
        assert!(
            (limit - 60..=limit).contains(&reply.len()),
            "{}",
            reply.len()
        );
        assert!(packet.has_flags(PacketFlag::TRUNCATION));
        assert_eq!(packet.opt().is_some(), udp_bytes.is_some());
    }
    let reply = over_tcp(server, &message(None)).await;
    let packet = Packet::parse(&reply).unwrap();
    assert!(!packet.has_flags(PacketFlag::TRUNCATION));
    assert_eq!(
        (packet.answers.len(), packet.additional_records.len()),
        (300, 300)
    );
}

#[tokio::test]
async fn other_domains_are_forwarded_to_a_resolver_that_answers() {
    let other = start(zone("example", 1), &[]).await;
    let dead = SocketAddr::from(([127, 0, 0, 1], 1));
    let server = start(Zone::unloaded(settings("mesos")), &[dead, other]).await;
    assert_eq!(
        ask(server, "leader.example", TYPE::A).await,
        "NoError 10.0.0.2"
    );
    let reply = over_tcp(server, &query("none.example", TYPE::A, None)).await;
    assert_eq!(Packet::parse(&reply).unwrap().rcode(), RCODE::NameError);
    // The server reports a failure until it has its first snapshot of the cluster, because it
    // cannot know which names exist.
    assert_eq!(ask(server, "leader.mesos", TYPE::A).await, "ServerFailure");
}

#[test]
fn by_default_only_private_clients_may_use_the_resolvers() {
    let clients = clients(&[]);
    for private in ["10.1.2.3", "172.31.0.1", "192.168.0.1", "::1", "fd00::1"] {
        assert!(clients.contains(private.parse().unwrap()), "{private}");
    }
    for public in ["172.32.0.1", "203.0.113.1", "2001:db8::1"] {
        assert!(!clients.contains(public.parse().unwrap()), "{public}");
    }
}

#[tokio::test]
async fn other_clients_get_only_the_names_of_the_cluster() {
    let resolvers = [start(zone("example", 1), &[]).await];
    let clients = clients(&["--forward_for=127.0.0.2,10.0.0.0/8"]);
    let server = start_for(clients, "127.0.0.1:0", zone("mesos", 1), &resolvers).await;
    assert_eq!(
        ask(server, "leader.mesos", TYPE::A).await,
        "NoError 10.0.0.2"
    );
    let message = query("leader.example", TYPE::A, None);
    for reply in [
        over_udp(server, &message).await,
        over_tcp(server, &message).await,
    ] {
        let packet = Packet::parse(&reply).unwrap();
        assert_eq!(packet.rcode(), RCODE::Refused);
        assert!(!packet.has_flags(PacketFlag::RECURSION_AVAILABLE));
    }
    let listed = UdpSocket::bind("127.0.0.2:0").await.unwrap();
    listed.send_to(&message, server).await.unwrap();
    let mut reply = Vec::with_capacity(512);
    listed.recv_buf(&mut reply).await.unwrap();
    assert_eq!(Packet::parse(&reply).unwrap().answers.len(), 1);
}

#[tokio::test]
async fn a_failure_of_one_resolver_is_not_final() {
    let refuses = start(zone("other", 1), &[]).await;
    let fails = start(Zone::unloaded(settings("example")), &[]).await;
    let answers = start(zone("example", 1), &[]).await;
    let server = start(zone("mesos", 1), &[refuses, fails, answers]).await;
    let found = ask(server, "leader.example", TYPE::A).await;
    assert_eq!(found, "NoError 10.0.0.2");
    let reply = over_tcp(server, &query("leader.example", TYPE::A, None)).await;
    assert_eq!(Packet::parse(&reply).unwrap().answers.len(), 1);
    // The server must not pass this query on to the later resolvers, which would refuse the name.
    assert_eq!(ask(server, "none.other", TYPE::A).await, "NameError SOA");
    assert_eq!(ask(server, "a.nowhere", TYPE::A).await, "Refused");
}

/// A resolver that has no names, and never answers for the name `ignored`.
async fn deny_all_but(socket: UdpSocket, ignored: &'static str) {
    let mut message = [0; 512];
    while let Ok((length, client)) = socket.recv_from(&mut message).await {
        let query = wire::Query::parse(&message[..length]).unwrap();
        assert_eq!(query.error, None);
        if query.name != ignored {
            let reply = wire::Response::new(&query, wire::Transport::Udp, 5);
            let reply = reply.finish(wire::Code::NoSuchName);
            socket.send_to(&reply, client).await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_resolver_stays_the_first_after_one_unanswered_query() {
    let first = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let second = start(zone("example", 1), &[]).await;
    let server = start(zone("mesos", 1), &[first.local_addr().unwrap(), second]).await;
    tokio::spawn(deny_all_but(first, "leader.example"));
    let found = ask(server, "leader.example", TYPE::A).await;
    assert_eq!(found, "NoError 10.0.0.2");
    assert_eq!(ask(server, "master.example", TYPE::A).await, "NameError");
}

#[tokio::test]
async fn a_silent_resolver_is_asked_last_until_it_answers_again() {
    let first = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let second = start(zone("example", 1), &[]).await;
    let server = start(zone("mesos", 1), &[first.local_addr().unwrap(), second]).await;
    let leader = async || ask(server, "leader.example", TYPE::A).await;
    for _ in 0..20 {
        assert_eq!(leader().await, "NoError 10.0.0.2");
    }
    let mut message = [0; 512];
    let received = std::iter::from_fn(|| first.try_recv(&mut message).ok()).count();
    assert!((1..20).contains(&received), "{received}");
    tokio::spawn(deny_all_but(first, "none"));
    let is_back = async {
        while leader().await != "NameError" {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let limit = Duration::from_secs(60);
    tokio::time::timeout(limit, is_back).await.unwrap();
}

#[tokio::test]
async fn replies_come_from_the_address_that_was_asked() {
    let other = start(zone("example", 1), &[]).await;
    let has_ipv6 = UdpSocket::bind("[::]:0").await.is_ok();
    for all in ["0.0.0.0:0"]
        .into_iter()
        .chain(has_ipv6.then_some("[::]:0"))
    {
        let port = start_on(all, zone("mesos", 1), &[other]).await.port();
        let server = SocketAddr::from(([127, 0, 0, 2], port));
        assert_eq!(ask(server, "ns1.mesos", TYPE::A).await, "NoError 127.0.0.2");
        assert_eq!(ask(server, "mesos", TYPE::NS).await, "NoError 127.0.0.2 NS");
        let forwarded = ask(server, "leader.example", TYPE::A).await;
        assert_eq!(forwarded, "NoError 10.0.0.2");
        let reply = over_tcp(server, &query("ns1.mesos", TYPE::A, None)).await;
        assert!(reply.ends_with(&[127, 0, 0, 2]), "{reply:?}");
    }
}

proptest! {
    #[test]
    fn damaged_queries_get_small_answers_or_none(
        changes in prop::collection::vec((0_usize..41, any::<u8>()), 1..5),
        length in 0_usize..60,
    ) {
        let mut message = query("leader.mesos", TYPE::A, Some(1232));
        changes.into_iter().for_each(|(place, byte)| message[place] = byte);
        message.truncate(length);
        if let Some(query) = wire::Query::parse(&message) {
            let code = query.error.unwrap_or(wire::Code::Refused);
            let reply = wire::Response::new(&query, wire::Transport::Udp, 5).finish(code);
            prop_assert!(reply.len() <= message.len() + 11 && reply[..2] == message[..2]);
            // A response is never answered, so two servers cannot keep each other busy.
            prop_assert!(wire::Query::parse(&reply).is_none());
        }
    }
}
