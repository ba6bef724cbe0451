//! Runs the server on the loopback interface, where each address can stand for a container.

use super::*;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};
use std::collections::BTreeSet;
use std::io::Read;
use std::thread::{self, JoinHandle};
use tepui_network::{AppEntry, AppNames, Change, Segments};

const SHOP: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const BLOG: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 3);
const STRANGER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 4);

fn app(id: &str, last_byte: u8) -> Change {
    let entry = AppEntry {
        address: Ipv4Addr::new(10, 63, 0, last_byte).to_bits(),
        allowed: BTreeSet::new(),
        is_open: false,
        names: AppNames::default(),
    };
    Change::App(id.into(), Some(entry))
}

fn client(group: &str) -> Client {
    Client {
        group: group.into(),
        segments: Segments::default(),
    }
}

/// The first message for a server on a free port, which stays reserved while the socket is open.
fn first_message(directory: &Path) -> (Start, Socket) {
    loop {
        let reserved = bind((Ipv4Addr::LOCALHOST, 0).into(), Type::STREAM).unwrap();
        let address = reserved.local_addr().unwrap().as_socket().unwrap();
        if std::net::UdpSocket::bind(address).is_err() {
            continue;
        }
        let state = Changes {
            replaces_apps: true,
            apps: vec![app("/shop/db", 2), app("/blog/db", 3)],
            containers: [(SHOP, Some(client("/shop"))), (BLOG, Some(client("/blog")))].into(),
        };
        let start = Start {
            address,
            resolvers: Vec::new(),
            pid_file: directory.join("pid"),
            state,
        };
        return (start, reserved);
    }
}

fn send(mut agent: &UnixStream, message: &impl serde::Serialize) {
    writeln!(agent, "{}", serde_json::to_string(message).unwrap()).unwrap();
    let mut reply = [0];
    agent.read_exact(&mut reply).unwrap();
    assert_eq!(&reply, b"\n");
}

fn spawn(start: &Start) -> (UnixStream, JoinHandle<()>) {
    let (agent, own) = UnixStream::pair().unwrap();
    let server = thread::spawn(move || {
        let mut feed = BufReader::new(own);
        Server::start(&mut feed).unwrap().serve(feed).unwrap();
    });
    send(&agent, start);
    (agent, server)
}

/// The addresses in the answer, or its error code.
fn ask(client: Ipv4Addr, server: SocketAddr, name: &str, kind: TYPE) -> String {
    let mut query = Packet::new_query(7);
    let name = Name::new_unchecked(name);
    let question = Question::new(name, kind.into(), CLASS::IN.into(), false);
    query.questions.push(question);
    let socket = std::net::UdpSocket::bind((client, 0)).unwrap();
    let timeout = Duration::from_secs(60);
    socket.set_read_timeout(Some(timeout)).unwrap();
    let query = query.build_bytes_vec().unwrap();
    socket.send_to(&query, server).unwrap();
    let mut buffer = [0; 512];
    let length = socket.recv(&mut buffer).unwrap();
    let response = Packet::parse(&buffer[..length]).unwrap();
    if response.rcode() != RCODE::NoError {
        return format!("{:?}", response.rcode());
    }
    let addresses = response.answers.iter().map(|record| match &record.rdata {
        RData::A(a) => Ipv4Addr::from_bits(a.address).to_string(),
        other => panic!("{other:?}"),
    });
    addresses.collect()
}

/// A resolver that answers one query, with the code `NotImplemented`.
fn resolver() -> SocketAddr {
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    thread::spawn(move || {
        let mut buffer = [0; 512];
        let (length, client) = socket.recv_from(&mut buffer).unwrap();
        let mut response = Packet::parse(&buffer[..length]).unwrap();
        response.set_flags(PacketFlag::RESPONSE);
        *response.rcode_mut() = RCODE::NotImplemented;
        let response = response.build_bytes_vec().unwrap();
        socket.send_to(&response, client).unwrap();
    });
    address
}

#[test]
fn each_container_resolves_the_names_of_its_group() {
    let directory = tempfile::tempdir().unwrap();
    let (mut start, _reserved) = first_message(directory.path());
    start.resolvers.push(resolver());
    let (agent, server) = spawn(&start);
    let at = start.address;
    assert_eq!(ask(SHOP, at, "db", TYPE::A), "10.63.0.2");
    assert_eq!(ask(BLOG, at, "DB", TYPE::A), "10.63.0.3");
    assert_eq!(ask(SHOP, at, "db.shop", TYPE::A), "10.63.0.2");
    assert_eq!(ask(SHOP, at, "db", TYPE::AAAA), "");
    assert_eq!(ask(SHOP, at, "cache", TYPE::A), "NameError");
    assert_eq!(ask(STRANGER, at, "db.shop", TYPE::A), "Refused");
    assert_eq!(ask(STRANGER, at, "example.org", TYPE::A), "Refused");
    assert_eq!(
        ask(SHOP, at, "db.shop.tepui.internal", TYPE::A),
        "10.63.0.2"
    );
    assert_eq!(
        ask(BLOG, at, "db.shop.tepui.internal", TYPE::A),
        "NameError"
    );
    // With the defaults of 0.3, the name of an app that does not admit this group is forwarded.
    assert_eq!(ask(BLOG, at, "db.shop", TYPE::A), "NotImplemented");

    let mut changes = Changes::default();
    changes.apps.push(app("/shop/cache", 4));
    changes.containers.insert(BLOG, None);
    send(&agent, &changes);
    assert_eq!(ask(SHOP, at, "cache", TYPE::A), "10.63.0.4");
    assert_eq!(ask(BLOG, at, "db", TYPE::A), "Refused");

    // Without an agent and without containers, the server exits.
    changes.containers.insert(SHOP, None);
    send(&agent, &changes);
    drop(agent);
    server.join().unwrap();
}

#[test]
fn a_server_outlives_its_agent_until_a_successor_serves() {
    let directory = tempfile::tempdir().unwrap();
    let (mut start, _reserved) = first_message(directory.path());
    let (agent, first) = spawn(&start);
    drop(agent);
    assert_eq!(ask(SHOP, start.address, "db", TYPE::A), "10.63.0.2");

    start.state.apps.push(app("/shop/cache", 4));
    let (_agent, _second) = spawn(&start);
    while !first.is_finished() {
        assert_eq!(ask(SHOP, start.address, "db", TYPE::A), "10.63.0.2");
        thread::sleep(Duration::from_millis(2));
    }
    first.join().unwrap();
    assert_eq!(ask(SHOP, start.address, "cache", TYPE::A), "10.63.0.4");
}
