//! Tests the routes of `publish`, the managed load balancer, and its reports to the scheduler.

use super::{Proxy, app, certificate, has_programs};
use crate::support::cluster::Cluster;
use crate::support::{Directory, Running, binary, free_ports, tepui, until};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use std::fs;
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use tepui_testkit::client::Api;

/// A server that speaks only HTTP/2 without TLS.
const HTTP2_SERVER: &str = r#"
cat >h2.cfg <<END
frontend h2
  mode http
  timeout client 1m
  bind :$PORT0 proto h2
  http-request return content-type text/plain string h2-app
END
PATH=$PATH:/usr/sbin exec haproxy -db -f h2.cfg
"#;

/// Returns the status, the target of a redirect, and the body.
pub(super) fn curl(url: &str, flags: &[&str]) -> String {
    let mut curl = Command::new("curl");
    curl.args(["-sk", "--noproxy", "*", "--connect-to", "::127.0.0.1:"]);
    curl.args(["-w", "%{stderr}%{http_code} %{redirect_url}|"]);
    let output = curl.args(flags).arg(url).output().unwrap();
    String::from_utf8([output.stderr, output.stdout].concat()).unwrap()
}

pub(super) fn until_answered(url: &str, start: &str) {
    until(&format!("{url} answers with {start}"), || {
        curl(url, &[]).starts_with(start).then_some(())
    });
}

fn put(api: &Api, id: &str, more: Value) {
    let answer = api.put(&format!("/v2/apps/{id}?force=true"), &app(id, more));
    assert!(answer.status < 300, "{}", answer.text());
}

/// Waits until `why` of an app contains `text`, and returns all of it.
pub(super) fn until_explained(api: &Api, id: &str, text: &str) -> String {
    let why = |one: &Value| one["app"]["tepui"]["notReachable"].to_string();
    let path = format!("/v2/apps/{id}?embed=tepui");
    why(&api.until(&path, text, |one| why(one).contains(text)))
}

fn check_forwarding_headers(proxy: &Proxy) {
    let url = format!("http://shop.test:{}/?a", proxy.http);
    let claim = ["-HX-Forwarded-Proto: https", "-HX-Forwarded-For: 192.0.2.1"];
    let redirect = format!("308 https://shop.test:{}/?a|", proxy.https);
    assert_eq!(curl(&url, &claim), redirect);
    let trusted = curl(&url, &[claim[0], claim[1], "--interface", "127.0.0.2"]);
    assert!(
        trusted.contains("x-forwarded-proto: https\r\n"),
        "{trusted}"
    );
    assert!(trusted.contains("192.0.2.1"), "{trusted}");
    let plain = ["-HX-Forwarded-Proto: http", "--interface", "127.0.0.2"];
    assert_eq!(curl(&url, &plain), "308 https://shop.test/?a|");
    let direct = curl(&format!("http://shop.test:{}/api", proxy.http), &claim);
    assert!(direct.contains("x-forwarded-proto: http\r\n"), "{direct}");
    assert!(!direct.contains("192.0.2.1"), "{direct}");
}

