//! The cluster as the web UI shows it.
//!
//! A server inserts, changes and removes one object at a time. Counts and sums are updated on each
//! change, so readers never have to recompute them. Strings are shared, so a task takes about half
//! a kilobyte.

mod agent;
mod amounts;
mod claim;
mod cluster;
mod failures;
mod filtered;
mod framework;
mod names;
mod operations;
mod others;
mod sandboxes;
mod task;
mod tasks;

pub use agent::{
    Agent, AgentState, AgentWait, Duplicate, Executor, Measured, Volume, WaitReason, host_alone,
};
#[cfg(test)]
pub(crate) use amounts::Units;
pub use amounts::{Amounts, milli};
pub use claim::{Claim, Victim};
pub use cluster::{About, Cluster, Totals};
pub use failures::{Failing, Failures};
pub use filtered::Visible;
pub use framework::{Framework, FrameworkState, OfferHistory, PastOffer};
pub use names::HostNames;
pub use others::{Event, EventKind, Limit, Machine, Master, Offer, Release, Role, Window};
pub use sandboxes::Sandbox;
pub use task::{Describe, Family, Port, Status, Task, TaskState, short_id};
pub(crate) use task::{app_of, job_of, submission_of};
pub use tasks::{Tally, Tasks};

#[cfg(test)]
mod tests;
