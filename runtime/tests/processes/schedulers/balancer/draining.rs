//! Tests that updates lose no request, and that a lost host fails requests only briefly.

use super::{Proxy, has_programs};
use crate::support::cluster::Cluster;
use crate::support::needs::{apart, available};
use crate::support::{WAIT_TIMEOUT, free_ports, tepui, until};
use serde_json::{Value, json};
use std::fs;
use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use tepui_testkit::client::Api;
use tepui_testkit::http::{Connection, Response};

/// Responds with its version and its port, and keeps connections open. SIGTERM stops it
/// immediately. Files in its directory make it ready, and release the requests for `/hold`. After
/// an upgrade to a WebSocket, it returns what it receives.
const SERVER: &str = r#"
import _socket, _thread, os, sys, time
version, directory = sys.argv[1:]
def serve(client):
    while request := client.recv(4096).decode():
        if "websocket" in request:
            client.sendall(b"HTTP/1.1 101 X\r\nUpgrade: websocket\r\nConnection: upgrade\r\n"
                           b"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n")
            while data := client.recv(4096):
                client.sendall(data)
        if " /hold " in request:
            open(f"{directory}/held", "w").close()
            while not os.path.exists(f"{directory}/released"):
                time.sleep(0.02)
        is_ready = " /ready " not in request or os.path.exists(f"{directory}/{version}")
        body = f"{version} {port}"
        head = f"HTTP/1.1 {200 if is_ready else 503} X\r\nContent-Length: {len(body)}"
        client.sendall(f"{head}\r\n\r\n{body}".encode())
port = int(os.environ["PORT"])
listener = _socket.socket()
listener.setsockopt(_socket.SOL_SOCKET, _socket.SO_REUSEADDR, 1)
listener.bind(("", port))
listener.listen(64)
while True:
    _thread.start_new_thread(serve, (_socket.socket(fileno=listener._accept()[0]),))
"#;

fn app(version: &str, directory: &Path) -> Value {
    json!({
        "cpus": 0.1, "mem": 64,
        "args": ["/usr/bin/python3", "-IS", "-c", SERVER, version, directory],
        "portDefinitions": [{ "port": 0, "name": "http" }],
        "readinessChecks": [{
            "path": "/ready", "portName": "http", "intervalSeconds": 2, "timeoutSeconds": 1,
            "preserveLastResponse": true,
        }],
        "publish": [{ "domain": "localhost", "tls": "none" }],
    })
}

fn open_websocket(port: u16) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let request = "GET / HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\n\
                   Connection: upgrade\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    stream.write_all(request.as_bytes()).unwrap();
    let response = Response::read_head(&mut BufReader::new(&stream)).unwrap();
    assert_eq!(response.status, 101);
    stream
}

fn echoes(mut stream: &TcpStream) -> bool {
    stream.write_all(b"x").is_ok() && stream.read_exact(&mut [0]).is_ok()
}

fn until_served_by(client: &Api, start: &str) -> String {
    until(&format!("{start} answers"), || {
        TcpStream::connect(&client.0).ok()?;
        Some(client.get("/").text()).filter(|text| text.starts_with(start))
    })
}

