//! HTTP, which shares a node's port with native connections: code that the endpoints of masters and
//! agents have in common, and requests to those endpoints.

pub mod amounts;
pub mod download;
pub mod file_query;
pub mod images;
pub mod metrics;
pub mod process;
pub mod prometheus;
pub mod records;
pub mod refusal;
pub mod reply;
pub mod session;
pub mod tasks;
pub mod version;

pub use tepui_http::cluster as client;

pub use tepui_http::secure;
pub use tepui_http::server::{Routes, Served, body, browser, connections, ending, hangup, serve};

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use tepui_core::invariant::Violation;

/// The response of `/debug/invariants`.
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
