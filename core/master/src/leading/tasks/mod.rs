//! The leading master's records of tasks: their state changes, and the status updates that it sends
//! to schedulers.

mod changes;
mod history;
mod parts;
mod recent;
mod reconcile;
mod records;
mod statuses;
mod task;
mod updates;

pub(super) use history::History;
pub(super) use records::Tasks;
pub(super) use statuses::{Rejection, generated_status, newest, role_of};
pub(super) use task::{Arrival, Ended, Task};
