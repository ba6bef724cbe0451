//! HTTP on the same port: Mesos' v1 APIs, its classic endpoints, and files.

pub mod agent;
pub mod classic;
pub mod client;
pub mod cluster;
pub mod download;
pub mod endpoints;
pub mod executor;
pub mod file_query;
pub mod leader;
pub mod master;
pub mod masters;
pub mod operator;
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

pub use tepui_server::{Served, body, browser, connections, ending, gzip, hangup, serve};

use axum::Json;
use axum::Router;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use serde_json::{Value, json};
use tepui_core::invariant::Violation;

/// Endpoints that masters and agents have in common.
pub fn common<S: Clone + Send + Sync + 'static>() -> Router<S> {
    Router::new()
        .route("/health", get(|| async { StatusCode::OK }))
        .route("/version", get(|| async { Json(version()) }))
}

fn version() -> Value {
    json!({ "version": env!("CARGO_PKG_VERSION"), "name": "tepui" })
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
