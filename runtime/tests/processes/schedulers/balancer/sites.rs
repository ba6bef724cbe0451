//! Tests an ordinary site in a cluster with the defaults of 0.4.0, through a marked host.

use super::published::{curl, until_answered, until_explained};
use super::{Proxy, app, certificate, has_programs};
use crate::support::cluster::Cluster;
use crate::support::needs::apart;
use crate::support::tepui;
use serde_json::json;
use std::fs;
use std::net::TcpListener;
use std::process::Command;

/// Responds with the head of the request, and with 20 KB of cookies.
const SERVER: &str = r#"
import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = f"{self.path}\n{self.headers}".encode()
        self.send_response(200)
        for number in range(200):
            self.send_header("Set-Cookie", f"c{number}={'v' * 100}")
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)
http.server.ThreadingHTTPServer(("", int(os.environ["PORT"])), Handler).serve_forever()
"#;

#[test]
fn a_new_cluster_serves_an_ordinary_site_and_keeps_the_ports_of_its_hosts() {
    let test = "a_new_cluster_serves_an_ordinary_site_and_keeps_the_ports_of_its_hosts";
    if !has_programs() || !apart(module_path!(), test, "true") {
        return;
    }
    let site = Cluster::start(1, 1);
    let service = site.service(&["--defaults=0.4"]);
    let api = &service.api;
    let (own, key) = certificate("shop", &["shop.test", "www.shop.test"]);
    let file = site.path("site.pem").display().to_string();
    fs::write(&file, own + &key).unwrap();
    site.says(0, &["secret", "set", "tls", "--file", &file]);
    let tls = json!({ "secret": "tls" });
    let mut web = app("web", json!({ "healthChecks": [] }));
    web["args"] = json!(["/usr/bin/python3", "-IS", "-c", SERVER]);
    web["portDefinitions"] = json!([{ "port": 23 }]);
    web["publish"] = json!([{ "tcpPort": 22 }]);
    let refusal = api.put("/v2/apps/web", &web).expect(422).json().to_string();
    assert!(refusal.contains("Port 22 is reserved"), "{refusal}");
    web["publish"] = json!([
        { "domain": "shop.test", "path": "/api", "stripPrefix": true, "tls": tls },
        { "domain": "www.shop.test", "redirect": "shop.test", "tls": tls },
    ]);
    api.put("/v2/apps/web", &web).expect(201);
    site.says(0, &["balancer", "add", &site.agent_id(), "--yes"]);

    until_answered("https://shop.test/api/a?b", "200 |/a?b\n");
    let redirect = curl("https://www.shop.test/api/a?b", &[]);
    assert_eq!(redirect, "308 https://shop.test/api/a?b|");
    let token = format!("-HAuthorization: {}", "t".repeat(20_000));
    for version in ["--http1.1", "--http2"] {
        let flags = [version, &token, "-HX-Real-IP: 192.0.2.1"];
        let answer = curl("https://shop.test/api", &flags);
        assert!(answer.len() > token.len(), "{version}: {answer}");
        assert!(answer.contains("x-real-ip: 127.0.0.1\n"), "{answer}");
    }
    if TcpListener::bind("[::1]:0").is_ok() {
        let mut command = Command::new("curl");
        command.args(["-sk", "--noproxy", "*", "--connect-to", "::[::1]:"]);
        let answer = command.arg("https://shop.test/api").output().unwrap();
        let answer = String::from_utf8_lossy(&answer.stdout);
        assert!(answer.contains("x-forwarded-for: ::1\n"), "{answer}");
    }
    let domains = String::from_utf8(site.run(0, &["domains"]).stdout).unwrap();
    assert!(domains.contains("redirects to shop.test"), "{domains}");

    // Only a load balancer that is not managed opens service ports.
    let _proxy = Proxy::start(tepui(), &api.0, site.directory(), &[]);
    until_explained(api, "web", "the service port 23 is left out");
}
