//! Errors in the format of the OCI distribution API.
//!
//! Docker and Podman show a message only if the status is below 500, and Docker repeats an upload
//! unless the code is `DENIED`. So whatever needs a person has such a status, and that code.

use axum::body::to_bytes;
use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use tepui_api::oci::{Code, Error, Errors, Invalid};
use tepui_api::schedulers::images::{ImageCause, ImageRefusal};
use tepui_process::http::images::{Cause, Failure};

const API_VERSION: HeaderName = HeaderName::from_static("docker-distribution-api-version");

/// The maximum length of the gate's messages.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// Why a request has failed.
#[derive(Clone, Debug)]
pub(super) struct Problem {
    pub status: StatusCode,
    pub code: Code,
    pub message: String,
}

impl Problem {
    pub fn new(status: StatusCode, code: Code, message: impl Into<String>) -> Problem {
        Problem {
            status,
            code,
            message: message.into(),
        }
    }

    /// A failure that the client may try again.
    pub fn unavailable(message: impl Into<String>) -> Problem {
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, Code::Unavailable, message)
    }

    /// The cluster's state does not allow the request.
    pub fn conflict(message: impl Into<String>) -> Problem {
        Problem::new(StatusCode::CONFLICT, Code::Denied, message)
    }

    pub fn no_leader() -> Problem {
        Problem::unavailable("No master leads, or the leader has changed. Try again.")
    }

    pub fn wrong_method(message: impl Into<String>) -> Problem {
        Problem::new(StatusCode::METHOD_NOT_ALLOWED, Code::Unsupported, message)
    }

    pub fn unknown_upload() -> Problem {
        let text = "This upload does not exist. It has ended, it was idle for an hour, or its \
                    agent has restarted. Push again.";
        Problem::new(StatusCode::NOT_FOUND, Code::BlobUploadUnknown, text)
    }

    /// An agent's refusal of an upload.
    pub fn of_upload(failure: &Failure, host: &str) -> Problem {
        let code = match failure.cause {
            Cause::Unknown => return Problem::unknown_upload(),
            Cause::TooLarge => {
                let text = "The image exceeds the space that its team has left. Free some with \
                            `tepui images remove`.";
                return Problem::new(StatusCode::PAYLOAD_TOO_LARGE, Code::Denied, text);
            }
            Cause::WrongDigest => Code::DigestInvalid,
            Cause::BadRequest | Cause::WrongOffset | Cause::Cut => Code::BlobUploadInvalid,
            Cause::Busy => Code::TooManyRequests,
            _ => return Problem::conflict(format!("{host} cannot store the image: {failure}")),
        };
        Problem::new(failure.cause.status(), code, format!("{host}: {failure}"))
    }

    /// A refusal that has only a status, as those of a gate.
    pub fn of_status(status: StatusCode, message: impl Into<String>) -> Problem {
        let code = match status.as_u16() {
            401 => Code::Unauthorized,
            403 => Code::Denied,
            413 => Code::SizeInvalid,
            429 => Code::TooManyRequests,
            500.. => Code::Unavailable,
            _ => Code::Unsupported,
        };
        Problem::new(status, code, message)
    }

    /// Reads a refusal in plain text.
    pub async fn of_response(response: Response) -> Problem {
        let status = response.status();
        let body = to_bytes(response.into_body(), TEXT_BYTES_MAX).await;
        Problem::of_status(
            status,
            String::from_utf8_lossy(&body.unwrap_or_default()).trim(),
        )
    }
}

impl From<Invalid> for Problem {
    fn from(invalid: Invalid) -> Problem {
        let code = match invalid {
            Invalid::Repository(_) => Code::NameInvalid,
            Invalid::Digest(_) => Code::DigestInvalid,
            Invalid::Tag(_) | Invalid::Manifest(_) => Code::ManifestInvalid,
        };
        Problem::new(StatusCode::BAD_REQUEST, code, invalid.to_string())
    }
}

impl From<ImageRefusal> for Problem {
    fn from(refusal: ImageRefusal) -> Problem {
        let (status, code) = match refusal.cause {
            ImageCause::Denied => (StatusCode::FORBIDDEN, Code::Denied),
            ImageCause::InvalidName => (StatusCode::BAD_REQUEST, Code::NameInvalid),
            ImageCause::UnknownRepository => (StatusCode::NOT_FOUND, Code::NameUnknown),
            ImageCause::UnknownBlob => (StatusCode::NOT_FOUND, Code::BlobUnknown),
            ImageCause::UnknownManifest => (StatusCode::NOT_FOUND, Code::ManifestUnknown),
            ImageCause::MissingReference => (StatusCode::BAD_REQUEST, Code::ManifestBlobUnknown),
            ImageCause::InvalidManifest => (StatusCode::BAD_REQUEST, Code::ManifestInvalid),
            ImageCause::Full => (StatusCode::PAYLOAD_TOO_LARGE, Code::Denied),
            ImageCause::InUse | ImageCause::Unavailable => (StatusCode::CONFLICT, Code::Denied),
        };
        Problem::new(status, code, refusal.message)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let errors = vec![Error {
            code: self.code,
            message: self.message,
        }];
        let mut response = (self.status, axum::Json(Errors { errors })).into_response();
        if self.status == StatusCode::UNAUTHORIZED {
            let challenge = HeaderValue::from_static("Basic realm=\"tepui\"");
            let headers = response.headers_mut();
            headers.insert(header::WWW_AUTHENTICATE, challenge);
        }
        response
    }
}

/// Gives the API's version to its responses, and its format to the gate's refusals. This middleware
/// must enclose the gate.
pub async fn with_format(request: Request, next: Next) -> Response {
    if !super::is_own(request.uri().path()) {
        return next.run(request).await;
    }
    let mut response = next.run(request).await;
    let kind = response.headers().get(header::CONTENT_TYPE);
    let is_text = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/plain"));
    if is_text && response.status().as_u16() >= 400 {
        // Keep the gate's challenge, which differs for browsers.
        let mut headers = std::mem::take(response.headers_mut());
        headers.remove(header::CONTENT_TYPE);
        headers.remove(header::CONTENT_LENGTH);
        let mut problem = Problem::of_response(response).await;
        if problem.code == Code::Unauthorized {
            problem.message += " For `docker login`, give any user name, and a token as the \
                                password.";
        }
        response = problem.into_response();
        response.headers_mut().extend(headers);
    }
    let version = HeaderValue::from_static("registry/2.0");
    response.headers_mut().insert(API_VERSION, version);
    response
}
