//! A small HTTP client, which opens a connection for each request.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::header::{HeaderName, HeaderValue};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use nix::sched::{CloneFlags, setns};
use std::fmt::Display;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use tokio::net::TcpStream;

/// How long one request may take.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum number of redirects that are followed.
const REDIRECTS_MAX: usize = 10;

/// Names the user who asks for a change, for the timeline.
pub const USER: HeaderName = HeaderName::from_static("x-tepui-user");

/// An answer.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The status of the answer.
    pub status: StatusCode,
    /// The body of the answer.
    pub body: Bytes,
}

/// Sends a GET to `http://address/path`, following redirects.
///
/// # Errors
/// If the request fails. The text names the address.
pub async fn get(address: &str, path: &str) -> Result<Answer, String> {
    get_start(address, path, usize::MAX).await
}

/// Like [`get`], but stops reading the body after `enough` bytes, or a few more.
///
/// # Errors
/// If the request fails. The text names the address.
pub async fn get_start(address: &str, path: &str, enough: usize) -> Result<Answer, String> {
    ask(address, path, None, enough, TIMEOUT).await
}

/// Sends JSON in a POST to `http://address/path`, following redirects.
///
/// # Errors
/// If the request fails. The text names the address.
pub async fn post(address: &str, path: &str, json: &[u8]) -> Result<Answer, String> {
    ask(address, path, Some(json), usize::MAX, TIMEOUT).await
}

/// Like [`get`], but returns only the status and waits at most `patience`. `network` is the network
/// namespace of the address, unless it is this process' own.
///
/// # Errors
/// If the request fails. The text names the address.
pub async fn status(
    network: Option<&Path>,
    address: &str,
    path: &str,
    patience: Duration,
) -> Result<u16, String> {
    let url = format!("http://{address}{path}");
    let answer = tokio::time::timeout(patience, follow_from(network, &url, None, None)).await;
    let answer = answer.unwrap_or_else(|_| Err(format!("{address} does not answer")));
    Ok(answer?.status().as_u16())
}

/// Connects to an address, which may be in a network namespace of its own.
///
/// # Errors
/// If there is no answer.
pub async fn connect(network: Option<&Path>, address: &str) -> io::Result<TcpStream> {
    let Some(network) = network.map(Path::to_owned) else {
        return TcpStream::connect(address).await;
    };
    let address: SocketAddr = address.parse().map_err(io::Error::other)?;
    let (sender, connected) = tokio::sync::oneshot::channel();
    // A thread of the runtime must stay in its namespace, so a new one enters the other.
    std::thread::Builder::new().spawn(move || {
        let connect = || {
            setns(std::fs::File::open(network)?, CloneFlags::CLONE_NEWNET)?;
            std::net::TcpStream::connect_timeout(&address, TIMEOUT)
        };
        // The caller's time limit may have ended.
        let _ = sender.send(connect());
    })?;
    let stream = connected.await.map_err(io::Error::other)??;
    stream.set_nonblocking(true)?;
    TcpStream::from_std(stream)
}

async fn ask(
    address: &str,
    path: &str,
    json: Option<&[u8]>,
    enough: usize,
    patience: Duration,
) -> Result<Answer, String> {
    let url = format!("http://{address}{path}");
    let asked = async {
        let response = follow(&url, json).await?;
        let status = response.status();
        let (mut incoming, mut body) = (response.into_body(), Vec::new());
        while body.len() < enough
            && let Some(frame) = incoming.frame().await
        {
            let frame = frame.map_err(|error| format!("cannot ask {address}: {error}"))?;
            if let Ok(data) = frame.into_data() {
                body.extend_from_slice(&data);
            }
        }
        let body = Bytes::from(body);
        Ok(Answer { status, body })
    };
    let answer = tokio::time::timeout(patience, asked).await;
    answer.unwrap_or_else(|_| Err(format!("{address} does not answer")))
}

/// Sends a GET, or a POST if there is `json`, and follows redirects. Returns the response before
/// its body is read. A redirect to another protocol than HTTP is returned, not followed.
///
/// # Errors
/// If the request fails. The text names the address.
pub async fn follow(url: &str, json: Option<&[u8]>) -> Result<Response<Incoming>, String> {
    follow_from(None, url, json, None).await
}

/// Like [`follow`], with Basic authentication if there is a `login` of the form `USER:PASSWORD`.
///
/// # Errors
/// If the request fails. The text names the address.
pub async fn follow_as(
    url: &str,
    json: Option<&[u8]>,
    login: Option<&str>,
) -> Result<Response<Incoming>, String> {
    follow_from(None, url, json, login).await
}

