//! The messages of Mesos' v1 API, by subject. Names and numbers are those of Mesos. Types that
//! Mesos nests in a message, such as `TaskStatus`, are in a module of that name, such as
//! `task_status`.

mod check;
mod command;
mod container;
mod framework;
mod ids;
mod node;
mod offers;
mod operation;
mod options;
mod provider;
mod resources;
mod snmp;
mod statistics;
mod task;
mod volumes;

pub mod agent;
pub mod allocator;
pub mod executor;
pub mod maintenance;
pub mod master;
pub mod quota;
pub mod scheduler;

pub use check::*;
pub use command::*;
pub use container::*;
pub use framework::*;
pub use ids::*;
pub use node::*;
pub use offers::*;
pub use operation::*;
pub use options::*;
pub use provider::*;
pub use resources::*;
pub use snmp::*;
pub use statistics::*;
pub use task::*;
pub use volumes::*;
