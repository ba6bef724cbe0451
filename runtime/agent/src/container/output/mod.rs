//! Rotation and timestamps of the files `stdout` and `stderr` of containers.
//!
//! A container's own supervisor appends to these files, so its output does not depend on the agent.
//! The watchdog copies the start of a long file to `stdout.1`, and then has the kernel cut exactly
//! these bytes out of the file. Unlike a truncation, that cannot lose what is appended in the
//! meantime. ext4 and XFS shorten the file. Other file systems leave a hole, which reads as zeros.
//!
//! Clients address output by its offset since the container's start, wherever it is now.
//!
//! - `limits` tells how much is kept, and `registry` for which containers.
//! - `watch` finds the files that are too long, and `rotate` shortens one.
//! - `index` stores where each offset is, and `kept` reads by it.
//! - `times` stores when each offset was written.

mod index;
mod kept;
mod limits;
mod registry;
mod rotate;
mod times;
mod watch;

pub use kept::{Kept, Piece};
pub use limits::{Limit, Rotation};
pub(crate) use limits::{parse_old_files, parse_size};
pub use rotate::is_supported;

pub(super) use kept::end_of;
pub(super) use registry::Registry;
pub(super) use watch::watch;

/// The names of a container's output files, which are rotated.
pub const STREAMS: [&str; 2] = ["stdout", "stderr"];

/// Whether a file in a sandbox holds the times of one of the [`STREAMS`].
#[must_use]
pub fn is_times_file(name: &str) -> bool {
    STREAMS
        .iter()
        .any(|stream| name == times::times_name(stream))
}

#[cfg(test)]
mod tests;