async fn follow_from(
    network: Option<&Path>,
    url: &str,
    json: Option<&[u8]>,
    login: Option<&str>,
) -> Result<Response<Incoming>, String> {
    let mut url = url.to_owned();
    for _ in 0..REDIRECTS_MAX {
        let response = send_to(network, &url, json, login).await?;
        match location(&response).and_then(|location| resolve(&url, location)) {
            Some(next) => url = next,
            None => return Ok(response),
        }
    }
    Err(format!("{url} redirects in circles"))
}

/// Where a response redirects the client, as the server wrote it.
#[must_use]
pub fn location(response: &Response<Incoming>) -> Option<&str> {
    let location = response.headers().get("location");
    let location = location.filter(|_| response.status().is_redirection());
    location.and_then(|value| value.to_str().ok())
}

/// The URL of a redirect from `url`; `None` if that is not HTTP. Masters redirect to
/// `//host:port/path`, as Mesos does.
fn resolve(url: &str, location: &str) -> Option<String> {
    if location.starts_with("//") {
        return Some(format!("http:{location}"));
    }
    if location.starts_with('/') {
        let (host, _) = split(url);
        return Some(format!("http://{host}{location}"));
    }
    location.starts_with("http://").then(|| location.to_owned())
}

/// The host, with its port if there is one, and the path with the query.
fn split(url: &str) -> (&str, String) {
    let rest = url.strip_prefix("http://").unwrap_or(url);
    let rest = rest.split('#').next().unwrap_or_default();
    let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
    (host, format!("/{path}"))
}

async fn send_to(
    network: Option<&Path>,
    url: &str,
    json: Option<&[u8]>,
    login: Option<&str>,
) -> Result<Response<Incoming>, String> {
    let (host, path) = split(url);
    let mut request = match json {
        None => Request::get(path),
        Some(_) => Request::post(path).header("Content-Type", "application/json"),
    };
    if let Some(user) = json.and(user()) {
        request = request.header(USER, user);
    }
    if let Some(login) = login {
        request = request.header("Authorization", format!("Basic {}", STANDARD.encode(login)));
    }
    let body = Bytes::copy_from_slice(json.unwrap_or_default());
    let request = request
        .header("Host", host)
        .header("User-Agent", "tepui")
        .header("Connection", "close")
        .body(Full::new(body))
        .map_err(|error| format!("cannot ask {host}: {error}"))?;
    send(network, host, request).await
}

/// The person who runs this process, as the login has set it.
fn user() -> Option<HeaderValue> {
    let names = ["SUDO_USER", "USER"].into_iter();
    let mut names = names.filter_map(|name| std::env::var(name).ok());
    names.find_map(|name| HeaderValue::try_from(name).ok())
}

/// Sends a request on a new connection. The body of the response is still to be read.
///
/// # Errors
/// If the request fails. The text names the address.
pub async fn send(
    network: Option<&Path>,
    host: &str,
    request: Request<Full<Bytes>>,
) -> Result<Response<Incoming>, String> {
    let port = host.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
    let address = match port {
        Some(Ok(_)) => host.to_owned(),
        _ => format!("{host}:80"),
    };
    let failed = |error: &dyn Display| format!("cannot ask {address}: {error}");
    let stream = connect(network, &address).await;
    let stream = TokioIo::new(stream.map_err(|error| failed(&error))?);
    let shaken = hyper::client::conn::http1::handshake(stream).await;
    let (mut sender, connection) = shaken.map_err(|error| failed(&error))?;
    // The connection ends when the response is dropped.
    tokio::spawn(connection);
    let response = sender.send_request(request).await;
    response.map_err(|error| failed(&error))
}

#[cfg(test)]
mod tests {
    use super::{resolve, split};

    #[test]
    fn redirects_lead_to_urls() {
        let from = "http://a:5050/state?x=1";
        for (location, url) in [
            ("//b:5050/state", Some("http://b:5050/state")),
            ("/master/state", Some("http://a:5050/master/state")),
            ("http://b/", Some("http://b/")),
            ("https://b/", None),
        ] {
            assert_eq!(resolve(from, location).as_deref(), url, "{location}");
        }
        assert_eq!(split(from), ("a:5050", String::from("/state?x=1")));
        assert_eq!(split("http://a#part"), ("a", String::from("/")));
    }
}
