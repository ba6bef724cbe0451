//! Requests inside the cluster. Each request opens a new connection.
//!
//! In a secure cluster, the functions here only talk to masters, even after a redirect. For other
//! servers, use the methods of [`Expect`]. The process' setup decides whether TLS is used, not the
//! URL's scheme, so that a redirect cannot downgrade TLS to plain HTTP.

pub use crate::link::connect;
pub use crate::secure::Expect;

use crate::link::Link;
use crate::secure;
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::header::{AUTHORIZATION, HeaderName, HeaderValue};
use hyper::{Request, Response, StatusCode};
use std::fmt::Display;
use std::path::Path;
use std::time::Duration;

/// How long one request may take.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The largest response body that [`Expect::get`] accepts.
const ANSWER_BYTES_MAX: usize = 128 << 20;

/// The maximum number of redirects that are followed.
const REDIRECTS_MAX: usize = 10;

/// The header with the local user who requested a change, which the timeline shows.
pub const USER: HeaderName = HeaderName::from_static("x-tepui-user");

/// Why a request got no usable response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)]
pub enum RequestError {
    /// The connection or the transfer failed.
    #[error("cannot query {address}: {reason}")]
    Failed { address: String, reason: String },
    /// The server did not respond in time.
    #[error("{address} does not answer")]
    Timeout { address: String },
    /// The response body exceeds the limit.
    #[error("{address} answers with more than {} MiB", ANSWER_BYTES_MAX >> 20)]
    TooLarge { address: String },
    /// The server sent too many redirects.
    #[error("{url} redirects in a loop")]
    RedirectLoop { url: String },
}

impl RequestError {
    fn failed(address: &str, reason: &dyn Display) -> RequestError {
        RequestError::Failed {
            address: address.to_owned(),
            reason: reason.to_string(),
        }
    }

    fn timeout(address: &str) -> RequestError {
        RequestError::Timeout {
            address: address.to_owned(),
        }
    }
}

/// A response with its complete body.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The HTTP status.
    pub status: StatusCode,
    /// The response body.
    pub body: Bytes,
}

impl Answer {
    /// The beginning of the response body, for quoting in an error message.
    #[must_use]
    pub fn excerpt(&self) -> String {
        crate::excerpt(&String::from_utf8_lossy(&self.body))
    }
}

/// Sends a GET to `http://address/path`, following redirects. There is a timeout but no size limit,
/// because a master's responses grow with its cluster.
///
/// # Errors
/// If the request fails.
pub async fn get(address: &str, path: &str) -> Result<Answer, RequestError> {
    fetch(&Expect::Master, address, path, None, usize::MAX).await
}

/// Sends JSON in a POST to `http://address/path`, following redirects.
///
/// # Errors
/// If the request fails.
pub async fn post(address: &str, path: &str, json: &[u8]) -> Result<Answer, RequestError> {
    fetch(&Expect::Master, address, path, Some(json), usize::MAX).await
}

/// Requests to a server of the expected kind. The errors are the same as for [`get`]. In a secure
/// cluster, redirects are followed only if they come from masters.
impl Expect {
    /// Like [`get`], but fails if the body exceeds 128 MiB, because the server may be compromised.
    pub async fn get(&self, address: &str, path: &str) -> Result<Answer, RequestError> {
        let answer = fetch(self, address, path, None, ANSWER_BYTES_MAX + 1).await?;
        if answer.body.len() > ANSWER_BYTES_MAX {
            let address = address.to_owned();
            return Err(RequestError::TooLarge { address });
        }
        Ok(answer)
    }

    /// Like [`get`], but stops reading the body after `bytes_wanted` bytes, or a few more.
    pub async fn get_start(
        &self,
        address: &str,
        path: &str,
        bytes_wanted: usize,
    ) -> Result<Answer, RequestError> {
        fetch(self, address, path, None, bytes_wanted).await
    }

    /// Like the free function [`follow`], but requires the server to have the identity that `self`
    /// expects.
    pub async fn follow(
        &self,
        url: &str,
        json: Option<&[u8]>,
    ) -> Result<Response<Incoming>, RequestError> {
        follow_from(Route::Cluster(self), url, json, None).await
    }

