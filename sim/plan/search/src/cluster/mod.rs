//! Clusters as the planner sees them: machines, tasks, and the rules for where a task may run.
//!
//! A [`Snapshot`] is a cluster with the tasks that run on it. A [`Workload`] has the same machines
//! without their tasks, and tasks to place. [`Rules`] apply to both.

mod constraints;
mod daemons;
mod machine;
mod models;
pub mod offered;
pub mod roles;
mod room;
mod rules;
mod snapshot;
mod task;
mod unmatched;
mod words;
mod workload;

pub use constraints::{BadConstraint, Columns, Constraint, Spread, per_host};
pub(crate) use constraints::{Grouped, SpreadKey};
pub use daemons::Daemons;
pub(crate) use daemons::can_run;
pub use machine::{Machine, Sums, attribute_names, is_host, same_name};
pub use models::ModelNames;
pub use rules::{Demand, Obstacle, Rules, Tenant};
pub use snapshot::{Running, Snapshot};
pub use task::Task;
pub use tepui_workload::{Condition, Operator};
pub use unmatched::{some_of, unmatched};
pub use words::{amount_alone, amount_in_words, shape_in_words, size_in_words};
pub use workload::{Order, Workload, arrivals_up_to_load};
