//! Tests automatic certificates with Pebble, and with the load balancer of a marked host.
//!
//! Each test has its own network namespace, so it can use port 80 and cannot reach a public CA. Its
//! own `/etc/hosts` stands in for DNS.

use super::{Load, app, certificate, has_programs};
use crate::support::cluster::Cluster;
use crate::support::needs::{apart, available};
use crate::support::secure::SecureCluster;
use crate::support::{Running, until};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;
use tepui_testkit::client::Api;
use tepui_testkit::identity::Identity;

const NAMESPACES: &str = "cp /etc/hosts /run/hosts; mount --bind /run/hosts /etc/hosts";

/// A proxy in front of Pebble that adds what Pebble lacks: a rate limit, and ARI. It wants the
/// first certificate renewed at once, and all others on the day in its second argument.
const FRONT: &str = r#"
import base64, http.client, http.server, json, ssl, sys
first = []
class Handler(http.server.BaseHTTPRequestHandler):
    def send(self, status, headers, body):
        self.send_response(status)
        for name, value in headers:
            if name.lower() not in ("content-length", "transfer-encoding", "connection"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
    def refuse(self, status, kind, headers):
        problem = {"type": "urn:ietf:params:acme:error:" + kind, "detail": "says the test"}
        self.send(status, headers, json.dumps(problem).encode())
    def serve(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        if self.path.startswith("/ari/"):
            first.append(self.path)
            day = "2001-01-01" if self.path == first[0] else sys.argv[2]
            window = {"start": day + "T01:00:00Z", "end": day + "T23:00:00Z"}
            info = json.dumps({"suggestedWindow": window}).encode()
            return self.send(200, [("Retry-After", "21600")], info)
        if self.path == "/order-plz":
            order = json.loads(base64.urlsafe_b64decode(json.loads(body)["payload"] + "=="))
            if order["identifiers"][0]["value"] == "limited.test":
                return self.refuse(429, "rateLimited", [("Retry-After", "172800")])
            if "replaces" in order:
                self.log_message("replaces the first: %s", "/ari/" + order["replaces"] == first[0])
                return self.refuse(409, "alreadyReplaced", [])
        trust = ssl.create_default_context(cafile=sys.argv[1])
        pebble = http.client.HTTPSConnection("localhost", 14000, context=trust)
        pebble.request(self.command, self.path, body, dict(self.headers))
        response = pebble.getresponse()
        body = response.read()
        if self.path == "/dir":
            ari = {"renewalInfo": "https://localhost:14001/ari"}
            body = json.dumps(json.loads(body) | ari).encode()
        self.send(response.status, response.getheaders(), body)
    do_GET = do_HEAD = do_POST = serve
server = http.server.ThreadingHTTPServer(("127.0.0.1", 14001), Handler)
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain(sys.argv[1], sys.argv[1] + ".key")
server.socket = tls.wrap_socket(server.socket, server_side=True)
server.serve_forever()
"#;

fn is_prepared(test: &str) -> bool {
    has_programs() && available(&["pebble"]) && apart(module_path!(), test, NAMESPACES)
}

fn set_records(records: &str) {
    fs::write("/run/hosts", format!("127.0.0.1 localhost\n{records}\n")).unwrap();
}

fn until_listening(port: u16) {
    until("the CA listens", || {
        TcpStream::connect(("127.0.0.1", port)).ok()
    });
}

struct Pebble {
    running: Running,
    /// The certificate of Pebble's own server. The key is beside it, with `.key` appended.
    server_file: String,
    /// The root of the certificates that Pebble issues. Each start creates a new one.
    root_file: PathBuf,
}

impl Pebble {
    fn start(directory: &Path, lifetime_seconds: u32) -> Pebble {
        let server_file = directory.join("pebble.pem").display().to_string();
        let key_file = format!("{server_file}.key");
        if !Path::new(&server_file).exists() {
            let (own, key) = certificate("pebble", &["localhost"]);
            fs::write(&server_file, own).unwrap();
            fs::write(&key_file, key).unwrap();
        }
        let config = json!({ "pebble": {
            "listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000",
            "certificate": server_file, "privateKey": key_file, "httpPort": 80, "tlsPort": 443,
            "certificateValidityPeriod": lifetime_seconds, "domainBlocklist": ["blocked.test"],
        }});
        let config_file = directory.join("pebble.json");
        fs::write(&config_file, config.to_string()).unwrap();
        let mut command = Command::new("pebble");
        command.arg("-strict").arg("-config").arg(config_file);
        command.env("PEBBLE_VA_NOSLEEP", "1");
        command.env("PEBBLE_WFE_NONCEREJECT", "25");
        let log = directory.join("pebble.log");
        command.stdout(File::create(&log).unwrap());
        let running = Running::start(&mut command, &log);
        until_listening(14000);
        until_listening(15000);
        let root = curl(Path::new(&server_file), "https://localhost:15000/roots/0");
        let root_file = directory.join("pebble-root.pem");
        fs::write(&root_file, root.unwrap()).unwrap();
        Pebble {
            running,
            server_file,
            root_file,
        }
    }

    fn issued(&self) -> usize {
        let log = self.running.log_text();
        log.matches("Issued certificate serial").count()
    }

    /// Waits until the load balancer serves `domain` with a certificate of this CA.
    fn until_served(&self, domain: &str) {
        until(&format!("{domain} has HTTPS"), || {
            curl(&self.root_file, &format!("https://{domain}/"))
        });
    }
}

fn curl(root_file: &Path, url: &str) -> Option<String> {
    let mut curl = Command::new("curl");
    curl.args(["-sf", "--noproxy", "*", "--max-time", "60", url]);
    let output = curl.arg("--cacert").arg(root_file).output().unwrap();
    if !output.status.success() {
        return None;
    }
    Some(String::from_utf8(output.stdout).unwrap())
}

/// The end of the certificate that the load balancer serves for `localhost`. It must be valid.
fn served_expiry(pebble: &Pebble) -> String {
    let mut curl = Command::new("curl");
    curl.args(["-sfv", "--noproxy", "*", "https://localhost/", "--cacert"]);
    let output = curl.arg(&pebble.root_file).output().unwrap();
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{log}");
    let line = log.lines().find(|line| line.contains("expire date"));
    line.unwrap().to_owned()
}

/// Waits until the field `key` of the domain's certificate in `/v2/domains` contains `text`.
fn until_certificate(api: &Api, domain: &str, key: &str, text: &str) -> Value {
    until(&format!("{key} of {domain} has '{text}'"), || {
        let all = api.get("/v2/domains").expect(200).json();
        let mut all = all["domains"].as_array()?.iter();
        let certificate = &all.find(|one| one["domain"] == domain)?["certificate"];
        let has_text = certificate[key].as_str()?.contains(text);
        has_text.then(|| certificate.clone())
    })
}

/// The date in UTC after this many days.
fn day_after(days: u32) -> String {
    let mut date = Command::new("date");
    let output = date.args(["-u", "+%F", "-d", &format!("+{days} days")]);
    let text = String::from_utf8(output.output().unwrap().stdout).unwrap();
    text.trim().to_owned()
}

/// Checks that only masters' hosts get the account's key, and that no log has a key.
fn check_secrecy(cluster: &SecureCluster) {
    let path = "/security/secrets/acme-account";
    let master = cluster.master();
    let account = cluster.as_host(0).get(master, path).expect(200).json();
    assert!(account.is_string(), "{account}");
    cluster.operator().get(master, path).expect(403);
    let permissions = json!({ "may": ["view"], "secrets": ["tls:%"] });
    let balancer = cluster.bearer(&cluster.principal("balancer", &permissions));
    let wanted = json!({ "tepui-acme/_account": 0, "tepui-acme/localhost": 0 });
    let found = balancer.post(master, "/security/secrets/certificates", &wanted);
    let found = found.expect(200).json();
    assert!(found["tepui-acme/localhost"]["certificate"].is_object());
    assert!(found["tepui-acme/_account"]["certificate"].is_null());
    for part in ["master", "agent", "service"] {
        assert!(!cluster.hosts[0].log(part).contains("PRIVATE KEY"));
    }
}

#[test]
fn a_new_leader_renews_a_certificate_without_a_failed_request() {
    if !is_prepared("a_new_leader_renews_a_certificate_without_a_failed_request") {
        return;
    }
    set_records("");
    let cluster = SecureCluster::start(&["--network=none"]);
    let pebble = Pebble::start(cluster.directory(), 30);
    let operator = cluster.operator();
    let agents = operator.get(cluster.master(), "/slaves").json();
    let agent = agents["slaves"][0]["id"].as_str().unwrap();
    cluster.says(&["balancer", "add", agent, "--yes"]);
    let directory = "https://localhost:14000/dir";
    let roots = fs::read_to_string(&pebble.server_file).unwrap();
    let mut request = json!({ "directory": directory, "agreeToTerms": true });
    let refusal = |request: &Value| {
        let response = operator.call(cluster.service(), "PUT", "/v2/acme", request);
        response.expect(422).json()["message"].to_string()
    };
    assert!(refusal(&request).contains("--ca-file"));
    request = json!({ "directory": directory, "trustedRoots": roots });
    assert!(refusal(&request).contains("Do%20what%20thou%20wilt"));
    let ca = ["--directory", directory, "--ca_file", &pebble.server_file];
    let enable = [&["acme", "enable", "--agree_to_terms", "--yes"], &ca[..]].concat();
    cluster.says(&enable);

    let web = app("good", json!({ "publish": ["localhost"] }));
    let started = Instant::now();
    let created = operator.call(cluster.service(), "PUT", "/v2/apps/web", &web);
    created.expect(201);
    pebble.until_served("localhost");
    eprintln!("HTTPS after {:?}", started.elapsed());
    let first = served_expiry(&pebble);
    let root = fs::read_to_string(&pebble.root_file).unwrap();
    let load = Load::start(&Identity::tls(&root, None).unwrap(), 443);
    cluster.hosts[0].restart_part("service");
    until("the renewed certificate is served", || {
        (served_expiry(&pebble) != first).then_some(())
    });
    load.until_served_by("good");
    load.finish();
    assert_eq!(pebble.issued(), 2);

    cluster.says(&[&enable[..], &["--email=ana@shop.test"]].concat());
    let log = pebble.running.log_text();
    assert_eq!(log.matches("accounts in memory").count(), 1, "{log}");
    check_secrecy(&cluster);
}

fn start_front(site: &Cluster, pebble: &Pebble, renewal_day: &str) -> Running {
    let mut python = Command::new("/usr/bin/python3");
    python.args(["-I", "-c", FRONT, &pebble.server_file, renewal_day]);
    let running = Running::start(&mut python, &site.path("front.log"));
    until_listening(14001);
    running
}

#[test]
fn wrong_records_and_refusals_are_explained_and_the_ca_can_ask_for_a_renewal() {
    if !is_prepared("wrong_records_and_refusals_are_explained_and_the_ca_can_ask_for_a_renewal") {
        return;
    }
    let others = "127.0.0.9 closed.test\n127.0.0.1 blocked.test limited.test late.test www.test";
    set_records(&format!(
        "127.0.0.1 shop.test\n127.0.0.9 shop.test\n{others}"
    ));
    let site = Cluster::start(1, 1);
    let service = site.service(&[]);
    let api = &service.api;
    let lifetime = 90 * 24 * 3_600;
    let pebble = Pebble::start(site.directory(), lifetime);
    let renewal_day = day_after(30);
    let front = start_front(&site, &pebble, &renewal_day);
    let agent = site.agent_id();
    site.says(0, &["balancer", "add", &agent, "--ip=127.0.0.1", "--yes"]);
    let ca_file = format!("--ca_file={}", pebble.server_file);
    let directory = "--directory=https://localhost:14001/dir";
    let enable = [
        "acme",
        "enable",
        "--agree_to_terms",
        "-y",
        directory,
        &ca_file,
    ];
    site.says(0, &enable);
    let publish = |id: &str, domains: &[&str]| {
        let web = app(id, json!({ "publish": domains }));
        api.put(&format!("/v2/apps/{id}"), &web).expect(201);
    };

    // The earliest date, in case midnight passes during the test.
    let in_two_days = day_after(2);
    publish("web", &["shop.test", "none.test"]);
    publish("refused", &["blocked.test", "limited.test"]);
    until_certificate(api, "shop.test", "error", "127.0.0.9");
    until_certificate(api, "none.test", "error", "no A or AAAA record");
    until_certificate(api, "blocked.test", "error", "Correct the domain");
    let limited = until_certificate(api, "limited.test", "error", "rate limit");
    assert!(limited["nextAttempt"].as_str().unwrap() > in_two_days.as_str());
    let why = String::from_utf8(site.run(0, &["why", "web"]).stdout).unwrap();
    let why = why.split_whitespace().collect::<Vec<_>>().join(" ");
    let expected = "A record points to 127.0.0.9, which refuses connections on port 80";
    assert!(why.contains(expected), "{why}");
    assert_eq!(pebble.issued(), 0);

    // The scheduler notices the corrected record without a command.
    set_records(&format!("{others} shop.test"));
    pebble.until_served("shop.test");
    until_certificate(api, "shop.test", "renewAt", &renewal_day);
    assert_eq!(pebble.issued(), 2);
    assert!(front.log_text().contains("replaces the first: True"));

    // A stored certificate is recorded without an order, which would fail for this domain.
    let (own, key) = certificate("kept", &["kept.test"]);
    let file = site.path("kept.pem").display().to_string();
    fs::write(&file, own + &key).unwrap();
    site.says(
        0,
        &["secret", "set", "tepui-acme/kept.test", "--file", &file],
    );
    publish("kept", &["kept.test"]);
    until_certificate(api, "kept.test", "until", "T");

    // A domain that redirects still answers its challenges.
    let www = json!({ "publish": { "domain": "www.test", "redirect": "shop.test" } });
    api.put("/v2/apps/www", &app("www", www)).expect(201);
    pebble.until_served("www.test");

    // Pebble forgets all accounts when it restarts.
    drop(pebble);
    let pebble = Pebble::start(site.directory(), lifetime);
    publish("late", &["late.test"]);
    until_certificate(api, "late.test", "error", "to create a new one");
    site.says(0, &[&enable[..], &["--skip_self_check"]].concat());
    site.says(0, &["acme", "retry", "late.test", "--yes"]);
    publish("closed", &["closed.test"]);
    pebble.until_served("late.test");
    // Without the self-check, the CA finds the wrong record.
    until_certificate(api, "closed.test", "error", "the CA cannot connect");
}
