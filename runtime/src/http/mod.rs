//! HTTP on the same port: Mesos' v1 APIs, its classic endpoints, and files.

pub mod agent;
pub mod body;
pub mod browser;
pub mod classic;
pub mod client;
pub mod cluster;
pub mod connections;
pub mod download;
pub mod endpoints;
pub mod executor;
pub mod file_query;
pub mod gzip;
pub mod hangup;
pub mod leader;
pub mod master;
pub mod masters;
pub mod operator;
mod path;
pub mod process;
pub mod prometheus;
pub mod records;
pub mod refusal;
pub mod registry_size;
pub mod reply;
pub mod roles;
pub mod scheduler;
pub mod ui;
pub mod version;

use axum::Json;
use axum::Router;
use axum::extract::ConnectInfo;
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use browser::Guard;
use connections::{AnswerBody, Connections, Watched};
use hangup::Hangup;
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use serde_json::{Value, json};
use std::convert::Infallible;
use std::time::Duration;
use tepui_core::invariant::Violation;
use tokio::net::TcpStream;

/// How long a client may take to send a request's head, once it began.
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
    /// The largest head of a request, in bytes.
    pub head_bytes_max: usize,
}

/// Serves one connection. Refuses it if the maximum is reached and every connection has a request.
pub async fn serve(stream: TcpStream, served: Served) {
    let Served {
        router,
        guard,
        connections,
        head_bytes_max,
    } = served;
    let hangup = Hangup::default();
    let Some(connection) = connections.enter(hangup.clone()) else {
        return tracing::warn!("refused an HTTP connection: all places have requests");
    };
    let client = stream.peer_addr().ok();
    let routed = TowerToHyperService::new(router);
    let here = connection.clone();
    let hanging_up = hangup.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        let answering = here.busy();
        let (mut head, body) = path::listed(request).into_parts();
        let passed = guard.pass(&head);
        head.extensions.insert(hanging_up.clone());
        if let Some(client) = client {
            head.extensions.insert(ConnectInfo(client));
        }
        let wants_gzip = gzip::is_read(&head.headers);
        let answered = passed.map(|passed| {
            let request = gzip::decompress(Request::from_parts(head, body));
            (routed.call(request), passed)
        });
        async move {
            let mut answer = match answered {
                Err(refusal) => *refusal,
                Ok((answered, passed)) => {
                    let mut answer = answered.await?;
                    passed.dress(answer.headers_mut());
                    answer
                }
            };
            if wants_gzip {
                answer = gzip::compress(answer).await;
            }
            Ok::<_, Infallible>(answer.map(|body| AnswerBody::new(body, answering)))
        }
    });
    let stream = Watched::new(stream, connection.clone());
    let serving = hyper::server::conn::http1::Builder::new()
        // hyper's own timeout would also close idle connections between requests. `head_is_late`
        // below does not.
        .header_read_timeout(None)
        .max_buf_size(head_bytes_max)
        // Do not set `pipeline_flush`: it buffers the answers to pipelined requests without a
        // bound.
        .title_case_headers(true)
        .serve_connection(TokioIo::new(stream), service);
    tokio::select! {
        served = serving => {
            if let Err(error) = served {
                tracing::debug!(%error, "an HTTP connection broke");
            }
        }
        () = connection.head_is_late(HEAD_TIMEOUT) => {
            tracing::debug!("hung up an HTTP connection: a head did not arrive in time");
        }
        () = hangup.wanted() => tracing::debug!("hung up an HTTP connection"),
    }
}

/// Endpoints that masters and agents have in common.
pub fn common<S: Clone + Send + Sync + 'static>() -> Router<S> {
    Router::new()
        .route("/health", get(|| async { StatusCode::OK }))
        .route("/version", get(|| async { Json(version()) }))
}

fn version() -> Value {
    json!({ "version": env!("CARGO_PKG_VERSION"), "name": "tepui" })
}

/// The answer while the node is shutting down.
pub fn ending() -> Response {
    (StatusCode::SERVICE_UNAVAILABLE, "this node is ending").into_response()
}

/// The answer of `/debug/invariants`.
pub fn invariants(violations: &[Violation]) -> Response {
    let list: Vec<Value> = violations
        .iter()
        .map(|violation| json!({ "id": violation.invariant, "found": violation.found }))
        .collect();
    let status = if list.is_empty() {
        StatusCode::OK
    } else {
        StatusCode::INTERNAL_SERVER_ERROR
    };
    (status, Json(json!({ "violations": list }))).into_response()
}
