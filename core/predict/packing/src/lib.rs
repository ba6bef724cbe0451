//! Packs tasks onto machines: how many more tasks of one shape fit, and which moves balance the
//! load or free capacity. The master, `tepui execute` and `tepui rebalance` use it on a running
//! cluster, and the planner builds its searches on it.
//!
//! The model has only amounts, roles and constraints. That makes it fast enough for searches, and
//! it also describes the tasks of other frameworks. To ask what Tepui's own schedulers will do with
//! a change, use `tepui-capacity`.
//!
//! - [`cluster`]: machines, tasks, and the rules for where a task may run.
//! - [`input`]: reads a cluster from a master's responses, and shapes of tasks from text.
//! - [`fit`], [`moves`]: each answers one question.
//! - [`procedures`]: the orders of drains, rebalances and removals of hosts.
//! - [`place`]: the data structures of the searches.
#![no_std]

extern crate alloc;

pub mod budget;
pub mod cluster;
mod error;
pub mod fit;
pub mod input;
pub mod lists;
pub mod moves;
pub mod place;
pub mod procedures;

pub use error::{InvalidValue, ReadError};
