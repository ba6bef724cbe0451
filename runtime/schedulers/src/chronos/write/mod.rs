//! Formats the scheduler's state as JSON and text.

pub mod graph;
mod job;
pub mod list;
pub mod metrics;
pub mod statistics;
pub mod status;

pub use job::job;

use axum::http::header;
use axum::response::{IntoResponse, Response};
use serde_json::Value;

const JSON: &str = "application/json";
const TEXT: &str = "text/plain; charset=utf-8";

pub fn json(value: &Value) -> Response {
    ([(header::CONTENT_TYPE, JSON)], value.to_string()).into_response()
}
