//! Mesos' v1 messages in protobuf, for the fields that the core's model does not contain.
//!
//! Agents read containers, files and health checks from `TaskInfo::verbatim`, and custom executors
//! receive it as it is. The package with Mesos' messages needs `std`, so these few are written
//! here. The tests decode them with that package.

mod container;
mod resources;
mod status;
mod task;
mod writer;

pub use status::ip_addresses;
pub(crate) use task::{executor, task};
