//! The model of a cluster: machines, tasks, and the rules for where a task may run.
//!
//! A [`Snapshot`] is a cluster with the tasks that run on it.

mod constraints;
mod machine;
mod models;
pub mod roles;
mod room;
mod rules;
mod snapshot;
mod task;
mod words;

pub(crate) use constraints::Grouped;
pub use constraints::{BadConstraint, Columns, Constraint, Spread, SpreadKey, can_run, per_host};
pub use machine::{Machine, Sums, attribute_names, is_host, same_name};
pub use models::ModelNames;
pub use rules::{Demand, Obstacle, Rules, Tenant};
pub use snapshot::{Running, Snapshot};
pub use task::Task;
pub use tepui_workload::{Condition, Operator};
pub use words::{amount_alone, amount_in_words, shape_in_words, size_in_words, some_of};
