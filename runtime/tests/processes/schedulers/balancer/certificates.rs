//! Tests HTTPS with certificates that are stored as secrets.

use super::{Load, Proxy, app, certificate, has_programs};
use crate::support::cluster::Cluster;
use crate::support::secure::SecureCluster;
use crate::support::{Running, tepui, until};
use serde_json::{Value, json};
use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use tepui_testkit::client::Api;
use tepui_testkit::identity::Identity;

fn labels(host: &str, secret: &str) -> Value {
    json!({ "HAPROXY_0_VHOST": host, "HAPROXY_0_TLS_SECRET": secret })
}

/// Returns the response if the proxy serves `host` with this certificate, or else `None`.
fn fetch(proxy: &Proxy, host: &str, certificate: &str) -> Option<String> {
    let file = proxy.output.with_file_name("trusted.pem");
    let port = proxy.https;
    fs::write(&file, certificate).unwrap();
    let mut curl = Command::new("curl");
    curl.args(["-sf", "--noproxy", "*", "-H", "X-Forwarded-Proto: made-up"]);
    curl.args(["--resolve", &format!("{host}:{port}:127.0.0.1")]);
    curl.arg("--cacert").arg(file);
    let output = curl
        .arg(format!("https://{host}:{port}/"))
        .output()
        .unwrap();
    (output.status.success()).then(|| String::from_utf8(output.stdout).unwrap())
}

/// Counts the files with a private key in the proxy's TLS directory. Also asserts that only the
/// owner can access any file there.
fn keys(proxy: &Proxy) -> usize {
    let files = fs::read_dir(proxy.output.with_extension("cfg.tls")).unwrap();
    let has_key = |file: &fs::DirEntry| {
        assert!(!(file.metadata()).is_ok_and(|data| data.permissions().mode() & 0o77 != 0));
        fs::read_to_string(file.path()).is_ok_and(|text| text.contains("PRIVATE KEY"))
    };
    files.flatten().filter(has_key).count()
}

fn set_secret(cluster: &SecureCluster, name: &str, value: &str) {
    let file = cluster.path("value.pem");
    fs::write(&file, value).unwrap();
    cluster.says(&["secret", "set", name, "--file", file.to_str().unwrap()]);
}

fn put_app(cluster: &SecureCluster, id: &str, labels: &Value) {
    let app = app(id, json!({ "labels": labels }));
    let operator = cluster.operator();
    let path = format!("/v2/apps/{id}");
    (operator.call(cluster.service(), "PUT", &path, &app)).expect(201);
}

/// Sets the secret `shop/tls` to several invalid values in turn, and checks that the proxy logs the
/// reason and keeps its last good certificate. `first_key` must be a key that does not belong to
/// the certificate `second`.
fn set_bad_values(cluster: &SecureCluster, proxy: &Proxy, second: &str, first_key: &str) {
    let (other, other_key) = certificate("other", &["other.example"]);
    for (value, why) in [
        (format!("{second}{first_key}"), "its key does not belong"),
        (
            format!("{other}{other_key}"),
            "its certificate is for other names",
        ),
        (second.to_owned(), "it must contain one private key"),
    ] {
        set_secret(cluster, "shop/tls", &value);
        proxy.until_logged(&format!(
            "keeps its last good certificate. The secret shop/tls: {why}"
        ));
    }
}

#[test]
fn certificates_are_renewed_and_a_bad_one_spoils_nothing() {
    if !has_programs() {
        return;
    }
    let cluster = SecureCluster::start(&[]);
    let set = |name: &str, value: &str| set_secret(&cluster, name, value);
    let put = |id: &str, labels: Value| put_app(&cluster, id, &labels);
    let (first, first_key) = certificate("first", &["localhost"]);
    let (second, second_key) = certificate("second", &["localhost"]);
    let (blog, blog_key) = certificate("blog", &["blog.example", "localhost"]);
    set(
        "shop/tls",
        &format!("\u{feff}{first_key}{first}").replace('\n', "\r\n"),
    );
    let mut shop = labels("localhost", "/shop/tls");
    shop["HAPROXY_0_REDIRECT_TO_HTTPS"] = json!("true");
    put("shop", shop);
    put("blog", labels("blog.example", "blog/tls"));
    let mut command = tepui();
    let token = cluster.says(&["principal", "add", "proxy", "--may=balance", "--secrets=%"]);
    command.env("TEPUI_TOKEN", token.trim());
    let mut proxy = Proxy::start(command, cluster.service(), cluster.directory(), &[]);
    proxy.until_logged("tepui principal set proxy --secrets 'tls:%'");
    assert!(TcpStream::connect(("127.0.0.1", proxy.https)).is_err());
    cluster.says(&["principal", "set", "proxy", "--secrets=tls:%"]);
    proxy.until_logged("blog.example is not served with HTTPS. The secret blog/tls: it does not");

    let client = Identity::tls(&format!("{first}{second}"), None).unwrap();
    let load = Load::start(&client, proxy.https);
    let answer = fetch(&proxy, "localhost", &first).unwrap();
    assert!(answer.contains("x-forwarded-proto: https\r\n") && !answer.contains("made-up"));
    let plain = Api(format!("localhost:{}", proxy.http))
        .get("/a?b")
        .expect(308);
    let location = format!("https://localhost:{}/a?b", proxy.https);
    assert_eq!(plain.header("location"), Some(&*location));
    set("blog/tls", &format!("{blog}{blog_key}"));
    let answer = until("both are served", || fetch(&proxy, "blog.example", &blog));
    assert!(answer.starts_with("blog "));

    // Another app must not take over `localhost`, even though it sorts first and its certificate
    // covers that name.
    put("a-thief", labels("localhost", "blog/tls"));
    proxy.until_logged("another app has that host name with another secret");
    set_bad_values(&cluster, &proxy, &second, &first_key);
    proxy.running.kill();
    proxy.running = Running::start(&mut proxy.command, &cluster.path("again.log"));
    proxy.until_logged("localhost keeps its last good certificate");
    assert!(
        fetch(&proxy, "localhost", &first)
            .unwrap()
            .starts_with("shop ")
    );
    set("shop/tls", &format!("{second}{second_key}"));
    until("it is renewed", || fetch(&proxy, "localhost", &second));
    load.until_served_by("shop");
    load.finish();
    until("the previous key is removed", || {
        (keys(&proxy) == 2).then_some(())
    });
    cluster.says(&["destroy", "/blog", "--yes"]);
    until("the unused key is removed", || {
        (keys(&proxy) == 1).then_some(())
    });
    assert!(cluster.says(&["audit"]).contains("Read the certificates"));
}

