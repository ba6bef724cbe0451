//! Which names that containers ask for reach the hosts' own name server.

use crate::support::mesh::{self, Mesh, TIMEOUT};
use crate::support::needs::{apart, is_root};
use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::json;
use std::net::{Ipv4Addr, UdpSocket};
use std::thread;
use tepui_testkit::network::Network;

/// The address of the test itself, and of its name server.
const HUB: &str = "10.77.0.254";

/// What that name server answers to every question.
const STRANGER: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);

fn start_name_server() {
    let socket = UdpSocket::bind((HUB, 53)).unwrap();
    thread::spawn(move || {
        let mut buffer = [0; 512];
        while let Ok((length, client)) = socket.recv_from(&mut buffer) {
            let query = &buffer[..length];
            let name_bytes = query[12..].iter().position(|byte| *byte == 0).unwrap() + 1;
            let mut answer = query[..12 + name_bytes + 4].to_vec();
            // A response without an error, with the question and one record.
            answer[2..12].copy_from_slice(&[0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0]);
            // The question's name, type A, class IN, no time to live, and four bytes.
            answer.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4]);
            answer.extend(STRANGER.octets());
            socket.send_to(&answer, client).unwrap();
        }
    });
}

#[test]
fn the_names_of_apps_never_lead_outside() {
    let name = "the_names_of_apps_never_lead_outside";
    if is_root() && mesh::is_supported() && apart(module_path!(), name, "") {
        let network = Network::new().unwrap();
        let hub = network.hub().clone();
        let result = hub.enter(|| {
            start_name_server();
            let mut cluster = SecureCluster::new(Some(network));
            let upstream = format!("--set=agent.default_container_dns={HUB}");
            cluster.init(&["--network=none", &upstream]);
            let mesh = Mesh { cluster };
            mesh.enable();
            ask_from_another_group(&mesh);
            Ok(())
        });
        result.unwrap();
    }
}

fn ask_from_another_group(mesh: &Mesh) {
    let ids = ["/shop/db", "/shop/api", "/blog/client"];
    let mut apps = ids.map(|id| mesh.app(id, 0, "exec sleep 600"));
    apps[1]["allowFrom"] = json!("*");
    mesh.deploy(&apps);
    let client = &mesh.instances("/blog/client")[0];
    let resolve = |name| client.resolve(name, TIMEOUT).unwrap();
    until("the host has the apps' names", || {
        resolve("client").filter(|address| *address != STRANGER)
    });
    assert_eq!(resolve("example.org"), Some(STRANGER));
    for name in ["db.shop", "db.shop.tepui.internal", "later.tepui.internal"] {
        assert_eq!(resolve(name), None, "{name}");
    }
    // An app that admits all groups does not capture their public names.
    assert_eq!(resolve("api.shop"), Some(STRANGER));
    assert!(resolve("api.shop.tepui.internal").is_some_and(|address| address != STRANGER));
}
