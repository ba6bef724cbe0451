//! Tests what ordinary sites need: IPv6, large headers, the client's address, redirects and
//! prefixes. Also tests the limits on ports.

use super::published::{domain, problems, publishing, start_with};
use super::*;
use crate::catalog::{Listener, Site};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpSocket;

/// An HTTP server that responds with the head of the request, and with `headers`.
async fn echo(headers: String) -> u16 {
    let (listener, port) = listener().await;
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = BufReader::new(stream);
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.unwrap_or(0) > 0
            {
            }
            let response = format!("HTTP/1.0 200 OK\r\n{headers}\r\n{head}");
            let _ = stream.write_all(response.as_bytes()).await;
        }
    });
    port
}

async fn shop(sites: &[Site], headers: String) -> App {
    let listeners = Vec::from_iter(sites.iter().cloned().map(Listener::Domain));
    publishing(app("/web", 0, &[], &[echo(headers).await]), &listeners)
}

/// Sends a request from the loopback address `from`. `url` has no scheme.
async fn ask(from: &str, port: u16, url: &str, headers: &str) -> String {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(format!("{from}:0").parse().unwrap()).unwrap();
    let address = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), port);
    let mut stream = socket.connect(address).await.unwrap();
    let (host, path) = url.split_at(url.find('/').unwrap());
    let request = format!("GET {path} HTTP/1.0\r\nHost: {host}\r\n{headers}\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

#[test]
fn all_addresses_are_two_sockets_or_one_without_ipv6() {
    let bound = |has_ipv6: fn() -> bool| {
        let settings = Settings {
            ip: listening_address(Ipv6Addr::UNSPECIFIED.into(), has_ipv6),
            ..settings(80, 9090)
        };
        let apps = [app("/web", 10_000, &[("0_VHOST", "shop.example")], &[])];
        lines(&settings, &apps, "bind ").0.join(", ")
    };
    assert_eq!(
        bound(|| true),
        "0.0.0.0:9090, [::]:9090 v6only, 0.0.0.0:80, [::]:80 v6only, 0.0.0.0:10000, \
         [::]:10000 v6only"
    );
    assert_eq!(bound(|| false), "0.0.0.0:9090, 0.0.0.0:80, 0.0.0.0:10000");
}

#[tokio::test]
async fn large_and_many_headers_pass_in_both_directions() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("cfg");
    // 500 headers with 60,000 bytes, which are the limits in the manual.
    let headers = format!("x-large: {}\r\n", "a".repeat(109)).repeat(500);
    let apps = [shop(&[domain("shop.example", None)], headers.clone()).await];
    let Some((_balancer, port)) = start_with(&path, &apps, |_| {}).await else {
        return;
    };
    let answer = ask("127.0.0.1", port, "shop.example/", &headers).await;
    assert_eq!(answer.matches("x-large: ").count(), 1_000);
}

#[tokio::test]
async fn only_a_trusted_proxy_can_name_another_client() {
    check_client_address(shop(&[domain("shop.example", None)], String::new()).await).await;
}

#[tokio::test]
async fn only_a_trusted_proxy_can_name_another_client_on_the_route_of_a_label() {
    let labels = [("0_VHOST", "shop.example")];
    let instances = [echo(String::new()).await];
    check_client_address(app("/web", 0, &labels, &instances)).await;
}

async fn check_client_address(web: App) {
    let forged = [
        "X-Real-IP",
        "X_Real_IP",
        "True-Client-IP",
        "CF-Connecting-IP",
        "X-Client-IP",
        "X-Forwarded-For",
        "X_Forwarded_For",
        "X.Forwarded.For",
        "Forwarded",
    ];
    let forged = forged.map(|name| format!("{name}: 192.0.2.1\r\n")).concat();
    for has_proxy in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("cfg");
        let trust = |settings: &mut Settings| {
            if has_proxy {
                settings.trusted_proxies.push(String::from("127.0.0.2"));
            }
        };
        let Some((_balancer, port)) = start_with(&path, std::slice::from_ref(&web), trust).await
        else {
            return;
        };
        let direct = ask("127.0.0.1", port, "shop.example/", &forged).await;
        assert!(direct.contains("x-real-ip: 127.0.0.1\r\n"), "{direct}");
        assert!(!direct.contains("192.0.2.1"), "{direct}");
        if has_proxy {
            let chain = "X-Forwarded-For: 192.0.2.1, 192.0.2.7\r\n";
            let proxied = ask("127.0.0.2", port, "shop.example/", chain).await;
            assert!(proxied.contains("x-real-ip: 192.0.2.7\r\n"), "{proxied}");
            let both = ask(
                "127.0.0.2",
                port,
                "shop.example/",
                &(forged.clone() + chain),
            )
            .await;
            assert!(both.contains("x-real-ip: 192.0.2.7\r\n"), "{both}");
        }
    }
}

