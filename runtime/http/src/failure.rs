use crate::url::Url;
use std::time::Duration;

/// Why a request failed, and whether it should be repeated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{server}: {reason}")]
pub struct Failure {
    /// The host and port of the server to which the request was sent.
    pub server: String,
    /// What failed.
    pub reason: String,
    /// Whether the same request may succeed later.
    pub temporary: bool,
    /// The server's `Retry-After`.
    pub delay: Option<Duration>,
}

impl Failure {
    /// A failure that may go away on a retry.
    pub fn temporary(url: &Url, reason: &(impl ToString + ?Sized)) -> Failure {
        Failure {
            server: url.authority(),
            reason: excerpt(&reason.to_string()),
            temporary: true,
            delay: None,
        }
    }

    /// A failure that will happen again.
    pub fn permanent(url: &Url, reason: &(impl ToString + ?Sized)) -> Failure {
        Failure {
            temporary: false,
            ..Failure::temporary(url, reason)
        }
    }
}

/// Shortens untrusted text and removes control characters, so that it can be logged and shown.
#[must_use]
pub fn excerpt(text: &str) -> String {
    const LENGTH_MAX: usize = 200;
    let plain = |c: char| if c.is_control() { ' ' } else { c };
    let mut short: String = text.chars().take(LENGTH_MAX).map(plain).collect();
    if text.chars().nth(LENGTH_MAX).is_some() {
        short.push_str("...");
    }
    short
}
