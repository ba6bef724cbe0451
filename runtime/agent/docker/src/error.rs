//! Why a request to the engine failed.

use bollard::errors::Error as ClientError;
use std::time::Duration;

/// The maximum length of an error message from the engine. Longer ones are truncated, because they
/// may quote a program's whole output.
const MESSAGE_CHARS_MAX: usize = 2_000;

/// Why something could not be done with a container or an image.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The engine is unreachable, or its response is invalid. A later attempt may succeed.
    #[error("cannot {action}: {reason}")]
    Unavailable {
        /// The action that was attempted when the engine was unavailable.
        action: &'static str,
        /// What failed, and what to do about it.
        reason: String,
    },
    /// The engine did not answer in time. It may still carry out the request.
    #[error("cannot {action}: Docker Engine did not answer within {limit:?}")]
    Timeout {
        /// The request that the agent made to Docker Engine, in words for the error message.
        action: &'static str,
        /// How long the agent waited.
        limit: Duration,
    },
    /// Docker Engine responded to the request with an error.
    #[error("cannot {action}: {reason}")]
    Refused {
        /// The action that Docker Engine refused.
        action: &'static str,
        /// The HTTP status, or 500 if the error arrived in the middle of a stream.
        status: u16,
        /// The engine's message.
        reason: String,
    },
    /// An operation on the agent's host failed.
    #[error("cannot {action}: {reason}")]
    Host {
        /// The operation that failed, phrased to follow "cannot" in the error message.
        action: &'static str,
        /// The path, and the operating system's error.
        reason: String,
    },
}

impl Error {
    /// Converts an error that the Docker Engine client returned during `action`.
    pub(crate) fn new(action: &'static str, error: &ClientError) -> Error {
        match error {
            // The engine was replaced by one that does not support the negotiated API version.
            // Report it as unavailable: that triggers a health check, which negotiates the version
            // again.
            ClientError::DockerResponseServerError {
                status_code: 400,
                message,
            } if message.starts_with("client version ") => {
                Error::unavailable(action, excerpt(message))
            }
            ClientError::DockerResponseServerError {
                status_code,
                message,
            } => Error::Refused {
                action,
                status: *status_code,
                reason: excerpt(message),
            },
            ClientError::DockerStreamError { error } => Error::Refused {
                action,
                status: 500,
                reason: excerpt(error),
            },
            error => Error::unavailable(action, describe(error)),
        }
    }

    pub(crate) fn unavailable(action: &'static str, reason: impl Into<String>) -> Error {
        let reason = reason.into();
        Error::Unavailable { action, reason }
    }

    /// Whether the engine has no such container or image.
    #[must_use]
    pub fn is_missing(&self) -> bool {
        matches!(self, Error::Refused { status: 404, .. })
    }

    /// Whether the engine rejected the request because of the container's current state.
    pub(crate) fn is_conflict(&self) -> bool {
        matches!(self, Error::Refused { status: 409, .. })
    }
}

/// Why the engine cannot be reached, in words for its operator.
pub(crate) fn describe(error: &ClientError) -> String {
    if let ClientError::SocketNotFoundError(path) = error {
        return format!("there is no socket {path}: install and start Docker Engine");
    }
    // Find the innermost error, which has the real cause. The errors that wrap it only name the
    // step that failed.
    let mut inner: &dyn std::error::Error = error;
    while let Some(source) = inner.source() {
        inner = source;
    }
    let cause = inner.downcast_ref::<std::io::Error>();
    match cause.map(std::io::Error::kind) {
        Some(std::io::ErrorKind::ConnectionRefused | std::io::ErrorKind::NotFound) => {
            String::from("Docker Engine is not running: start it")
        }
        Some(std::io::ErrorKind::PermissionDenied) => String::from(
            "the agent may not use Docker Engine's socket: run the agent as root or in the group \
             'docker'",
        ),
        _ => format!(
            "invalid answer of Docker Engine: {}",
            excerpt(&inner.to_string())
        ),
    }
}

/// Truncates a message, and removes all control characters except line breaks.
fn excerpt(text: &str) -> String {
    let plain = |c: char| if c.is_control() && c != '\n' { ' ' } else { c };
    let mut short: String = text
        .trim()
        .chars()
        .take(MESSAGE_CHARS_MAX)
        .map(plain)
        .collect();
    if text.trim().chars().nth(MESSAGE_CHARS_MAX).is_some() {
        short.push_str("...");
    }
    short
}
