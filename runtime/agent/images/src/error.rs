//! The errors that can occur when images are pulled or the image store is changed.

use crate::digest::InvalidDigest;
use tepui_process::http::images::{Cause, Failure};

pub(crate) use tepui_http::excerpt;
pub(crate) use tepui_process::http::images::failure;

/// Why a pull or a change to the store failed. All callers that wait for a shared pull receive a
/// clone.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The text is not an image name.
    #[error("invalid image name '{name}': {reason}")]
    Name {
        /// The invalid image name, possibly shortened.
        name: String,
        /// The rule that the name violates.
        reason: String,
    },
    /// The Docker configuration with the credentials cannot be used.
    #[error("invalid registry credentials: {0}")]
    Credentials(String),
    /// The registry has no such image.
    #[error("image {image} does not exist: {reason}")]
    NotFound {
        /// The image that was requested.
        image: String,
        /// The registry's answer.
        reason: String,
    },
    /// The registry rejected the credentials, or requires some.
    #[error("access to image {image} is denied: {reason}")]
    Denied {
        /// The image that was requested.
        image: String,
        /// The registry's answer.
        reason: String,
    },
    /// The registry cannot be reached or violates the protocol.
    #[error("registry {registry}: {reason}")]
    Registry {
        /// The registry's host and port.
        registry: String,
        /// What failed.
        reason: String,
    },
    /// No other agent has sent a blob.
    #[error("{0}")]
    Copies(String),
    /// The image is built for another platform.
    #[error("invalid image: {0}")]
    Platform(String),
    /// The image is damaged, hostile or too large.
    #[error("invalid image: {0}")]
    Invalid(String),
    /// An operation on this host failed, usually on its disk.
    #[error("image store: cannot {action}: {reason}")]
    Storage {
        /// What was tried.
        action: String,
        /// The operating system's error message, or advice on how the operator can fix the problem.
        reason: String,
    },
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let cause = match error {
            Error::Name { .. } | Error::NotFound { .. } => Cause::Invalid,
            Error::Platform(_) | Error::Invalid(_) => Cause::Invalid,
            Error::Credentials(_) | Error::Denied { .. } => Cause::Denied,
            Error::Registry { .. } | Error::Copies(_) => Cause::Unreachable,
            Error::Storage { .. } => Cause::Storage,
        };
        failure(cause, error)
    }
}

impl From<InvalidDigest> for Failure {
    fn from(error: InvalidDigest) -> Failure {
        failure(Cause::BadRequest, error)
    }
}

impl Error {
    /// Converts an error of the operating system. For use with `map_err`.
    pub(crate) fn storage<E: ToString>(action: impl Into<String>) -> impl FnOnce(E) -> Error {
        let action = action.into();
        move |error| Error::Storage {
            action,
            reason: error.to_string(),
        }
    }
}
