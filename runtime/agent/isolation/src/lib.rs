//! Containers from the kernel's own parts.
//!
//! - [`spec`]: what a container consists of.
//! - [`launch`]: starts containers, and attends them.
//! - [`cgroup`]: limits and measures them, and ends all their processes.
//! - [`network`]: connects them.
//! - [`fence`]: limits where a thread may write.

pub mod cgroup;
pub mod fence;
pub mod launch;
mod mountinfo;
pub mod network;
pub mod spec;
