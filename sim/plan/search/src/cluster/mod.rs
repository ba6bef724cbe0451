//! Clusters as the planner sees them: machines, tasks, and the rules for where a task may run.
//!
//! A [`Snapshot`] is a cluster with the tasks that run on it. A [`Workload`] has the same machines
//! without their tasks, and tasks to place. [`Rules`] apply to both.

mod daemons;
pub mod offered;
mod unmatched;
mod workload;

pub use daemons::Daemons;
pub use tepui_packing::cluster::*;
pub use unmatched::unmatched;
pub use workload::{Order, Workload, arrivals_up_to_load};
