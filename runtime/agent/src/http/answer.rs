//! Responses that the calls of an agent's operator API have in common.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use tepui_mesos::media::{Codec, Refusal};
use tepui_mesos::v1::agent::Response as Answer;

/// The response to an invalid call.
pub(super) fn invalid(text: &str) -> Refusal {
    Refusal::bad(format!("Failed to validate agent::Call: {text}"))
}

pub(super) fn refused(status: StatusCode, text: impl Into<String>) -> Refusal {
    Refusal {
        status: status.as_u16(),
        text: text.into(),
        allow: None,
    }
}

/// Unwraps the field of a call that its type requires, such as `get_metrics`. `name` is the field's
/// name, for the error if it is missing.
pub(super) fn inner<T>(part: Option<T>, name: &str) -> Result<T, Refusal> {
    part.ok_or_else(|| invalid(&format!("Expecting '{name}' to be present")))
}

/// Builds an HTTP response whose body is `answer`, encoded with `codec`.
pub(super) fn encoded(codec: Codec, answer: &Answer) -> Response {
    let kind = [(header::CONTENT_TYPE, codec.media_type())];
    let body = codec.encode(answer);
    (kind, body).into_response()
}