fn rewriting_sites() -> [Site; 4] {
    let stripping = |name, path| Site {
        strips_prefix: true,
        ..domain(name, Some(path))
    };
    [
        domain("shop.example", None),
        stripping("shop.example", "/v1.0"),
        Site {
            redirect: Some(String::from("shop.example")),
            acme_thumbprint: Some(String::from("print")),
            ..domain("www.example", None)
        },
        Site {
            redirect: Some(String::from("blog.example")),
            ..stripping("shop.example", "/blog")
        },
    ]
}

const REWRITES: &str = "
shop.example/v1.0/a/v1.0?b=/v1.0 => GET /a/v1.0?b=/v1.0 HTTP
shop.example/v1.0/ => x-forwarded-prefix: /v1.0
shop.example/v1.0 => GET / HTTP
shop.example/v1.0?b => GET /?b HTTP
shop.example/v1.0x => GET /v1.0x HTTP
shop.example/v1.0/../a => 404
www.example/ => 308 Permanent
www.example/a%20b?c=%[src] => location: http://shop.example/a%20b?c=%[src]
www.example:8000/a => location: http://shop.example:8000/a
www.example:1@other.example/a => location: http://shop.example/a
www.example/.well-known/acme-challenge/token => token.print
shop.example/blog/a?b => location: http://blog.example/a?b
";

#[tokio::test]
async fn domains_redirect_and_prefixes_are_stripped() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("cfg");
    let apps = [shop(&rewriting_sites(), String::new()).await];
    let Some((_balancer, port)) = start_with(&path, &apps, |_| {}).await else {
        return;
    };
    for line in REWRITES.trim().lines() {
        let (url, expected) = line.split_once(" => ").unwrap();
        let answer = ask("127.0.0.1", port, url, "").await;
        assert!(answer.contains(expected), "{url}: {answer}");
    }
}

#[test]
fn a_template_without_the_rules_serves_no_redirect_and_no_prefix() {
    assert!(default_template().supports_rewrites);
    let settings = Settings {
        supports_rewrites: false,
        ..settings(80, 9090)
    };
    let sites = rewriting_sites().map(Listener::Domain);
    let apps = [publishing(app("/web", 0, &[], &[1]), &sites)];
    assert_eq!(lines(&settings, &apps, "use_backend web:").0.len(), 1);
    let problems = problems(&settings, &apps);
    assert_eq!(problems.len(), 3);
    assert!(problems[0].contains("shop.example/blog is left out, because the --template"));
}

#[test]
fn the_scheduler_and_the_flag_can_close_ports() {
    let mut ssh = app("/ssh", 22, &[], &[]);
    ssh.routing.closed_ports.insert(22);
    let apps = [
        publishing(app("/db", 0, &[], &[]), &[Listener::Tcp(5432)]),
        app("/label", 0, &[("0_PORT", "2222")], &[]),
        ssh,
        app("/web", 10_000, &[], &[]),
    ];
    let bound = |ports: Option<&str>| {
        let settings = Settings {
            publishable_ports: ports.map(|text| text.parse().unwrap()),
            ..settings(80, 9090)
        };
        let (bound, warnings) = lines(&settings, &apps, "bind 127.0.0.1:");
        (bound.join(" "), warnings)
    };
    assert_eq!(bound(None), ("9090 5432 10000 2222".into(), 1));
    assert_eq!(bound(Some("22,5432")), ("9090 5432".into(), 3));
}
