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
use tepui_api::schedulers::Report;

const JSON: &str = "application/json";
const TEXT: &str = "text/plain; charset=utf-8";

pub fn json(value: &Value) -> Response {
    ([(header::CONTENT_TYPE, JSON)], value.to_string()).into_response()
}

pub fn report(report: &dyn Report) -> Response {
    bytes(report.to_json())
}

pub fn bytes(json: Vec<u8>) -> Response {
    ([(header::CONTENT_TYPE, JSON)], json).into_response()
}

/// A report as an item of a [`list`].
pub fn item(report: &dyn Report) -> String {
    String::from_utf8(report.to_json()).expect("JSON is UTF-8")
}