/// A new load balancer has no stored files, so it cannot tell which app claimed a host name first.
#[test]
fn a_new_balancer_gives_no_app_the_https_of_another() {
    if !has_programs() {
        return;
    }
    let site = Cluster::start(1, 1);
    let service = site.service(&[]);
    let mut certificates = Vec::new();
    for team in ["a-shop", "bank"] {
        let (own, key) = certificate(team, &["localhost"]);
        let file = site.path("site.pem");
        fs::write(&file, format!("{own}{key}")).unwrap();
        site.says(
            0,
            &["secret", "set", team, "--file", file.to_str().unwrap()],
        );
        let web = app(team, json!({ "labels": labels("localhost", team) }));
        let path = format!("/v2/apps/{team}");
        service.api.put(&path, &web).expect(201);
        certificates.push(own);
    }
    let proxy = Proxy::start(tepui(), &service.api.0, site.directory(), &[]);
    proxy.until_logged(r#"localhost is not served with HTTPS: "/a-shop" names another secret"#);

    let port = json!({ "labels": { "HAPROXY_0_PORT": proxy.https.to_string() } });
    let changed = service.api.put("/v2/apps/a-shop?force=true", &port);
    changed.expect(200);
    proxy.until_logged("is left out: it is used for --https_port");
    let answer = until("the bank is served", || {
        fetch(&proxy, "localhost", &certificates[1])
    });
    assert!(answer.starts_with("bank "), "{answer}");
}

#[test]
fn a_broken_version_and_a_drain_lose_no_request() {
    if !has_programs() {
        return;
    }
    let site = Cluster::start(1, 2);
    let service = site.service(&[]);
    let (own, key) = certificate("shop", &["localhost"]);
    let file = site.path("site.pem");
    fs::write(&file, format!("{own}{key}")).unwrap();
    site.says(
        0,
        &["secret", "set", "tls", "--file", file.to_str().unwrap()],
    );
    let proxy = Proxy::start(tepui(), &service.api.0, site.directory(), &[]);
    let api = &service.api;
    let is_done = |all: &Value| *all == json!([]);
    let mut web = app(
        "good",
        json!({ "instances": 2, "labels": labels("localhost", "tls") }),
    );
    api.put("/v2/apps/web", &web).expect(201);
    api.until("/v2/deployments", "the app is deployed", is_done);
    let load = Load::start(&Identity::tls(&own, None).unwrap(), proxy.https);

    (web["args"][4], web["rollout"]) = (json!("broken"), json!({ "deadlineSeconds": 2 }));
    api.put("/v2/apps/web", &web).expect(200);
    let returned = api.until("/v2/apps/web?embed=tepui", "the app has returned", |one| {
        one["app"]["tepui"]["setback"]["outcome"] == "reverted"
            && is_done(&one["app"]["deployments"])
    });
    assert_eq!(returned["app"]["args"][4], "good");
    load.until_served_by("good");

    let tasks = api.until("/v2/tasks", "the broken tasks have ended", |all| {
        all["tasks"][2].is_null()
    });
    let agent = &tasks["tasks"][0]["slaveId"];
    site.says(
        0,
        &["drain", agent.as_str().unwrap(), "--start-first", "--yes"],
    );
    let moved = api.until("/v2/tasks", "the agent is empty", |all| {
        let all = all["tasks"].as_array().unwrap();
        all.len() == 2 && all.iter().all(|task| task["slaveId"] != *agent)
    });
    for task in moved["tasks"].as_array().unwrap() {
        load.until_served_by(&format!("good {}", task["ports"][0]));
    }
    load.finish();
}
