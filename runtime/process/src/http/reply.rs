//! Small responses that many endpoints share.

use axum::body::Body;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use tepui_mesos::duration;
use tepui_mesos::json;

pub use tepui_http::server::Parameters;

/// A handler's result. Both variants are sent to the client; `Err` lets a handler return early with
/// `?`.
pub type Answered = Result<Response, Response>;

/// A response with a line of text.
pub fn text(status: StatusCode, message: impl Into<String>) -> Response {
    (status, message.into()).into_response()
}

/// A response without a body.
#[must_use]
pub fn empty(status: StatusCode) -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = status;
    response
}

/// The response for an unknown path.
#[must_use]
pub fn not_found() -> Response {
    text(StatusCode::NOT_FOUND, "404 Not Found.")
}

/// The response for a method that the endpoint does not support.
#[must_use]
pub fn method_not_allowed(method: &Method, allowed: &[&str]) -> Response {
    let quoted: Vec<_> = allowed.iter().map(|name| format!("'{name}'")).collect();
    let message = format!(
        "405 Method Not Allowed. Expecting one of {{ {} }}, but received '{method}'.",
        quoted.join(", ")
    );
    let mut response = text(StatusCode::METHOD_NOT_ALLOWED, message);
    if let Ok(value) = HeaderValue::from_str(&allowed.join(", ")) {
        response.headers_mut().insert(header::ALLOW, value);
    }
    response
}

/// A JSON response, wrapped in a call of `jsonp` if that is given.
pub fn json<T: Serialize + ?Sized>(value: &T, jsonp: Option<&str>) -> Response {
    written(json::to_vec(value), jsonp)
}

/// Like [`json`], for JSON that is already serialized.
#[must_use]
pub fn written(body: Vec<u8>, jsonp: Option<&str>) -> Response {
    let (kind, body) = match jsonp {
        None => ("application/json", body),
        Some(function) => {
            let mut script = Vec::with_capacity(function.len() + body.len() + 2);
            script.extend_from_slice(function.as_bytes());
            script.push(b'(');
            script.extend_from_slice(&body);
            script.push(b')');
            ("text/javascript", script)
        }
    };
    ([(header::CONTENT_TYPE, kind)], body).into_response()
}

/// The error response if `timeout` is not a valid duration. Valid values are ignored, because
/// nothing here takes long.
#[must_use]
pub fn bad_timeout(asked: &Parameters) -> Option<Response> {
    let given = asked.get("timeout")?;
    let why = duration::parse(given).err()?;
    let message = format!("Invalid timeout '{given}': {why}.\n");
    Some(text(StatusCode::BAD_REQUEST, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_allowed_says_what_is() {
        let refused = method_not_allowed(&Method::PATCH, &["GET", "POST"]);
        assert_eq!(refused.status(), StatusCode::METHOD_NOT_ALLOWED);
        assert_eq!(refused.headers()[header::ALLOW], "GET, POST");
    }
}
