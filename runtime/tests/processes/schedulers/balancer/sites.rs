//! Tests an ordinary site in a cluster with the defaults of 0.4.0, through a marked host.

use super::published::{curl, until_answered, until_explained};
use super::{Proxy, app, certificate, has_programs};
use crate::support::cluster::Cluster;
use crate::support::needs::apart;
use crate::support::{tepui, until};
use serde_json::{Value, json};
use std::fs;
use std::net::TcpListener;
use std::process::Command;
use tepui_testkit::node::Node;

/// Responds with the head of the request. For `/cookies`, it sets 20 KB of them.
const SERVER: &str = r#"
import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = f"{self.path}\n{self.headers}".encode()
        self.send_response(200)
        for number in range(200 if self.path == "/cookies" else 0):
            self.send_header("Set-Cookie", f"c{number}={'v' * 100}")
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)
http.server.ThreadingHTTPServer(("", int(os.environ["PORT"])), Handler).serve_forever()
"#;

/// Runs the test `name` in a new cluster that has a certificate in the secret `tls`. The test gets
/// the definition of [`SERVER`].
fn with_site(name: &str, test: impl FnOnce(&Cluster, &Node, Value)) {
    if !has_programs() || !apart(module_path!(), name, "true") {
        return;
    }
    let site = Cluster::start(1, 1);
    let service = site.service(&[]);
    let (own, key) = certificate("shop", &["shop.test", "www.shop.test"]);
    let file = site.path("site.pem").display().to_string();
    fs::write(&file, own + &key).unwrap();
    site.says(0, &["secret", "set", "tls", "--file", &file]);
    let mut web = app("web", json!({ "healthChecks": [] }));
    web["args"] = json!(["/usr/bin/python3", "-IS", "-c", SERVER]);
    web["portDefinitions"] = json!([{ "port": 23 }]);
    test(&site, &service, web);
}

#[test]
fn a_site_gets_large_headers_and_the_true_address() {
    let name = "a_site_gets_large_headers_and_the_true_address";
    with_site(name, |site, service, mut web| {
        web["publish"] = json!([{ "domain": "shop.test", "tls": { "secret": "tls" } }]);
        service.api.put("/v2/apps/web", &web).expect(201);
        site.says(0, &["balancer", "add", &site.agent_id(), "--yes"]);
        until_answered("https://shop.test/", "200 |/\n");

        let mut faults = Vec::new();
        let mut expect = |what: &str, answer: String, wanted: &str| {
            if !answer.contains(wanted) {
                faults.push(format!("{what}: {answer:.200}"));
            }
        };
        let token = "t".repeat(20_000);
        for version in ["--http1.1", "--http2"] {
            let get = |path: &str, header: &str| {
                curl(
                    &format!("https://shop.test{path}"),
                    &[version, "-H", header],
                )
            };
            let large = format!("Authorization: {token}");
            expect("a large request", get("/", &large), &token);
            expect("a large response", get("/cookies", "A: b"), "200 |/cookies");
            let forged = get("/", "X-Real-IP: 192.0.2.1");
            expect("the true address", forged, "x-real-ip: 127.0.0.1\n");
        }
        if TcpListener::bind("[::1]:0").is_ok() {
            let mut command = Command::new("curl");
            command.args(["-sk", "--noproxy", "*", "--connect-to", "::[::1]:"]);
            let answer = command.arg("https://shop.test/").output().unwrap();
            let answer = String::from_utf8_lossy(&answer.stdout).into_owned();
            expect("IPv6", answer, "x-forwarded-for: ::1\n");
        }
        assert!(faults.is_empty(), "{faults:#?}");

        let add = ["balancer", "add", &site.agent_id(), "--yes"];
        site.says(0, &[&add[..], &["--trusted_proxies=127.0.0.1"]].concat());
        until("the proxy is trusted", || {
            let answer = curl("https://shop.test/", &["-HX-Forwarded-For: 192.0.2.2"]);
            answer.contains("x-real-ip: 192.0.2.2\n").then_some(())
        });
        let forged = ["-HX-Real-IP: 192.0.2.1", "-HX_Real_IP: 192.0.2.1"];
        let answer = curl("https://shop.test/", &forged);
        assert!(answer.contains("x-real-ip: 127.0.0.1\n"), "{answer}");
        assert!(!answer.contains("192.0.2.1"), "{answer}");
        let preview = format!("{:?}", site.run(0, &[&add[..3], &["--dry-run"]].concat()));
        assert!(preview.contains("it trusts no proxy"), "{preview}");
    });
}

#[test]
fn a_site_has_redirects_and_prefixes_but_no_port_of_its_hosts() {
    let name = "a_site_has_redirects_and_prefixes_but_no_port_of_its_hosts";
    with_site(name, |site, service, mut web| {
        let api = &service.api;
        web["publish"] = json!([{ "tcpPort": 22 }]);
        let refusal = api.put("/v2/apps/web", &web).expect(422).json().to_string();
        assert!(refusal.contains("Port 22 is reserved"), "{refusal}");
        let tls = json!({ "secret": "tls" });
        web["publish"] = json!([
            { "domain": "shop.test", "path": "/api", "stripPrefix": true, "tls": tls },
            { "domain": "www.shop.test", "redirect": "shop.test", "tls": tls },
        ]);
        api.put("/v2/apps/web", &web).expect(201);
        site.says(0, &["balancer", "add", &site.agent_id(), "--yes"]);

        until_answered("https://shop.test/api/a?b", "200 |/a?b\n");
        let redirect = curl("https://www.shop.test/api/a?b", &[]);
        assert_eq!(redirect, "308 https://shop.test/api/a?b|");
        // A reset of the stream is a race, which about half of such requests would lose.
        for _ in 0..10 {
            let posted = curl("https://www.shop.test/", &["--http2", "-da=1"]);
            assert_eq!(posted, "308 https://shop.test/|");
        }
        let domains = String::from_utf8(site.run(0, &["domains"]).stdout).unwrap();
        assert!(domains.contains("redirects to shop.test"), "{domains}");

        // Only a load balancer that is not managed opens service ports.
        let _proxy = Proxy::start(tepui(), &api.0, site.directory(), &[]);
        until_explained(api, "web", "the service port 23 is left out");
    });
}