#[test]
fn an_update_waits_for_readiness_and_for_requests_in_old_workers() {
    if !has_programs() {
        return;
    }
    let site = Cluster::start(1, 1);
    let service = site.service(&["--task_drain_time=0"]);
    let api = &service.api;
    let proxy = Proxy::start(tepui(), &api.0, site.directory(), &["--managed"]);
    let client = Api(format!("localhost:{}", proxy.http));
    let create = |name: &str| fs::write(site.path(name), "").unwrap();
    create("v1");
    (api.put("/v2/apps/web", &app("v1", site.directory()))).expect(201);
    until_served_by(&client, "v1");
    let websocket = open_websocket(proxy.http);
    let mut held = client.begin("POST", "/hold", &[], "").unwrap();
    until("the request is held", || {
        site.path("held").exists().then_some(())
    });

    // A new port needs a reload, which leaves both connections in an old worker.
    let port = free_ports(1)[0];
    let other = json!({
        "cmd": "true", "instances": 0, "portDefinitions": [{ "port": 0 }],
        "publish": [{ "tcpPort": port }],
    });
    api.put("/v2/apps/other", &other).expect(201);
    until("the port is open", || {
        TcpStream::connect(("127.0.0.1", port)).ok()
    });
    let reloads = || proxy.running.log_text().matches("New worker").count();
    until("the reload is logged", || (reloads() > 1).then_some(()));

    let path = "/v2/apps/web?embed=app.readiness";
    let changed = api.put("/v2/apps/web?force=true", &app("v2", site.directory()));
    changed.expect(200);
    api.until(path, "the new task is not ready", |one| {
        let results = one["app"]["readinessCheckResults"].as_array();
        let mut results = results.into_iter().flatten();
        results.any(|result| result["lastResponse"]["status"] == 503)
    });
    for _ in 0..4 {
        assert!(client.get("/").text().starts_with("v1"));
    }
    let reloads_before = reloads();
    create("v2");
    api.until("/v2/balancers", "a kill waits", |all| {
        all["balancers"][0]["unconfirmedTasks"] == 1
    });
    // Starting another task takes far longer than a kill that does not wait.
    let mut scaled = app("v2", site.directory());
    scaled["instances"] = json!(2);
    api.put("/v2/apps/web?force=true", &scaled).expect(200);
    let first = until_served_by(&client, "v2");
    until("a second task answers", || {
        let text = client.get("/").text();
        (text.starts_with("v2") && text != first).then_some(())
    });
    assert!(echoes(&websocket));
    create("released");
    assert!(
        held.response()
            .unwrap()
            .expect(200)
            .text()
            .starts_with("v1")
    );

    // The idle WebSocket does not delay the stop.
    until("the old task has stopped", || {
        (!echoes(&websocket)).then_some(())
    });
    let log = proxy.running.log_text();
    assert!(!log.contains("is still in use"), "{log}");
    assert_eq!(reloads(), reloads_before, "{log}");
}

#[test]
fn requests_to_a_silent_host_end_within_seconds() {
    let name = "requests_to_a_silent_host_end_within_seconds";
    if !has_programs() || !available(&["nft"]) || !apart(module_path!(), name, "") {
        return;
    }
    let site = Cluster::start(1, 1);
    let service = site.service(&[]);
    let proxy = Proxy::start(tepui(), &service.api.0, site.directory(), &["--managed"]);
    fs::write(site.path("v1"), "").unwrap();
    let web = app("v1", site.directory());
    service.api.put("/v2/apps/web", &web).expect(201);
    let client = Api(format!("localhost:{}", proxy.http));
    let answer = until_served_by(&client, "v1");
    let (_, port) = answer.split_once(' ').unwrap();
    let mut held = client.begin("POST", "/hold", &[], "").unwrap();
    until("the request is held", || {
        site.path("held").exists().then_some(())
    });
    let mut reused = Connection::open(&client.0, WAIT_TIMEOUT).unwrap();
    reused.ask("POST", "/", &[], b"").unwrap().expect(200);

    let rules = format!(
        "add table inet cut; add chain inet cut in {{ type filter hook input priority 0; }}; \
         add rule inet cut in tcp dport {port} drop"
    );
    assert!(Command::new("nft").arg(rules).status().unwrap().success());
    let start = Instant::now();
    let late = reused.ask("POST", "/", &[], b"");
    assert!(!late.is_ok_and(|response| response.status == 200));
    assert!(!held.response().is_ok_and(|response| response.status == 200));
    println!("both requests ended after {:?}", start.elapsed());
    // This leaves room for a busy machine, and is still far below the response timeout.
    assert!(start.elapsed() < Duration::from_secs(20));
}
