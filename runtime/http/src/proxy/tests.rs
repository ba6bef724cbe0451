use super::*;
use tokio::net::TcpListener;

fn proxies(variables: &[(&str, &str)]) -> Proxies {
    Proxies::new(|name| {
        let found = variables.iter().find(|(key, _)| *key == name);
        found.map(|(_, value)| (*value).to_owned())
    })
}

/// Host and port of the proxy for `url`; empty for a direct connection.
fn used(proxies: &Proxies, url: &str) -> String {
    let url = Url::parse(url).unwrap();
    let proxy = proxies.of(&url).unwrap();
    proxy.map_or_else(String::new, |proxy| proxy.url.authority())
}

#[test]
fn the_environment_names_proxies() {
    let some = proxies(&[
        ("http_proxy", "http://plain:3128/"),
        ("HTTPS_PROXY", "secure:1"),
        (
            "no_proxy",
            "localdomain, .a.example,10.1.0.0/16,fd00::/8,1.2.3.4",
        ),
    ]);
    for (url, proxy) in [
        ("http://example.com/", "plain:3128"),
        ("https://example.com/", "secure:1"),
        ("http://localhost/", ""),
        ("http://127.0.0.1:5050/", ""),
        ("https://a.example/", ""),
        ("https://b.a.example/", ""),
        ("https://ba.example/", "secure:1"),
        ("http://10.1.2.3/", ""),
        ("http://10.2.2.3/", "plain:3128"),
        ("http://1.2.3.4/", ""),
        ("http://1.2.3.5/", "plain:3128"),
        ("http://[fd12::1]/", ""),
    ] {
        assert_eq!(used(&some, url), proxy, "{url}");
    }
    let all = proxies(&[("ALL_PROXY", "all:1"), ("no_proxy", "")]);
    assert_eq!(used(&all, "https://example.com/"), "all:1");
    let none = proxies(&[("ALL_PROXY", "all:1"), ("no_proxy", "*")]);
    assert_eq!(used(&none, "https://example.com/"), "");
}

#[test]
fn requests_do_not_bypass_a_proxy_that_cannot_be_used() {
    let socks = proxies(&[("https_proxy", "socks5://user:secret@proxy:1")]);
    let url = Url::parse("https://example.com/").unwrap();
    let failure = socks.of(&url).err().unwrap();
    assert!(failure.reason.contains("socks5://proxy:1"), "{failure}");
    assert!(!failure.temporary);
}

#[tokio::test]
async fn a_proxy_connects_or_refuses() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let proxy = Proxy::parse(&format!("user:p%40ss@{address}")).unwrap();
    let url = Url::parse("https://example.com/file").unwrap();
    for (answer, expected) in [
        ("HTTP/1.1 200 Connected\r\nX: y\r\n\r\n", None),
        ("HTTP/1.1 407 Log in\r\n\r\n", Some(false)),
        ("HTTP/1.1 503 Busy\r\n\r\n", Some(true)),
        ("", Some(true)),
    ] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        let serve = async move {
            let mut request = vec![0; 1024];
            let length = server.read(&mut request).await.unwrap();
            server.write_all(answer.as_bytes()).await.unwrap();
            String::from_utf8_lossy(&request[..length]).into_owned()
        };
        let (connected, request) = tokio::join!(proxy.connect(&mut stream, &url), serve);
        assert!(request.starts_with("CONNECT example.com:443 "), "{request}");
        // `dXNlcjpwQHNz` is `user:p@ss` in Base64.
        assert!(request.contains("Basic dXNlcjpwQHNz"), "{request}");
        assert_eq!(connected.err().map(|failure| failure.temporary), expected);
    }
}
