//! Tests TLS with third-party clients, and how nodes and commands report TLS failures.

use crate::support::needs::{again, available};
use crate::support::secure::SecureCluster;
use crate::support::{Directory, WAIT_TIMEOUT, free_ports, tepui, until};
use parking_lot::Mutex;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use tepui_core::access::Grant;
use tepui_http::secure::{self, Context, Expect, Name, Setup};
use tepui_security::certificates::{Authority, Key, LIFETIME, Subject, now};
use tepui_security::{directory, token};
use tepui_testkit::node::Node;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::Runtime;

const PYTHON: &str = "import ssl, sys, urllib.request
context = ssl.create_default_context(cafile=sys.argv[1])
context.verify_flags |= ssl.VERIFY_X509_STRICT
request = urllib.request.Request(sys.argv[2], headers={'Authorization': sys.argv[3]})
urllib.request.build_opener(
    urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)).open(request)";

fn run(program: &str, arguments: &[&str]) -> Output {
    let mut command = Command::new(program);
    command
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .unwrap()
}

#[track_caller]
fn says(program: &str, arguments: &[&str]) -> String {
    let output = run(program, arguments);
    assert!(output.status.success(), "{program}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn curl_openssl_and_python_verify_every_server() {
    if !available(&["curl", "openssl", "python3"]) {
        return;
    }
    let cluster = SecureCluster::start(&[]);
    let authority = cluster.authority_file().display().to_string();
    let bearer = format!("Bearer {}", cluster.token);
    let header = format!("Authorization: {bearer}");
    let curl = [
        "--noproxy",
        "*",
        "--fail",
        "-isSH",
        &header,
        "--cacert",
        &authority,
    ];
    for (address, path) in [
        (cluster.master(), "/state"),
        (cluster.agent(), "/state"),
        (cluster.service(), "/v2/info"),
        (cluster.cron(), "/v1/scheduler/jobs"),
    ] {
        let url = format!("https://{address}{path}");
        let answer = says("curl", &[&curl[..], &[&url]].concat());
        assert!(!answer.contains("http://127."), "{answer}");
        // Without the CA certificate, curl exits with its code for an untrusted certificate.
        assert_eq!(
            run("curl", &["--noproxy", "*", &url]).status.code(),
            Some(60)
        );
        says("python3", &["-c", PYTHON, &authority, &url, &bearer]);
        for version in ["-tls1_2", "-tls1_3"] {
            let checks = "s_client -verify_return_error -x509_strict -verify_ip 127.0.0.1";
            let checks: Vec<&str> = checks.split(' ').collect();
            let more = [version, "-CAfile", &authority, "-connect", address];
            let told = says("openssl", &[&checks[..], &more].concat());
            assert!(told.contains("Verify return code: 0 (ok)"), "{told}");
            // The server must not choose P-384, which would dominate the cost of each new
            // connection. Specify the groups, because the client's default order depends on the
            // host's configuration.
            let groups = ["-groups", "X25519:P-256:P-384"];
            let told = says("openssl", &[&checks[..], &more, &groups].concat());
            assert!(told.contains("X25519"), "{told}");
        }
    }
    cluster.says(&["status", &format!("--master=https://{}", cluster.master())]);
}

/// Starts an agent with the identity in `security`, or without one.
fn agent(directory: &Path, name: &str, master: &str, security: Option<&Path>) -> Node {
    let mut command = tepui();
    command.args(["agent", &format!("--master={master}")]);
    command.args(security.map(|path| format!("--security_dir={}", path.display())));
    let address = format!("127.0.0.1:{}", free_ports(1)[0]);
    let mut node = Node::daemon(command, &address, &directory.join(name));
    node.start();
    node
}

#[test]
fn an_agent_logs_why_it_cannot_use_its_master() {
    let cluster = SecureCluster::start(&[]);
    let foreign = cluster.path("foreign");
    let founder = directory::Directory::new(&foreign);
    directory::found(&founder, cluster.master(), &[], None, LIFETIME).unwrap();
    let plain = agent(cluster.directory(), "plain", cluster.master(), None);
    let start = |name, master| agent(cluster.directory(), name, master, Some(&foreign));
    let logs = |node: &Node, parts: [&str; 2]| {
        let has_all = |line: &str| parts.iter().all(|part| line.contains(part));
        until(parts[0], || {
            node.log_text().lines().any(has_all).then_some(())
        });
    };
    logs(&plain, ["this cluster is secure", "'tepui join'"]);
    let other = start("other", cluster.master());
    logs(&other, ["cannot use the master", "of another cluster"]);
    let of_open = start("of-open", &plain.api.0);
    logs(&of_open, ["cannot use the master", "does not speak TLS"]);
    assert_eq!(
        plain.log_text().matches("this cluster is secure").count(),
        1
    );
}

const MASTER: Name = Name::Master { host: 1, id: 1 };

fn host(authority: &Authority, name: &Name, issued_at: u64) -> Setup {
    let key = Key::generate().unwrap();
    let subject = Subject {
        public_key: &key.public(),
        name,
        hosts: &[],
    };
    let issued = authority.issue(&subject, issued_at, LIFETIME).unwrap();
    let chain = vec![issued, authority.certificate().to_vec()];
    Setup {
        own: Some((chain, key.to_der())),
        ..Setup::default()
    }
}

/// The requests that a server has received, and whether each was inside TLS.
type Received = Arc<Mutex<Vec<(bool, String)>>>;

/// Starts a server that redirects every request except `/health` to `next`. Without `next`, it
/// returns an error instead.
fn server(runtime: &Runtime, setup: Setup, next: Option<String>) -> (String, Received) {
    let listener = runtime
        .block_on(tokio::net::TcpListener::bind("127.0.0.1:0"))
        .unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let context = Context::new(setup).unwrap();
    let received = Received::default();
    let kept = Arc::clone(&received);
    runtime.spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(mut wire) = context.accept(stream.into()).await else {
                continue;
            };
            let mut bytes = [0; 4096];
            let count = wire.read(&mut bytes).await.unwrap_or(0);
            let request = String::from_utf8_lossy(&bytes[..count]).into_owned();
            let status = match &next {
                _ if request.contains(" /health ") => String::from("200 OK"),
                Some(next) => format!("307 Elsewhere\r\nLocation: {next}/state"),
                None => String::from("400 Bad Request"),
            };
            kept.lock().push((wire.arrival().is_tls, request));
            let answer = format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\n\r\n");
            // Ignore write errors, because the client may have rejected this server and closed the
            // connection.
            let _ = wire.write_all(answer.as_bytes()).await;
            let _ = wire.shutdown().await;
        }
    });
    (address, received)
}

