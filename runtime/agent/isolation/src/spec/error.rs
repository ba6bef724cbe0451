//! Errors in the specification of a container.

use std::path::PathBuf;

/// Why a part of a container's specification is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The path of the program is empty.
    #[error("the container has no program")]
    NoProgram,
    /// Two settings contradict each other. Contains the rule that they break.
    #[error("{0}")]
    Conflict(&'static str),
    /// A mount target or device path is relative, is the root, or contains `..`.
    #[error("'{}' must be an absolute path in the container, without '..'", .0.display())]
    InvalidPath(PathBuf),
    /// Linux has no capability with this name.
    #[error("there is no capability '{0}', see capabilities(7)")]
    UnknownCapability(String),
    /// These effective capabilities are missing from the bounding set.
    #[error("the bounding capabilities must include {}", .0.join(", "))]
    OutsideBoundingSet(Vec<&'static str>),
    /// The seccomp profile cannot be parsed.
    #[error("invalid Seccomp profile: {0}")]
    InvalidProfile(String),
    /// The seccomp rules cannot be compiled for this host.
    #[error("{0}")]
    Seccomp(String),
    /// The host has no user with this name.
    #[error("there is no user '{0}' on this host")]
    UnknownUser(String),
    /// The host's user database cannot be queried.
    #[error("cannot look up user '{name}': {reason}")]
    UserLookup {
        /// The name of the user.
        name: String,
        /// Why the lookup failed.
        reason: String,
    },
    /// A user or group ID is outside the container's ID map.
    #[error("id {id} is not among the {count} ids of the container")]
    UnmappedId {
        /// The ID inside the container.
        id: u32,
        /// The number of mapped IDs.
        count: u32,
    },
    /// There is no resource limit with this name.
    #[error("there is no resource limit '{0}'")]
    UnknownLimit(String),
    /// A soft limit is higher than its hard limit.
    #[error("the soft limit {soft} of {name} exceeds its hard limit {hard}")]
    SoftLimitTooHigh {
        /// The name of the resource limit.
        name: String,
        /// The soft limit.
        soft: u64,
        /// The hard limit.
        hard: u64,
    },
    /// Only one of the soft and the hard limit is set.
    #[error("{0} needs a soft and a hard limit, or neither for unlimited")]
    IncompleteLimit(String),
    /// The fields of a PID file do not serialize to a JSON object.
    #[error("{0}")]
    InvalidPidFile(String),
}
