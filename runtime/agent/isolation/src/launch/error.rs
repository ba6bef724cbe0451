//! Errors of starting a container.

use super::Part;
use crate::spec;

/// Why a container could not be started or changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The container's specification is invalid.
    #[error(transparent)]
    Spec(#[from] spec::Error),
    /// The host lacks a kernel feature, or this process may not use it.
    #[error("{reason}")]
    Unsupported {
        /// The missing feature.
        part: Part,
        /// Why the feature is missing.
        reason: String,
    },
    /// A step in the agent's own process failed.
    #[error("cannot {action}: {reason}")]
    Host {
        /// The step, such as "create a socket".
        action: String,
        /// The operating system's error.
        reason: String,
    },
    /// A helper process failed, and reported this message.
    #[error("{0}")]
    Helper(String),
    /// The container's processes exited without starting the program or reporting an error.
    #[error("the container was killed before its program was started")]
    Killed,
    /// The launch has not completed yet, and its report was read without blocking.
    #[error("the container is still being started")]
    Pending,
    /// The container is no longer running.
    #[error("the container has ended")]
    Exited,
    /// A mount could not be added to a running container.
    #[error("{0}")]
    Mount(String),
}

impl Error {
    /// Converts the operating system's error for `action`. For use with `map_err`.
    pub(super) fn host<E: ToString>(action: &str) -> impl FnOnce(E) -> Error {
        move |error| Error::Host {
            action: action.to_owned(),
            reason: error.to_string(),
        }
    }
}
