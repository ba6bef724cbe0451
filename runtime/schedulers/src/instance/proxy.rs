//! Forwards an HTTP request that this server has received to another server.

use crate::instance::Refuse;
use crate::instance::forward::{BODY_TIMEOUT, bodies};
use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::Response;
use http_body_util::Full;
use hyper::body::Incoming;
use std::time::Duration;
use tepui_api::error::NO_ANSWER;
use tepui_http::Link;
use tepui_http::secure::Expect;
use tepui_process::access::Caller;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout for receiving the response headers. It is longer than the leader's own timeouts.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(70);

/// Hop-by-hop headers, which describe one connection and must not be forwarded.
const OF_CONNECTION: [&str; 8] = [
    "connection",
    "expect",
    "keep-alive",
    "proxy-authorization",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// Request headers that this server has already handled: it checks the origin, and does its own
/// compression.
const CONSUMED: [&str; 6] = [
    "accept-encoding",
    "content-encoding",
    "content-length",
    "host",
    "origin",
    "sec-fetch-site",
];

/// Connects to the other server. If this fails, that server has received nothing.
pub(crate) async fn open(expect: &Expect, address: &str) -> Result<Link, String> {
    let link = tokio::time::timeout(CONNECT_TIMEOUT, Link::open(expect, address)).await;
    let link = link.map_err(|_| "the connection timed out")?;
    link.map_err(|error| error.to_string())
}

pub(crate) async fn send(
    link: Link,
    head: &Parts,
    body: Bytes,
) -> Result<Response<Incoming>, String> {
    let mut request = Request::new(Full::new(body));
    *request.method_mut() = head.method.clone();
    if let Some(path) = head.uri.path_and_query() {
        *request.uri_mut() = path.clone().into();
    }
    let headers = request.headers_mut();
    headers.clone_from(&head.headers);
    remove(headers, &OF_CONNECTION);
    remove(headers, &CONSUMED);
    Caller::in_head(head).pass_on(headers);
    if let Some(host) = head.headers.get(header::HOST) {
        headers.entry("x-forwarded-host").or_insert(host.clone());
    }
    let answer = tokio::time::timeout(ANSWER_TIMEOUT, link.send(request));
    let answer = answer.await.map_err(|_| "the response timed out")?;
    let mut answer = answer.map_err(|error| error.to_string())?;
    remove(answer.headers_mut(), &OF_CONNECTION);
    Ok(answer)
}

fn remove(headers: &mut HeaderMap, names: &[&str]) {
    for name in names {
        headers.remove(*name);
    }
}

/// Proxies every request to the server at `address`. If that server is unreachable, returns 502
/// with `remedy` appended to the message.
pub fn proxy(address: String, remedy: &'static str, refuse: Refuse) -> Router {
    /// The header that marks a request as already proxied. It prevents a loop if `address` points
    /// back to this server.
    const PROXIED: &str = "x-tepui-proxied";
    let bodies = bodies();
    Router::new().fallback(move |request: Request| async move {
        let (mut head, body) = request.into_parts();
        let body = match bodies.read(body, BODY_TIMEOUT).await {
            Ok(body) => body,
            Err(refusal) => return refusal,
        };
        let mark = HeaderValue::from_static("1");
        let answer = match head.headers.insert(PROXIED, mark) {
            Some(_) => Err(String::from("the request looped back")),
            None => {
                async { send(open(&Expect::Scheduler, &address).await?, &head, body).await }.await
            }
        };
        match answer {
            Ok(answer) => answer.map(Body::new),
            Err(why) => {
                let why = format!("{address}{NO_ANSWER}{why}. {remedy}");
                refuse(StatusCode::BAD_GATEWAY, &why)
            }
        }
    })
}
