//! Errors of cgroup operations.

use rustix::io::Errno;
use std::path::PathBuf;

/// Why a cgroup operation failed. Variants with a message include the path and the kernel's error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The device file cannot be inspected.
    #[error("no device {}: {errno}", path.display())]
    DeviceNotFound {
        /// The path of the device file.
        path: PathBuf,
        /// The kernel's error.
        errno: Errno,
    },
    /// The file is neither a character device nor a block device.
    #[error("{} is not a device", .0.display())]
    NotADevice(PathBuf),
    /// The string is not a device rule in the kernel's format.
    #[error("invalid device '{0}': it must look like 'c 1:3 rwm'")]
    InvalidDevice(String),
    /// The name cannot be used as a directory name.
    #[error("'{0}' is not a valid cgroup name")]
    InvalidName(String),
    /// This process cannot use cgroups on this host, for the given reason.
    #[error("cannot create a cgroup: {0}")]
    Unavailable(String),
    /// The nested container with this ID requested limits, but its parent has none.
    #[error("container '{0}' cannot have its own limits: its parent container has none")]
    ParentWithoutLimits(String),
    /// The cgroup at this path already contains processes.
    #[error("{0} has processes of another container")]
    InUse(String),
    /// The container with this ID still has processes.
    #[error("container {0} is still running")]
    StillRunning(String),
    /// The kernel refused to create or set up a cgroup.
    #[error("{0}")]
    Create(String),
    /// The kernel refused to change limits, device rules or mount options.
    #[error("{0}")]
    Update(String),
    /// A process could not be moved to another cgroup.
    #[error("{0}")]
    Move(String),
    /// The processes could not be killed, or did not exit in time.
    #[error("{0}")]
    Kill(String),
    /// The kernel refused to remove a cgroup or its device program.
    #[error("{0}")]
    Remove(String),
    /// The agent cannot subscribe to the memory events of a cgroup.
    #[error("{0}")]
    Watch(String),
}
