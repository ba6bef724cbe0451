//! The error type that all checks in this crate return.

use alloc::string::String;

/// Why an image name, a network or a parameter is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The image name is too long, or could change the path of a request to the engine.
    #[error("invalid image name '{}'", .start.escape_debug())]
    InvalidImageName {
        /// The first 100 characters of the name.
        start: String,
    },
    /// The network is not a plain name.
    #[error("Unsupported Network mode: {}", .name.escape_debug())]
    UnsupportedNetwork {
        /// The requested network.
        name: String,
    },
    /// The container maps ports, but its network is `host` or `none`.
    #[error("Port mappings are only supported for bridge and user-defined networks")]
    PortMappingsUnsupported,
    /// The parameter is unknown or unsafe, or its value is invalid.
    // Keep the quoted value right after the word "parameter": flight recordings redact it by that
    // pattern.
    #[error(
        "the Docker parameter '{}={}' is not allowed: {reason}",
        .key.escape_debug(),
        .value.escape_debug()
    )]
    ParameterNotAllowed {
        /// The name of the parameter.
        key: String,
        /// The requested value.
        value: String,
        /// What is allowed instead, or why the parameter is unsafe.
        reason: String,
    },
}