#[test]
fn domains_paths_wildcards_and_ports_reach_their_apps() {
    if !has_programs() {
        return;
    }
    let site = Cluster::start(1, 1);
    let service = site.service(&[]);
    let api = &service.api;
    let flags = ["--trusted_proxies=127.0.0.2"];
    let proxy = Proxy::start(tepui(), &api.0, site.directory(), &flags);
    let tls = json!({ "secret": "tls" });
    let tcp_port = free_ports(1)[0];
    let web = json!([
        { "domain": "shop.test", "tls": tls },
        { "domain": "*.shop.test", "tls": tls },
    ]);
    put(api, "shop/web", json!({ "publish": web }));
    let parts = json!([
        { "domain": "shop.test", "path": "/api", "redirectToHttps": false },
        { "domain": "exact.shop.test", "path": "/v1", "tls": "none" },
        { "tcpPort": tcp_port },
    ]);
    put(api, "shop/api", json!({ "publish": parts }));
    let rpc = json!({
        "cmd": HTTP2_SERVER, "cpus": 0.1, "mem": 128, "portDefinitions": [{ "port": 0 }],
        "publish": [{ "domain": "rpc.shop.test", "protocol": "grpc", "tls": tls }],
    });
    api.put("/v2/apps/shop/rpc", &rpc).expect(201);
    let labels = json!({ "HAPROXY_0_VHOST": "blog.test,www.shop.test", "HAPROXY_0_PATH": "/b" });
    put(api, "blog/web", json!({ "labels": labels }));

    // Without a certificate, nothing is redirected.
    let http = |host: &str, path: &str| format!("http://{host}:{}{path}", proxy.http);
    until_answered(&http("shop.test", "/"), "200 |shop/web");
    until_answered(&http("shop.test", "/api"), "200 |shop/api");
    until_answered(&http("blog.test", "/b"), "200 |blog/web");
    for (host, path, start) in [
        ("SHOP.test.", "/api/x", "200 |shop/api"),
        ("shop.test", "/apix", "200 |shop/web"),
        ("www.shop.test", "/b", "200 |shop/web"),
        ("exact.shop.test", "/v1", "200 |shop/api"),
        ("exact.shop.test", "/", "404"),
        ("a.b.shop.test", "/", "503"),
    ] {
        let answer = curl(&http(host, path), &[]);
        assert!(answer.starts_with(start), "{host}{path}: {answer}");
    }
    until_answered(&format!("http://any:{tcp_port}/"), "200 |shop/api");
    until_explained(api, "shop/web", "The secret tls: it does not exist");
    let why = until_explained(api, "blog/web", "another top-level group publishes");
    assert!(!why.contains("/shop"), "{why}");

    let (own, key) = certificate("shop", &["shop.test", "*.shop.test"]);
    let file = site.path("site.pem");
    fs::write(&file, own + &key).unwrap();
    site.says(
        0,
        &["secret", "set", "tls", "--file", file.to_str().unwrap()],
    );
    let https = |host: &str, path: &str| format!("https://{host}:{}{path}", proxy.https);
    until_answered(&https("any.shop.test", "/"), "200 |shop/web");
    until_answered(&https("shop.test", "/api"), "200 |shop/api");
    until_answered(&https("exact.shop.test", "/v1"), "200 |shop/api");
    until_answered(&https("rpc.shop.test", "/"), "200 |h2-app");
    let version = curl(&https("shop.test", "/"), &["-w%{stderr}%{http_version}|"]);
    assert!(version.starts_with("2|shop/web"), "{version}");
    check_forwarding_headers(&proxy);
    api.until("/v2/domains", "the certificate is reported", |all| {
        let mut all = all["domains"].as_array().unwrap().iter();
        all.any(|one| one["certificate"]["until"].is_string())
    });
}

#[test]
fn a_managed_balancer_reports_its_problems_and_outlives_its_agent() {
    if !has_programs() {
        return;
    }
    let site = Cluster::start(1, 1);
    let service = site.service(&[]);
    let api = &service.api;
    let mut agent = Command::new("sh");
    agent.args(["-c", r#""$@" & wait"#, "sh"]).arg(binary());
    let mut proxy = Proxy::start(agent, &api.0, site.directory(), &["--managed"]);
    let url = format!("http://shop.test:{}", proxy.http);
    until_answered(&format!("{url}/_haproxy_health_check"), "200");

    let port = free_ports(1)[0];
    let occupant = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let mut web = app("web", json!({ "publish": [{ "tcpPort": port }] }));
    web["labels"] = json!({ "HAPROXY_0_VHOST": "shop.test" });
    api.put("/v2/apps/web", &web).expect(201);
    until_answered(&url, "200 |web");
    let service_port = web["portDefinitions"][0]["port"].clone();
    assert!(TcpStream::connect(format!("127.0.0.1:{service_port}")).is_err());
    until_explained(api, "web", "Address already in use");
    drop(occupant);
    until_answered(&format!("http://any:{port}/"), "200 |web");

    web["labels"]["HAPROXY_0_VHOST"] = json!("https://shop.test");
    api.put("/v2/apps/web?force=true", &web).expect(200);
    until_explained(api, "web", "The last valid labels stay in use");
    assert!(curl(&url, &[]).starts_with("200 |web"));

    let lock = fs::File::open(proxy.output.with_extension("cfg.lock")).unwrap();
    proxy.running.kill();
    until("the child has exited", || lock.try_lock().ok());
    drop(lock);
    assert!(curl(&url, &[]).starts_with("200 |web"));
    let mut next = tepui();
    next.args(proxy.command.get_args().skip(4));
    proxy.running = Running::start(&mut next, &site.path("next.log"));
    proxy.until_logged("The last valid labels stay in use");
    proxy.running.signal(Signal::SIGTERM);
    assert_eq!(proxy.running.wait(), 0);
    assert!(TcpStream::connect(("127.0.0.1", proxy.http)).is_err());
}

#[test]
fn an_old_haproxy_is_refused_with_the_minimum_version() {
    let directory = Directory::new();
    let program = directory.path().join("haproxy");
    fs::write(&program, "#!/bin/sh\necho HAProxy version 2.2.9-2\n").unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let mut command = tepui();
    let scheduler = format!("--marathon=127.0.0.1:{}", free_ports(1)[0]);
    command
        .args(["haproxy", "--group=*", &scheduler, "--haproxy"])
        .arg(program);
    command.arg("--output").arg(directory.path().join("cfg"));
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success());
    assert!(
        text.contains("is HAProxy 2.2, but Tepui needs 2.4"),
        "{text}"
    );
}
