//! What HTTP clients and browsers need besides the API: persistent connections, files of the web
//! UI, compressed bodies, limits.

use crate::support::WAIT_TIMEOUT;
use crate::support::cluster::Cluster;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use std::fs;
use std::io::{ErrorKind, Read, Write};
use tepui_process::net::framing::PREFACE;
use tepui_testkit::http::{Connection, IN_JSON, JSON, Response};

fn open(cluster: &Cluster) -> Connection {
    Connection::open(cluster.master(), WAIT_TIMEOUT).unwrap()
}

fn get(connection: &mut Connection, path: &str) -> Response {
    connection.ask("GET", path, &[], b"").unwrap()
}

#[test]
fn the_web_interface_is_served_from_its_directory() {
    let directory = tempfile::tempdir().unwrap();
    let webui = directory.path().join("webui");
    for (file, text) in [
        ("index.html", "<html>"),
        ("app/shared/pailer.html", "<pre>"),
        ("assets/libs/a.js", "a()"),
        ("secret", "x"),
    ] {
        let file = webui.join(file);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, text).unwrap();
    }
    let flag = format!("--webui_dir={}", webui.display());
    let master = Cluster::with_masters(1, &[&flag]);
    let mut connection = open(&master);
    for (path, text, kind) in [
        ("/", "<html>", "text/html"),
        ("/master/", "<html>", "text/html"),
        ("/app/shared/pailer.html", "<pre>", "text/html"),
        ("/assets/libs/a.js", "a()", "text/javascript"),
        ("/master/assets/libs/a.js", "a()", "text/javascript"),
    ] {
        let answer = get(&mut connection, path);
        assert_eq!(
            (answer.status, answer.body.as_slice()),
            (200, text.as_bytes()),
            "{path}"
        );
        let sent = answer.header("content-type").unwrap_or_default();
        assert!(sent.starts_with(kind), "{path}: {sent}");
    }
    for path in [
        "/secret",
        "/app/../secret",
        "/app/%2e%2e/secret",
        "/assets",
        "/app/none",
    ] {
        assert_eq!(get(&mut connection, path).status, 404, "{path}");
    }
}

#[test]
fn connections_that_wait_are_kept() {
    let master = Cluster::with_masters(1, &[]);
    let mut used = open(&master);
    assert_eq!(get(&mut used, "/version").status, 200);
    let mut reserve = open(&master);
    // Start a native protocol handshake but never finish it, and wait for the master to time it
    // out. The two HTTP connections have then been idle for longer than that timeout, and must
    // still work.
    let mut native = open(&master);
    native.write_all(&PREFACE[..1]).unwrap();
    let end = native.reader.read_to_end(&mut Vec::new());
    assert!(!end.is_err_and(|error| error.kind() == ErrorKind::WouldBlock));
    assert_eq!(get(&mut used, "/version").status, 200);
    assert_eq!(get(&mut reserve, "/version").status, 200);
}

#[test]
fn bodies_may_be_compressed_both_ways() {
    let master = Cluster::with_masters(1, &[]);
    let mut connection = open(&master);
    let plain = get(&mut connection, "/master/state");
    let answer = connection
        .ask("GET", "/master/state", &[("Accept-Encoding", "gzip")], b"")
        .unwrap();
    assert_eq!(answer.header("content-encoding"), Some("gzip"));
    assert!(answer.body.len() < plain.body.len());
    let mut text = Vec::new();
    GzDecoder::new(&answer.body[..])
        .read_to_end(&mut text)
        .unwrap();
    assert_eq!(text, plain.body);

    let mut call = GzEncoder::new(Vec::new(), flate2::Compression::default());
    call.write_all(br#"{"type":"GET_HEALTH"}"#).unwrap();
    let headers = [("Content-Type", JSON), ("Content-Encoding", "gzip")];
    let answer = connection.ask("POST", "/api/v1", &headers, &call.finish().unwrap());
    answer.unwrap().expect(200);
}

#[test]
fn limits_are_flags() {
    let flags = [
        "--max_request_bytes=1000",
        "--max_request_head_bytes=8192",
        "--max_http_connections=4",
    ];
    let master = Cluster::with_masters(1, &flags);
    // Idle connections are closed so that new ones can be accepted.
    let mut idle: Vec<Connection> = Vec::new();
    for _ in 0..20 {
        idle.push(open(&master));
        let last = idle.last_mut().unwrap();
        assert_eq!(get(last, "/version").status, 200);
    }
    let mut end = Vec::new();
    let first = idle[0].reader.read_to_end(&mut end);
    assert!(
        matches!(first, Ok(0)) || first.is_err(),
        "the first had to go"
    );
    let mut connection = open(&master);
    let answer = connection.ask("POST", "/api/v1", IN_JSON, &[b' '; 1_001]);
    answer.unwrap().expect(413);
    let mut connection = open(&master);
    let answer = connection.ask("GET", "/version", &[("X-Long", &"a".repeat(9_000))], b"");
    answer.unwrap().expect(431);
}

#[test]
fn the_limit_for_heads_is_exact_and_the_same_on_all_nodes() {
    let cluster = Cluster::start(1, 1);
    let service = cluster.service(&[]);
    for (address, path) in [
        (cluster.master(), "/version"),
        (&*cluster.agents[0].api.0, "/version"),
        (&*service.api.0, "/ping"),
    ] {
        let mut connection = Connection::open(address, WAIT_TIMEOUT).unwrap();
        for (bytes, status) in [(512 << 10, 200), (512 << 10, 200), ((512 << 10) + 1, 431)] {
            let start = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nX-Long: ");
            let head = format!("{start}{}\r\n\r\n", "a".repeat(bytes - start.len() - 4));
            connection.write_all(head.as_bytes()).unwrap();
            let answer = connection.response().unwrap().expect(status);
            assert_eq!(answer.text().contains("524288 bytes"), status == 431);
        }
    }
}

#[test]
fn a_response_to_http_1_0_has_no_chunks_and_ends_its_connection() {
    let master = Cluster::with_masters(1, &[]);
    let mut connection = open(&master);
    connection
        .write_all(b"GET /state HTTP/1.0\r\nHost: x\r\n\r\n")
        .unwrap();
    let answer = connection.response().unwrap().expect(200);
    assert_eq!(answer.header("transfer-encoding"), None);
    assert!(answer.json()["slaves"].is_array());
    assert_eq!(connection.reader.read(&mut [0]).unwrap(), 0);
}
