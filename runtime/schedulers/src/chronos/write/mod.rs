//! From what the scheduler shows to JSON and text.

mod definition;
pub mod graph;
pub mod list;
pub mod metrics;
pub mod statistics;
pub mod status;

pub use definition::{AFTER, CATCH_UP, KINDS, MODES, ON_LOST, iso, job};

use axum::http::header;
use axum::response::{IntoResponse, Response};
use serde_json::Value;

const JSON: &str = "application/json";
const TEXT: &str = "text/plain; charset=utf-8";

pub fn json(value: &Value) -> Response {
    ([(header::CONTENT_TYPE, JSON)], value.to_string()).into_response()
}
