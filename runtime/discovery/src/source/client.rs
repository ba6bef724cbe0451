//! The HTTP client with which service discovery queries its data source: the masters or a Marathon
//! scheduler.

use crate::catalog::Endpoint;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Method, StatusCode};
use serde::de::DeserializeOwned;
use std::fmt;
use std::time::Duration;
use tepui_http::secure::Expect;
use tepui_http::{Http, Proxies, Request, Response, Timeouts, Url, connector};

/// The maximum size of a response or an event, in bytes. For comparison, the state of a cluster
/// with 100,000 tasks is about 200 MB.
pub const ANSWER_BYTES_MAX: usize = 1 << 30;
/// How long a server may take to name its leader.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// One master, or one instance of Marathon's API.
#[derive(Clone)]
pub struct Server {
    /// The base URL. Its target is the prefix of all paths.
    url: Url,
    login: Option<HeaderValue>,
}

impl Server {
    /// Parses a server's address. `port` is the default if `text` has neither a scheme nor a port.
    pub(crate) fn parse(text: &str, port: u16) -> Result<Server, String> {
        let full = match (text.contains("://"), Endpoint::parse(text)) {
            (true, _) => text.to_owned(),
            (false, Some(_)) => format!("http://{text}"),
            (false, None) => format!("http://{text}:{port}"),
        };
        let (url, login) = Url::with_login(&full)
            .map_err(|why| format!("{why}: list the servers as host:{port},host:{port}"))?;
        Ok(Server { url, login })
    }

    pub fn endpoint(&self) -> Endpoint {
        Endpoint {
            host: self.url.host.clone(),
            port: self.url.port,
        }
    }

    /// Another server of the same cluster.
    pub fn at(&self, endpoint: &Endpoint) -> Server {
        let mut other = self.clone();
        (other.url.host, other.url.port) = (endpoint.host.clone(), endpoint.port);
        other
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url.authority())
    }
}

pub struct Client(Http);

impl Client {
    pub(crate) fn new(expect: Expect) -> Result<Client, String> {
        let timeouts = Timeouts {
            connect: Duration::from_secs(1),
            // Streams have a heartbeat of a few bytes every 10 or 15 seconds.
            stall: Duration::from_secs(45),
            stall_bytes: 1,
            ..Timeouts::default()
        };
        let tls = connector(None).map_err(|error| error.to_string())?;
        let http = Http::new(tls, timeouts, Proxies::default());
        Ok(Client(http.in_cluster(expect)))
    }

    /// Sends a GET, or a POST if there is a `body` of JSON. The answer may have any status.
    pub(crate) async fn send(
        &self,
        server: &Server,
        path: &str,
        accept: &'static str,
        body: Option<String>,
    ) -> Result<Response, String> {
        let prefix = server.url.target.trim_end_matches('/');
        let url = server
            .url
            .with_target(&format!("{prefix}{path}"))
            .map_err(|error| error.to_string())?;
        let mut headers = HeaderMap::new();
        headers.insert(ACCEPT, HeaderValue::from_static(accept));
        headers.extend(server.login.clone().map(|login| (AUTHORIZATION, login)));
        let mut request = Request::get(headers);
        if let Some(body) = body {
            let json = HeaderValue::from_static("application/json");
            request.headers.insert(CONTENT_TYPE, json);
            (request.method, request.body) = (Method::POST, body.into());
        }
        let sent = self.0.send(&url, request).await;
        sent.map_err(|failure| failure.reason)
    }

    /// Reads JSON. Returns `None` for the status 404.
    pub(crate) async fn json<T: DeserializeOwned>(
        &self,
        server: &Server,
        path: &str,
    ) -> Result<Option<T>, String> {
        let response = self.send(server, path, "application/json", None).await?;
        if response.status == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        let read = successful(response)?.read(ANSWER_BYTES_MAX).await;
        let parsed = serde_json::from_slice(&read.map_err(|failure| failure.reason)?);
        parsed.map_err(|error| format!("the answer to {path} is invalid: {error}"))
    }
}

/// Fails unless the status is 200.
pub(crate) fn successful(response: Response) -> Result<Response, String> {
    match response.status {
        StatusCode::OK => Ok(response),
        status @ (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => Err(format!(
            "{} has the status {status}. A secure cluster needs --token_file with a token that may \
             view all apps, or a master's --security_dir",
            response.url
        )),
        status => Err(format!("{} has the status {status}", response.url)),
    }
}

/// Reads the next chunk of an event stream. The stream should stay open indefinitely, so its end is
/// returned as an error.
pub(crate) async fn chunk(stream: &mut Response) -> Result<hyper::body::Bytes, String> {
    let chunk = stream.chunk().await.map_err(|failure| failure.reason)?;
    chunk.ok_or_else(|| String::from("the event stream has ended"))
}

/// Awaits `request`, and fails if it takes longer than `PROBE_TIMEOUT`. Use this for requests that
/// a working server answers immediately.
pub(crate) async fn with_probe_timeout<T>(
    request: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    let late = |_| Err(format!("no answer within {PROBE_TIMEOUT:?}"));
    let result = tokio::time::timeout(PROBE_TIMEOUT, request).await;
    result.unwrap_or_else(late)
}
