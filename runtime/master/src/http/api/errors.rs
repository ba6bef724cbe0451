//! Gives the API's format to errors that arise outside its handlers: in the gate, while a body is
//! read, or while a request is forwarded.
//!
//! Those errors are plain text. Only a client that asks for JSON gets the other format.

use axum::body::{Body, HttpBody, to_bytes};
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Version, header};
use axum::middleware::Next;
use axum::response::Response;
use tepui_api::error::{ErrorBody, ErrorCode};
use tepui_api::routes::PREFIX;

/// The maximum length of an error's text. A longer one is replaced by the name of its status.
const TEXT_BYTES_MAX: usize = 16 << 10;

const JSON: &str = "application/json";

fn names_json(headers: &HeaderMap, name: &HeaderName) -> bool {
    let value = headers.get(name).and_then(|value| value.to_str().ok());
    value.is_some_and(|value| value.contains(JSON))
}

/// The middleware. It must enclose the gate.
pub async fn as_json(request: Request, next: Next) -> Response {
    let is_api = request.uri().path().starts_with(PREFIX);
    let wants_json = names_json(request.headers(), &header::ACCEPT);
    let has_body = request.version() == Version::HTTP_11 && !request.body().is_end_stream();
    let mut response = next.run(request).await;
    let status = response.status();
    if !is_api || status.as_u16() < 400 || names_json(response.headers(), &header::CONTENT_TYPE) {
        return response;
    }
    // The server closes a connection on which a request's body is left unread. Announce that, or
    // else the client would send its next request there, and lose it.
    if has_body {
        let close = HeaderValue::from_static("close");
        response.headers_mut().insert(header::CONNECTION, close);
    }
    if !wants_json {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let body = to_bytes(body, TEXT_BYTES_MAX).await.unwrap_or_default();
    let text = String::from_utf8_lossy(&body);
    let text = match text.trim() {
        "" => status.canonical_reason().unwrap_or_default(),
        text => text,
    };
    let error = ErrorBody::new(ErrorCode::of_message(status.as_u16(), text), text);
    head.headers.remove(header::CONTENT_LENGTH);
    head.headers
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(JSON));
    Response::from_parts(
        head,
        Body::from(serde_json::to_vec(&error).unwrap_or_default()),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::Router;
    use axum::http::StatusCode;
    use hyper::service::Service;
    use hyper_util::service::TowerToHyperService;
    use serde_json::{Value, json};

    const REFUSAL: &str = "This cluster is secure.";

    /// Sends a request to a server that refuses everything in plain text.
    async fn refused(path: &str, accept: &str) -> (HeaderMap, String) {
        let router: Router = Router::new()
            .fallback(|| async { (StatusCode::UNAUTHORIZED, REFUSAL) })
            .layer(axum::middleware::from_fn(as_json));
        let request = axum::http::Request::get(path).header(header::ACCEPT, accept);
        let request = request.body(Body::empty()).unwrap();
        let service = TowerToHyperService::new(router);
        let (head, body) = service.call(request).await.unwrap().into_parts();
        assert_eq!(head.status, StatusCode::UNAUTHORIZED);
        let body = to_bytes(body, TEXT_BYTES_MAX).await.unwrap();
        (head.headers, String::from_utf8_lossy(&body).into_owned())
    }

    #[tokio::test]
    async fn only_a_client_of_the_api_that_asks_for_json_gets_a_plain_error_as_json() {
        let (headers, body) = refused("/tepui/v1/apps", JSON).await;
        assert_eq!(headers[header::CONTENT_TYPE], JSON);
        let error: Value = serde_json::from_str(&body).unwrap();
        assert_eq!(error, json!({ "code": "token_required", "error": REFUSAL }));
        assert_eq!(refused("/tepui/v1/apps", "*/*").await.1, REFUSAL);
        assert_eq!(refused("/master/state", JSON).await.1, REFUSAL);
    }
}
