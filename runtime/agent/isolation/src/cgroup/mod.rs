//! Cgroups: they limit a container, measure it, and end it as a whole.
//!
//! A host has one hierarchy of groups for each controller (version 1), one for all of them (version
//! 2), or both at once. So a container's [`Group`] consists of one directory in each hierarchy that
//! is of use:
//!
//! ```text
//! /sys/fs/cgroup/memory/mesos/<id>            version 1, the processes are directly in it
//! /sys/fs/cgroup/unified/mesos/<id>/leaf      version 2, the processes are in the leaf
//! .../mesos/<id>/mesos/<child>                a nested container
//! ```
//!
//! Version 2 is used for tracking and killing even on hosts that limit resources with version 1,
//! because it needs no controllers for that.
//!
//! - [`Groups`]: what the host offers; creates, lists and sweeps groups.
//! - [`Limits`]: what a container may use. [`Device`]: which devices.
//! - [`Group::limitation`] and [`Group::out_of_memory`]: whether memory ran out.
//! - [`Statistics`]: what a container uses. [`Bounds`]: what all containers may use together.
//! - [`Hierarchies`]: what containers of other programs use.
//! - [`leave_service`] and [`enclosing_service`]: what survives the agent's service.

mod bounds;
mod device;
mod device_code;
mod device_program;
mod directory;
mod error;
mod event;
mod files;
mod foreign;
mod group;
mod groups;
mod hierarchy;
mod io;
mod kill;
mod limits;
mod memory;
mod root;
mod service;
mod statistics;
mod view;

pub use bounds::Bounds;
pub use device::{Device, DeviceKind};
pub use error::Error;
pub use event::{MemoryPressure, OutOfMemory};
pub use foreign::Hierarchies;
pub use group::Group;
pub use groups::Groups;
pub use hierarchy::Controller;
pub use io::{BlockIo, BlockIoStatistics, BlockIoValue, DeviceNumber};
pub use limits::Limits;
pub use memory::Limitation;
pub use service::{enclosing_service, leave_service};
pub use statistics::Statistics;
