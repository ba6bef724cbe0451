//! Decides on which machines a task fits, and which of them is best.
//!
//! A [`Shape`] is what a task requires, [`Free`] is what a machine has left, [`Measure`] computes
//! how much of that is of no use to typical tasks, and a [`Policy`] scores the machines on which a
//! task fits. The allocator orders agents by these scores and the planner places tasks by them, so
//! plans match what the cluster does.
//! [`choose`] finds the agents for work that fits nowhere, and the tasks that must stop there.

mod amounts;
mod classes;
mod convert;
mod free;
mod headroom;
mod measure;
mod mix;
mod outlook;
mod policy;
mod preemption;
mod rank;
mod shape;

pub use amounts::{Amounts, Dimension};
pub use classes::{Class, typical, typical_of};
pub use free::{Capacity, Devices, Free, GPUS_MAX, Kinds};
pub use headroom::{Lacks, on_machine, times};
pub use measure::Measure;
pub use mix::Mix;
pub use outlook::{Outlook, Room, SHAPES_MAX};
pub use policy::{Policy, UnknownPolicy, best_devices};
pub use preemption::capped;
pub use preemption::{
    Choice, GROUP_LABEL, Group, Need, PREEMPTION_GRACE_MAX, Placed, SITES_COMPARED, Site, Victim,
    amounts_of, choose, group_of, is_marked, is_protected, may_preempt, parts_guaranteed, parts_in,
    parts_within, reduced, set_limit, shortfall, slack,
};
pub use rank::Rank;
pub use shape::{Models, Shape, WHOLE_GPU_MILLI};
