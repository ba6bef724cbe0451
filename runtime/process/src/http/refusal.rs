//! Converts refusals to HTTP responses.

use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Response};
use tepui_core::message::operator;
use tepui_mesos::media::{Headers, Refusal};

const MESSAGE_CONTENT_TYPE: HeaderName = HeaderName::from_static("message-content-type");
const MESSAGE_ACCEPT: HeaderName = HeaderName::from_static("message-accept");

/// Converts a refusal to an HTTP response. The refusal types come from other crates, so Rust's
/// orphan rule prevents implementing axum's `IntoResponse` for them.
pub trait IntoAnswer {
    /// Converts this value to an HTTP response.
    fn into_answer(self) -> Response;
}

impl IntoAnswer for Refusal {
    fn into_answer(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        match self.allow {
            Some(allow) => (status, [(header::ALLOW, allow)], self.text).into_response(),
            None => (status, self.text).into_response(),
        }
    }
}

impl IntoAnswer for operator::Refusal {
    fn into_answer(self) -> Response {
        let status = match &self {
            operator::Refusal::NotLeading { .. } | operator::Refusal::Busy(_) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            operator::Refusal::Invalid(_) => StatusCode::BAD_REQUEST,
            operator::Refusal::NotFound(_) => StatusCode::NOT_FOUND,
            operator::Refusal::Conflict(_) => StatusCode::CONFLICT,
            operator::Refusal::Unanswered(_) => StatusCode::GATEWAY_TIMEOUT,
            operator::Refusal::Unsupported(_) => StatusCode::NOT_IMPLEMENTED,
        };
        (status, self.to_string()).into_response()
    }
}

/// The headers that select the codecs of a request and of its answer. If a header occurs more than
/// once, the last one counts, as in Mesos: mesos-go sends two `Accept` headers.
#[must_use]
pub fn media_headers(headers: &HeaderMap) -> Headers<'_> {
    let text = |name: HeaderName| {
        let value = headers.get_all(name).iter().next_back()?;
        // A value that is not text matches no media type.
        Some(value.to_str().unwrap_or("?"))
    };
    Headers {
        content_type: text(header::CONTENT_TYPE),
        accept: text(header::ACCEPT),
        message_content_type: text(MESSAGE_CONTENT_TYPE),
        message_accept: text(MESSAGE_ACCEPT),
    }
}
