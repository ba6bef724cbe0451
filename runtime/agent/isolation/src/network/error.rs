//! Errors of container networking.

use std::io;
use std::path::PathBuf;

/// Why a container could not be attached to its networks, or detached from them.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The container ID contains characters that CNI does not allow.
    #[error(
        "'{0}' cannot join networks: its id may only contain letters, digits, '_', '.' and '-'"
    )]
    InvalidContainerId(String),
    /// The hostname is empty, too long, or contains invalid characters.
    #[error("invalid host name '{0}'")]
    InvalidHostname(String),
    /// The container requested this network more than once.
    #[error("Attempted to join CNI network '{0}' multiple times")]
    DuplicateNetwork(String),
    /// No configuration file defines the network.
    #[error("Unknown CNI network '{name}'{problems}")]
    UnknownNetwork {
        /// The name of the network.
        name: String,
        /// Problems with the configuration files, each preceded by a semicolon.
        problems: String,
    },
    /// The container's state directory could not be created or removed.
    #[error("cannot {action} {}: {error}", path.display())]
    Directory {
        /// The action that failed: "create" or "remove".
        action: &'static str,
        /// The directory that could not be created or removed.
        path: PathBuf,
        /// The operating system's error.
        error: io::Error,
    },
    /// The stored list of the container's networks cannot be read.
    #[error("{0}")]
    Record(String),
    /// A plugin is missing or failed, or the namespace or firewall could not be set up.
    #[error("{0}")]
    Attach(String),
    /// A plugin reported that a network no longer matches its configuration.
    #[error("{0}")]
    Check(String),
    /// These cleanup steps failed. All other steps were still performed.
    #[error("{}", .0.join("; "))]
    Detach(Vec<String>),
}
