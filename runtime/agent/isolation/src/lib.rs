//! Linux containers, built directly on the kernel's features.
//!
//! - [`spec`] describes a container.
//! - [`launch`] starts and supervises containers.
//! - [`cgroup`] limits, measures and kills them.
//! - [`network`] connects them to networks.
//! - [`fence`] restricts which files a thread may use.

pub mod cgroup;
pub mod fence;
pub mod launch;
mod mountinfo;
pub mod network;
pub mod spec;
