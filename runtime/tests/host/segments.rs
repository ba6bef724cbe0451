//! What Compose's networks need from the cluster network: segments, and Docker's resolver.

use crate::support::mesh::{self, Instance, Mesh, TIMEOUT};
use crate::support::needs::{apart, available, is_root};
use crate::support::until;
use serde_json::{Value, json};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener};
use std::process::Command;

const PORT: u16 = 5432;

const DOCKER_RESOLVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

fn app(mesh: &Mesh, id: &str, host: usize, segments: &[&str]) -> Value {
    let mut app = mesh.app(id, host, "exec sleep 600");
    app["segments"] = json!(segments);
    app
}

fn only(mesh: &Mesh, id: &str) -> Instance {
    until("the app has an instance", || mesh.instances(id).pop())
}

fn address(client: &Instance, name: &str) -> Ipv4Addr {
    until("the name resolves", || {
        client.resolve(name, TIMEOUT).ok()?
    })
}

fn until_connects(client: &Instance, to: Ipv4Addr) {
    let what = format!("{} reaches {to}", client.address);
    until(&what, || client.connect((to, PORT), TIMEOUT).ok());
}

#[test]
fn apps_reach_only_those_with_a_common_segment() {
    let name = "apps_reach_only_those_with_a_common_segment";
    if is_root() && mesh::is_supported() && apart(module_path!(), name, "") {
        Mesh::run(2, separate);
    }
}

fn separate(mesh: &mut Mesh) {
    let mut db = app(mesh, "/shop/db", 0, &["data"]);
    db["allowFrom"] = json!("*");
    mesh.deploy(&[
        db,
        app(mesh, "/shop/near", 0, &["a-front"]),
        app(mesh, "/shop/far", 1, &["a-front"]),
        app(mesh, "/shop/api", 1, &["a-front", "data"]),
        app(mesh, "/shop/tool", 1, &[]),
        app(mesh, "/blog/guest", 1, &["a-front"]),
    ]);
    let [db, near, far, api, tool] =
        ["db", "near", "far", "api", "tool"].map(|name| only(mesh, &format!("/shop/{name}")));
    let guest = only(mesh, "/blog/guest");
    let _listeners = [&db, &near].map(|server| {
        let listen = || TcpListener::bind((Ipv4Addr::UNSPECIFIED, PORT));
        server.namespace.enter(listen).unwrap()
    });
    let service = address(&api, "db");
    for client in [&api, &tool, &guest, &db] {
        until_connects(client, service);
    }
    until_connects(&far, near.address);
    let is_separate = || {
        for (client, to) in [
            (&near, service),
            (&near, db.address),
            (&far, service),
            (&far, db.address),
            (&db, near.address),
            (&guest, near.address),
        ] {
            let error = client.connect((to, PORT), TIMEOUT).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::ConnectionRefused, "{to}");
        }
    };
    is_separate();
    for client in [&near, &far] {
        assert_eq!(client.resolve("db", TIMEOUT).unwrap(), None);
    }

    a_job_reaches_only_its_segment(mesh, near.address, db.address);

    // A launch waits until the next agent has written its table, with the recovered segments.
    mesh.cluster.hosts[0].restart_part("agent");
    mesh.deploy(&[app(mesh, "/shop/late", 0, &["data"])]);
    until_connects(&only(mesh, "/shop/late"), service);
    is_separate();
}

fn a_job_reaches_only_its_segment(mesh: &Mesh, inside: Ipv4Addr, outside: Ipv4Addr) {
    let connect = |to| format!("bash -c ': </dev/tcp/{to}/{PORT}'");
    let job = json!({
        "name": "probe", "schedule": "R1//PT1H", "cpus": 0.05, "mem": 32,
        "networkGroup": "/shop", "segments": ["a-front"],
        "command": format!("{} && ! {}", connect(inside), connect(outside)),
    });
    let operator = mesh.cluster.operator();
    let cron = mesh.cluster.cron();
    let created = operator.post(cron, "/v1/scheduler/iso8601", &job);
    assert!((200..300).contains(&created.status), "{}", created.text());
    until("the job has succeeded", || {
        let jobs = operator.get(cron, "/v1/scheduler/jobs").json();
        (jobs[0]["successCount"] == 1).then_some(())
    });
}

#[test]
fn names_resolve_at_the_address_of_dockers_resolver() {
    let name = "names_resolve_at_the_address_of_dockers_resolver";
    if is_root()
        && mesh::is_supported()
        && available(&["busybox"])
        && apart(module_path!(), name, "")
    {
        Mesh::run(1, |mesh| {
            let apps = ["/shop/web", "/shop/api"].map(|id| mesh.app(id, 0, "exec sleep 600"));
            mesh.deploy(&apps);
            let web = only(mesh, "/shop/web");
            let api = address(&web, "api").to_string();
            // The container's own name server neither is in the way, nor gets the query.
            let _own_server = web.udp(53);
            let mut command = Command::new("busybox");
            command.args(["nslookup", "-type=a", "api.", &DOCKER_RESOLVER.to_string()]);
            let output = web.namespace.enter(|| command.output()).unwrap();
            let text = String::from_utf8_lossy(&output.stdout);
            assert!(text.contains(&api), "{output:?}");
            web.connect((DOCKER_RESOLVER, 53), TIMEOUT).unwrap();
        });
    }
}
