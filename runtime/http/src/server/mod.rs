//! What all HTTP servers of Tepui share: limits on connections, heads and bodies, the rules for
//! requests from browsers, and compression.

pub mod body;
pub mod browser;
pub mod connections;
mod gather;
mod gzip;
pub mod hangup;
mod parameters;
mod path;
pub mod prometheus;
mod routes;

pub use parameters::{Parameters, unescaped};
pub use routes::Routes;

use crate::secure::{self, Wire};
use axum::Router;
use axum::extract::ConnectInfo;
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse, Response};
use browser::Guard;
use connections::{AnswerBody, Connection, Connections, Watched};
use gather::Gathered;
use hangup::Hangup;
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use std::convert::Infallible;
use std::time::Duration;
use tokio::io::{AsyncWriteExt, copy, sink};

/// The usual limit on the combined size of an HTTP request's request line and headers.
pub const HEAD_BYTES_MAX: usize = 512 << 10;

/// How long a client may continue to send headers that were already rejected.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a client may take to send its request headers, from their first byte.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);

/// What a node serves over HTTP, to whom, and on how many connections.
#[derive(Clone, Debug)]
pub struct Served {
    /// The endpoints.
    pub router: Router,
    /// The rules for requests from browsers.
    pub guard: Guard,
    /// All open HTTP connections of the node.
    pub connections: Connections,
    /// The maximum size of a request's first line and headers, in bytes.
    pub head_bytes_max: usize,
}

/// Serves one connection. Refuses it if the maximum is reached and every connection has a request.
/// The connection is counted from this call on, not only when the future runs. It may begin with a
/// TLS handshake. Every request has a [`secure::Arrival`] as an extension.
pub fn serve(stream: impl Into<Wire>, served: Served) -> impl Future<Output = ()> {
    let stream = stream.into();
    let hangup = Hangup::default();
    let connection = served.connections.enter(hangup.clone());
    async move {
        let Some(connection) = connection else {
            return tracing::warn!(
                "refused an HTTP connection: the limit is reached, and no connection is idle"
            );
        };
        let accepted = tokio::select! {
            biased;
            accepted = secure::accept(stream) => accepted,
            () = hangup.wanted() => return,
        };
        match accepted {
            Ok(stream) => converse(stream, served, connection, hangup).await,
            Err(error) => tracing::debug!(%error, "a TLS handshake failed"),
        }
    }
}

async fn converse(mut stream: Wire, served: Served, connection: Connection, hangup: Hangup) {
    let Served {
        router,
        guard,
        head_bytes_max,
        ..
    } = served;
    let arrival = stream.arrival().clone();
    let routed = TowerToHyperService::new(gzip::around(router));
    let here = connection.clone();
    let hanging_up = hangup.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        let answering = here.busy();
        let (mut head, body) = path::listed(request).into_parts();
        head.extensions.insert(hanging_up.clone());
        head.extensions.insert(ConnectInfo(arrival.from));
        head.extensions.insert(arrival.clone());
        let passed = guard.pass(&head);
        let answered = passed.map(|passed| (routed.call(Request::from_parts(head, body)), passed));
        async move {
            let answer = match answered {
                Err(refusal) => *refusal,
                Ok((answered, passed)) => {
                    let mut answer = answered.await?.map(axum::body::Body::new);
                    passed.add_security_headers(answer.headers_mut());
                    answer
                }
            };
            Ok::<_, Infallible>(answer.map(|body| AnswerBody::new(body, answering)))
        }
    });
    stream.hold_until_flush();
    let watched = Watched::new(&mut stream, connection.clone(), head_bytes_max);
    let gathered = Gathered::new(watched);
    let serving = hyper::server::conn::http1::Builder::new()
        // hyper's own timeout would also close idle connections between requests. `head_is_late`
        // below does not.
        .header_read_timeout(None)
        // `Watched` enforces the exact limit. This limit covers headers that were read together
        // with an earlier, pipelined request.
        .max_buf_size(head_bytes_max.saturating_add(1))
        // Do not set `pipeline_flush`: it buffers the answers to pipelined requests without a
        // bound. `Gathered` has a bound.
        .title_case_headers(true)
        .serve_connection(TokioIo::new(&gathered), service);
    tokio::select! {
        served = gathered.drive(serving) => {
            if let Err(error) = served.and_then(|served| served.map_err(std::io::Error::other)) {
                tracing::debug!(%error, "an HTTP connection broke");
            }
        }
        () = connection.head_is_late(HEAD_TIMEOUT) => {
            tracing::debug!("hung up an HTTP connection: a head did not arrive in time");
        }
        () = hangup.wanted() => tracing::debug!("hung up an HTTP connection"),
    }
    if connection.head_is_too_large() {
        // An error means that the client is gone.
        let _ = tokio::time::timeout(REFUSAL_TIMEOUT, refuse_head(stream, head_bytes_max)).await;
    }
}

/// Sends a 431 response with an explanation, which hyper's own response lacks.
async fn refuse_head(mut stream: Wire, bytes_max: usize) -> std::io::Result<u64> {
    let why = format!("a request's first line and headers may have at most {bytes_max} bytes\n");
    let answer = format!(
        "HTTP/1.1 431 Request Header Fields Too Large\r\nConnection: close\r\n\
         Content-Type: text/plain\r\nContent-Length: {}\r\n\r\n{why}",
        why.len()
    );
    stream.write_all(answer.as_bytes()).await?;
    stream.shutdown().await?;
    // Closing with unread bytes resets the connection, and the client could lose the answer.
    copy(&mut stream, &mut sink()).await
}

/// The response while the node is shutting down.
pub fn ending() -> Response {
    (
        StatusCode::SERVICE_UNAVAILABLE,
        "this node is shutting down",
    )
        .into_response()
}

/// This host's name. `None` if it is not UTF-8.
#[must_use]
pub fn host_name() -> Option<String> {
    let system = rustix::system::uname();
    system.nodename().to_str().ok().map(str::to_owned)
}