#[test]
fn a_token_reaches_only_masters_wherever_a_command_is_redirected() {
    let runtime = Runtime::new().unwrap();
    let settings = Directory::new();
    let [own, other] = [0, 1].map(|_| Authority::new(now()).unwrap());
    let master = |authority, issued_at| host(authority, &MASTER, issued_at);
    let terms = token::Terms::new(Grant::Principal("ana".into()), "");
    let token = token::make(own.pin(), terms).0.token;
    let status = |master: &str, token: Option<&str>| {
        let mut command = tepui();
        command.args(["status", "--master", master]);
        command.env("XDG_CONFIG_HOME", settings.path());
        let output = command
            .envs(token.map(|token| ("TEPUI_TOKEN", token)))
            .output()
            .unwrap();
        assert!(!output.status.success());
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    for (target, why) in [
        (
            host(&own, &Name::Agent { host: 2 }, now()),
            "is not a master",
        ),
        (master(&other, now()), "of another cluster"),
        (master(&own, now() + 86_400), "clock is behind"),
        (master(&own, now() - 365 * 86_400), "expired at"),
        (Setup::default(), "does not speak TLS"),
    ] {
        let (target, leaked) = server(&runtime, target, None);
        let next = Some(format!("http://{target}"));
        let (first, received) = server(&runtime, master(&own, now()), next);
        for address in [&first, &target] {
            let error = status(address, Some(&token));
            assert!(error.contains(why), "{why}: {error}");
        }
        let with_token = |all: &Received| -> Vec<bool> {
            let all = all.lock();
            let found = all.iter().filter(|(_, request)| request.contains(&token));
            found.map(|(is_tls, _)| *is_tls).collect()
        };
        assert!(with_token(&leaked).is_empty());
        let sent = with_token(&received);
        assert!(!sent.is_empty() && !sent.contains(&false));
    }
    let (open, _) = server(&runtime, Setup::default(), None);
    let error = status(&format!("https://{open}"), None);
    assert!(error.contains("https:// needs a token"), "{error}");
}

#[test]
fn a_secure_process_follows_no_redirect_of_an_agent() {
    // Run in a separate process, because the TLS setup is global and other tests need it to be
    // insecure.
    if !again(
        module_path!(),
        "a_secure_process_follows_no_redirect_of_an_agent",
        &["env"],
    ) {
        return;
    }
    let runtime = Runtime::new().unwrap();
    let own = Authority::new(now()).unwrap();
    let master = host(&own, &MASTER, now());
    secure::install(Setup {
        pin: Some(own.pin()),
        ..master.clone()
    })
    .unwrap();
    let (master, received) = server(&runtime, master, None);
    let agent = host(&own, &Name::Agent { host: 2 }, now());
    let (agent, _) = server(&runtime, agent, Some(format!("//{master}")));
    let answer = runtime.block_on(Expect::Agent.get(&agent, "/files/read"));
    assert_eq!(answer.unwrap().status, 307);
    assert!(received.lock().is_empty());
    // Health checks of tasks must still use plain HTTP.
    let checked = tepui_http::cluster::status(None, &master, "/health", WAIT_TIMEOUT);
    assert_eq!(runtime.block_on(checked), Ok(200));
    assert!(!received.lock()[0].0);
}
