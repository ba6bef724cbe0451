//! Error responses in the format of Chronos 3.0.

use crate::instance::Unavailable;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::json;
use tepui_jobs::Error;
use tepui_workload::KeyError;

/// Builds an error response with a JSON body such as `{"status": "400 Bad Request", "message":
/// ..}`.
#[must_use]
pub fn refuse(status: StatusCode, message: &str) -> Response {
    let body = json!({ "status": status.to_string(), "message": message });
    (status, crate::chronos::write::json(&body)).into_response()
}

/// The status and message of a failed request.
#[derive(Debug)]
pub struct Refusal(pub StatusCode, pub String);

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        refuse(self.0, &self.1)
    }
}

/// A bare message means invalid input.
impl From<String> for Refusal {
    fn from(message: String) -> Refusal {
        Refusal(StatusCode::BAD_REQUEST, message)
    }
}

impl From<tepui_formats::chronos::Error> for Refusal {
    fn from(error: tepui_formats::chronos::Error) -> Refusal {
        Refusal(StatusCode::BAD_REQUEST, error.to_string())
    }
}

impl From<Unavailable> for Refusal {
    fn from(why: Unavailable) -> Refusal {
        Refusal(StatusCode::SERVICE_UNAVAILABLE, why.to_string())
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        let status = match error {
            Error::Queue(error) => return Refusal::from(error),
            Error::HasChildren { .. }
            | Error::Limit { .. }
            | Error::NotHeld(_)
            | Error::Stale(_)
            | Error::Key(KeyError::Reused) => StatusCode::CONFLICT,
            Error::Forbidden(_) => StatusCode::FORBIDDEN,
            // Chronos returns 400 for unknown jobs and tasks too.
            _ => StatusCode::BAD_REQUEST,
        };
        Refusal(status, error.to_string())
    }
}

impl From<tepui_queue::Error> for Refusal {
    fn from(error: tepui_queue::Error) -> Refusal {
        let status = match error {
            tepui_queue::Error::Invalid { .. } => StatusCode::BAD_REQUEST,
            tepui_queue::Error::Unknown(_) => StatusCode::NOT_FOUND,
            _ => StatusCode::CONFLICT,
        };
        Refusal(status, error.to_string())
    }
}

/// Runs `work` on another thread if it processes many jobs or bytes, and otherwise inline.
pub async fn aside<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
) -> Result<T, Refusal> {
    let done = crate::instance::aside(bytes, work).await;
    done.map_err(|_| Refusal::from(Unavailable::NotLeading))?
}
