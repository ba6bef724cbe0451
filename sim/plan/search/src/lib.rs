//! Capacity planning: how many tasks really fit into a cluster, which resources are stranded, and
//! which machines can be switched off.
//!
//! Totals are misleading: a task must fit on a single machine, not into the sum of all. So
//! everything here places tasks one by one, by a [`Policy`](tepui_core::placement::Policy), on a
//! model of the cluster's machines. The model, and the searches that a running cluster needs too,
//! are in [`tepui_packing`]. The modules here re-export them.
//!
//! # Map
//!
//! - [`cluster`]: machines, tasks, and the rules for where a task may run.
//! - [`place`]: places tasks on machines, and proves how many machines are needed at least.
//! - [`input`]: reads a cluster from a live master or from lists.
//! - [`fit`], [`compact`], [`grow`], [`replay`], [`churn`], [`sharing`]: each answers one question.
//!
//! Two packages build on this one: `what-if` answers with the simulator, and `cli` has the flags,
//! YAML files and reports of `tepui plan`, and the tests of all three.

pub mod budget;
pub mod churn;
pub mod cluster;
pub mod compact;
mod error;
pub mod fit;
mod frameworks;
pub mod grow;
pub mod input;
pub mod lists;
pub mod parallel;
pub mod place;
pub mod replay;
pub mod sharing;

pub use error::PlanError;
pub use tepui_packing::InvalidValue;
