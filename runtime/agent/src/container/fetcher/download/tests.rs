#[path = "../../../../images/tests/pulls/server.rs"]
#[allow(dead_code, reason = "other tests need the rest")]
mod server;

use super::*;
use server::{End, Reply, Server};
use std::io::Read;
use std::net::Ipv4Addr;
use std::time::Duration;
use tepui_http::{BlockedAddresses, Proxies, Timeouts, connector};

/// An observer that records the events of a download.
#[derive(Default)]
struct Events {
    failures: Vec<String>,
    received: u64,
}

impl Observer for Events {
    fn reserve(&mut self, _: u64) -> Result<(), FetchError> {
        Ok(())
    }

    fn received(&mut self, bytes: u64, _: Option<u64>) {
        self.received = bytes;
    }

    fn failed(&mut self, why: &str, _: Duration) {
        self.failures.push(why.to_owned());
    }
}

/// Downloads `/file`. Returns its content, and the errors of the attempts that failed.
async fn fetch(url: &str) -> Result<(Vec<u8>, Vec<String>), String> {
    fetch_unless(BlockedAddresses::default(), url).await
}

async fn fetch_unless(
    blocked: BlockedAddresses,
    url: &str,
) -> Result<(Vec<u8>, Vec<String>), String> {
    let timeouts = Timeouts {
        stall: Duration::from_secs(2),
        stall_bytes: 1,
        retry: Duration::from_millis(1),
        ..Timeouts::default()
    };
    let http =
        Http::new(connector(None).unwrap(), timeouts, Proxies::default()).with_blocked(blocked);
    let mut partial = Partial::new(tempfile::tempfile().unwrap());
    let mut events = Events::default();
    let address = Address::parse(url).unwrap();
    match download(&http, &address, &mut partial, &mut events).await {
        Ok(()) => {}
        Err(FetchError::Failed(why)) => return Err(why),
        Err(FetchError::NoRoom) => unreachable!("there is always room"),
    }
    assert_eq!(partial.length(), events.received);
    let mut content = Vec::new();
    let mut file = partial.into_file().unwrap();
    file.read_to_end(&mut content).unwrap();
    Ok((content, events.failures))
}

fn content() -> Vec<u8> {
    (0..100_000_u32).flat_map(u32::to_le_bytes).collect()
}

/// The response of a server whose file has the version `tag`: the requested `range` if the
/// request's `version` matches, and otherwise the whole file.
fn part(range: &str, version: &str, tag: &str) -> Reply {
    let start: Option<usize> = range
        .strip_prefix("bytes=")
        .and_then(|range| range.strip_suffix('-')?.parse().ok());
    let reply = match start {
        None => Reply::ok(content()),
        Some(_) if version != tag => Reply::ok(content()),
        Some(start) => {
            let range = format!("bytes {start}-399999/400000");
            let mut reply = Reply::ok(&content()[start..]).with("Content-Range", &range);
            reply.status = 206;
            reply
        }
    };
    reply.with("ETag", tag)
}

#[tokio::test]
async fn a_broken_download_continues_where_it_broke_off() {
    let mut breaks = vec![End::Close, End::Stall];
    let server = Server::start(move |request| {
        let reply = part(request.header("range"), request.header("if-range"), "\"a\"");
        match breaks.pop() {
            Some(end) => reply.cut(100_000, end),
            None => reply,
        }
    });
    let (found, failures) = fetch(&format!("http://{}/file", server.address))
        .await
        .unwrap();
    assert!(found == content());
    assert_eq!(failures.len(), 2, "{failures:?}");
    assert!(failures[0].contains("stalled"), "{failures:?}");
    let requests = server.requests();
    let ranges: Vec<&str> = requests
        .iter()
        .map(|request| request.header("range"))
        .collect();
    assert_eq!(ranges, ["", "bytes=100000-", "bytes=200000-"]);
}

#[tokio::test]
async fn a_file_that_changes_during_the_download_starts_over() {
    let mut count = 0;
    let server = Server::start(move |request| {
        count += 1;
        let tag = format!("\"{count}\"");
        let reply = part(request.header("range"), request.header("if-range"), &tag);
        match count {
            1 => reply.replace(0, b"old").cut(100_000, End::Close),
            _ => reply,
        }
    });
    let url = format!("http://{}/file", server.address);
    assert!(fetch(&url).await.unwrap().0 == content());
    assert_eq!(server.requests()[1].header("range"), "bytes=100000-");
}

#[tokio::test]
async fn only_failures_that_may_pass_are_repeated() {
    for (status, attempts) in [(404, 1), (403, 1), (204, 1), (500, 6), (503, 6)] {
        let server = Server::start(move |_| Reply::status(status));
        let why = fetch(&format!("http://{}/file", server.address)).await;
        let why = why.unwrap_err();
        assert!(why.contains(&status.to_string()), "{why}");
        assert_eq!(why.contains("(6 attempts)"), attempts == 6, "{why}");
        assert_eq!(server.requests().len(), attempts, "{status}");
    }
    // Nothing listens there.
    let why = fetch("http://127.0.0.1:1/file").await.unwrap_err();
    assert!(
        why.contains("refused") && why.contains("6 attempts"),
        "{why}"
    );
}

#[tokio::test]
async fn a_file_that_is_too_short_is_an_error() {
    let server = Server::start(|_| Reply::ok(content()).cut(1_000, End::Close));
    let why = fetch(&format!("http://{}/file", server.address)).await;
    assert!(why.unwrap_err().contains("(6 attempts)"));
}

#[tokio::test]
async fn only_the_own_server_receives_the_login() {
    let other = Server::start(|request| Reply::ok(request.header("authorization")));
    let location = format!("http://{}/file", other.address);
    let server = Server::start(move |request| match request.header("authorization") {
        "Basic dTpw" => Reply::status(302).with("Location", &location),
        _ => Reply::status(401),
    });
    let url = format!("http://u:p@{}/file", server.address);
    assert_eq!(fetch(&url).await, Ok((Vec::new(), Vec::new())));
    let circle = Server::start(|_| Reply::status(302).with("Location", "/file"));
    let why = fetch(&format!("http://{}/file", circle.address)).await;
    assert!(why.unwrap_err().contains("in a loop"));
}

#[tokio::test]
async fn nothing_is_downloaded_from_the_cluster_network() {
    let private = Server::start(|_| Reply::ok("secret"));
    let url = format!("http://{}/file", private.address);
    let port = Url::parse(&url).unwrap().port;
    let blocked = BlockedAddresses::default();
    let network = blocked.clone();
    // Both servers have the same address, so it is blocked only after the first request.
    let public = Server::start(move |_| {
        network.set(Some(Ipv4Addr::LOCALHOST..=Ipv4Addr::LOCALHOST));
        Reply::status(302).with("Location", &url)
    });
    for server in [
        public.address.to_string(),
        private.address.to_string(),
        format!("localhost:{port}"),
        format!("[::ffff:127.0.0.1]:{port}"),
    ] {
        let url = format!("http://{server}/file");
        let error = fetch_unless(blocked.clone(), &url).await.unwrap_err();
        assert!(error.contains("is on the cluster network"), "{error}");
        assert!(!error.contains("attempts"), "{error}");
    }
    assert_eq!((public.requests().len(), private.requests().len()), (1, 0));
}