    /// Like [`send`], but the server at `host` must be the kind of cluster node that `self`
    /// describes.
    pub async fn send(
        &self,
        host: &str,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, RequestError> {
        send_by(Route::Cluster(self), host, request, None).await
    }
}

#[derive(Clone, Copy)]
enum Route<'a> {
    Cluster(&'a Expect),
    /// A request without TLS and credentials. The path, if given, is the network namespace to
    /// connect from.
    Plain(Option<&'a Path>),
}

/// Like [`get`], but returns only the status and waits at most `timeout`. `network` is the network
/// namespace of the address, unless it is this process' own. The request is always plain and has no
/// credential, because the server may be a task.
///
/// # Errors
/// If the request fails. The text names the address.
pub async fn status(
    network: Option<&Path>,
    address: &str,
    path: &str,
    timeout: Duration,
) -> Result<u16, RequestError> {
    let url = format!("http://{address}{path}");
    let answer = tokio::time::timeout(
        timeout,
        follow_from(Route::Plain(network), &url, None, None),
    )
    .await;
    let answer = answer.unwrap_or_else(|_| Err(RequestError::timeout(address)));
    Ok(answer?.status().as_u16())
}

async fn fetch(
    expect: &Expect,
    address: &str,
    path: &str,
    json: Option<&[u8]>,
    bytes_wanted: usize,
) -> Result<Answer, RequestError> {
    let url = format!("{}://{address}{path}", secure::scheme());
    let fetching = async {
        let response = expect.follow(&url, json).await?;
        let status = response.status();
        let mut incoming = response.into_body();
        let mut body = Vec::new();
        while body.len() < bytes_wanted
            && let Some(frame) = incoming.frame().await
        {
            let frame = frame.map_err(|error| RequestError::failed(address, &error))?;
            if let Ok(data) = frame.into_data() {
                body.extend_from_slice(&data);
            }
        }
        let body = Bytes::from(body);
        Ok(Answer { status, body })
    };
    let answer = tokio::time::timeout(TIMEOUT, fetching).await;
    answer.unwrap_or_else(|_| Err(RequestError::timeout(address)))
}

/// Sends a GET, or a POST if there is `json`, and follows redirects. Returns the response before
/// its body is read. A redirect to another protocol than HTTP is returned, not followed.
///
/// # Errors
/// If the request fails. The text names the address.
pub async fn follow(url: &str, json: Option<&[u8]>) -> Result<Response<Incoming>, RequestError> {
    Expect::Master.follow(url, json).await
}

/// Like [`follow`], but uses Basic authentication if `login` is given, as `USER:PASSWORD`, and the
/// process has no token.
///
/// # Errors
/// If the request fails. The error message names the address.
pub async fn follow_as(
    url: &str,
    json: Option<&[u8]>,
    login: Option<&str>,
) -> Result<Response<Incoming>, RequestError> {
    follow_from(Route::Cluster(&Expect::Master), url, json, login).await
}

async fn follow_from(
    route: Route<'_>,
    url: &str,
    json: Option<&[u8]>,
    login: Option<&str>,
) -> Result<Response<Incoming>, RequestError> {
    let mut url = url.to_owned();
    let has_tls = matches!(route, Route::Cluster(_)) && secure::is_on();
    for _ in 0..REDIRECTS_MAX {
        let response = send_to(route, &url, json, login).await?;
        // Follow only masters' redirects. Any other server could redirect this process to an
        // arbitrary route of a master, which the process would then call with its own permissions.
        if has_tls && !matches!(route, Route::Cluster(Expect::Master)) {
            return Ok(response);
        }
        match location(&response).and_then(|location| resolve(&url, location, has_tls)) {
            Some(next) => url = next,
            None => return Ok(response),
        }
    }
    Err(RequestError::RedirectLoop { url })
}

/// Where a response redirects the client, as the server wrote it.
fn location(response: &Response<Incoming>) -> Option<&str> {
    if !response.status().is_redirection() {
        return None;
    }
    response.headers().get("location")?.to_str().ok()
}

/// Resolves the `location` of a redirect from `url`. `None` if the client does not support its
/// scheme. Masters redirect to `//host:port/path`, as Mesos does.
fn resolve(url: &str, location: &str, has_tls: bool) -> Option<String> {
    let scheme = if has_tls { "https" } else { "http" };
    if location.starts_with("//") {
        return Some(format!("{scheme}:{location}"));
    }
    if location.starts_with('/') {
        let (host, _) = split(url);
        return Some(format!("{scheme}://{host}{location}"));
    }
    let is_known = location.starts_with("http://") || has_tls && location.starts_with("https://");
    is_known.then(|| location.to_owned())
}

/// Splits `url` into its host, including any port, and its path, including any query.
fn split(url: &str) -> (&str, String) {
    let rest = url
        .strip_prefix("http://")
        .or(url.strip_prefix("https://"))
        .unwrap_or(url);
    let rest = rest.split('#').next().unwrap_or_default();
    let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
    (host, format!("/{path}"))
}

async fn send_to(
    route: Route<'_>,
    url: &str,
    json: Option<&[u8]>,
    login: Option<&str>,
) -> Result<Response<Incoming>, RequestError> {
    let (host, path) = split(url);
    let mut request = match json {
        None => Request::get(path),
        Some(_) => Request::post(path).header("Content-Type", "application/json"),
    };
    if let Some(user) = json.and(user()) {
        request = request.header(USER, user);
    }
    let body = Bytes::copy_from_slice(json.unwrap_or_default());
    let request = request
        .header("Host", host)
        .header("User-Agent", concat!("tepui/", env!("CARGO_PKG_VERSION")))
        .header("Connection", "close")
        .body(Full::new(body))
        .map_err(|error| RequestError::failed(host, &error))?;
    send_by(route, host, request, login).await
}

/// The user who runs this process, according to `SUDO_USER` or `USER`.
#[must_use]
pub fn user_name() -> Option<String> {
    let mut names = ["SUDO_USER", "USER"].into_iter();
    names.find_map(|name| std::env::var(name).ok())
}

/// [`user_name`] as the value of a header.
#[must_use]
pub fn user() -> Option<HeaderValue> {
    HeaderValue::from_bytes(user_name()?.as_bytes()).ok()
}

/// Sends a request on a new connection, and returns the response without reading its body. If
/// `network` names another network namespace, the request is sent there without TLS, as in
/// [`status`].
///
/// # Errors
/// If the request fails. The error message names the address.
pub async fn send(
    network: Option<&Path>,
    host: &str,
    request: Request<Full<Bytes>>,
) -> Result<Response<Incoming>, RequestError> {
    let route = match network {
        None => Route::Cluster(&Expect::Master),
        Some(_) => Route::Plain(network),
    };
    send_by(route, host, request, None).await
}

async fn send_by(
    route: Route<'_>,
    host: &str,
    mut request: Request<Full<Bytes>>,
    login: Option<&str>,
) -> Result<Response<Incoming>, RequestError> {
    let port = host.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
    let address = match port {
        Some(Ok(_)) => host.to_owned(),
        _ => format!("{host}:80"),
    };
    let failed = |error: &dyn Display| RequestError::failed(&address, error);
    let link = async {
        match route {
            Route::Cluster(expect) => Link::open(expect, &address).await,
            Route::Plain(network) => {
                Link::over(connect(network, &address).await?.into(), &address).await
            }
        }
    };
    let link = link.await.map_err(|error| failed(&error))?;
    if let Some(login) = login.and_then(|login| link.basic_login(login)) {
        request.headers_mut().insert(AUTHORIZATION, login);
    }
    link.send(request).await.map_err(|error| failed(&error))
}

#[cfg(test)]
mod tests {
    use super::{ANSWER_BYTES_MAX, Duration, Expect, get, post, resolve, split, status};
    use axum::http::{HeaderMap, StatusCode};
    use axum::routing::any;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn requests_follow_redirects_with_their_body_and_have_limits() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let to =
            |place: String| any(async || (StatusCode::TEMPORARY_REDIRECT, [("location", place)]));
        let echo = async |headers: HeaderMap, body: String| {
            format!(
                "{:?} {:?} {body}",
                headers["host"], headers["content-length"]
            )
        };
        let router = axum::Router::new()
            .route("/follower", to(format!("//{address}/leader")))
            .route("/leader", any(echo))
            .route("/circle", to(String::from("/circle")))
            .route("/long", any(async || vec![0_u8; 2 * ANSWER_BYTES_MAX]))
            .route("/silent", any(std::future::pending::<()>));
        tokio::spawn(axum::serve(listener, router).into_future());

        let answer = post(&address, "/follower", b"{}").await.unwrap();
        assert_eq!(answer.body, format!("{address:?} \"2\" {{}}"));
        let circle = get(&address, "/circle").await.unwrap_err();
        assert_eq!(
            circle.to_string(),
            format!("http://{address}/circle redirects in a loop")
        );
        let long = Expect::Agent.get(&address, "/long").await.err();
        assert!(long.is_some_and(|why| why.to_string().ends_with("more than 128 MiB")));
        let silent = status(None, &address, "/silent", Duration::from_millis(50)).await;
        assert_eq!(
            silent.unwrap_err().to_string(),
            format!("{address} does not answer")
        );
    }

    #[test]
    fn redirects_lead_to_urls() {
        let from = "http://a:5050/state?x=1";
        for (location, url) in [
            ("//b:5050/state", Some("http://b:5050/state")),
            ("/master/state", Some("http://a:5050/master/state")),
            ("http://b/", Some("http://b/")),
            ("https://b/", None),
        ] {
            assert_eq!(resolve(from, location, false).as_deref(), url, "{location}");
        }
        for location in ["//b/", "https://b/"] {
            assert_eq!(resolve(from, location, true).unwrap(), "https://b/");
        }
        assert_eq!(split(from), ("a:5050", String::from("/state?x=1")));
        assert_eq!(split("http://a#part"), ("a", String::from("/")));
    }
}
