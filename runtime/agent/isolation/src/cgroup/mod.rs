//! Cgroups, which limit, measure and kill a container as a whole.
//!
//! A host has one hierarchy per controller (cgroup v1), a single unified hierarchy (cgroup v2), or
//! both. A container's [`Group`] therefore consists of one directory in each useful hierarchy:
//!
//! ```text
//! /sys/fs/cgroup/memory/mesos/<id>            version 1, the processes are directly in it
//! /sys/fs/cgroup/unified/mesos/<id>/leaf      version 2, the processes are in the leaf
//! .../mesos/<id>/mesos/<child>                a nested container
//! /sys/fs/cgroup/cpu/mesos-idle/<id>          revocable CPUs, in the hierarchy that controls CPUs
//! ```
//!
//! Version 2 is used for tracking and killing even on hosts that limit resources with version 1,
//! because it needs no controllers for that.
//!
//! - [`Groups`] detects the host's support, and creates, lists and sweeps cgroups.
//! - [`Limits`] and [`Device`] define what a container may use.
//! - [`Group::limitation`] and [`Group::out_of_memory`] report OOM kills.
//! - [`Statistics`] is a container's usage, and [`Bounds`] the limit on all containers together.
//! - [`Blocker`] keeps a container from connecting to some addresses.
//! - [`Hierarchies`] measures containers that other programs created.
//! - [`leave_service`] and [`enclosing_service`] let processes survive the agent's service.

mod blocker;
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
mod idle;
mod io;
mod kill;
mod limits;
mod memory;
mod root;
mod service;
mod statistics;
mod view;

pub use blocker::Blocker;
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
